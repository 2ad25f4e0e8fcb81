// The actions on one service.

import type { ComponentChildren } from "preact";
import { post, remove, request, url, withQuery } from "../api/http";
import type { ActionPlan, Container, DataChange, Service } from "../api/types";
import { isUp, replicasOf, sourceOf } from "../state/cluster";
import { count } from "../ui/format";
import { Warning } from "../ui/states";
import type { Action, Prepared } from "./action";
import { ActionPlanDetails, listed } from "./plan";

/** Asks for the plan of an action on containers. `verb` says what Fizz does with them. */
export async function prepareAction(
  project: string,
  body: { action: string; services: string[]; index?: number },
  verb: string,
  result: string,
  note?: ComponentChildren,
): Promise<Prepared> {
  const path = url`/v1/deployments/${project}`;
  const query = { action: body.action, services: body.services.join(), index: body.index };
  const { data } = await request<ActionPlan>(withQuery(`${path}/action-plan`, query));
  return {
    plan: [<ActionPlanDetails verb={verb} plan={data} />, note],
    run: () => post(`${path}/actions`, body).then(() => result),
  };
}

function sending(service: Service, route: "actions" | "rollout", body: unknown, result: string): () => Promise<string> {
  return () => post(url`/v1/deployments/${service.project}/${route}`, body).then(() => result);
}

export function scale(service: Service): Action {
  const { project, name, replicas } = service;
  return {
    verb: "Scale",
    subject: name,
    field: { kind: "count", label: "Replicas", initial: String(replicas) },
    command: (value) => ["-p", project, "scale", `${name}=${value}`],
    async prepare(value) {
      const wanted = /^\d+$/.test(value) ? Number(value) : replicas;
      if (wanted === replicas)
        return {
          plan: (
            <p>
              {name} has {count(replicas, "replica")}. Enter another number.
            </p>
          ),
        };
      const path = url`/v1/deployments/${project}/services/${name}/scale-plan?replicas=${wanted}`;
      const { data } = await request<DataChange[]>(path);
      const change = `${wanted > replicas ? "starts" : "removes"} ${count(Math.abs(wanted - replicas), "replica")}`;
      return {
        plan: (
          <>
            <p>
              Fizz {change}, so that {name} has {wanted} instead of {replicas}.
            </p>
            {wanted > 0 && service.intent !== "run" && (
              <Warning text={`Service ${name} is stopped, and this starts all its replicas`} />
            )}
            {data.map((it) => (
              <Warning text={`${it.subject}: ${it.message}`} />
            ))}
            {sourceOf(project) && <Warning text="The next deployment returns to the number in the Compose file" />}
            {wanted === 0 && <Warning text={`Service ${name} is then unavailable`} />}
          </>
        ),
        run: sending(
          service,
          "actions",
          { action: "scale", scale: { [name]: wanted } },
          `Scaling ${name} to ${wanted}.`,
        ),
      };
    },
  };
}

export function restart({ project, name }: Service): Action {
  const body = { action: "restart", services: [name], no_deps: true };
  const warning = <Warning text={`All replicas restart at the same time, so ${name} is briefly unavailable`} />;
  return {
    verb: "Restart",
    subject: name,
    isDisruptive: true,
    command: () => ["-p", project, "restart", "--no-deps", name],
    prepare: () => prepareAction(project, body, "restarts", `Restarting ${name}.`, warning),
  };
}

export function rollout(service: Service, action: "promote" | "resume" | "abort"): Action {
  const { project, name } = service;
  const verb = { promote: "Promote", resume: "Resume", abort: "Abort" }[action];
  const isAbort = action === "abort";
  return {
    verb,
    subject: `the update of ${name}`,
    isDisruptive: isAbort,
    command: () => ["-p", project, "rollout", action, name],
    prepare() {
      const all = replicasOf(service);
      const [updated, outdated] = [all.filter((it) => !it.outdated), all.filter((it) => it.outdated)];
      // A replica whose successor exists is about to be removed anyway.
      const hasSuccessor = (old: Container): boolean =>
        updated.some((it) => it.slot === old.slot && (service.mode !== "global" || it.node === old.node));
      const replaced = isAbort ? updated : outdated.filter((it) => !hasSuccessor(it));
      const version = isAbort ? "previous" : "new";
      return {
        plan: (
          <>
            <p>
              Fizz replaces {count(replaced.length, "replica")} with the {version} version
              {replaced.length ? `: ${listed(replaced)}` : ""}.
            </p>
            {!isAbort && service.failing ? (
              <Warning text={`The new version fails in ${count(service.failing, "replica")}`} />
            ) : null}
          </>
        ),
        run: sending(
          service,
          "rollout",
          { action, services: [name] },
          `${isAbort ? "Rolling back" : "Updating"} ${name}.`,
        ),
      };
    },
  };
}

export function restartReplica({ project, service, slot, name }: Container): Action {
  const body = { action: "restart", services: [service], index: slot };
  return {
    verb: "Restart",
    subject: name,
    isDisruptive: true,
    command: () => ["-p", project, "restart", "--index", String(slot), service],
    prepare: () => prepareAction(project, body, "restarts", `Restarting ${name}.`),
  };
}

/** A scheduled job runs in a one-off container, as its schedule has no run now. */
export function runJob(service: Service): Action {
  const { project, name, cron } = service;
  const result = `Running ${name}.`;
  const runOnce = (): Promise<string> =>
    post(url`/v1/deployments/${project}/services/${name}/run`, { detach: true, no_deps: true }).then(() => result);
  return {
    verb: "Run now",
    subject: name,
    title: `Run ${name} now`,
    command: () => ["-p", project, ...(cron ? ["run", "-d"] : ["restart"]), "--no-deps", name],
    prepare: () => ({
      plan: (
        <>
          <p>
            Fizz runs {name} once, with the image <code>{service.image}</code>.
            {cron && " Its schedule does not change, and this run is not retried."}
          </p>
          {replicasOf(service).some(isUp) && (
            <Warning text={`A run is in progress, and ${cron ? "continues beside this one" : "is interrupted"}`} />
          )}
        </>
      ),
      run: cron ? runOnce : sending(service, "actions", { action: "restart", services: [name], no_deps: true }, result),
    }),
  };
}

export function removeRun({ id, name, project, service }: Container): Action {
  return {
    verb: "Remove",
    subject: name,
    command: () => ["-p", project, "rm", service],
    prepare: () => ({
      plan: <p>Fizz removes the container of this run, which has ended.</p>,
      run: () => remove(url`/v1/containers/${id}`).then(() => `Removing ${name}.`),
    }),
  };
}
