// The commands in the hints of problems, and the buttons that take their place.

import type { JSX } from "preact";
import type { Action } from "../actions/action";
import { acknowledge } from "../actions/alerts";
import { backUp } from "../actions/data";
import { rebalance, uncordon } from "../actions/nodes";
import { rollBack, rollBackWithData, start, stop } from "../actions/projects";
import { rollout } from "../actions/services";
import { approve } from "../actions/sources";
import { withQuery } from "../api/http";
import type { Alert, ProjectVersion } from "../api/types";
import { hasAllProjects, hasRole, nodes, servicesOf, sourceOf } from "../state/cluster";
import { LATEST, dataPath, projectPath, tabPath, versionPath } from "../state/location";
import type { Permissions } from "../state/permissions";
import { lastWorking } from "../state/versions";
import { sentence } from "../ui/format";
import { Command, Prose } from "../ui/text";

/** What the console offers for a problem: an action, or a link that looks like a button. */
export type Remedy = Action | { verb: string; path: string };

export interface Situation extends Permissions {
  problem: Alert;
  /** Those of the problem's project. */
  versions: ProjectVersion[];
}

/** The views that show what a command lists. */
const LISTS: Record<string, Remedy> = {
  nodes: { verb: "Nodes", path: "/nodes" },
  "address ls": { verb: "Nodes", path: "/nodes" },
  "federation ls": { verb: "Nodes", path: "/nodes" },
  "dns provider ls": { verb: "Nodes", path: "/nodes" },
  "cert ls": { verb: "Certificates", path: "/routes" },
  "volume ls": { verb: "Data", path: "/data" },
};

export function logsOf(project: string, service?: string): Remedy {
  // The containers that have failed may be gone.
  return { verb: "Logs", path: withQuery("/logs", { project, service, period: "1h" }) };
}

export function pageOf(project: string, version: string): Remedy {
  return { verb: `Version ${version}`, path: versionPath(project, version) };
}

/** The version whose output a problem's hint refers to. */
export function versionNamedBy({ hint }: Alert): string | undefined {
  return /`fizz history \S+ --logs ([\w.]+)`/.exec(hint)?.[1];
}

export function mayQuieten({ project }: Alert): boolean {
  return hasRole("deploy") && (hasAllProjects() || Boolean(project));
}

/** For the words that follow `fizz -p PROJECT`. */
function ofProjectCommand(project: string, words: string[], { may }: Situation): Remedy | undefined {
  const service = servicesOf(project).find((it) => it.name === words.at(-1));
  const [verb, step] = words;
  if (verb === "logs") return logsOf(project, service?.name);
  if (!service) return undefined;
  if (verb === "explain") return { verb: "Replicas", path: projectPath(project, service.name) };
  if (verb === "stats") return { verb: "Charts", path: withQuery("/timeline", { project, service: service.name }) };
  if (!may("operate")) return undefined;
  if (verb === "start" || verb === "stop") return (verb === "start" ? start : stop)(project, service.name);
  const isStep = step === "promote" || step === "resume" || step === "abort";
  return verb === "rollout" && isStep ? rollout(service, step) : undefined;
}

/** For the words that follow `fizz rollback PROJECT`. */
function ofRollback(project: string, [argument, ...rest]: string[], { may, versions }: Situation): Remedy | undefined {
  if (!may("roll_back") || rest.length) return undefined;
  if (argument === "--with-data") return rollBackWithData(project);
  const target = argument ? versions.find((it) => it.name === argument) : lastWorking(project, versions);
  return target && rollBack(project, target);
}

/** What does the same as a command, if the console has that and the login may use it. */
function remedyFor(command: string, situation: Situation): Remedy | undefined {
  const { problem, may } = situation;
  const words = command.split(" ").slice(1);
  const [first, second, third, fourth] = words;
  const { project } = problem;
  if (project && second === project && first === "-p") return ofProjectCommand(project, words.slice(2), situation);
  if (project && second === project && first === "rollback") return ofRollback(project, words.slice(2), situation);
  if (project && second === project && first === "history" && third === "--logs" && fourth)
    return pageOf(project, fourth);
  if (first === "rebalance") return hasRole("deploy") && hasAllProjects() ? rebalance() : undefined;
  if (first === "uncordon") {
    const node = nodes.data.value?.find((it) => it.name === second);
    return node && hasRole("admin") ? uncordon(node) : undefined;
  }
  const source = project ? sourceOf(project) : undefined;
  switch (words.slice(0, 2).join(" ")) {
    case "alert ack":
      return mayQuieten(problem) ? acknowledge(problem) : undefined;
    case "git logs":
      return source && { verb: "Output", path: versionPath(source.project, LATEST) };
    case "git approve":
      return source?.approval && may("edit_source") ? approve(source) : undefined;
    case "image outdated":
      return project ? { verb: "Images", path: tabPath(project, "images") } : undefined;
    case "volume backup":
      return third && hasRole("admin") ? backUp({ name: third }) : undefined;
    case "volume backups":
      return third ? { verb: "Backups", path: dataPath(third) } : undefined;
    default:
      return LISTS[words.join(" ")];
  }
}

/** The texts of a hint, with a remedy in place of each command that has one. */
export function partsOf(situation: Situation): (string | Remedy)[] {
  const { hint } = situation.problem;
  if (hint.startsWith("fizz ")) return [remedyFor(hint, situation) ?? hint];
  const parts = hint.split(/`(fizz [^`]+)`/);
  return parts.map((part, index) => (index % 2 ? (remedyFor(part, situation) ?? `\`${part}\``) : part));
}

/** A hint that names its buttons. One that says no more than they do is left out. */
export function Hint({ parts }: { parts: (string | Remedy)[] }): JSX.Element | null {
  const texts = parts.filter((it) => typeof it === "string");
  if (/^(see |run |, and |roll back with )*$/.test(texts.join(""))) return null;
  if (texts[0]?.startsWith("fizz ")) return <Command text={texts[0]} />;
  const marked = parts.map((it) => (typeof it === "string" ? it : `“${it.verb}”`)).join("");
  return (
    <p>
      <Prose text={sentence(marked.replaceAll("run “", "choose “"))} />
    </p>
  );
}
