/**
 * Describes how `npm run sim` runs a seed: the options that the seed draws, the overrides from the
 * command line, and an optional injected bug. A plan is plain data, so it can be passed to another
 * thread.
 */
import { INJECTED_BUGS } from "../bugs/index.ts";
import { differencesBetween } from "../runner/determinism.ts";
import { runSeed, type Finding, type RunHooks, type RunResult } from "../runner/run.ts";
import { drawKinds, drawRunOf, type RunKind } from "../runner/run-kinds.ts";
import { drawRun, drawVariedRun, type RunOptions } from "../runner/swarm.ts";

export interface SimPlan {
  /** With `mixed`, each seed draws its own kinds. */
  readonly kinds: readonly RunKind[] | "mixed";
  readonly nodes: number | undefined;
  readonly durationMs: number | undefined;
  readonly injected: string | undefined;
  /** Runs every seed twice and requires both traces to match. */
  readonly twice: boolean;
}

export type QueuePlan = Pick<SimPlan, "injected" | "twice"> & { readonly kinds: "queues" };

export function kindsOf(seed: number, { kinds }: SimPlan): readonly RunKind[] {
  return kinds === "mixed" ? drawKinds(seed) : kinds;
}

export function optionsOf(seed: number, plan: SimPlan): RunOptions {
  const { nodes, durationMs, injected } = plan;
  let options = drawRunOf(
    seed,
    kindsOf(seed, plan),
    injected === undefined ? drawRun : drawVariedRun,
  );
  const provoke = injected === undefined ? undefined : INJECTED_BUGS.get(injected)?.provoke;
  if (provoke !== undefined) options = provoke(options);
  if (nodes !== undefined) options = withNodes(options, nodes);
  return durationMs === undefined ? options : { ...options, safetyMs: durationMs };
}

export function checkedRun(seed: number, plan: SimPlan, extras: RunHooks = {}): RunResult {
  const options = optionsOf(seed, plan);
  const result = runSeed(seed, options, extras);
  if (!plan.twice) return result;
  const second = runSeed(seed, options);
  const differences = differencesBetween(result, second).map((detail): Finding => ({
    verdict: "safety",
    checker: "determinism",
    detail,
  }));
  if (differences.length === 0) return result;
  const verdict = result.verdict === "crash" ? "crash" : "safety";
  return { ...result, verdict, findings: [...result.findings, ...differences] };
}

/** Injects the bug that the plan names. Returns a function that removes it. */
export function injectBug({ injected }: SimPlan): () => void {
  if (injected === undefined) return () => {};
  return INJECTED_BUGS.get(injected)!.apply();
}

/**
 * Overrides the cluster size. With fewer nodes than the drawn replica count, data loss is disabled,
 * because the drawn limit assumed more replicas.
 */
function withNodes(options: RunOptions, nodes: number): RunOptions {
  const { simulation, nemesis } = options;
  const { replicas = 3 } = simulation;
  const changed = { ...options, simulation: { ...simulation, nodes } };
  if (nodes >= replicas) {
    const dataLossNodes = Math.min(nemesis.dataLossNodes, nodes - 1);
    return { ...changed, nemesis: { ...nemesis, dataLossNodes } };
  }
  return {
    ...options,
    simulation: { ...simulation, nodes, replicas: nodes },
    nemesis: { ...nemesis, dataLossNodes: 0, damage: undefined },
  };
}
