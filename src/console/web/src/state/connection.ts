// Follows the events, and notices when the answering node is lost. A dead node closes no connection, so the page sends
// heartbeats. The server or the browser then finds another node.

import { signal } from "@preact/signals";
import { request } from "../api/http";
import { type Stream, openLines } from "../api/stream";
import type { ApiEvent, Cluster } from "../api/types";
import { access, applyEvent, cluster, containers, nodes, services, sources, status } from "./cluster";
import { watched } from "./resource";

const HEARTBEAT_INTERVAL_MS = 1500;
/** Longer than the server needs to give up on one node. */
const HEARTBEAT_TIMEOUT_MS = 25_000;
/** A browser opens only six connections to a host. */
const HEARTBEATS_MAX = 4;
const STALE_AFTER_MS = 3500;
/** A node sends a comment every 15 s while there are no events. */
const SILENCE_MAX_MS = 20_000;

/** The current time, as of the last heartbeat. */
export const now = signal(Date.now());

/** While no node answers: when one last did. */
export const staleSince = signal<number | null>(null);

/** Increases when the connection was lost and is back. Open streams may then lead to a dead node. */
export const generation = signal(0);

class Connection {
  private events: Stream | undefined;
  private heardAt = Date.now();
  private answeredAt = Date.now();
  private heartbeats = 0;
  private readonly closed = new AbortController();

  tick(): void {
    const wasAsleep = Date.now() - now.value > STALE_AFTER_MS;
    now.value = Date.now();
    if (wasAsleep && staleSince.value === null) this.answeredAt = now.value;
    if (now.value - this.answeredAt > STALE_AFTER_MS && staleSince.value === null) {
      staleSince.value = this.answeredAt;
      watched.forEach((resource) => resource.abort());
    }
    if (this.heartbeats < HEARTBEATS_MAX) void this.sendHeartbeat();
  }

  close(): void {
    this.closed.abort();
    this.events?.close();
  }

  private async sendHeartbeat(): Promise<void> {
    const signal = AbortSignal.any([this.closed.signal, AbortSignal.timeout(HEARTBEAT_TIMEOUT_MS)]);
    this.heartbeats++;
    const reply = await request<Cluster>("/v1/cluster", { signal }).catch(() => undefined);
    this.heartbeats--;
    if (!reply || this.closed.signal.aborted) return;
    cluster.value = reply.data;
    this.answeredAt = Date.now();
    if (staleSince.value !== null || this.answeredAt - this.heardAt > SILENCE_MAX_MS) {
      staleSince.value = null;
      generation.value++;
      this.followEvents();
    } else if (!this.events) {
      this.followEvents();
    }
    if (!document.hidden) watched.forEach((resource) => resource.refreshIfDue());
  }

  /** Event ids are those of one node, so a new stream does not continue the last. Everything is loaded again instead. */
  private followEvents(): void {
    const refreshAll = (): void => watched.forEach((resource) => resource.refresh());
    this.events?.close();
    this.heardAt = Date.now();
    this.events = openLines("/v1/events", {
      onOpen: refreshAll,
      onData: (lines) => {
        this.heardAt = Date.now();
        for (const line of lines.filter((line) => line.startsWith("data:"))) {
          const event = JSON.parse(line.slice("data:".length)) as ApiEvent;
          if (event.kind === "gap") refreshAll();
          applyEvent(event);
          watched.forEach((resource) => resource.handle(event));
        }
      },
      onEnd: () => (this.events = undefined),
    });
  }
}

/** Keeps the shared lists up to date until the returned function is called. */
export function connect(): () => void {
  const stops = [access, status, nodes, services, containers, sources].map((resource) => resource.watch());
  const connection = new Connection();
  const timer = setInterval(() => connection.tick(), HEARTBEAT_INTERVAL_MS);
  connection.tick();
  return () => {
    clearInterval(timer);
    connection.close();
    stops.forEach((stop) => stop());
    staleSince.value = null;
  };
}
