// The nodes of the cluster.

import type { JSX } from "preact";
import { ActionButton } from "../actions/dialog";
import { drain, uncordon } from "../actions/nodes";
import { withQuery } from "../api/http";
import type { ApiNode, UsageHistory } from "../api/types";
import { containers, hasAllProjects, hasRole, isReachable, isUp, nodes } from "../state/cluster";
import { useUsage } from "../state/history";
import { Charts } from "../ui/charts";
import { Badge, ofNode } from "../ui/condition";
import { bytes, count, roundTrip, visible } from "../ui/format";
import { Page, Section } from "../ui/page";
import { Empty, Loaded } from "../ui/states";
import { Table } from "../ui/table";
import { Addresses } from "./addresses";
import { Neighbours } from "./neighbours";
import { Zones } from "./zones";

function distance(node: ApiNode): string {
  if (node.is_self) return "this node";
  return typeof node.round_trip_ms === "number" && isReachable(node) ? roundTrip(node.round_trip_ms) : "–";
}

function Name({ node }: { node: ApiNode }): JSX.Element {
  return (
    <>
      <strong>{node.name}</strong>{" "}
      {Object.entries(node.labels).map((label) => (
        <span class="tag minor">{visible(label.join("="))}</span>
      ))}
    </>
  );
}

function freeDisk(node: ApiNode, usage?: UsageHistory): string {
  const free = usage?.series.find((it) => it.node === node.id)?.points.at(-1)?.mean.disk_free_bytes;
  return free === undefined ? "–" : `${bytes(free)} free`;
}

function NodeTable({ rows, usage }: { rows: ApiNode[]; usage?: UsageHistory }): JSX.Element {
  const running = (node: ApiNode): number =>
    containers.data.value?.filter((it) => it.node === node.id && isUp(it)).length ?? 0;
  const action = (node: ApiNode): JSX.Element | false =>
    hasRole("admin") &&
    rows.length > 1 &&
    isReachable(node) && (
      <ActionButton action={(node.availability ?? "open") === "open" ? drain(node) : uncordon(node)} />
    );
  return (
    <Table
      rows={rows}
      rowKey={(it) => it.id}
      empty={<Empty title="No nodes" />}
      columns={[
        { title: "Node", cell: (it) => <Name node={it} /> },
        {
          title: "State",
          cell: (it) => (
            <>
              <Badge {...ofNode(it)} /> <small>{visible(it.runtime_problem ?? "")}</small>
            </>
          ),
        },
        {
          title: "Running",
          cell: (it) => <a href={withQuery("/containers", { node: it.name })}>{count(running(it), "container")}</a>,
        },
        { title: "Address", kind: "minor", cell: (it) => <span class="mono">{it.address}</span> },
        { title: "Round trip", kind: "minor", cell: distance },
        { title: "Size", kind: "minor", cell: (it) => `${count(it.cpus, "CPU")}, ${bytes(it.memory_bytes)}` },
        { title: "Disk", kind: "minor", cell: (it) => freeDisk(it, usage) },
        {
          title: "Versions",
          kind: "minor",
          cell: (it) => (
            <small>
              Fizz {it.version}
              <br />
              {it.runtime}
            </small>
          ),
        },
        { title: "Actions", kind: "actions", cell: action },
      ]}
    />
  );
}

/** What a login for all projects sees. */
function Details(): JSX.Element {
  const usage = useUsage({ period: "1h" }, true);
  return (
    <>
      <Loaded from={nodes}>{(rows) => <NodeTable rows={rows} usage={usage.data.value} />}</Loaded>
      <Addresses />
      <Zones />
      <Neighbours />
      <Section title="Last hour" aside={<a href="/timeline">Timeline</a>}>
        <Loaded from={usage} quiet>
          {(usage) => <Charts usage={usage} events={[]} />}
        </Loaded>
      </Section>
    </>
  );
}

export function Nodes(): JSX.Element {
  return (
    <Page title="Nodes">
      {hasAllProjects() ? <Details /> : <Loaded from={nodes}>{(rows) => <NodeTable rows={rows} />}</Loaded>}
    </Page>
  );
}
