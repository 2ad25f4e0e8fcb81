// The actions on a whole project. Some can be limited to one of its services.

import { post, url, withQuery } from "../api/http";
import type { Plan, ProjectVersion } from "../api/types";
import { hasSnapshots, servicesOf, sourceOf } from "../state/cluster";
import { EditingRefused } from "../ui/source";
import type { Action, Prepared } from "./action";
import { PlanDetails } from "./plan";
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
    field: { kind: "switch", label: "Also delete its volumes", initial: "" },
    command: (volumes) => ["-p", project, "down", ...(volumes ? ["--volumes"] : [])],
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

async function prepareRollback(project: string, target: object, result: string): Promise<Prepared> {
  const path = url`/v1/deployments/${project}/rollback`;
  const plan = await post<Plan>(path, { ...target, dry_run: true });
  // The node refuses if someone has changed the project since the plan.
  const run = (): Promise<string> => post(path, { ...target, if_version: plan.version }).then(() => result);
  return {
    plan: (
      <>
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

export function rollBack(project: string, { version, content, name }: ProjectVersion): Action {
  const subject = `${project} to version ${name}`;
  return {
    verb: "Roll back",
    subject,
    isDisruptive: true,
    field: hasSnapshots(project) ? { kind: "switch", label: "With the data of that version", initial: "" } : undefined,
    command: (withData) => ["rollback", project, name, ...(withData ? ["--with-data"] : [])],
    prepare: (withData) =>
      prepareRollback(project, { version, content, with_data: withData !== "" }, `Rolling back ${subject}.`),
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
