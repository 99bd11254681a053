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
import type { PlacementStrategy } from "./placement.ts";
import { firstFrom, TOKENS_PER_NODE_DEFAULT, tokenPlacement } from "./token-placement.ts";

export function xorPlacement(tokensPerNode: number = TOKENS_PER_NODE_DEFAULT): PlacementStrategy {
  return tokenPlacement("xor", nearestFirst, tokensPerNode);
}

/** Halves the line again and again, and leaves the half further away for later. */
function* nearestFirst(tokens: Float64Array, position: number): Generator<number> {
  const later = [{ low: 0, high: tokens.length, start: 0, size: 0x1_0000_0000 }];
  for (let stretch = later.pop(); stretch !== undefined; stretch = later.pop()) {
    const { low, high, start, size } = stretch;
    if (high - low <= 1 || size === 1) {
      for (let index = low; index < high; index++) yield tokens[index]!;
      continue;
    }
    const half = size / 2;
    const middle = firstFrom(tokens, start + half, low, high);
    const lower = { low, high: middle, start, size: half };
    const upper = { low: middle, high, start: start + half, size: half };
    const isUpperNearer = Math.floor(position / half) % 2 === 1;
    if (isUpperNearer) later.push(lower, upper);
    else later.push(upper, lower);
  }
}
