// The actions on volumes and paths with data.

import { url } from "../api/http";
import type { Data, EarlierCopy, VolumeBackedUp, VolumeRestored, VolumeSnapshot } from "../api/types";
import type { Action } from "./action";
import { prepareRequest } from "./request";

export function move({ name, node }: Data, targets: string[]): Action {
  return {
    verb: "Move",
    subject: name,
    isDisruptive: true,
    field: { kind: "choice", label: "To node", initial: targets[0] ?? "", options: targets.map((it) => [it, it]) },
    command: (to) => ["volume", "mv", name, to],
    prepare: (to) =>
      prepareRequest({
        path: url`/v1/nodes/${node}/volume-moves`,
        body: { volume: name, to },
        result: `Moving ${name} to ${to}.`,
      }),
  };
}

export function backUp({ name, node_name: node }: { name: string; node_name?: string }): Action {
  const result = ({ mark, removed = [], warnings }: VolumeBackedUp): string => {
    const removals = removed.map(({ id }) => `Removed the expired snapshot ${id.slice(0, 8)}.`);
    return [mark ? `${name} was not backed up:` : `Backed up ${name}.`, ...removals, ...warnings].join(" ");
  };
  return {
    verb: "Back up",
    subject: name,
    command: () => ["volume", "backup", name, ...(node ? ["--node", node] : [])],
    prepare: () => prepareRequest({ path: "/v1/volume-backups", body: { volume: name, node }, result }),
  };
}

/** The name under which data is restored. The volume of a group's member is restored with its whole group. */
export function restoredName(data: Data): string {
  return data.group_volume ?? data.name;
}

export function restore(data: Data, snapshot: VolumeSnapshot): Action {
  const name = restoredName(data);
  const node = data.node_name;
  const id = snapshot.id.slice(0, 8);
  return {
    verb: "Restore",
    subject: `the backup ${id} of ${name}`,
    isDisruptive: true,
    command: () => ["volume", "restore", "--stop", name, id, "--node", node],
    prepare: () =>
      prepareRequest({
        path: "/v1/volume-backups/restore",
        body: { volume: name, node, snapshot: snapshot.id, stop: true },
        result: ({ warnings }: VolumeRestored) => [`Restored ${name}.`, ...warnings].join(" "),
      }),
  };
}

export function revert({ name }: Data, copy: EarlierCopy): Action {
  return {
    verb: "Revert",
    subject: `to ${copy.name}`,
    isDisruptive: true,
    command: () => ["volume", "revert", name, copy.name],
    prepare: () =>
      prepareRequest({
        path: url`/v1/nodes/${copy.node}/volume-reverts`,
        body: { volume: name, copy: copy.name },
        result: `Reverting ${name}.`,
      }),
  };
}
