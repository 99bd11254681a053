/**
 * What a simulation is asked to do with a seed: the options that the seed draws, changed where the
 * command line says so, with a bug planted in it if one is named. Plain data, so that it can be
 * handed to a worker.
 */
import { differencesBetween } from "../../sim/runner/determinism.ts";
import { INJECTED_BUGS } from "../../sim/mutations/index.ts";
import { runSeed, type Finding, type RunHooks, type RunResult } from "../../sim/runner/run.ts";
import { withRegisters } from "../../sim/runner/cas-run.ts";
import { drawElasticRun } from "../../sim/runner/elastic-run.ts";
import { drawFullRun } from "../../sim/runner/full-run.ts";
import { drawRun, type RunOptions } from "../../sim/runner/swarm.ts";

export interface SimPlan {
  /** Runs with all that a cluster has to stand: `full-run.ts`. */
  readonly full: boolean;
  /** The same, and members that come and go: `elastic-run.ts`. */
  readonly elastic: boolean;
  /** Runs on registers: `cas-run.ts`. */
  readonly cas: boolean;
  readonly nodes: number | undefined;
  readonly virtualSeconds: number | undefined;
  readonly injected: string | undefined;
  /** Every seed runs twice, and both runs must have the same trace. */
  readonly twice: boolean;
}

export function optionsOf(
  seed: number,
  { full, elastic, cas, nodes, virtualSeconds, injected }: SimPlan,
): RunOptions {
  const draw = elastic ? drawElasticRun : full ? drawFullRun : drawRun;
  const drawn = cas ? withRegisters(draw(seed)) : draw(seed);
  const faults = injected === undefined ? undefined : INJECTED_BUGS.get(injected)?.provoke;
  let options = faults === undefined ? drawn : faults(drawn);
  if (nodes !== undefined) options = withNodes(options, nodes);
  if (virtualSeconds === undefined) return options;
  return { ...options, safetyMs: Math.round(virtualSeconds * 1_000) };
}

export function checkedRun(seed: number, plan: SimPlan, extras: RunHooks = {}): RunResult {
  const options = optionsOf(seed, plan);
  const result = runSeed(seed, options, extras);
  if (!plan.twice) return result;
  const second = runSeed(seed, options);
  const differences = differencesBetween(result, second).map((detail): Finding => ({
    verdict: "safety",
    checker: "S19",
    detail,
  }));
  if (differences.length === 0) return result;
  const verdict = result.verdict === "crash" ? "crash" : "safety";
  return { ...result, verdict, findings: [...result.findings, ...differences] };
}

/** Plants the bug that the plan names, and answers how to take it out again. */
export function injectBug({ injected }: SimPlan): () => void {
  if (injected === undefined) return () => {};
  return INJECTED_BUGS.get(injected)!.apply();
}

/**
 * With fewer nodes than replicas were drawn, nobody may lose rows: the draw counted on more owners.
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
