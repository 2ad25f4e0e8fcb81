// The actions on projects and services.

import { post, url } from "../api/http";
import type { Container, Plan, Revision, Service } from "../api/types";
import { replicasOf } from "../state/cluster";
import { count } from "../ui/format";
import { Warning } from "../ui/states";
import type { Action } from "./action";
import { PlanDetails } from "./plan";

const NAMES_MAX = 8;

/** Names some containers with their nodes. */
export function listed(containers: Container[]): string {
  const names = containers.slice(0, NAMES_MAX).map((it) => `${it.name} on ${it.node_name}`);
  return names.join(", ") + (containers.length > NAMES_MAX ? ` and ${containers.length - NAMES_MAX} more` : "");
}

function sending(service: Service, route: "actions" | "rollout", body: unknown, result: string): () => Promise<string> {
  return () => post(url`/v1/deployments/${service.project}/${route}`, body).then(() => result);
}

export function scale(service: Service): Action {
  const { project, name, replicas } = service;
  return {
    verb: "Scale",
    subject: name,
    field: { label: "Replicas", initial: String(replicas) },
    command: (value) => ["-p", project, "scale", `${name}=${value}`],
    prepare(value) {
      const wanted = /^\d+$/.test(value) ? Number(value) : replicas;
      if (wanted === replicas)
        return {
          plan: (
            <p>
              {name} has {count(replicas, "replica")}. Enter another number.
            </p>
          ),
        };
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

export function restart(service: Service): Action {
  const { project, name } = service;
  return {
    verb: "Restart",
    subject: name,
    isDisruptive: true,
    command: () => ["-p", project, "restart", "--no-deps", name],
    prepare: () => ({
      plan: (
        <>
          <p>Fizz restarts {listed(replicasOf(service).filter((it) => !it.node_state)) || "no container"}.</p>
          <Warning text={`All replicas restart at the same time, so ${name} is briefly unavailable`} />
        </>
      ),
      run: sending(service, "actions", { action: "restart", services: [name], no_deps: true }, `Restarting ${name}.`),
    }),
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

export function rollBack(project: string, revision: Revision): Action {
  const path = url`/v1/deployments/${project}/rollback`;
  const target = { version: revision.version, content: revision.content };
  return {
    verb: "Roll back",
    subject: `${project} to version ${revision.name}`,
    isDisruptive: true,
    command: () => ["rollback", project, revision.name],
    async prepare() {
      const plan = await post<Plan>(path, { ...target, dry_run: true });
      // The node refuses if someone has changed the project since the plan.
      const run = (): Promise<string> =>
        post(path, { ...target, if_version: plan.version }).then(
          () => `Rolling back ${project} to version ${revision.name}.`,
        );
      return { plan: <PlanDetails plan={plan} />, run: plan.errors?.length ? undefined : run };
    },
  };
}
