/**
 * Placement by consistent hashing, as in the Dynamo paper: the line is bent to a circle, and a
 * partition meets the tokens clockwise.
 *
 *          0 ── b ───── a ── c ──── a ── b ────── c ── 2^32        tokens
 *                   ^ partition 5: owners a, c, b
 */
import type { PlacementStrategy } from "./placement.ts";
import { firstFrom, TOKENS_PER_NODE_DEFAULT, tokenPlacement } from "./token-placement.ts";

export function ringPlacement(tokensPerNode: number = TOKENS_PER_NODE_DEFAULT): PlacementStrategy {
  return tokenPlacement("ring", clockwise, tokensPerNode);
}

function* clockwise(tokens: Float64Array, position: number): Generator<number> {
  const first = firstFrom(tokens, position);
  for (let step = 0; step < tokens.length; step++) yield tokens[(first + step) % tokens.length]!;
}
