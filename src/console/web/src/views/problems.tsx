// The problems of `fizz status`, each with its cause and the command that helps.

import type { JSX } from "preact";
import type { Alert } from "../api/types";
import { projectPath } from "../state/location";
import { sentence } from "../ui/format";
import { Icon } from "../ui/icon";
import { Command, Prose, When } from "../ui/text";

function pathOf({ subject, project }: Alert): string | undefined {
  const views: Record<string, string> = { node: "/nodes", volume: "/data", certificate: "/routes" };
  if (subject.includes(":")) return views[subject.split(":")[0] ?? ""];
  return project ? projectPath(project, subject.split("/")[1]) : undefined;
}

export function Problems({ problems }: { problems: Alert[] }): JSX.Element | null {
  if (!problems.length) return null;
  return (
    <ul class="card problems" aria-label="Problems">
      {problems.map((problem) => (
        <li key={problem.id}>
          <Icon name={problem.silenced_until_ms ? "idle" : problem.severity === "critical" ? "bad" : "warning"} />
          <div>
            <a href={pathOf(problem)}>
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
