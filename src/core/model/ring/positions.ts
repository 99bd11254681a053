/**
 * The positions of the nodes in the placement `xor` with one token per node, which Kademlia
 * clusters use. A single hashed position would give one node several times the share of another.
 * The positions are therefore chosen, so that both halves of every range have the same number of
 * nodes, or differ by one:
 *
 *     0 ── a ─ e ─ c ──────|── b ────── d ────── 2^32        the next node goes after b
 *
 * A node coordinates the partitions from its position to the next one. The owner table therefore
 * contains the positions, and the layout needs no field for them.
 */
import type { Layout } from "./layout.ts";
import type { NodeId } from "../node-id.ts";
import { declaredGrouped } from "./groups.ts";

export const POSITIONS = 0x1_0000_0000;

type Placed = readonly [node: NodeId, position: number];

/** Returns the positions in the target of a layout. A node that coordinates nothing has none. */
export function positionsIn(layout: Layout): ReadonlyMap<NodeId, number> {
  // The coordinator of a grouped bucket need not be the closest node.
  const reordered = new Set(declaredGrouped(layout).map(({ partition }) => partition));
  const others = [...layout.epochs.keys()].filter((partition) => !reordered.has(partition));
  const positions = new Map<NodeId, number>();
  for (const partition of [...others, ...reordered]) {
    const node = layout.nextOwners(partition)[0]!;
    if (!positions.has(node)) positions.set(node, partition * (POSITIONS / layout.partitionCount));
  }
  return positions;
}

/** New nodes fill the gaps. A member moves to another range only if a gap would remain. */
export function choosePositions(
  nodes: readonly NodeId[],
  previous: Layout | undefined,
): ReadonlyMap<NodeId, number> {
  const known = previous === undefined ? new Map<NodeId, number>() : positionsIn(previous);
  const placed = [...known].filter(([node]) => nodes.includes(node));
  const free = nodes.filter((node) => !known.has(node));
  return new Map(spread(placed, free, 0, POSITIONS));
}

/** Spreads the nodes that are in a range, and those that may go anywhere, over that range. */
function spread(
  placed: readonly Placed[],
  free: readonly NodeId[],
  start: number,
  size: number,
): readonly Placed[] {
  const count = placed.length + free.length;
  if (count === 1) return [[placed[0]?.[0] ?? free[0]!, start]];
  const [fuller, other] = halvesOf(placed, start, size);
  const share = Math.ceil(count / 2);
  const unplaced = [...free];
  while (fuller.placed.length > share) {
    const moved = mostCrowded(fuller.placed, fuller.start, size / 2);
    fuller.placed.splice(fuller.placed.indexOf(moved), 1);
    unplaced.push(moved[0]);
  }
  const added = unplaced.splice(0, share - fuller.placed.length);
  return [
    ...spread(fuller.placed, added, fuller.start, size / 2),
    ...spread(other.placed, unplaced, other.start, size / 2),
  ];
}

/** Returns the node that the range can lose without a new gap. */
function mostCrowded(placed: readonly Placed[], start: number, size: number): Placed {
  if (placed.length <= 2) return placed.at(-1)!;
  const [fuller] = halvesOf(placed, start, size);
  return mostCrowded(fuller.placed, fuller.start, size / 2);
}

interface Half {
  readonly start: number;
  readonly placed: Placed[];
}

/** The half with more nodes is first. */
function halvesOf(placed: readonly Placed[], start: number, size: number): readonly [Half, Half] {
  const middle = start + size / 2;
  const lower = { start, placed: placed.filter(([, position]) => position < middle) };
  const upper = { start: middle, placed: placed.filter(([, position]) => position >= middle) };
  return upper.placed.length > lower.placed.length ? [upper, lower] : [lower, upper];
}
