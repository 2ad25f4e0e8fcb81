// The floating addresses of the cluster.

import type { JSX } from "preact";
import type { FloatingAddress } from "../api/types";
import { kinds, useResource } from "../state/resource";
import { Badge, ofSubject } from "../ui/condition";
import { visible } from "../ui/format";
import { Section } from "../ui/page";
import { Empty } from "../ui/states";
import { Table } from "../ui/table";

/** The floating addresses, if the cluster has any. */
export function Addresses(): JSX.Element | null {
  const rules = { on: kinds("node."), everyMs: 4000, pauseMs: 1000 };
  const rows = useResource<FloatingAddress[]>("/v1/addresses", rules).data.value;
  if (!rows?.length) return null;
  return (
    <Section title="Floating addresses">
      <Table
        rows={rows}
        rowKey={(it) => it.address}
        empty={<Empty title="No floating addresses" />}
        columns={[
          { title: "Address", cell: (it) => <strong class="mono">{it.address}</strong> },
          {
            title: "State",
            cell: (it) => (
              <>
                <Badge {...ofSubject(`address:${it.address}`, it.state)} />{" "}
                <small>{it.state === "held" ? "" : visible(it.summary)}</small>
              </>
            ),
          },
          { title: "Node", cell: (it) => it.node ?? "–" },
          { title: "Candidates", kind: "minor", cell: (it) => it.candidates.join(", ") || "–" },
          { title: "On move", kind: "minor", cell: (it) => it.on_move ?? "–" },
        ]}
      />
    </Section>
  );
}
