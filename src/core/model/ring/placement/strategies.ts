/** The placement strategies, by the names used in configuration, in layouts and on the wire. */

/** The index is the wire code. Append only. */
export const STRATEGIES = ["balanced", "ring", "xor"] as const;
export type StrategyName = (typeof STRATEGIES)[number];

export const TOKENS_PER_NODE_DEFAULT = 256;
export const VIRTUAL_NODES_MAX = 4_096;

/**
 * Parses the strategy name of a layout. For example, `ring-64` is `ring` with 64 tokens per node.
 */
export function parseStrategy(text: string): {
  readonly strategy: StrategyName;
  /** Undefined for the default. */
  readonly virtualNodes: number | undefined;
} {
  const [, baseName = "", count] = /^([a-z]+)(?:-([1-9][0-9]{0,3}))?$/.exec(text) ?? [];
  const strategy = STRATEGIES.find((name) => name === baseName) ?? "balanced";
  return { strategy, virtualNodes: count === undefined ? undefined : Number(count) };
}

/** Returns the effective number of tokens per node, with the default applied. */
export function tokenCountOf(strategy: StrategyName, virtualNodes: number | undefined): number {
  return virtualNodes ?? (strategy === "balanced" ? 0 : TOKENS_PER_NODE_DEFAULT);
}

/** Like `parseStrategy`, but applies the default token count, for display. */
export function resolveStrategy(text: string): {
  readonly strategy: StrategyName;
  /** 0 if the strategy uses no tokens. */
  readonly virtualNodes: number;
} {
  const { strategy, virtualNodes } = parseStrategy(text);
  return { strategy, virtualNodes: tokenCountOf(strategy, virtualNodes) };
}
