// The states of things. Each has a word and a shape, so that none depends on its colour.

import type { JSX } from "preact";
import type { ApiNode, Container, Service } from "../api/types";
import { Icon } from "./icon";

export type Tone = "good" | "busy" | "warning" | "bad" | "idle";

export interface Condition {
  tone: Tone;
  label: string;
}

const KNOWN: Record<string, [Tone, string]> = {
  pending: ["busy", "Pending"],
  running: ["good", "Running"],
  healthy: ["good", "Healthy"],
  unhealthy: ["bad", "Unhealthy"],
  stopped: ["idle", "Stopped"],
  failed: ["bad", "Failed"],
  joining: ["busy", "Joining"],
  alive: ["good", "Up"],
  suspicious: ["warning", "Unreachable"],
  dead: ["bad", "Dead"],
  cordoned: ["idle", "Cordoned"],
  draining: ["idle", "Draining"],
  valid: ["good", "Valid"],
  ordering: ["busy", "Ordering"],
  expiring: ["warning", "Expiring"],
  expired: ["bad", "Expired"],
  missing: ["bad", "Missing"],
  available: ["good", "Available"],
  unreachable: ["warning", "Unreachable"],
  lost: ["bad", "Lost"],
  released: ["idle", "Released"],
  invited: ["idle", "Invited"],
  up: ["good", "Up"],
  down: ["bad", "Down"],
  used_twice: ["bad", "Invitation used twice"],
  updating: ["busy", "Updating"],
};

/** The condition for a state of the API. A newer node may know other states. */
export function ofState(state: string): Condition {
  const [tone, label] = KNOWN[state] ?? ["idle", state];
  return { tone, label };
}

export function ofNode(node: ApiNode): Condition {
  if (node.state !== "alive") return ofState(node.state);
  if (node.runtime_problem) return { tone: "bad", label: "Runtime down" };
  return ofState(node.availability && node.availability !== "open" ? node.availability : node.state);
}

export function ofContainer(container: Container): Condition {
  if (container.node_state === "dead") return { tone: "bad", label: "Lost" };
  if (container.node_state || container.runtime_away) return { tone: "warning", label: "Unknown" };
  if (container.operation?.kind === "stopping" || container.operation?.kind === "removing") {
    return { tone: "busy", label: "Stopping" };
  }
  if (container.state === "running" && container.checked) return { tone: "busy", label: "Starting" };
  return ofState(container.state);
}

export function isJob(service: Service): boolean {
  return service.mode.endsWith("job") || Boolean(service.cron);
}

export function ofService(service: Service): Condition {
  if (service.intent === "remove") return { tone: "busy", label: "Removing" };
  if (service.intent === "stop") return { tone: "idle", label: "Stopped" };
  if (service.stage === "canary") return { tone: "busy", label: "Canary" };
  if (service.stage === "paused") return { tone: "warning", label: "Update paused" };
  if (service.stage === "returning") return { tone: "warning", label: "Rolling back" };
  if (service.stage === "going") return { tone: "busy", label: "Updating" };
  if (service.ready) {
    if (isJob(service)) return { tone: "good", label: service.cron ? "Scheduled" : "Completed" };
    return service.replicas ? { tone: "good", label: "Ready" } : { tone: "idle", label: "No replicas" };
  }
  if (!service.stuck && !service.failing) return { tone: "busy", label: "Not ready" };
  if (isJob(service)) return { tone: "bad", label: "Failed" };
  return service.healthy ? { tone: "warning", label: "Degraded" } : { tone: "bad", label: "Down" };
}

export function Badge({ tone, label }: Condition): JSX.Element {
  return (
    <span class="badge">
      <Icon name={tone} />
      {label}
    </span>
  );
}
