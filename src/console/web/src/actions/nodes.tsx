// The actions on nodes and on the data that they hold.

import { post, request, url } from "../api/http";
import type { ApiNode, Data, VolumeBackedUp, VolumeProtection } from "../api/types";
import { containers, isUp } from "../state/cluster";
import { count } from "../ui/format";
import { Warning } from "../ui/states";
import type { Action } from "./action";
import { listed } from "./services";

function setting(node: ApiNode, availability: string, result: string): () => Promise<string> {
  return () => post(url`/v1/nodes/${node.id}/availability`, { availability }).then(() => result);
}

export function drain(node: ApiNode): Action {
  return {
    verb: "Drain",
    subject: `node ${node.name}`,
    isDisruptive: true,
    command: () => ["drain", node.name],
    async prepare() {
      const all = (await request<Data[]>("/v1/data")).data;
      const held = all.filter((it) => it.node === node.id && it.used);
      const consequence = (data: Data): string =>
        all.some((it) => it.name === data.name && it.node !== data.node && it.state === "available")
          ? `. Replicas of ${data.services.join(", ")} that move will use the data on another node`
          : `, and with it ${data.services.join(", ")}. Move the data first`;
      const running = (containers.data.value ?? []).filter((it) => it.node === node.id && isUp(it));
      return {
        plan: (
          <>
            <p>
              {node.name} accepts no new containers, and Fizz moves its replicas to other nodes where it can. It runs{" "}
              {count(running.length, "container")}
              {running.length ? `: ${listed(running)}` : ""}.
            </p>
            {held.map((it) => (
              <Warning text={`\`${it.name}\` stays on ${node.name}${consequence(it)}`} />
            ))}
          </>
        ),
        run: setting(node, "draining", `Draining ${node.name}.`),
      };
    },
  };
}

export function uncordon(node: ApiNode): Action {
  return {
    verb: "Uncordon",
    subject: `node ${node.name}`,
    command: () => ["uncordon", node.name],
    prepare: () => ({
      plan: <p>{node.name} accepts new containers again. Running replicas stay where they are.</p>,
      run: setting(node, "open", `${node.name} accepts containers again.`),
    }),
  };
}

export function move(data: Data, targets: string[]): Action {
  return {
    verb: "Move",
    subject: data.name,
    isDisruptive: true,
    field: { label: "To node", initial: targets[0] ?? "", options: targets },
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
