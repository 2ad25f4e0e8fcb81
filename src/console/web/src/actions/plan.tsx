// The plan that a node makes for a change of a project.

import type { JSX } from "preact";
import type { DataChange, Plan } from "../api/types";
import { count, sentence, visible } from "../ui/format";
import { Notice, Warning } from "../ui/states";
import { Prose } from "../ui/text";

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

function Value({ sign, value }: { sign: "−" | "+"; value: unknown }): JSX.Element | null {
  if (value === undefined || value === null) return null;
  const Tag = sign === "+" ? "ins" : "del";
  return (
    <Tag>
      {sign} {visible(JSON.stringify(value))}
    </Tag>
  );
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
      {changed.map(({ service, action, changes, reasons, replicas_before: before, replicas_after: after }) => (
        <div key={service}>
          <p>
            <strong>{service}</strong> {OUTCOMES[action] ?? action}{" "}
            <span class="muted">
              (
              {before === after || action === "create"
                ? count(after, "replica")
                : `${before} to ${count(after, "replica")}`}
              )
            </span>
          </p>
          <dl class="changes">
            {changes.map((change) => (
              <>
                <dt>{visible(change.path)}</dt>
                <dd>
                  <Value sign="−" value={change.before} />
                  <Value sign="+" value={change.after} />
                </dd>
              </>
            ))}
            {reasons
              ?.filter((reason) => reason.cause !== "definition")
              .map((reason) => (
                <>
                  <dt>{visible([reason.cause, reason.name ?? reason.target].join(" "))}</dt>
                  <dd>
                    <Value sign="−" value={reason.before} />
                    <Value sign="+" value={reason.after} />
                  </dd>
                </>
              ))}
          </dl>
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
