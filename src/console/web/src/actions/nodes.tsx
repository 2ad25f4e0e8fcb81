// The actions on nodes.

import { post, request, url } from "../api/http";
import type { ApiNode, Data, Move } from "../api/types";
import { containers, isUp } from "../state/cluster";
import { count } from "../ui/format";
import { Warning } from "../ui/states";
import type { Action } from "./action";
import { listed } from "./plan";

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

export function rebalance(): Action {
  return {
    verb: "Rebalance",
    subject: "the replicas",
    command: () => ["rebalance"],
    async prepare() {
      const moves = await post<Move[]>("/v1/rebalance", { dry_run: true });
      if (!moves.length) return { plan: <p>No replica would move.</p> };
      return {
        plan: moves.map((it) => (
          <p>
            Replica {it.slot} of {it.project}/{it.service} moves from {it.from_name} to {it.to_name}.
          </p>
        )),
        run: () => post<Move[]>("/v1/rebalance", {}).then((moved) => `Moving ${count(moved.length, "replica")}.`),
      };
    },
  };
}
