/** The ways to share out partitions, by the names that settings, layouts and the wire know. */
import { balancedPlacement } from "./balanced-placement.ts";
import type { PlacementStrategy } from "./placement.ts";
import { ringPlacement, TOKENS_PER_NODE_DEFAULT, xorPlacement } from "./token-placement.ts";

/** Order is the wire's: append only. */
export const STRATEGIES = ["balanced", "ring", "xor"] as const;
export type StrategyName = (typeof STRATEGIES)[number];

/** Virtual nodes are the tokens of a node; those that are balanced throw none. */
export function createStrategy(name: StrategyName, virtualNodes?: number): PlacementStrategy {
  if (name === "ring") return ringPlacement(virtualNodes);
  return name === "xor" ? xorPlacement(virtualNodes) : balancedPlacement;
}

/** What a layout says of its strategy, taken apart: `ring-64` throws 64 tokens for each node. */
export function parseStrategy(text: string): {
  readonly strategy: StrategyName;
  /** Nothing for the usual number. */
  readonly virtualNodes: number | undefined;
} {
  const [, baseName = "", count] = /^([a-z]+)(?:-([1-9][0-9]{0,3}))?$/.exec(text) ?? [];
  const strategy = STRATEGIES.find((name) => name === baseName) ?? "balanced";
  return { strategy, virtualNodes: count === undefined ? undefined : Number(count) };
}

/** Whether two wishes for tokens mean the same. */
export function tokenCountOf(strategy: StrategyName, virtualNodes: number | undefined): number {
  return virtualNodes ?? (strategy === "balanced" ? 0 : TOKENS_PER_NODE_DEFAULT);
}

/** For those who look at a layout: both told, none left out. */
export function resolveStrategy(text: string): {
  readonly strategy: StrategyName;
  /** 0 where a strategy has none. */
  readonly virtualNodes: number;
} {
  const { strategy, virtualNodes } = parseStrategy(text);
  return { strategy, virtualNodes: tokenCountOf(strategy, virtualNodes) };
}
