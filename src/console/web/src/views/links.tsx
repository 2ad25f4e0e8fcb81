// The links between the nodes, with their round trips.

import type { JSX } from "preact";
import type { ApiNode, NodeLink } from "../api/types";
import { isReachable, nodes } from "../state/cluster";
import { kinds, useResource } from "../state/resource";
import { roundTrip } from "../ui/format";
import { Section } from "../ui/page";
import { Loaded } from "../ui/states";

/** More nodes have too many links to draw. The view of the nodes has the round trips from the answering one. */
const NODES_MAX = 7;
const NAME_LENGTH_MAX = 14;

/** The place of a node on an ellipse. */
function place(index: number, count: number): [number, number] {
  const angle = 2 * Math.PI * (index / count - (count === 2 ? 0.25 : 0));
  return [180 + 125 * Math.sin(angle), (count === 3 ? 126 : 105) - (count === 3 ? 92 : 78) * Math.cos(angle)];
}

/** What both ends report of a link. It works only if neither has lost the other. */
function describe(links: NodeLink[], ends: [ApiNode, ApiNode]): { works: boolean; text: string } {
  const reports = links.filter((link) => ends.every((end) => end.name === link.from || end.name === link.to));
  if (!reports.length) return { works: false, text: "unknown" };
  if (reports.some((link) => link.state !== "alive")) return { works: false, text: "no link" };
  const times = reports.flatMap((link) => link.round_trip_ms ?? []);
  return { works: true, text: times.length ? roundTrip(Math.min(...times)) : "up" };
}

function Graph({ nodes }: { nodes: ApiNode[] }): JSX.Element {
  const resource = useResource<NodeLink[]>("/v1/links", { on: kinds("node.state"), everyMs: 5000 });
  const points = nodes.map((node, index) => ({ node, at: place(index, nodes.length) }));
  const pairs = points.flatMap((one, index) => points.slice(index + 1).map((other) => [one, other] as const));
  const draw = (links: NodeLink[]): JSX.Element => {
    const edges = pairs.map(([one, other]) => ({ one, other, ...describe(links, [one.node, other.node]) }));
    const label = edges.map(({ one, other, text }) => `${one.node.name} to ${other.node.name}: ${text}`).join("; ");
    return (
      <svg class="card links" viewBox="0 0 360 210" role="img" aria-label={label}>
        {edges.map(({ one, other, works }) => (
          <path class={works ? undefined : "broken"} d={`M${one.at.join()} ${other.at.join()}`} />
        ))}
        {edges.map(({ one: { at: a }, other: { at: b }, text }) => {
          // Off the middle where links cross there.
          const share = nodes.length > 3 ? 0.36 : 0.5;
          return (
            <text class="time" x={a[0] + (b[0] - a[0]) * share} y={a[1] + (b[1] - a[1]) * share}>
              {text}
            </text>
          );
        })}
        {points.map(({ node, at }) => {
          const name = node.name.length > NAME_LENGTH_MAX ? `${node.name.slice(0, NAME_LENGTH_MAX - 1)}…` : node.name;
          const width = Math.max(30, 7 * name.length + 14);
          return (
            <g class={isReachable(node) ? undefined : "broken"} transform={`translate(${at.join()})`}>
              <rect x={-width / 2} y={-15} width={width} height={30} rx={15} />
              <text>{name}</text>
            </g>
          );
        })}
      </svg>
    );
  };
  return (
    <Loaded from={resource} quiet>
      {draw}
    </Loaded>
  );
}

export function Links(): JSX.Element | null {
  const all = nodes.data.value ?? [];
  if (all.length < 2 || all.length > NODES_MAX) return null;
  return (
    <Section title="Round trips">
      <Graph nodes={all} />
    </Section>
  );
}
