/** Draws the nodes, their links and the messages in flight. */
import type { ComponentChildren } from "preact";
import type { PlayerFrame } from "#src/sim/playground/player.ts";
import type {
  KeyPlacement,
  NodeSnapshot,
  OverlaySnapshot,
  RingSnapshot,
} from "#src/sim/playground/snapshot.ts";
import { nodeColor } from "../components/node-color.tsx";
import { ringPoint } from "../components/ring.tsx";
import type { Controls } from "./use-player.ts";

type Point = ReturnType<typeof ringPoint>;
type Points = ReadonlyMap<string, Point>;

const NODE_RADIUS = 25;
/** With more messages in flight than this, their labels would cover each other. */
const LABELS_MAX = 8;

function between(from: Point, to: Point, fraction: number): Point {
  return { x: from.x + (to.x - from.x) * fraction, y: from.y + (to.y - from.y) * fraction };
}

function translate({ x, y }: Point): string {
  return `translate(${x.toFixed(1)} ${y.toFixed(1)})`;
}

function line(from: Point, to: Point): string {
  return `M${from.x} ${from.y}L${to.x} ${to.y}`;
}

function Pressable(props: {
  label: string;
  class: string;
  onPress: () => void;
  children: ComponentChildren;
}) {
  const onKeyDown = (event: KeyboardEvent) => {
    if (event.key !== "Enter" && event.key !== " ") return;
    event.preventDefault();
    props.onPress();
  };
  return (
    <g role="button" tabindex={0} class={props.class} onClick={props.onPress} onKeyDown={onKeyDown}>
      <title>{props.label}</title>
      {props.children}
    </g>
  );
}

/** A lost message fades out on its way. `margin` keeps the messages clear of the nodes. */
function Flights(props: { flights: PlayerFrame["flights"]; points: Points; margin: number }) {
  const { flights, points, margin } = props;
  return (
    <g aria-hidden="true" class="flights">
      {flights.map(({ id, from, to, kind, topic, isLost, progress }) => {
        const [start, end] = [points.get(from)!, points.get(to)!];
        const inset = Math.min(0.4, margin / Math.hypot(end.x - start.x, end.y - start.y));
        const along = isLost ? Math.min(progress, 0.5) : progress;
        const at = between(start, end, inset + along * (1 - 2 * inset));
        const opacity = isLost ? Math.min(1, 2 - 2 * progress) : 1;
        return (
          <g key={id} class={`topic-${topic}`} transform={translate(at)} opacity={opacity}>
            <circle r={6} />
            {flights.length <= LABELS_MAX && <text y={-11}>{kind}</text>}
          </g>
        );
      })}
    </g>
  );
}

/** The lines of text next to a node: its copy of the key, and its hints. */
function captionsOf(node: NodeSnapshot, key: KeyPlacement | undefined): [string, string][] {
  const values = key && node.copies.get(key.name)?.values;
  const lines = (values ?? []).map(({ text }): [string, string] => [
    "value",
    text.length > 16 ? `${text.slice(0, 15)}…` : text,
  ]);
  if (lines.length > 2) lines.splice(1, Infinity, ["note", `+${lines.length - 1} siblings`]);
  if (values?.length === 0) lines.push(["note", "tombstone"]);
  const targets = new Set(node.hints.flatMap((hint) => hint.targets));
  if (targets.size > 0) lines.push(["hint", `hint for ${[...targets].join(", ")}`]);
  if (!node.isMember) lines.push(["note", "not a member"]);
  if (!node.isUp) lines.push(["down", "down"]);
  return lines;
}

