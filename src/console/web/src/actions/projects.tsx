// The actions on a whole project. Some can be limited to one of its services.

import { post, request, url, withQuery } from "../api/http";
import type { Commit, Plan, ProjectVersion } from "../api/types";
import { hasSnapshots, servicesOf, sourceOf } from "../state/cluster";
import { EditingRefused } from "../ui/source";
import { Warning } from "../ui/states";
import { type Action, type Prepared, switchesIn } from "./action";
import { PlanDetails, PlannedCommit } from "./plan";
import { prepareRequest } from "./request";
import { prepareAction } from "./services";

export function stop(project: string, service?: string): Action {
  const subject = service ?? project;
  const body = { action: "stop", services: service ? [service] : [] };
  return {
    verb: "Stop",
    subject,
    isDisruptive: true,
    command: () => ["-p", project, "stop", ...body.services],
    prepare: () => prepareAction(project, body, `Stopping ${subject}.`),
  };
}

/** Ends the wait of a queued version. */
export function interruptMigrations(project: string, services: string[]): Action {
  const names = services.join(", ");
  const warning =
    "A migration that is interrupted can leave the database half changed, and you may have to repair it by hand. " +
    "Interrupt it only if it hangs. Otherwise, the queued version begins when the migration ends";
  return {
    verb: "Interrupt",
    subject: `the migration ${names}`,
    label: "Interrupt the migration",
    isDisruptive: true,
    command: () => ["-p", project, "kill", ...services],
    prepare: () =>
      prepareAction(project, { action: "kill", services }, `Interrupting ${names}.`, <Warning text={warning} />),
  };
}

export function start(project: string, service?: string): Action {
  const subject = service ?? project;
  const stopped = servicesOf(project).filter((it) => it.intent === "stop");
  // Starting a job that has completed would run it again.
  const body = { action: "start", services: service ? [service] : stopped.map((it) => it.name) };
  return {
    verb: "Start",
    subject,
    command: () => ["-p", project, "start", ...body.services],
    prepare: () => prepareAction(project, body, `Starting ${subject}.`),
  };
}

function prepareRemoval(project: string, query: { volumes?: boolean; services?: string }): Promise<Prepared> {
  const path = withQuery(url`/v1/deployments/${project}`, query);
  return prepareRequest({ path, result: `Removing ${query.services ?? project}.` });
}

export function removeProject(project: string): Action {
  return {
    verb: "Remove",
    subject: project,
    isDisruptive: true,
    field: { kind: "switches", initial: "", options: [["--volumes", "Also delete its volumes"]] },
    command: (volumes) => ["-p", project, "down", ...switchesIn(volumes)],
    prepare: (volumes) => prepareRemoval(project, { volumes: volumes !== "" }),
  };
}

export function removeService(project: string, service: string): Action {
  return {
    verb: "Remove",
    subject: service,
    isDisruptive: true,
    command: () => ["-p", project, "down", service],
    prepare() {
      const source = sourceOf(project);
      if (source) return { plan: <EditingRefused source={source} /> };
      return prepareRemoval(project, { services: service });
    },
  };
}

async function prepareRollback(
  project: string,
  target: object,
  result: string,
  commit?: Commit | null,
): Promise<Prepared> {
  const path = url`/v1/deployments/${project}/rollback`;
  const plan = await post<Plan>(path, { ...target, dry_run: true });
  // The node refuses if someone has changed the project since the plan.
  const body = { ...target, if_version: plan.version };
  const run = (): Promise<string> => request(path, { method: "POST", body, isConfirmed: true }).then(() => result);
  return {
    plan: (
      <>
        {commit && <PlannedCommit project={project} commit={commit} />}
        <PlanDetails plan={plan} />
        {sourceOf(project) && (
          <p class="muted">
            This version stays until the source changes the project. The stored variables are not rolled back, so the
            next version has their present values.
          </p>
        )}
      </>
    ),
    run: plan.errors?.length ? undefined : run,
  };
}

export function rollBack(project: string, { version, content, name, commit }: ProjectVersion): Action {
  const subject = `${project} to version ${name}`;
  const options: [string, string][] = [["--run-migrations", "Run the migrations of that version again"]];
  if (hasSnapshots(project)) options.unshift(["--with-data", "With the data of that version"]);
  return {
    verb: "Roll back",
    subject,
    isDisruptive: true,
    field: { kind: "switches", initial: "", options },
    command: (value) => ["rollback", project, name, ...switchesIn(value)],
    prepare(value) {
      const on = switchesIn(value);
      // A node of release 0.7 refuses the field `run_migrations`, even if it is false.
      const migrations = on.includes("--run-migrations") ? { run_migrations: true } : {};
      const target = { version, content, with_data: on.includes("--with-data"), ...migrations };
      return prepareRollback(project, target, `Rolling back ${subject}.`, commit);
    },
  };
}

/** Returns to the version before the last update, and to its snapshot. */
export function rollBackWithData(project: string): Action {
  return {
    verb: "Roll back with data",
    subject: project,
    title: `Roll back ${project} with its data`,
    isDisruptive: true,
    command: () => ["rollback", project, "--with-data"],
    prepare: () => prepareRollback(project, { with_data: true }, `Rolling back ${project} with its data.`),
  };
}
