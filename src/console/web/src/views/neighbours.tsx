// The links to other clusters, and the services that are shared with them.

import type { JSX } from "preact";
import type { Federation } from "../api/types";
import { problemOf } from "../state/cluster";
import { kinds, useResource } from "../state/resource";
import { Badge, type Condition, ofProblem, ofState } from "../ui/condition";
import { roundTrip, visible } from "../ui/format";
import { Section } from "../ui/page";
import { Empty } from "../ui/states";
import { Table } from "../ui/table";

function Links({ rows }: { rows: Federation["neighbours"] }): JSX.Element {
  return (
    <Table
      rows={rows}
      rowKey={(it) => it.name}
      empty={<Empty title="No neighbours" hint="Run `fizz federation invite` to share services with a cluster." />}
      columns={[
        { title: "Cluster", cell: (it) => <strong>{it.name}</strong> },
        {
          title: "Link",
          cell: (it) => (
            <>
              <Badge {...ofState(it.state)} /> <small>{visible(it.error ?? "")}</small>
            </>
          ),
        },
        { title: "Gateways", kind: "minor", cell: (it) => it.gateways.join(", ") || "–" },
        {
          title: "Round trip",
          kind: "minor",
          cell: (it) => (typeof it.round_trip_ms === "number" ? roundTrip(it.round_trip_ms) : "–"),
        },
      ]}
    />
  );
}

function conditionOf({ name, health }: { name: string; health: string }): Condition {
  const problem = problemOf(name);
  return problem ? ofProblem(problem) : ofState(health);
}

function Shared({ federation: { exports, imports } }: { federation: Federation }): JSX.Element {
  const rows = [
    ...exports.map((it) => ({
      ...it,
      name: it.service,
      what: `Exports ${it.ports.join(", ")} to ${it.to.join(", ")}`,
    })),
    ...imports.map((it) => ({ ...it, what: `Imports ${it.service} from ${it.source ?? it.from.join(" or ")}` })),
  ];
  return (
    <Table
      rows={rows}
      rowKey={(it) => it.name}
      empty={<Empty title="No shared services" hint="Add `x-fizz.export` or `x-fizz.import` to a Compose file." />}
      columns={[
        { title: "Service", cell: (it) => it.name },
        { title: "Health", cell: (it) => <Badge {...conditionOf(it)} /> },
        { title: "Sharing", cell: (it) => it.what },
      ]}
    />
  );
}

/** The neighbours of the cluster, if it has any or expects some. */
export function Neighbours(): JSX.Element | null {
  const rules = { on: kinds("federation.", "deployment."), everyMs: 10_000, pauseMs: 1000 };
  const federation = useResource<Federation>("/v1/federation", rules).data.value;
  if (!federation?.neighbours.length && !federation?.imports.length) return null;
  return (
    <>
      <Section title="Neighbours">
        <Links rows={federation.neighbours} />
      </Section>
      <Section title="Shared services">
        <Shared federation={federation} />
      </Section>
    </>
  );
}
