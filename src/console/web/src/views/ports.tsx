// The ports that services publish on the nodes.

import type { JSX } from "preact";
import type { NodeIngress } from "../api/types";
import { changesReplicas } from "../state/cluster";
import { projectPath } from "../state/location";
import { useSharedResource } from "../state/resource";
import { Badge, type Condition } from "../ui/condition";
import { count } from "../ui/format";
import { Section } from "../ui/page";
import { Table } from "../ui/table";

type Port = NodeIngress["ports"][number];

interface Row {
  address: string;
  service: string;
  nodes: string[];
  ports: Port[];
}

/** One row for each port of a service, with the nodes that publish it. */
function rowsOf(all: NodeIngress[]): Row[] {
  const rows = new Map<string, Row>();
  for (const { node_name: node, ports } of all) {
    for (const port of ports) {
      const address = `${port.host_ip ? `${port.host_ip}:` : ""}${port.port}/${port.protocol}`;
      for (const service of port.services) {
        const row = rows.get(address + service) ?? { address, service, nodes: [], ports: [] };
        rows.set(address + service, { ...row, nodes: [...row.nodes, node], ports: [...row.ports, port] });
      }
    }
  }
  return [...rows.values()];
}

function conditionOf({ ports }: Row): Condition {
  const taken = ports.find((it) => it.taken_by);
  if (taken) return { tone: "bad", label: `In use by ${taken.taken_by ?? ""}` };
  const open = new Set(ports.flatMap((port) => port.replicas.filter((it) => it.state === "open").map((it) => it.name)));
  return { tone: open.size ? "good" : "bad", label: count(open.size, "replica") };
}

/** The published ports of a service, a project or the cluster. */
export function usePorts(project?: string, service?: string): Row[] {
  const ingress = useSharedResource<NodeIngress[]>("/v1/ingress", { on: changesReplicas, pauseMs: 1000 }).data.value;
  return rowsOf(ingress ?? []).filter((row) => {
    const [ofProject, name] = row.service.split("/");
    return (project ?? ofProject) === ofProject && (service ?? name) === name;
  });
}

/** The published ports, if there are any. */
export function Ports({ project, service }: { project?: string; service?: string }): JSX.Element | null {
  const rows = usePorts(project, service);
  if (!rows.length) return null;
  const link = ({ service }: Row): JSX.Element => {
    const [project = "", name] = service.split("/");
    return <a href={projectPath(project, name)}>{service}</a>;
  };
  return (
    <Section title="Published ports">
      <Table
        rows={rows}
        rowKey={(it) => it.address + it.service}
        empty={null}
        columns={[
          { title: "Port", cell: (it) => <code>{it.address}</code> },
          { title: "Service", cell: link },
          { title: "Backends", cell: (it) => <Badge {...conditionOf(it)} /> },
          { title: "Nodes", kind: "minor", cell: (it) => it.nodes.join(", ") },
          { title: "Access", kind: "minor", cell: (it) => it.ports[0]?.allowed.join(", ") || "Public" },
        ]}
      />
    </Section>
  );
}
