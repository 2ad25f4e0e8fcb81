// The merged logs of all replicas.

import type { JSX } from "preact";
import type { LogLine } from "../api/types";
import { PERIODS, isPeriod } from "../state/history";
import { parameter } from "../state/location";
import { LINES_MAX, useLog } from "../state/logs";
import { clock, count, visible } from "../ui/format";
import { LongList } from "../ui/long-list";
import { Page, ScopeFilter, Search } from "../ui/page";
import { Empty, Failure, Skeleton, Warning } from "../ui/states";
import { PeriodFilter } from "./timeline";

const COLOURS = 6;
const CHARACTERS_MAX = 4000;

function timeOf(line: LogLine): number {
  return Number(line.at_ns.slice(0, -6));
}

function Line({ line, search }: { line: LogLine; search: string }): JSX.Element {
  const text = visible(line.line.length > CHARACTERS_MAX ? `${line.line.slice(0, CHARACTERS_MAX)}…` : line.line);
  const start = search ? text.toLowerCase().indexOf(search.toLowerCase()) : -1;
  const end = start + search.length;
  const colour = parseInt(line.container.slice(-2), 16) % COLOURS;
  return (
    <div class="line">
      <time class="minor">{clock(timeOf(line))}</time>
      <b style={{ color: `var(--series-${colour})` }}>{line.name}</b>
      <span>{start < 0 ? text : [text.slice(0, start), <mark>{text.slice(start, end)}</mark>, text.slice(end)]}</span>
    </div>
  );
}

function download(lines: LogLine[]): void {
  const rows = lines.map((it) => `${new Date(timeOf(it)).toISOString()} ${it.name} ${visible(it.line)}\n`);
  const link = document.createElement("a");
  link.download = `${[parameter("project"), parameter("service")].filter(Boolean).join("-") || "fizz"}.log`;
  link.href = URL.createObjectURL(new Blob(rows, { type: "text/plain" }));
  link.click();
  URL.revokeObjectURL(link.href);
}

export function Logs(): JSX.Element {
  const [search, period] = [parameter("q"), parameter("period")];
  const periodMs = isPeriod(period) ? PERIODS[period].ms : undefined;
  const { lines, dropped, warnings, error } = useLog({
    project: parameter("project"),
    service: parameter("service"),
    search,
    periodMs,
  });
  const tools = (
    <>
      <Search label="Search" />
      <ScopeFilter />
      <PeriodFilter value={periodMs ? period : ""} none="Current containers" />
      <button disabled={!lines?.length} onClick={() => download(lines ?? [])}>
        Download
      </button>
    </>
  );
  const hint = periodMs
    ? "New lines appear here."
    : "New lines appear here. Choose a period to include removed containers.";
  return (
    <Page title="Logs" badge={lines && <span class="tag">{count(lines.length, "line")}</span>} tools={tools} fills>
      {error && <Failure error={error} />}
      {warnings.slice(-3).map((warning) => (
        <Warning text={warning} />
      ))}
      {dropped > 0 && (
        <Warning text={`This view keeps ${count(LINES_MAX, "line")}, and has dropped ${count(dropped, "older one")}`} />
      )}
      {!lines && !error && <Skeleton />}
      {lines?.length === 0 && <Empty title={search ? "No line matches" : "No output yet"} hint={hint} />}
      {lines?.length ? (
        <div class="card rest logs">
          <LongList
            label="Log"
            rows={lines}
            rowHeight={20}
            row={(line) => <Line line={line} search={search} />}
            followsEnd
            wraps
          />
        </div>
      ) : null}
    </Page>
  );
}
