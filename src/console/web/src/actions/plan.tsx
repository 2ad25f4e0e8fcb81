// The plan that a node makes for a change of a project.

import type { JSX } from "preact";
import type { Commit, DataChange, Plan, ServicePlan } from "../api/types";
import { servedBy, useVersions } from "../state/versions";
import { count, sentence, visible } from "../ui/format";
import { Fact } from "../ui/page";
import { CommitLine } from "../ui/source";
import { Notice, Warning } from "../ui/states";
import { Prose } from "../ui/text";
import { ServiceChanges } from "./plan-changes";

const OUTCOMES: Record<string, string> = {
  create: "is created",
  replace: "is replaced",
  update: "is updated without replacing containers",
  scale: "is scaled",
  start: "is started",
  remove: "is removed",
};

function isHarmless({ effect }: DataChange): boolean {
  return effect === "snapshot" || effect === "protection_changed";
}

export function describe({ subject, message }: DataChange): string {
  return `${subject}: ${message}`;
}

/** The commit that a plan deploys, below those that serve now if they are others. */
export function PlannedCommit({ project, commit }: { project: string; commit: Commit }): JSX.Element {
  const serving = useVersions(project)?.data.value?.filter((it) => servedBy(project, it).length) ?? [];
  const others = new Map(serving.flatMap((it) => (it.commit ? [[it.commit.id, it.commit] as const] : [])));
  others.delete(commit.id);
  return (
    <dl class="planned-commit">
      {[...others.values()].map((it) => (
        <Fact name="From">
          <CommitLine commit={it} />
        </Fact>
      ))}
      <Fact name={others.size ? "To" : "Commit"}>
        <CommitLine commit={commit} />
      </Fact>
    </dl>
  );
}

function replicasOf({ action, replicas_before: before, replicas_after: after }: ServicePlan): string {
  return before === after || action === "create" ? count(after, "replica") : `${before} to ${count(after, "replica")}`;
}

export function PlanDetails({ plan }: { plan: Plan }): JSX.Element {
  const changed = plan.services.filter((service) => service.action !== "keep");
  const warnings = [
    ...changed.flatMap(({ service, rolled_back: it }) =>
      it ? `Version ${it.version} of ${service} was rolled back before${it.failure ? `: ${it.failure}` : ""}` : [],
    ),
    ...(plan.data ?? []).filter((it) => !isHarmless(it)).map(describe),
    ...[...(plan.unplaced ?? []), ...(plan.warnings ?? [])].map((it) => it.message),
  ];
  return (
    <>
      {changed.map((it) => (
        <div key={it.service}>
          <p>
            <strong>{it.service}</strong> {OUTCOMES[it.action] ?? it.action}{" "}
            <span class="muted">({replicasOf(it)})</span>
          </p>
          <ServiceChanges service={it} />
        </div>
      ))}
      {!changed.length && <p>No service changes.</p>}
      {plan.volumes.map((name) => (
        <p>
          The volume <strong>{name}</strong> is created
        </p>
      ))}
      {plan.data?.filter(isHarmless).map((it) => (
        <p>
          <Prose text={sentence(describe(it))} />
        </p>
      ))}
      {plan.imports?.map(({ name, action, from }) => (
        <Warning text={`The import ${name} ${action === "remove" ? "is removed" : `comes from ${from.join(", ")}`}`} />
      ))}
      {plan.routes?.map((route) => (
        <Warning
          text={`The route ${route.name} becomes reachable${plan.version ? ", or its access rules change" : ""}`}
        />
      ))}
      {warnings.map((message) => (
        <Warning text={message} />
      ))}
      {plan.errors?.map(({ message }) => (
        <Notice tone="bad">{visible(sentence(message))}</Notice>
      ))}
    </>
  );
}
