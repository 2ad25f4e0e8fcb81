// The problems of `fizz status`, each with its cause and the command that helps, and what is changing or stopped.

import type { JSX } from "preact";
import type { Alert, Subject } from "../api/types";
import { subjectOf } from "../state/cluster";
import { projectPath } from "../state/location";
import { sentence } from "../ui/format";
import { Icon } from "../ui/icon";
import { Command, Prose, When } from "../ui/text";

function pathOf(subject: string, project?: string | null): string | undefined {
  const views: Record<string, string> = {
    node: "/nodes",
    address: "/nodes",
    dns: "/nodes",
    volume: "/data",
    certificate: "/routes",
  };
  if (subject.startsWith("redundancy:")) return pathOf(subject.slice("redundancy:".length), project);
  if (subject.includes(":")) return views[subject.split(":")[0] ?? ""];
  if (subjectOf(subject)?.kind === "import") return views.node;
  return project ? projectPath(project, subject.split("/")[1]) : undefined;
}

const SUBJECTS_MAX = 10;

/** Subjects that are changing or stopped. */
export function Subjects({ subjects }: { subjects: Subject[] }): JSX.Element | null {
  if (!subjects.length) return null;
  return (
    <ul class="card problems" aria-label="Changing or stopped">
      {subjects.slice(0, SUBJECTS_MAX).map((subject) => (
        <li key={subject.name}>
          <Icon name={subject.state === "stopped" ? "idle" : "busy"} />
          <div>
            <a href={pathOf(subject.name, subject.project)}>{subject.name.replace(":", " ")}</a>{" "}
            <small>{subject.state}</small>
            <p>
              <Prose text={subject.summary ?? ""} />
            </p>
          </div>
        </li>
      ))}
      {subjects.length > SUBJECTS_MAX && (
        <li>
          <Icon name="idle" />
          <a href="/projects">{subjects.length - SUBJECTS_MAX} more</a>
        </li>
      )}
    </ul>
  );
}

export function Problems({ problems }: { problems: Alert[] }): JSX.Element | null {
  if (!problems.length) return null;
  return (
    <ul class="card problems" aria-label="Problems">
      {problems.map((problem) => (
        <li key={problem.id}>
          <Icon name={problem.silenced_until_ms ? "idle" : problem.severity === "critical" ? "bad" : "warning"} />
          <div>
            <a href={pathOf(problem.subject, problem.project)}>
              <Prose text={problem.title} />
            </a>{" "}
            <small>
              {problem.silenced_until_ms ? "silenced" : problem.severity} · began <When ms={problem.since_ms} />
            </small>
            <p>
              <Prose text={problem.cause} />
            </p>
          </div>
          {problem.hint.startsWith("fizz ") ? (
            <Command text={problem.hint} />
          ) : (
            <p>
              <Prose text={sentence(problem.hint)} />
            </p>
          )}
        </li>
      ))}
    </ul>
  );
}
