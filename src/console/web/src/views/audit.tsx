// The audit trail: who changed what, from where, and with which result.

import type { JSX } from "preact";
import { type Reply, request, withQuery } from "../api/http";
import type { AuditEntry, AuditPage } from "../api/types";
import { PERIODS, isPeriod } from "../state/history";
import { parameter } from "../state/location";
import { type Resource, useResource } from "../state/resource";
import { Badge, type Condition } from "../ui/condition";
import { clock, visible } from "../ui/format";
import { LongList } from "../ui/long-list";
import { Page, ScopeFilter, Search } from "../ui/page";
import { describeRequest } from "../ui/requests";
import { Empty, Loaded } from "../ui/states";
import { PeriodFilter } from "./timeline";

const ENTRIES_MAX = 100_000;

function useAudit(project: string, periodMs: number): Resource<AuditEntry[]> {
  const load = async (signal: AbortSignal): Promise<Reply<AuditEntry[]>> => {
    let entries: AuditEntry[] = [];
    for (let since = Date.now() - periodMs; ;) {
      const path = withQuery("/v1/audit", { project, since_ms: since });
      const { data, warning } = await request<AuditPage>(path, { signal });
      entries = entries.concat(data.entries).slice(-ENTRIES_MAX);
      if (!data.next_ms) return { data: entries.reverse(), warning };
      since = data.next_ms;
    }
  };
  return useResource(`${project} ${periodMs}`, { everyMs: 30_000 }, load);
}

function resultOf({ status }: AuditEntry): Condition {
  if (!status) return { tone: "warning", label: "Interrupted" };
  if (status < 400) return { tone: "good", label: "Done" };
  return { tone: "bad", label: status === 401 || status === 403 ? "Refused" : "Failed" };
}

function callerOf({ caller }: AuditEntry): string {
  return caller.kind === "anonymous" ? "No valid token" : visible(caller.name);
}

function row(entry: AuditEntry): JSX.Element {
  const [text, details] = describeRequest(entry);
  return (
    <div class="container audit">
      <time class="muted">{clock(entry.at_ms)}</time>
      <strong>{callerOf(entry)}</strong>
      <span title={visible(`${entry.method} ${entry.path} ${details}`)}>
        {text} <small>{details}</small>
      </span>
      <span class="minor muted">{entry.caller.address ?? `node ${entry.node}`}</span>
      <Badge {...resultOf(entry)} />
    </div>
  );
}

function matches(entry: AuditEntry): boolean {
  const text = [
    callerOf(entry),
    entry.caller.address,
    entry.method,
    entry.path,
    ...describeRequest(entry),
    resultOf(entry).label,
  ];
  return text.join(" ").toLowerCase().includes(parameter("q").toLowerCase());
}

export function Audit(): JSX.Element {
  const chosen = parameter("period");
  const period = isPeriod(chosen) ? chosen : "7d";
  const entries = useAudit(parameter("project"), PERIODS[period].ms);
  const tools = (
    <>
      <Search label="Search" />
      <ScopeFilter projectsOnly />
      <PeriodFilter value={period} />
    </>
  );
  const list = (all: AuditEntry[]): JSX.Element => {
    const rows = all.filter(matches);
    if (!rows.length) return <Empty title="No request matches" hint="Change the search or the period." />;
    return (
      <div class="card rest">
        <div class="container audit titles" aria-hidden="true">
          <span>Time</span>
          <span>Who</span>
          <span>Request</span>
          <span class="minor">From</span>
          <span>Result</span>
        </div>
        <LongList label="Requests" rows={rows} rowHeight={38} row={row} />
      </div>
    );
  };
  return (
    <Page title="Audit trail" tools={tools} fills>
      <Loaded from={entries} denied="The audit trail needs a login with the role `deploy`">
        {list}
      </Loaded>
    </Page>
  );
}