export function ClusterStage(
  props: Controls & { world: RingSnapshot; shown: KeyPlacement | undefined },
) {
  const { frame, act, world, shown } = props;
  const { nodes, cuts } = world;
  // The polygon rests on a side, which leaves room for captions to its left and right.
  // Two regions are its left and right halves.
  const regions = [...new Set(nodes.map(({ region }) => region))].filter((name) => name !== "");
  const shift = regions.length > 0 ? (nodes.length + 1) / 2 : nodes.length % 2 === 0 ? -0.5 : 0;
  const turnOf = (index: number) => (index + shift) / nodes.length;
  const points = new Map(nodes.map(({ id }, index) => [id, ringPoint(turnOf(index), 150)]));
  const links = nodes.flatMap(({ id }, at) => nodes.slice(at + 1).map((peer) => [id, peer.id]));
  const heights = [...points.values()].map(({ y }) => y);
  const top = Math.min(...heights) - 45;
  const view = `-300 ${top} 600 ${Math.max(...heights) + 45 - top}`;
  return (
    <svg class="stage" viewBox={view} role="group" aria-label="Nodes and links">
      {regions.map((name, index) => (
        <g key={name} class="region" transform={translate({ x: 310 * index - 298, y: top + 2 })}>
          <rect width={286} height={-2 * top - 4} rx={12} />
          <text x={index === 0 ? 28 : 258} y={22}>
            {name}
          </text>
        </g>
      ))}
      {links.map(([node = "", peer = ""]) => {
        const isCut = cuts.some(([one, other]) => one === node && other === peer);
        const [from, to] = [points.get(node)!, points.get(peer)!];
        return (
          <Pressable
            key={node + peer}
            class={isCut ? "link cut" : "link"}
            label={`${isCut ? "Heal" : "Cut"} the link between ${node} and ${peer}`}
            onPress={() => act({ kind: isCut ? "heal" : "cut", node, peer })}
          >
            <path class="target" d={line(from, to)} />
            <path d={line(from, to)} />
          </Pressable>
        );
      })}
      {nodes.map((node) => {
        const { id, isUp } = node;
        const point = points.get(id)!;
        const side = point.x < -1 ? -1 : 1;
        const captions = captionsOf(node, shown);
        return (
          <g key={id} transform={translate(point)} style={{ "--node": nodeColor(id) }}>
            <Pressable
              class={isUp ? "node" : "node down"}
              label={`${isUp ? "Crash" : "Restart"} ${id}`}
              onPress={() => act({ kind: isUp ? "crash" : "restart", node: id })}
            >
              <circle r={NODE_RADIUS} />
              <text>{id}</text>
            </Pressable>
            {captions.map(([kind, text], index) => (
              <text
                key={index}
                class={`caption ${kind}`}
                text-anchor={side < 0 ? "end" : "start"}
                x={side * (NODE_RADIUS + 9)}
                y={(index - (captions.length - 1) / 2) * 17}
              >
                {text}
              </text>
            ))}
          </g>
        );
      })}
      <Flights flights={frame.flights} points={points} margin={NODE_RADIUS + 6} />
    </svg>
  );
}

/** The nodes are evenly spaced in the order of their IDs, and the key lies between two of them. */
export function OverlayStage({ frame, act, world }: Controls & { world: OverlaySnapshot }) {
  const { nodes, lookup } = world;
  const points = new Map(nodes.map(({ id }, at) => [id, ringPoint(at / nodes.length, 190)]));
  const below = nodes.filter(({ position }) => position < (lookup?.target.position ?? 0));
  const keyTurn = (below.length - 0.5) / nodes.length;
  const roleOf = (id: string) => {
    if (lookup?.result?.closest.includes(id)) return "found";
    const isInvolved = lookup?.node === id || lookup?.queried.some(({ node }) => node === id);
    return isInvolved ? "involved" : "";
  };
  return (
    <svg class="stage overlay" viewBox="-300 -235 600 470" role="group" aria-label="Nodes by ID">
      {lookup?.queried.map(({ node }) => (
        <path key={node} class="query" d={line(points.get(lookup.node)!, points.get(node)!)} />
      ))}
      {nodes.map(({ id, isUp }) => (
        <g key={id} transform={translate(points.get(id)!)}>
          <Pressable
            class={`node ${roleOf(id)} ${isUp ? "" : "down"}`}
            label={`${isUp ? "Crash" : "Restart"} ${id}`}
            onPress={() => act({ kind: isUp ? "crash" : "restart", node: id })}
          >
            <circle r={13} />
            <text>{id}</text>
          </Pressable>
        </g>
      ))}
      {lookup && (
        <>
          <path class="ring-key" d="M0-203l-5-10h10Z" transform={`rotate(${360 * keyTurn})`} />
          <text class="caption" text-anchor="middle" {...ringPoint(keyTurn, 227)}>
            key
          </text>
        </>
      )}
      <Flights flights={frame.flights} points={points} margin={18} />
    </svg>
  );
}
