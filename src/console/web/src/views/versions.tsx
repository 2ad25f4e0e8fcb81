// The stored versions of a project, and how they differ.

import type { JSX } from "preact";
import { ActionButton } from "../actions/dialog";
import { rollBack } from "../actions/projects";
import { url } from "../api/http";
import type { Revision } from "../api/types";
import { hasRole } from "../state/cluster";
import { kinds, useResource } from "../state/resource";
import { visible } from "../ui/format";
import { Section } from "../ui/page";
import { Empty, Loaded } from "../ui/states";
import { Table } from "../ui/table";
import { When } from "../ui/text";

function changesOf(revision: Revision): string {
  const changes = revision.changes.map(({ service, change }) => `${service} ${change}`).join(", ");
  if (revision.returns_to) return `Rollback to ${revision.returns_to}${changes && `: ${changes}`}`;
  return changes || (revision.version === 1 ? "First deployment" : "–");
}

export function Versions({ project }: { project: string }): JSX.Element {
  const path = url`/v1/deployments/${project}/revisions?callers=true`;
  const revisions = useResource<Revision[]>(path, { on: kinds("deployment."), everyMs: 30_000 });
  const table = (rows: Revision[]): JSX.Element => (
    <Table
      rows={rows}
      rowKey={(it) => it.name}
      empty={<Empty title="No versions are stored" />}
      columns={[
        {
          title: "Version",
          cell: (it) => (
            <>
              {it.name} {it === rows[0] && <span class="tag">current</span>}
            </>
          ),
        },
        { title: "Changes", cell: changesOf },
        {
          title: "From",
          kind: "minor",
          cell: (it) => visible(it.automatic ?? (it.caller ? `${it.caller.name} on ${it.by_name}` : it.by_name)),
        },
        { title: "When", kind: "minor", cell: (it) => <When ms={it.at_ms} /> },
        {
          title: "Actions",
          kind: "actions",
          cell: (it) => it !== rows[0] && hasRole("deploy") && <ActionButton action={rollBack(project, it)} />,
        },
      ]}
    />
  );
  return (
    <Section title="Versions">
      <Loaded from={revisions}>{table}</Loaded>
    </Section>
  );
}
