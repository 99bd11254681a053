/**
 * From what an operator wants a cluster to be to the layout that it goes over to: planned by
 * whoever is asked, from the layout that it goes by.
 *
 *     layout 7 of n0 n1 n2, and a wish for n0 n1 n2 n3  ──▶  who owns what among four
 *
 * What cannot be granted is refused with the reason. Nothing is changed here: `change-steps.ts`
 * makes the first step of it.
 */
import { changeFrom } from "./change-steps.ts";
import { type Layout, layoutFrom, type LayoutNode } from "./layout.ts";
import { planLayout } from "./placement.ts";
import { parseStrategy, type StrategyName, createStrategy, tokenCountOf } from "./strategies.ts";
import { checkZoneCrowding } from "./zones.ts";

/** What a cluster shall be: all of it, not what is different. */
export interface TargetLayout {
  readonly replicas: number;
  readonly strategy: StrategyName;
  /** Tokens of each node, where the strategy has any; nothing for the usual number. */
  readonly virtualNodes: number | undefined;
  /** In any order. */
  readonly nodes: readonly LayoutNode[];
  /** Also where a key has fewer owners than it should, or a zone too many of them. */
  readonly isForced: boolean;
}

export const VIRTUAL_NODES_MAX = 4_096;

/** Who would own what. An outcome, since a wish may be impossible. */
export function planChange(
  from: Layout,
  target: TargetLayout,
): Layout | { readonly problem: string } {
  const { clusterId, partitionCount, epoch, removed } = from;
  const { nodes, replicas, strategy, virtualNodes } = target;
  if (from.change !== undefined) {
    return {
      problem: `a change is under way, at epoch ${epoch}: wait for its end, or turn it back`,
    };
  }
  const former = nodes.find(({ id }) => removed.includes(id));
  if (former !== undefined) {
    return { problem: `${former.id} was removed, and an id is used once: choose another one` };
  }
  const unsafe = target.isForced || nodes.length === 0 ? undefined : checkSafety(target);
  if (unsafe !== undefined) return { problem: unsafe };
  if (virtualNodes !== undefined && strategy === "balanced") {
    return { problem: "virtual nodes have no effect with strategy balanced: leave them out" };
  }
  const placement = createStrategy(strategy, virtualNodes);
  const spec = { epoch: epoch + 1, clusterId, replicas, partitionCount, nodes };
  const planned = planLayout(placement, { ...spec, previous: from });
  if ("problem" in planned) return planned;
  const started = layoutFrom(changeFrom(from, planned));
  return "problem" in started ? started : planned;
}

/** What a cluster should not be, though it can. */
function checkSafety({ nodes, replicas }: TargetLayout): string | undefined {
  if (nodes.length < replicas) {
    const left = nodes.length === 1 ? "1 node" : `${nodes.length} nodes`;
    return `${left} cannot be ${replicas} owners of each key: keep more, lower that, or force it`;
  }
  const crowded = checkZoneCrowding(nodes, replicas);
  if (crowded === undefined) return undefined;
  return `${crowded}: add nodes in the other zones, lower the replicas, or force it`;
}

/** What the cluster is, or is on its way to. */
export function targetLayoutOf(layout: Layout): TargetLayout {
  const { change, nodes } = layout;
  const { replicas, strategy } = change ?? layout;
  const leaving = change?.leaving ?? [];
  return {
    replicas,
    ...parseStrategy(strategy),
    nodes: nodes.filter(({ id }) => !leaving.includes(id)),
    isForced: false,
  };
}

/** It is so already, or on its way to it. */
export function matchesTarget(layout: Layout, target: TargetLayout): boolean {
  return canonicalForm(targetLayoutOf(layout)) === canonicalForm(target);
}

/** Addresses do not matter: nodes move by themselves. */
function canonicalForm({ replicas, strategy, virtualNodes, nodes }: TargetLayout): string {
  const names = nodes.map(({ id, weight, zone }) => `${id} ${weight} ${zone}`).sort();
  return [replicas, strategy, tokenCountOf(strategy, virtualNodes), ...names].join("\n");
}
