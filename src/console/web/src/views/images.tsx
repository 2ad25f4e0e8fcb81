// The images of a project, compared with their registries.

import type { JSX } from "preact";
import { url } from "../api/http";
import type { ImageStatus } from "../api/types";
import { useResource } from "../state/resource";
import { Badge, ofState } from "../ui/condition";
import { Empty, Loaded } from "../ui/states";
import { Table } from "../ui/table";
import { Prose } from "../ui/text";

export function Images({ project }: { project: string }): JSX.Element {
  // Each request asks the registries, which limit their clients.
  const images = useResource<ImageStatus[]>(url`/v1/image-updates?project=${project}`, { everyMs: Infinity });
  const table = (rows: ImageStatus[]): JSX.Element => (
    <Table
      rows={rows}
      rowKey={(it) => it.image + it.services.join()}
      empty={<Empty title="No image comes from a registry" />}
      columns={[
        { title: "Image", cell: (it) => <code>{it.image}</code> },
        { title: "Services", kind: "minor", cell: (it) => it.services.join(", ") },
        { title: "State", cell: (it) => <Badge {...ofState(it.state)} /> },
        { title: "Newer tag", cell: (it) => <code>{it.newer_tag ?? "–"}</code> },
        {
          title: "Details",
          kind: "minor",
          cell: (it) => (
            <small>
              <Prose text={it.detail} />
            </small>
          ),
        },
      ]}
    />
  );
  return (
    <Loaded from={images} denied="Asking the registries needs the role `deploy`">
      {table}
    </Loaded>
  );
}
