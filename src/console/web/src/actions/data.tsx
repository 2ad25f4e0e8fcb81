// The actions on volumes and paths with data.

import { ApiError, post, request, url, withQuery } from "../api/http";
import type {
  Container,
  Data,
  EarlierCopy,
  VolumeBackedUp,
  VolumeProtection,
  VolumeRestored,
  VolumeSnapshot,
} from "../api/types";
import { isUp, servicesOf } from "../state/cluster";
import { clock } from "../ui/format";
import { Warning } from "../ui/states";
import type { Action } from "./action";

const STOP_POLL_MS = 500;
const STOP_TIME_MAX_MS = 300_000;

export function move(data: Data, targets: string[]): Action {
  return {
    verb: "Move",
    subject: data.name,
    isDisruptive: true,
    field: { kind: "choice", label: "To node", initial: targets[0] ?? "", options: targets.map((it) => [it, it]) },
    command: (to) => ["volume", "mv", data.name, to],
    prepare: (to) => ({
      plan: (
        <>
          <p>
            Fizz copies {data.name} from {data.node_name} to {to} while its services run, together with their other
            data. It then stops them, copies the last changes, verifies the copy, and starts them on {to}.
          </p>
          {data.services.length > 0 && <Warning text={`This briefly interrupts ${data.services.join(", ")}`} />}
        </>
      ),
      run: () =>
        post(url`/v1/nodes/${data.node}/volume-moves`, { volume: data.name, to }).then(
          () => `Moving ${data.name} to ${to}.`,
        ),
    }),
  };
}

export function backUp(data: Data, protection: VolumeProtection): Action {
  return {
    verb: "Back up",
    subject: data.name,
    command: () => ["volume", "backup", data.name, "--node", data.node_name],
    prepare: () => ({
      plan: (
        <p>
          Node {data.node_name} backs up {data.name} to <code>{protection.repository}</code>, with the settings in{" "}
          <code>x-fizz.backup</code>. These may pause its services while it does.
        </p>
      ),
      async run() {
        const body = { volume: data.name, node: data.node_name };
        const { mark, removed = [], warnings } = await post<VolumeBackedUp>("/v1/volume-backups", body);
        const result = mark ? `${data.name} was not backed up:` : `Backed up ${data.name}.`;
        const removals = removed.map(({ id }) => `Removed the expired snapshot ${id.slice(0, 8)}.`);
        return [result, ...removals, ...warnings].join(" ");
      },
    }),
  };
}

export function isUsedBy(data: Data, service: string): boolean {
  return data.services.some((name) => name.split("/").at(-1) === service);
}

async function waitUntilStopped(project: string, services: string[]): Promise<void> {
  for (const deadline = Date.now() + STOP_TIME_MAX_MS; Date.now() < deadline;) {
    const { data } = await request<Container[]>(withQuery("/v1/containers", { project }));
    if (!data.some((it) => services.includes(it.service) && isUp(it))) return;
    await new Promise((resolve) => setTimeout(resolve, STOP_POLL_MS));
  }
  throw new ApiError(409, `${services.join(", ")} did not stop, so nothing was restored`);
}

/** Stops services for a task. If the task gets no response, it may still be running, and they stay stopped. */
async function whileStopped<T>(project: string, services: string[], task: () => Promise<T>): Promise<T> {
  if (!services.length) return task();
  const send = (action: string): Promise<unknown> =>
    post(url`/v1/deployments/${project}/actions`, { action, services });
  await send("stop");
  const outcome = await waitUntilStopped(project, services)
    .then(task)
    .catch((error: unknown) => ApiError.from(error));
  if (outcome instanceof ApiError && outcome.isUncertain) {
    throw new ApiError(outcome.status, outcome.message, `start ${services.join(", ")} when you have checked the data`);
  }
  await send("start");
  if (outcome instanceof ApiError) throw outcome;
  return outcome;
}

export function restore(data: Data, snapshot: VolumeSnapshot): Action {
  const id = snapshot.id.slice(0, 8);
  const running = servicesOf(data.project).filter((it) => it.intent === "run" && isUsedBy(data, it.name));
  const names = running.map((it) => it.name);
  const body = { volume: data.name, node: data.node_name, snapshot: snapshot.id };
  return {
    verb: "Restore",
    subject: `the backup ${id} of ${data.name}`,
    isDisruptive: true,
    command: () => ["volume", "restore", data.name, id, "--node", data.node_name],
    prepare: () => ({
      plan: (
        <>
          <p>
            Node {data.node_name} replaces {data.name} with its backup of {clock(snapshot.created_ms)}. It keeps the
            current data as an earlier copy, to which you can revert.
          </p>
          <Warning text="The services lose all writes since that backup" />
          {names.length > 0 && (
            <Warning text={`This page stops ${names.join(", ")} first, and starts it again afterwards. Keep it open`} />
          )}
        </>
      ),
      async run() {
        const task = (): Promise<VolumeRestored> => post("/v1/volume-backups/restore", body);
        const { warnings } = await whileStopped(data.project, names, task);
        return [`Restored ${data.name}.`, ...warnings].join(" ");
      },
    }),
  };
}

export function revert(data: Data, copy: EarlierCopy): Action {
  return {
    verb: "Revert",
    subject: `to ${copy.name}`,
    isDisruptive: true,
    command: () => ["volume", "revert", data.name, copy.name],
    prepare: () => ({
      plan: (
        <>
          <p>
            Fizz stops {data.services.join(", ") || "no service"}, and replaces {data.name} with its copy of{" "}
            {clock(copy.time_ms)} on {copy.node_name}. It keeps the current data as another copy. Other data of these
            services that was set aside at the same moment is reverted too.
          </p>
          <Warning text="The services lose all writes since that copy" />
        </>
      ),
      run: () =>
        post(url`/v1/nodes/${copy.node}/volume-reverts`, { volume: data.name, copy: copy.name }).then(
          () => `Reverting ${data.name}.`,
        ),
    }),
  };
}
