// Past events and resource usage.

import { type Reply, request, withQuery } from "../api/http";
import type { ApiEvent, EventPage, UsageHistory } from "../api/types";
import { type Resource, useResource } from "./resource";

const HOUR_MS = 3_600_000;
const EVENTS_MAX = 100_000;

/** The last events are requested again, as those of other nodes may arrive late. */
const OVERLAP_MS = 300_000;

export const PERIODS = {
  "15m": { label: "Last 15 minutes", ms: HOUR_MS / 4 },
  "1h": { label: "Last hour", ms: HOUR_MS },
  "6h": { label: "Last 6 hours", ms: 6 * HOUR_MS },
  "24h": { label: "Last 24 hours", ms: 24 * HOUR_MS },
  "7d": { label: "Last 7 days", ms: 7 * 24 * HOUR_MS },
  "30d": { label: "Last 30 days", ms: 30 * 24 * HOUR_MS },
};

export type Period = keyof typeof PERIODS;

export function isPeriod(text: string): text is Period {
  return Object.hasOwn(PERIODS, text);
}

export interface Scope {
  project?: string;
  service?: string;
  period: Period;
}

/** Whether an event is worth an operator's attention. The others are the steps of ordinary work. */
export function isNotable(event: ApiEvent): boolean {
  if (event.kind === "container.state") return event.state === "failed" || event.state === "unhealthy";
  if (event.kind === "service.changed") return event.state === "stuck";
  if (event.kind === "http.listener") return event.state === "taken" || event.state === "failed";
  return !/^(container|image|ingress|resource\.removed|node\.quorum|gap)/.test(event.kind);
}

/**
 * The newest events of a scope, newest first. Those of a service include its project's deployments and the nodes' events.
 * Each request continues where the last one ended.
 */
export function useEvents({ project, service, period }: Scope): Resource<ApiEvent[]> {
  const known = { events: [] as ApiEvent[], untilMs: 0 };
  const load = async (signal: AbortSignal): Promise<Reply<ApiEvent[]>> => {
    const startMs = Date.now() - PERIODS[period].ms;
    for (;;) {
      const since = Math.max(startMs, known.untilMs);
      const path = withQuery("/v1/history/events", { project, since_ms: since });
      const { data, warning } = await request<EventPage>(path, { signal });
      const added = data.events.filter((event) => !service || (event.service ?? service) === service);
      const kept = known.events.filter((event) => startMs <= event.at_ms && event.at_ms < since);
      known.events = kept.concat(added).slice(-EVENTS_MAX);
      known.untilMs = data.next_ms ?? Math.max(since, (data.events.at(-1)?.at_ms ?? 0) - OVERLAP_MS);
      if (!data.next_ms) return { data: known.events.toReversed(), warning };
    }
  };
  const rules = { on: isNotable, everyMs: 30_000, pauseMs: 2000 };
  return useResource(JSON.stringify([project, service, period]), rules, load);
}

/** The usage of a scope's services, or that of the nodes. */
export function useUsage({ project, service, period }: Scope, nodes = false): Resource<UsageHistory> {
  const { ms } = PERIODS[period];
  const path = withQuery("/v1/history/usage", { project, service, nodes, points: 120 });
  const load = (signal: AbortSignal): Promise<Reply<UsageHistory>> =>
    request(`${path}&since_ms=${Date.now() - ms}`, { signal });
  return useResource(path + period, { everyMs: Math.max(10_000, ms / 360) }, load);
}
