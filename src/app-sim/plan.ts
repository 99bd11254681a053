/**
 * The plan of one run: the operations and faults in order, with all of their random choices.
 *
 * Any subset of a plan's steps is also a plan, which is what makes shrinking possible. A step that
 * does not apply, such as the restart of a running node, has no effect.
 */
import { GrammeError } from "../client/request/gramme-error.ts";
import { Random } from "../core/base/random.ts";
import { nodeNames } from "../sim/cluster/settings.ts";
import type { ResolvedApplication } from "./application.ts";

/** One operation, fault or pause of a plan. */
export type ApplicationStep = (
  | {
      readonly kind: "run";
      readonly client: string;
      readonly operation: string;
      /** The node that the client uses while it is up. */
      readonly node: string;
      /** The seed of the operation's random generator. */
      readonly seed: number;
    }
  | { readonly kind: "partition"; readonly nodes: readonly string[] }
  | { readonly kind: "heal" }
  | { readonly kind: "crash" | "restart"; readonly node: string }
  | { readonly kind: "wait"; readonly ms: number }
) & {
  /** Starts the step this long after the previous one. By default, it waits for all operations. */
  readonly afterMs?: number | undefined;
};

/** Determines a run completely. It can be stored as JSON. */
export interface ApplicationPlan {
  /** The seed of the cluster, which determines delays and timeouts. */
  readonly seed: number;
  /** The steps in order. */
  readonly steps: readonly ApplicationStep[];
}

/** These range from before a failure is detected until after hints are delivered. */
const WAITS_MS = [100, 1_000, 3_000, 10_000];

export function drawPlan<State>(
  app: ResolvedApplication<State>,
  seed: number,
  length: number,
): ApplicationPlan {
  const random = new Random(seed).fork("plan");
  const nodes = nodeNames(app.nodes);
  // The rates differ between runs, because some bugs need many faults and others need none.
  const faultRate = random.pick([0.05, 0.15, 0.3]);
  const overlapRate = random.pick([0, 0.3, 0.8]);
  const down = new Set<string>();
  let isPartitioned = false;

  const drawFault = (): ApplicationStep => {
    if (random.chance(0.4)) {
      const isRestart = down.size * 2 >= nodes.length - 1 || (down.size > 0 && random.chance(0.5));
      const node = random.pick(nodes.filter((each) => down.has(each) === isRestart));
      if (!down.delete(node)) down.add(node);
      return { kind: isRestart ? "restart" : "crash", node };
    }
    isPartitioned = !isPartitioned;
    if (!isPartitioned) return { kind: "heal" };
    const shuffled = [...nodes];
    random.shuffle(shuffled);
    const size = random.between(1, Math.floor(nodes.length / 2));
    return { kind: "partition", nodes: shuffled.slice(0, size).sort() };
  };
  const drawOperation = (): ApplicationStep => ({
    kind: "run",
    client: random.pick(app.clients),
    operation: random.pick(Object.keys(app.operations)),
    node: random.pick(nodes),
    seed: random.integer(1_000_000),
  });

  const steps: ApplicationStep[] = [];
  while (steps.length < length) {
    const step = random.chance(faultRate) ? drawFault() : drawOperation();
    steps.push(random.chance(overlapRate) ? { ...step, afterMs: random.integer(4) } : step);
    const waitRate = step.kind === "run" ? 0.05 : 0.6;
    if (random.chance(waitRate)) steps.push({ kind: "wait", ms: random.pick(WAITS_MS) });
  }
  return { seed, steps: steps.slice(0, length) };
}

/** Rejects a stored plan that no longer fits the application, because it would test nothing. */
export function checkPlan<State>(app: ResolvedApplication<State>, plan: ApplicationPlan): void {
  const invalid = (problem: string): GrammeError =>
    new GrammeError("INVALID_ARGUMENT", problem, {
      remedy: "Pass the plan of an ApplicationFailure of this application",
    });
  if (!Number.isSafeInteger(plan?.seed) || !Array.isArray(plan.steps)) {
    throw invalid("the plan needs a seed and steps");
  }
  const nodes: readonly string[] = nodeNames(app.nodes);
  const isDuration = (ms: number): boolean => Number.isFinite(ms) && ms >= 0;
  const fits = (step: ApplicationStep): boolean => {
    switch (step?.kind) {
      case "run":
        return (
          Object.hasOwn(app.operations, step.operation) &&
          app.clients.includes(step.client) &&
          nodes.includes(step.node) &&
          Number.isSafeInteger(step.seed)
        );
      case "partition":
        return Array.isArray(step.nodes) && step.nodes.every((node) => nodes.includes(node));
      case "crash":
      case "restart":
        return nodes.includes(step.node);
      case "wait":
        return isDuration(step.ms);
      case "heal":
        return true;
      default:
        return false;
    }
  };
  for (const step of plan.steps as readonly ApplicationStep[]) {
    if (fits(step) && isDuration(step.afterMs ?? 0)) continue;
    throw invalid(`the step ${JSON.stringify(step)} does not fit the application`);
  }
}
