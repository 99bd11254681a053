/**
 * Placement by tokens: every node throws some on a line of 2^32 positions, and a partition, which
 * begins at a position of its own, belongs to the first N distinct nodes that it meets from there,
 * leaving out those whose zone is full. In which order it meets them is all that strategies of this
 * kind differ in.
 *
 * No memory is needed: the same nodes always give the same layout, and a node that joins or leaves
 * only changes the stretches its tokens cut. The price is balance. A node's share is a matter of
 * luck, whose spread falls with the square root of the number of tokens and of partitions: 100
 * nodes on 256 partitions own 8 each on average but up to 15, because a partition is won as a
 * whole. Take at least 100 partitions a node.
 */
import { assert } from "../../base/assert.ts";
import { hash32OfString } from "../../base/hash.ts";
import type { LayoutNode } from "./layout.ts";
import type { PlacementStrategy, PlacementRequest } from "./placement.ts";
import { zonesOf } from "./zones.ts";

export const TOKENS_PER_NODE_DEFAULT = 256;

const POSITIONS = 0x1_0000_0000;
const TOKEN_SEED = 0x746f6b65;
/** A token is position * NODES + node, one number, so that sorting numbers sorts tokens. */
const NODES = 0x400;

/** Tokens as they are met from a position, nearest first; `tokens` ascend. */
export type TokenWalk = (tokens: Float64Array, position: number) => Iterable<number>;

/** The index of the first token at or after the position; there may be none. */
export function firstTokenFrom(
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
 * Nodes of weight 1 among their like throw `tokensPerNode` tokens each. An unusual number stands
 * in the name, and so in the layout: the next change throws as many.
 */
export function tokenPlacement(
  kind: string,
  walk: TokenWalk,
  tokensPerNode: number,
): PlacementStrategy {
  assert(Number.isInteger(tokensPerNode) && tokensPerNode > 0, "a node throws at least one token");
  const name = tokensPerNode === TOKENS_PER_NODE_DEFAULT ? kind : `${kind}-${tokensPerNode}`;
  return { name, place: (request) => place(request, walk, tokensPerNode) };
}

function place(request: PlacementRequest, walk: TokenWalk, tokensPerNode: number): Uint16Array {
  const { nodes, partitionCount, replicas } = request;
  assert(nodes.length <= NODES, "a token has room for the index of its node");
  const width = Math.min(replicas, nodes.length);
  const zones = zonesOf(nodes, replicas);
  const tokens = generateTokens(nodes, tokensPerNode);
  const table = new Uint16Array(partitionCount * width);
  const zoneOwnerCounts = new Uint16Array(zones.count);
  /** The partition that chose this node last: tells at once whether the current one has. */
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
 * Tokens in proportion to weight. The unit is the power of two at or below the largest weight, not
 * the mean: it almost never changes when a node joins or leaves, and as long as it stays, the
 * tokens of all other nodes do.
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
 * Placement by consistent hashing, as in the Dynamo paper: the line is bent to a circle, and a
 * partition meets the tokens clockwise.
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
 * Placement by the distance of Kademlia: a partition meets first the tokens whose position, XOR its
 * own, is the smallest number.
 *
 *          0 ── b ───── a ── c ──|── a ── b ────── c ── 2^32       tokens
 *                   ^ partition 5: the half that it lies in, then the other
 *
 * Whoever knows only some of the nodes can find owners by asking those who are nearer, as
 * `core/kademlia` does.
 */

export function xorPlacement(tokensPerNode: number = TOKENS_PER_NODE_DEFAULT): PlacementStrategy {
  return tokenPlacement("xor", nearestFirst, tokensPerNode);
}

/** Halves the line again and again, and leaves the half further away for later. */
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
