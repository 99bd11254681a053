/**
 * The token-based placement strategies, `ring` and `xor`. Each node hashes tokens onto 2^32
 * positions. A partition has a fixed position and belongs to the first N distinct nodes found by a
 * walk from there, skipping nodes whose zone is full. The strategies differ only in the order of
 * the walk.
 *
 * Placement is stateless: the same nodes always give the same layout, and a node that joins or
 * leaves affects only the ranges next to its tokens. The cost is balance. A node's share is random,
 * and its spread shrinks with the square root of the number of tokens and of partitions. Because
 * partitions are assigned whole, 100 nodes with 256 partitions own 8 each on average but up to 15.
 * Use at least 100 partitions per node.
 */
import { assert } from "../../../base/assert.ts";
import { hash32OfString } from "../../../base/hashes/hash.ts";
import type { LayoutNode } from "../layout.ts";
import type { PlacementStrategy, PlacementRequest } from "./placement.ts";
import { choosePositions, POSITIONS } from "../positions.ts";
import { TOKENS_PER_NODE_DEFAULT } from "./strategies.ts";
import { zonesOf } from "./zones.ts";

const TOKEN_SEED = 0x746f6b65;
/**
 * A token is encoded as `position * NODES + node`, so that a numeric sort orders tokens by
 * position.
 */
const NODES = 0x400;

/** Yields the tokens in order of distance from a position, nearest first. `tokens` is sorted. */
export type TokenWalk = (tokens: Float64Array, position: number) => Iterable<number>;

/** Returns the index of the first token at or after the position, or `high` if there is none. */
function firstTokenFrom(
  tokens: Float64Array,
  position: number,
  low: number = 0,
  high: number = tokens.length,
): number {
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (tokens[middle]! < position * NODES) low = middle + 1;
    else high = middle;
  }
  return low;
}

/**
 * Creates a strategy in which nodes of weight 1, in a cluster of equal weights, get `tokensPerNode`
 * tokens (virtual nodes) each. A non-default count becomes part of the strategy name and thus of
 * the layout, so that later changes use the same count.
 */
function tokenPlacement(kind: string, walk: TokenWalk, tokensPerNode: number): PlacementStrategy {
  assert(
    Number.isInteger(tokensPerNode) && tokensPerNode > 0,
    "a node must have at least one token",
  );
  const name = tokensPerNode === TOKENS_PER_NODE_DEFAULT ? kind : `${kind}-${tokensPerNode}`;
  return {
    name,
    place: (request) => place(request, walk, generateTokens(request.nodes, tokensPerNode)),
  };
}

function place(request: PlacementRequest, walk: TokenWalk, tokens: Float64Array): Uint16Array {
  const { nodes, partitionCount, replicas } = request;
  assert(nodes.length <= NODES, "the node index must fit in a token");
  const width = Math.min(replicas, nodes.length);
  const zones = zonesOf(nodes, replicas);
  const table = new Uint16Array(partitionCount * width);
  const zoneOwnerCounts = new Uint16Array(zones.count);
  /** The last partition that chose each node, for a constant-time duplicate check. */
  const chosenBy = new Int32Array(nodes.length).fill(-1);
  for (let partition = 0; partition < partitionCount; partition++) {
    zoneOwnerCounts.fill(0);
    let entry = partition * width;
    for (const token of walk(tokens, partition * (POSITIONS / partitionCount))) {
      const node = token % NODES;
      const zone = zones.ofNode[node]!;
      if (chosenBy[node] === partition || zoneOwnerCounts[zone] === zones.limit) continue;
      chosenBy[node] = partition;
      zoneOwnerCounts[zone]! += 1;
      table[entry++] = node;
      if (entry === (partition + 1) * width) break;
    }
  }
  return table;
}

/**
 * Generates tokens in proportion to weight. The unit of weight is the largest power of two at or
 * below the maximum weight. Unlike the mean, it rarely changes when a node joins or leaves, so the
 * other nodes keep their tokens.
 */
function generateTokens(nodes: readonly LayoutNode[], tokensPerNode: number): Float64Array {
  const heaviest = nodes.reduce((weight, node) => Math.max(weight, node.weight), 1);
  const unit = 1 << (31 - Math.clz32(heaviest));
  const tokens: number[] = [];
  for (const [index, { id, weight }] of nodes.entries()) {
    const count = Math.max(1, Math.round((tokensPerNode * weight) / unit));
    for (let token = 0; token < count; token++) {
      tokens.push(hash32OfString(`${id}#${token}`, TOKEN_SEED) * NODES + index);
    }
  }
  return Float64Array.from(tokens).sort();
}

/**
 * Consistent hashing as in the Dynamo paper: the positions form a ring, which is walked clockwise
 * from the partition.
 *
 *          0 ── b ───── a ── c ──── a ── b ────── c ── 2^32        tokens
 *                   ^ partition 5: owners a, c, b
 */

export function ringPlacement(tokensPerNode: number = TOKENS_PER_NODE_DEFAULT): PlacementStrategy {
  return tokenPlacement("ring", clockwise, tokensPerNode);
}

function* clockwise(tokens: Float64Array, position: number): Generator<number> {
  const first = firstTokenFrom(tokens, position);
  for (let step = 0; step < tokens.length; step++) yield tokens[(first + step) % tokens.length]!;
}

/**
 * Placement by Kademlia distance: tokens are visited in ascending order of their position XOR the
 * partition's position.
 *
 *          0 ── b ───── a ── c ──|── a ── b ────── c ── 2^32       tokens
 *                   ^ partition 5: its own half first, then the other
 *
 * With one token per node, the positions are chosen and not hashed (see `positions.ts`). They are
 * the start of the overlay ids, so a Kademlia lookup of a partition's position finds its owners.
 */

export function xorPlacement(tokensPerNode: number = TOKENS_PER_NODE_DEFAULT): PlacementStrategy {
  if (tokensPerNode !== 1) return tokenPlacement("xor", nearestFirst, tokensPerNode);
  return {
    name: "xor-1",
    ignoresWeights: true,
    place: (request) => {
      const ids = request.nodes.map(({ id }) => id);
      const positions = choosePositions(ids, request.previous);
      const tokens = Float64Array.from(ids, (id, index) => positions.get(id)! * NODES + index);
      return place(request, nearestFirst, tokens.sort());
    },
  };
}

/** Halves the range repeatedly and visits the nearer half first. */
function* nearestFirst(tokens: Float64Array, position: number): Generator<number> {
  const stack = [{ low: 0, high: tokens.length, start: 0, size: 0x1_0000_0000 }];
  for (let range = stack.pop(); range !== undefined; range = stack.pop()) {
    const { low, high, start, size } = range;
    if (high - low <= 1 || size === 1) {
      for (let index = low; index < high; index++) yield tokens[index]!;
      continue;
    }
    const half = size / 2;
    const middle = firstTokenFrom(tokens, start + half, low, high);
    const lower = { low, high: middle, start, size: half };
    const upper = { low: middle, high, start: start + half, size: half };
    const isUpperNearer = Math.floor(position / half) % 2 === 1;
    if (isUpperNearer) stack.push(lower, upper);
    else stack.push(upper, lower);
  }
}
