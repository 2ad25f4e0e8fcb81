// Why a plan changes a service, in the terms of its Compose file and its variables.

import type { JSX } from "preact";
import type { FieldChange, ReplaceReason, ServicePlan } from "../api/types";
import { visible } from "../ui/format";
import { Prose } from "../ui/text";

/** A source keeps the value of a variable in a secret with the name `env.NAME` or `env.NAME.2`. */
function variableIn(secret: string | null | undefined): string | undefined {
  return /^env\.([^.]+)/.exec(secret ?? "")?.[1];
}

function variableOf({ path }: FieldChange): string | undefined {
  return /^environment\.(.+)/.exec(path)?.[1];
}

/** If a service gains or loses all of `environment` or `x-fizz`, the plan has one change for all their keys. */
function byKey(change: FieldChange): FieldChange[] {
  if (change.path !== "environment" && change.path !== "x-fizz") return [change];
  const [before, after] = [change.before, change.after] as (Record<string, unknown> | null | undefined)[];
  const keys = Object.keys({ ...before, ...after });
  return keys.map((key) => ({ path: `${change.path}.${key}`, before: before?.[key], after: after?.[key] }));
}

/** The entries of a service's `secrets` that its Compose file has, and those that hold variables. */
function splitSecrets(value: unknown): { own: unknown[]; variables: unknown[] } {
  const all = Array.isArray(value) ? (value as { source?: string }[]) : [];
  return { own: all.filter((it) => !variableIn(it.source)), variables: all.filter((it) => variableIn(it.source)) };
}

/** The changed fields, without the variables and what Fizz has added to keep them secret. */
function fieldsOf(changes: FieldChange[]): FieldChange[] {
  const secrets = changes.find((it) => it.path === "secrets");
  const [before, after] = [splitSecrets(secrets?.before), splitSecrets(secrets?.after)];
  const hasVariables = before.variables.length > 0 || after.variables.length > 0;
  return changes.flatMap((change) => {
    if (variableOf(change) || (hasVariables && change.path === "x-fizz.placeholders")) return [];
    if (change !== secrets || !hasVariables) return [change];
    const isSame = JSON.stringify(before.own) === JSON.stringify(after.own);
    return isSame ? [] : [{ path: change.path, before: before.own, after: after.own }];
  });
}

/** The names of the variables, by what happens to them. */
function variablesOf(changes: FieldChange[], reasons: ReplaceReason[]): [verb: string, names: string[]][] {
  const verbs = new Map<string, string>();
  for (const { cause, name } of reasons) {
    const variable = cause === "secret" && variableIn(name);
    if (variable) verbs.set(variable, "Changed");
  }
  for (const change of changes) {
    const { before = null, after = null } = change;
    const name = variableOf(change);
    if (name) verbs.set(name, before === null ? "New" : after === null ? "Removed" : "Changed");
  }
  const names = (verb: string): string[] => [...verbs.keys()].filter((name) => verbs.get(name) === verb).sort();
  return [...new Set(verbs.values())].sort().map((verb) => [verb, names(verb)]);
}

function describeReason({ cause, name, target }: ReplaceReason): string | undefined {
  // These are shown as fields and as variables.
  if (cause === "definition" || (cause === "secret" && variableIn(name))) return undefined;
  const texts: Record<string, string> = {
    image: "Another image",
    config: `Changed file: \`${target ?? name ?? ""}\``,
    secret: `Changed secret: \`${name ?? ""}\``,
    network: "Its networks now span all nodes",
    dependent: `It runs before each version of ${name ?? "another service"}`,
    forced: "Its containers are recreated on request",
    outdated: "Its containers have an earlier definition",
  };
  return texts[cause] ?? cause;
}

/** A value as JSON, with variables as a Compose file names them, and with short digests. */
function textOf(value: unknown): string {
  return visible(JSON.stringify(value))
    .replace(/\{\{secret \\"env\.(\w+)[.\d]*\\"\}\}/g, "$${$1}")
    .replace(/(sha256:[\da-f]{12})[\da-f]{52}/g, "$1…");
}

function Value({ sign, value }: { sign: "−" | "+"; value: unknown }): JSX.Element | null {
  if (value === undefined || value === null) return null;
  const Tag = sign === "+" ? "ins" : "del";
  return (
    <Tag>
      {sign} {textOf(value)}
    </Tag>
  );
}

export function ServiceChanges({ service }: { service: ServicePlan }): JSX.Element {
  const changes = service.changes.flatMap(byKey);
  const fields = fieldsOf(changes);
  const namesImage = fields.some((it) => it.path === "image");
  const reasons = service.reasons?.filter((it) => it.cause !== "image" || !namesImage) ?? [];
  const lines = [
    ...reasons.flatMap((it) => describeReason(it) ?? []),
    ...variablesOf(changes, reasons).map(([verb, names]) => `${verb} variables: \`${names.join(", ")}\``),
  ];
  return (
    <>
      {lines.length > 0 && (
        <ul class="reasons">
          {lines.map((line) => (
            <li>
              <Prose text={line} />
            </li>
          ))}
        </ul>
      )}
      <dl class="changes">
        {fields.map((change) => (
          <>
            <dt>{visible(change.path)}</dt>
            <dd>
              <Value sign="−" value={change.before} />
              <Value sign="+" value={change.after} />
            </dd>
          </>
        ))}
      </dl>
    </>
  );
}
