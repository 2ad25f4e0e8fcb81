// The words for a version that several views show.

import type { JSX } from "preact";
import type { ProjectVersion } from "../api/types";
import { type Condition, ofState } from "./condition";
import { visible } from "./format";
import { CommitLine } from "./source";

/** The stage of a version while it rolls out, and otherwise its result. */
export function ofVersion({ result, stage }: ProjectVersion): Condition {
  return ofState((result === "rolling_out" ? stage : null) ?? result ?? "unknown");
}

/** The services that a version changes, as in "web and worker changed, cache added". */
export function changesOf({ changes, returns_to: restored, version }: ProjectVersion): string {
  const names = (kind: string): string[] => changes.filter((it) => it.change === kind).map((it) => it.service);
  const kinds = [...new Set(changes.map((it) => it.change))];
  const text = kinds.map((kind) => `${new Intl.ListFormat("en-GB").format(names(kind))} ${kind}`).join(", ");
  if (restored) return `Rollback to ${restored}${text && `: ${text}`}`;
  return text || (version === 1 ? "First deployment" : "–");
}

export function authorOf({ automatic, caller, by_name: node }: ProjectVersion): string {
  return visible(automatic ?? (caller ? `${caller.name} on ${node}` : `node ${node}`));
}

/** Its commit, or its changes if it has none. */
export function Headline({ version }: { version: ProjectVersion }): JSX.Element {
  return version.commit ? <CommitLine commit={version.commit} /> : <>{changesOf(version)}</>;
}
