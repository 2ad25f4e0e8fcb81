// Follows the logs of many containers, and keeps the newest lines in the order of their times.

import { useEffect, useState } from "preact/hooks";
import { type ApiError, withQuery } from "../api/http";
import { type Stream, openLines } from "../api/stream";
import type { LogLine } from "../api/types";
import { generation } from "./connection";

export const LINES_MAX = 50_000;
const TAIL = 500;
const FLUSH_INTERVAL_MS = 100;
const RETRY_MS = 3000;

export interface LogQuery {
  project: string;
  service: string;
  search: string;
  /** With a period, the logs of removed containers are included. Without one, only the last lines are. */
  periodMs: number | undefined;
}

export interface Log {
  /** `undefined` until the stream is open. */
  lines: LogLine[] | undefined;
  dropped: number;
  warnings: string[];
  error?: ApiError;
}

const EMPTY: Log = { lines: undefined, dropped: 0, warnings: [] };

function pathOf({ project, service, search, periodMs }: LogQuery): string {
  const grep = search && `(?i)${search.replace(/[\\.+*?()|[\]{}^$]/g, "\\$&")}`;
  const range = periodMs ? { since_ms: Date.now() - periodMs, removed: true } : { tail: search ? undefined : TAIL };
  return withQuery("/v1/logs", { project, service, follow: true, grep, ...range });
}

function append(log: Log, added: LogLine[]): Log {
  const warnings = added.filter((line) => line.stream === "warning").map((line) => line.line);
  const lines = (log.lines ?? []).concat(added.filter((line) => line.stream !== "warning"));
  // The times have the same number of digits. Sorting is fast, as most lines are in order.
  lines.sort((a, b) => Number(a.at_ns > b.at_ns) - Number(a.at_ns < b.at_ns));
  const excess = Math.max(0, lines.length - LINES_MAX);
  return {
    lines: lines.slice(excess),
    dropped: log.dropped + excess,
    warnings: [...new Set(log.warnings.concat(warnings))],
  };
}

export function useLog(query: LogQuery): Log {
  const [shown, show] = useState(EMPTY);
  useEffect(() => {
    let log = EMPTY;
    let received: LogLine[] = [];
    let stream: Stream;
    let retry: number | undefined;
    const flush = (): void => {
      show((log = append(log, received)));
      received = [];
    };
    const open = (): void => {
      stream = openLines(pathOf(query), {
        onOpen() {
          [log, received] = [EMPTY, []];
          flush();
        },
        onData(lines) {
          for (const line of lines.filter(Boolean)) received.push(JSON.parse(line) as LogLine);
          if (received.length > LINES_MAX) flush();
        },
        onEnd(error) {
          if (received.length) flush();
          show({ ...log, error });
          if (error?.isUncertain) retry = setTimeout(open, RETRY_MS);
        },
      });
    };
    const timer = setInterval(() => {
      if (received.length) flush();
    }, FLUSH_INTERVAL_MS);
    show(EMPTY);
    open();
    return () => {
      clearInterval(timer);
      clearTimeout(retry);
      stream.close();
    };
  }, [JSON.stringify(query), generation.value]);
  return shown;
}
