// The images of a project, compared with their registries.

import type { ComponentChildren, JSX } from "preact";
import { url } from "../api/http";
import type { ApiEvent, ImageStatus } from "../api/types";
import { servicesOf } from "../state/cluster";
import { projectPath } from "../state/location";
import { kinds, useResource } from "../state/resource";
import { Badge, ofState } from "../ui/condition";
import { Section } from "../ui/page";
import { Empty, Loaded } from "../ui/states";
import { Table } from "../ui/table";
import { Prose } from "../ui/text";

interface AutoUpdate {
  track?: string;
  action?: string;
}

const TRACKS: Record<string, string> = { digest: "Same tag", patch: "Patch versions", minor: "Minor versions" };

function Stacked({ below, children }: { below: ComponentChildren; children: ComponentChildren }): JSX.Element {
  return (
    <>
      {children}
      <div>
        <small>{below}</small>
      </div>
    </>
  );
}

/** What the first service with `x-fizz.auto_update` asks for. */
function Updates({ image }: { image: ImageStatus }): JSX.Element {
  type Definition = { "x-fizz"?: { auto_update?: AutoUpdate } } | undefined;
  const users = servicesOf(image.project).filter((it) => image.services.includes(it.name));
  const settings = users.map((it) => (it.definition as Definition)?.["x-fizz"]?.auto_update).find(Boolean);
  if (!settings) return <span class="muted">Off</span>;
  const { track = "digest", action } = settings;
  return <Stacked below={action === "notify" && "notifies only"}>{TRACKS[track] ?? track}</Stacked>;
}

/** A tag that has not changed is told apart by its digest. */
function Newer({ image }: { image: ImageStatus }): JSX.Element {
  const { newer_tag: tag, newer_digest: digest } = image;
  if (!tag) return <span class="muted">–</span>;
  const suffix =
    image.image.endsWith(`:${tag}`) || tag === "latest" ? `@${digest?.split(":")[1]?.slice(0, 8) ?? ""}` : "";
  return <code title={digest ?? ""}>{tag + suffix}</code>;
}

export function Images({ project }: { project: string }): JSX.Element {
  // Each request asks the registries, which limit their clients.
  const rules = {
    on: (event: ApiEvent) => event.project === project && kinds("deployment.")(event),
    everyMs: Infinity,
    pauseMs: 5000,
  };
  const images = useResource<ImageStatus[]>(url`/v1/image-updates?project=${project}`, rules);
  const users = ({ services }: ImageStatus): JSX.Element[] =>
    services.map((name, index) => (
      <>
        {index > 0 && ", "}
        <a href={`${projectPath(project)}/${name}`}>{name}</a>
      </>
    ));
  const table = (rows: ImageStatus[]): JSX.Element => (
    <Table
      rows={rows.toSorted((a, b) => Number(a.state === "current") - Number(b.state === "current"))}
      rowKey={(it) => it.image + it.services.join()}
      empty={<Empty title="No image comes from a registry" />}
      columns={[
        {
          title: "Image",
          cell: (it) => (
            <Stacked below={users(it)}>
              <code title={it.digest ?? ""}>{it.image}</code>
            </Stacked>
          ),
        },
        { title: "Newer", kind: "minor", cell: (it) => <Newer image={it} /> },
        { title: "Automatic updates", kind: "minor", cell: (it) => <Updates image={it} /> },
        {
          title: "State",
          cell: (it) => (
            <Stacked below={<Prose text={it.detail} />}>
              <Badge {...ofState(it.state)} />
            </Stacked>
          ),
        },
      ]}
    />
  );
  const again = images.data.value && (
    <button class="link" onClick={() => images.refresh()}>
      Check again
    </button>
  );
  return (
    <Section title="Images in their registries" aside={again}>
      <Loaded from={images} denied="Asking the registries needs the role `deploy`">
        {table}
      </Loaded>
    </Section>
  );
}
