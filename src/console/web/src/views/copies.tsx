// The backups and the earlier copies of one volume or path.

import type { JSX } from "preact";
import { restore, restoredName, revert } from "../actions/data";
import { ActionButton } from "../actions/dialog";
import { type Reply, request, url } from "../api/http";
import type { Data, EarlierCopy, VolumeSnapshot } from "../api/types";
import { hasAllProjects, hasRole } from "../state/cluster";
import { parameter } from "../state/location";
import { kinds, useResource } from "../state/resource";
import { bytes, clock, sentence, visible } from "../ui/format";
import { Page, Section } from "../ui/page";
import { Denied, Empty, Loaded } from "../ui/states";
import { Table } from "../ui/table";
import { When } from "../ui/text";
import { DataTable, type Row, mayRestore, useData } from "./data";

function Made({ ms }: { ms: number }): JSX.Element {
  return (
    <>
      {clock(ms)}{" "}
      <small class="minor">
        · <When ms={ms} />
      </small>
    </>
  );
}

function Backups({ data }: { data: Data }): JSX.Element {
  const load = (signal: AbortSignal): Promise<Reply<VolumeSnapshot[]>> =>
    request("/v1/volume-backups/list", { method: "POST", body: { volume: restoredName(data) }, signal });
  const backups = useResource(data.name, { on: kinds("volume.backup"), everyMs: Infinity }, load);
  const name = (it: VolumeSnapshot): JSX.Element => (
    <>
      <code>{it.id.slice(0, 8)}</code> {it.name && <span class="tag">{it.name}</span>}
      {it.is_scheduled && <span class="tag">scheduled</span>}
      {it.mark && <span class="tag">{it.mark === "damaged" ? it.mark : `${it.mark} data`}</span>}
    </>
  );
  const table = (rows: VolumeSnapshot[]): JSX.Element => (
    <Table
      rows={rows.toReversed()}
      rowKey={(it) => it.id}
      empty={<Empty title="No backups yet" hint="A schedule makes them, or a login with the role `admin`." />}
      columns={[
        { title: "Backup", cell: name },
        { title: "Made", cell: (it) => <Made ms={it.created_ms} /> },
        { title: "Node", kind: "minor", cell: (it) => it.node_name },
        { title: "Size", kind: "minor", cell: (it) => (typeof it.bytes === "number" ? bytes(it.bytes) : "–") },
        { title: "Actions", kind: "actions", cell: (it) => <ActionButton action={restore(data, it)} /> },
      ]}
    />
  );
  // The first backup creates the repository.
  const error = data.last_backup_ms ? undefined : backups.error.value;
  if (error) return <Empty title="No backup is known" hint={sentence(error.message)} />;
  return <Loaded from={backups}>{table}</Loaded>;
}

function BackupsOf({ row }: { row: Row }): JSX.Element {
  if (!mayRestore()) return <Denied text="Backups need the role `deploy` for all projects" />;
  if (row.protection?.repository) return <Backups data={row.data} />;
  return <Empty title="No backups are set up" hint="Add `x-fizz.backup` to the volume in the Compose file." />;
}

function EarlierCopies({ data }: { data: Data }): JSX.Element {
  const copies = useResource<EarlierCopy[]>(url`/v1/earlier-copies?volume=${data.name}`, {
    on: kinds("volume.", "service."),
    everyMs: 4000,
  });
  const table = (rows: EarlierCopy[]): JSX.Element => (
    <Table
      rows={rows.toReversed()}
      rowKey={(it) => it.name + it.node}
      empty={<Empty title="No earlier copies" hint="A restore, a move or a snapshot before an update leaves one." />}
      columns={[
        { title: "Copy", cell: (it) => <code>{visible(it.name)}</code> },
        { title: "Made", cell: (it) => <Made ms={it.time_ms} /> },
        { title: "Node", kind: "minor", cell: (it) => it.node_name },
        {
          title: "Actions",
          kind: "actions",
          cell: (it) => hasRole("deploy") && <ActionButton action={revert(data, it)} />,
        },
      ]}
    />
  );
  return <Loaded from={copies}>{table}</Loaded>;
}

export function Copies(): JSX.Element {
  const name = parameter("name");
  const content = (all: Row[]): JSX.Element => {
    const named = all.filter(({ data }) => data.name === name);
    const row = named.find(({ data }) => data.node_name === parameter("node")) ?? named[0];
    if (!row) return <Empty title="No such data" hint="It was removed, or you have no access to it." />;
    return (
      <>
        <DataTable rows={[row]} />
        <Section title="Backups" aside={<small class="mono">{row.protection?.repository}</small>}>
          <BackupsOf row={row} />
        </Section>
        <Section title="Earlier copies">
          {hasAllProjects() ? <EarlierCopies data={row.data} /> : <Denied text="These need a login for all projects" />}
        </Section>
      </>
    );
  };
  return (
    <Page title={visible(name)} parents={[["Data", "/data"]]}>
      <Loaded from={useData()}>{content}</Loaded>
    </Page>
  );
}
