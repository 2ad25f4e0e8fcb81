// The DNS zones in which Fizz keeps the records of routes.

import type { JSX } from "preact";
import type { DnsProvider } from "../api/types";
import { kinds, useResource } from "../state/resource";
import { Badge, ofSubject } from "../ui/condition";
import { visible } from "../ui/format";
import { Section } from "../ui/page";
import { Empty } from "../ui/states";
import { Table } from "../ui/table";

/** The zones with a provider, if the cluster has any. */
export function Zones(): JSX.Element | null {
  const rules = { on: kinds("node."), everyMs: 4000, pauseMs: 1000 };
  const rows = useResource<DnsProvider[]>("/v1/dns-providers", rules).data.value;
  if (!rows?.length) return null;
  return (
    <Section title="DNS records">
      <Table
        rows={rows}
        rowKey={(it) => it.zone}
        empty={<Empty title="No DNS providers" />}
        columns={[
          { title: "Zone", cell: (it) => <strong>{it.zone}</strong> },
          {
            title: "State",
            cell: (it) => (
              <>
                <Badge {...ofSubject(`dns:${it.zone}`, it.state)} />{" "}
                <small>{it.state === "failing" ? visible(it.summary) : ""}</small>
              </>
            ),
          },
          { title: "Hosts", cell: (it) => it.hosts.map((host) => host.name).join(", ") || "–" },
          { title: "Addresses", cell: (it) => <span class="mono">{it.addresses.join(", ") || "–"}</span> },
          { title: "Provider", kind: "minor", cell: (it) => it.settings.kind },
        ]}
      />
    </Section>
  );
}
