// An action that is one request. The node plans it at `/v1/plans`, with the checks of the request itself.

import type { ComponentChildren, JSX } from "preact";
import { request } from "../api/http";
import type { ActionPlan } from "../api/types";
import { compareNames, count, sentence } from "../ui/format";
import { Warning } from "../ui/states";
import { Prose } from "../ui/text";
import type { Prepared } from "./action";

const NAMES_MAX = 8;

const VERBS: Record<string, string> = {
  start: "starts",
  stop: "stops",
  restart: "restarts",
  kill: "kills",
  pause: "briefly pauses",
  replace: "replaces",
  remove: "removes",
};

function describeContainers({ containers }: ActionPlan): string[] {
  return [...new Set(containers.map((it) => it.action))].map((action) => {
    const names = containers.filter((it) => it.action === action).map((it) => `${it.name} on ${it.node_name}`);
    const listed = names.toSorted(compareNames).slice(0, NAMES_MAX).join(", ");
    const rest = names.length > NAMES_MAX ? ` and ${names.length - NAMES_MAX} more` : "";
    return `Fizz ${VERBS[action] ?? action} ${count(names.length, "container")}: ${listed}${rest}`;
  });
}

function Details({ plan }: { plan: ActionPlan }): JSX.Element {
  const data = (isKept: boolean): string[] =>
    plan.data.filter((it) => (it.effect === "left_behind") === isKept).map((it) => `${it.subject} ${it.message}`);
  const steps = [...plan.steps, ...describeContainers(plan), ...data(true)];
  const warnings = [...data(false), ...plan.warnings];
  return (
    <>
      {(steps.length || warnings.length ? steps : ["No container or data changes"]).map((step) => (
        <p>
          <Prose text={sentence(step)} />
        </p>
      ))}
      {warnings.map((text) => (
        <Warning text={text} />
      ))}
    </>
  );
}

interface Change<T> {
  path: string;
  /** Without a body, the request is a `DELETE`. */
  body?: object;
  /** What to tell the user afterwards. */
  result: string | ((response: T) => string);
  /** What follows the node's plan. */
  note?: ComponentChildren;
}

export async function prepareRequest<T>({ path, body, result, note }: Change<T>): Promise<Prepared> {
  const options = { method: body ? "POST" : "DELETE", body } as const;
  const { data: plan } = await request<ActionPlan>(path.replace("/v1/", "/v1/plans/"), options);
  return {
    plan: [<Details plan={plan} />, note],
    async run() {
      const { data } = await request<T>(path, { ...options, isConfirmed: true });
      return typeof result === "string" ? result : result(data);
    },
  };
}
