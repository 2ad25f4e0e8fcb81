// The volumes and paths in which services keep data, with their backups and moves.

import type { JSX } from "preact";
import { backUp, move } from "../actions/data";
import { ActionButton } from "../actions/dialog";
import { type Reply, request, withQuery } from "../api/http";
import type { Data, DataSize, VolumeLocation, VolumeProtection } from "../api/types";
import { hasAllProjects, hasRole, isReachable, nodes } from "../state/cluster";
import { dataPath, projectPath } from "../state/location";
import { type Resource, kinds, useResource } from "../state/resource";
import { Badge, ofState } from "../ui/condition";
import { bytes, visible } from "../ui/format";
import { Icon } from "../ui/icon";
import { Page, Section } from "../ui/page";
import { Empty, Loaded } from "../ui/states";
import { Table } from "../ui/table";
import { Prose, When } from "../ui/text";

export interface Row {
  data: Data;
  location?: VolumeLocation;
  protection?: VolumeProtection;
}

export function mayRestore(): boolean {
  return hasRole("deploy") && hasAllProjects();
}

/** The data of a project or of all, with those details that the caller may see. */
export function useData(project?: string): Resource<Row[]> {
  const [path, seesMoves, seesSettings] = [withQuery("/v1/data", { project }), hasAllProjects(), mayRestore()];
  const load = async (signal: AbortSignal): Promise<Reply<Row[]>> => {
    const [{ data, warning }, locations, protections] = await Promise.all([
      request<Data[]>(path, { signal }),
      seesMoves ? request<VolumeLocation[]>("/v1/volume-locations", { signal }) : undefined,
      seesSettings ? request<VolumeProtection[]>("/v1/volume-backups", { signal }) : undefined,
    ]);
    const rows = data.map((data) => ({
      data,
      location: locations?.data.find((it) => it.volume === data.name && it.node === data.node),
      protection: protections?.data.find((it) => it.volume === data.name),
    }));
    return { data: rows, warning };
  };
  const rules = { on: kinds("volume.", "deployment.", "node.state"), everyMs: 4000 };
  return useResource([path, seesMoves, seesSettings].join(), rules, load);
}

function isMoving({ location }: Row): boolean {
  return !["done", "failed"].includes(location?.last_move?.state ?? "done");
}

function State({ row }: { row: Row }): JSX.Element {
  const [{ data }, last] = [row, row.location?.last_move];
  if (last && isMoving(row)) {
    return (
      <Badge tone="busy" label={`Moving to ${last.to_name}: ${bytes(last.sent_bytes)} of ${bytes(last.total_bytes)}`} />
    );
  }
  const failure =
    last?.state === "failed" && `The move to ${last.to_name} failed: ${last.reason ?? "no reason is known"}`;
  return (
    <>
      <Badge {...ofState(data.state)} />{" "}
      <small>
        <Prose text={[data.loss, data.ways_out, failure].filter(Boolean).join("; ")} />
      </small>
    </>
  );
}

function Backup({ data }: { data: Data }): JSX.Element {
  return (
    <>
      <span class="badge">
        <Icon name={data.backup_failure ? "bad" : data.last_backup_ms ? "good" : "idle"} />
        {data.last_backup_ms ? <When ms={data.last_backup_ms} /> : "Never"}
      </span>{" "}
      {data.backup_failure && (
        <small>
          The last attempt failed: <Prose text={data.backup_failure} />
        </small>
      )}
    </>
  );
}

function Buttons({ row }: { row: Row }): JSX.Element | null {
  const { data, location, protection } = row;
  if (data.state !== "available" || isMoving(row)) return null;
  const others = nodes.data.value?.filter((it) => it.id !== data.node && isReachable(it)).map((it) => it.name) ?? [];
  return (
    <>
      {hasRole("admin") && protection?.repository && <ActionButton action={backUp(data)} />}
      {hasRole("deploy") && location && others.length > 0 && <ActionButton action={move(data, others)} />}
    </>
  );
}

function Size({ size }: { size: DataSize | undefined }): JSX.Element {
  if (!size) return <span class="muted">–</span>;
  return <>{`${size.is_complete ? "" : "at least "}${bytes(size.bytes)}`}</>;
}

export function DataTable({ rows }: { rows: Row[] }): JSX.Element {
  // Nodes measure when they are asked, so the table does not wait for them.
  const sizes = useResource<DataSize[]>("/v1/data-sizes", { everyMs: 30_000 }).data.value;
  const sizeOf = ({ name, node }: Data): DataSize | undefined =>
    sizes?.find((it) => it.name === name && it.node === node);
  const users = ({ data }: Row): JSX.Element => (
    <a href={projectPath(data.project)}>{data.services.join(", ") || `none in ${data.project}`}</a>
  );
  return (
    <Table
      rows={rows}
      rowKey={({ data }) => [data.project, data.name, data.node].join()}
      empty={<Empty title="No data" hint="The volumes and bind mounts that services write to appear here." />}
      columns={[
        { title: "Name", cell: ({ data }) => <a href={dataPath(data.name, data.node_name)}>{visible(data.name)}</a> },
        { title: "State", cell: (row) => <State row={row} /> },
        { title: "Node", kind: "minor", cell: ({ data }) => data.node_name },
        { title: "Size", kind: "minor", cell: ({ data }) => <Size size={sizeOf(data)} /> },
        { title: "Used by", kind: "minor", cell: users },
        { title: "Last backup", cell: ({ data }) => <Backup data={data} /> },
        { title: "Actions", kind: "actions", cell: (row) => <Buttons row={row} /> },
      ]}
    />
  );
}

/** The data of a project or a service, if it has any. */
export function DataOf({ project, service }: { project: string; service?: string }): JSX.Element | null {
  const rows = useData(project).data.value?.filter(({ data }) => !service || data.services.includes(service));
  if (!rows?.length) return null;
  return (
    <Section title="Data">
      <DataTable rows={rows} />
    </Section>
  );
}

export function DataView(): JSX.Element {
  return (
    <Page title="Data">
      <Loaded from={useData()}>{(rows) => <DataTable rows={rows} />}</Loaded>
    </Page>
  );
}
