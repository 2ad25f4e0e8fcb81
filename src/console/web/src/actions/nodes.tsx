// The actions on nodes.

import { post, request, url } from "../api/http";
import type { ApiNode, Data, Move } from "../api/types";
import { count } from "../ui/format";
import { Warning } from "../ui/states";
import type { Action } from "./action";
import { prepareRequest } from "./request";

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
      return prepareRequest({
        path: url`/v1/nodes/${node.id}/availability`,
        body: { availability: "draining" },
        result: `Draining ${node.name}.`,
        note: held.map((it) => <Warning text={`\`${it.name}\` stays on ${node.name}${consequence(it)}`} />),
      });
    },
  };
}

export function uncordon(node: ApiNode): Action {
  return {
    verb: "Uncordon",
    subject: `node ${node.name}`,
    command: () => ["uncordon", node.name],
    prepare: () =>
      prepareRequest({
        path: url`/v1/nodes/${node.id}/availability`,
        body: { availability: "open" },
        result: `${node.name} accepts containers again.`,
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
