/**
 * Describes how `gramme sim` runs a seed: the options that the seed draws, the overrides from the
 * command line, and an optional injected bug. A plan is plain data, so it can be passed to a worker
 * thread.
 */
import { withCollections } from "../../sim/runner/collection-run.ts";
import { differencesBetween } from "../../sim/runner/determinism.ts";
import { INJECTED_BUGS } from "../../sim/mutations/index.ts";
import { runSeed, type Finding, type RunHooks, type RunResult } from "../../sim/runner/run.ts";
import { withBlocking } from "../../sim/runner/blocking-run.ts";
import { withCache } from "../../sim/runner/cache-run.ts";
import { withLinearizable } from "../../sim/runner/linearizable-run.ts";
import { drawElasticRun } from "../../sim/runner/elastic-run.ts";
import { drawFullRun } from "../../sim/runner/full-run.ts";
import { withIndexes } from "../../sim/runner/index-run.ts";
import { withJournal } from "../../sim/runner/journal-run.ts";
import { withOrderedKeys } from "../../sim/runner/ordered-run.ts";
import { withRegions } from "../../sim/runner/region-run.ts";
import { withSequentialClient } from "../../sim/runner/sequential-run.ts";
import { drawRun, type RunOptions } from "../../sim/runner/swarm.ts";
import { withTransactions } from "../../sim/runner/transaction-run.ts";

export interface SimPlan {
  /** Uses the full fault mix of `full-run.ts`. */
  readonly full: boolean;
  /** Like `full`, while members join and leave (`elastic-run.ts`). */
  readonly elastic: boolean;
  /** Uses only a linearizable bucket (`linearizable-run.ts`). */
  readonly linearizable: boolean;
  /** Uses tuple keys and ranges (`ordered-run.ts`). */
  readonly ordered?: boolean;
  /** Gives every bucket a size limit with eviction (`cache-run.ts`). */
  readonly cache: boolean;
  readonly nodes: number | undefined;
  readonly durationMs: number | undefined;
  readonly injected: string | undefined;
  /** Runs every seed twice and requires both traces to match. */
  readonly twice: boolean;
  /** Adds clients that change large collections (`collection-run.ts`). */
  readonly collections?: boolean;
  /** Adds workers that block on lists (`blocking-run.ts`). */
  readonly blocking?: boolean;
  /** Like `collections`, with scripts (`transaction-run.ts`). */
  readonly transactions?: boolean;
  /** Compares the commands of one client with a single server (`sequential-run.ts`). */
  readonly sequential?: boolean;
  /** Spreads the cluster over regions (`region-run.ts`). */
  readonly regions?: boolean;
  /** Adds change feeds and a continuous backup (`journal-run.ts`). */
  readonly journal?: boolean;
  /** Adds secondary indexes and their queries (`index-run.ts`). */
  readonly indexes?: boolean;
}

export function optionsOf(seed: number, plan: SimPlan): RunOptions {
  const { full, elastic, linearizable, cache, ordered, nodes, durationMs, injected, collections } =
    plan;
  const draw = elastic ? drawElasticRun : full ? drawFullRun : drawRun;
  const base = ordered === true ? withOrderedKeys(draw(seed)) : draw(seed);
  const drawn = linearizable ? withLinearizable(base) : base;
  const faults = injected === undefined ? undefined : INJECTED_BUGS.get(injected)?.provoke;
  let options = cache ? withCache(drawn) : drawn;
  if (faults !== undefined) options = faults(options);
  if (nodes !== undefined) options = withNodes(options, nodes);
  if (collections === true) options = withCollections(options);
  if (plan.blocking === true) options = withBlocking(options);
  if (plan.transactions === true) options = withTransactions(options);
  if (plan.sequential === true) options = withSequentialClient(options);
  if (plan.regions === true) options = withRegions(options);
  if (plan.indexes === true) options = withIndexes(options);
  if (plan.journal === true) options = withJournal(options);
  if (durationMs === undefined) return options;
  return { ...options, safetyMs: durationMs };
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
