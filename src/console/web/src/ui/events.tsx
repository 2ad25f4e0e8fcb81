// Events as sentences.

import type { JSX } from "preact";
import type { ApiEvent } from "../api/types";
import { clock, visible } from "./format";
import { Icon, type IconName } from "./icon";

interface Description {
  icon: IconName;
  text: string;
}

/** By kind and state, or by kind alone. `$` stands for the subject, and `#` for the state. */
const PHRASES: Record<string, [IconName, string]> = {
  "deployment.changed": ["deploy", "$ was deployed as version #"],
  "deployment.removing": ["idle", "$ is being removed"],
  "deployment.removed": ["idle", "$ was removed"],
  "service.removed": ["idle", "$ was removed"],
  "federation.link": ["idle", "The link to $ is #"],
  "federation.link up": ["good", "The link to $ is up"],
  "federation.link down": ["bad", "The link to $ is down"],
  "federation.link invited": ["idle", "$ was invited"],
  "federation.link expired": ["idle", "The invitation for $ has expired"],
  "federation.link used_twice": ["bad", "The invitation for $ was used twice"],
  "federation.import": ["good", "$ is imported from #"],
  "federation.import ": ["bad", "The import $ is down"],
  "service.changed ready": ["good", "$ is ready"],
  "service.changed settling": ["busy", "$ is not ready"],
  "service.changed stuck": ["warning", "$ is stuck"],
  "service.rollout done": ["good", "$ was rolled out"],
  "service.rollout paused": ["warning", "$ paused its update"],
  "service.rollout returning": ["warning", "$ is being rolled back"],
  "container.state failed": ["bad", "$ failed"],
  "container.state unhealthy": ["bad", "$ is unhealthy"],
  "container.state healthy": ["good", "$ is healthy"],
  "container.state": ["idle", "$ is #"],
  "container.health": ["warning", "$ # a health check"],
  "container.oom": ["warning", "$ ran out of memory"],
  "container.removed": ["idle", "$ was removed"],
  "node.state alive": ["good", "Node $ is up"],
  "node.state suspicious": ["warning", "Node $ is unreachable"],
  "node.state dead": ["bad", "Node $ is dead"],
  "node.state": ["idle", "Node $ is #"],
  "node.changed": ["idle", "Node $ is #"],
  "node.started": ["idle", "Node $ started Fizz #"],
  "runtime.state up": ["good", "The runtime of node $ is up"],
  "runtime.state down": ["warning", "The runtime of node $ is down"],
  "certificate.state ordering": ["busy", "A certificate for $ is being ordered"],
  "certificate.state issued": ["good", "A certificate for $ was issued"],
  "certificate.state failed": ["bad", "The order of a certificate for $ failed"],
  "volume.backup succeeded": ["good", "$ was backed up"],
  "volume.backup failed": ["bad", "The backup of $ failed"],
  "volume.backup marked": ["warning", "A snapshot of $ does not count as a backup"],
  "volume.backup removed": ["idle", "A backup of $ was removed"],
  "volume.state moving": ["busy", "$ is being moved"],
  "volume.state moved": ["good", "$ was moved"],
  "volume.state move_failed": ["bad", "The move of $ failed"],
  "volume.state snapshot_made": ["good", "$ got a snapshot"],
  "volume.state reverted": ["deploy", "$ was reverted"],
  "volume.restore succeeded": ["deploy", "$ was restored"],
  "volume.restore failed": ["bad", "The restore of $ failed"],
  "volume.state lost": ["bad", "$ is lost"],
  "alert.state firing": ["bad", "Alert for $"],
  "alert.state resolved": ["good", "Resolved alert for $"],
};

export function describe(event: ApiEvent): Description {
  const state = event.state ?? "";
  const [icon, phrase] = PHRASES[`${event.kind} ${state}`] ?? PHRASES[event.kind] ?? ["idle", `${event.kind} $ #`];
  const subject = event.name ?? [event.project, event.service].filter(Boolean).join("/");
  return { icon, text: phrase.replace(/[$#]/g, (sign) => (sign === "$" ? subject : state)) };
}

export function EventRow({ event }: { event: ApiEvent }): JSX.Element {
  const { icon, text } = describe(event);
  const reason = visible(event.reason ?? "");
  return (
    <div class="event" title={reason}>
      <time dateTime={new Date(event.at_ms).toISOString()}>{clock(event.at_ms)}</time>
      <Icon name={icon} />
      <span>
        {visible(text)} {reason && <span class="muted">· {reason}</span>}
      </span>
    </div>
  );
}
