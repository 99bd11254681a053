/**
 * Adds bucket moves to a run, for `npm run sim -- --moves`. The buckets of the workload become
 * sharded and put in a group again and again.
 */
import { withRarerFaults } from "./nemesis.ts";
import { type RunOptions, withModel } from "./swarm.ts";

/** A move needs all members for a while, so most runs have fewer faults. */
const FAULT_INTERVAL_FACTORS = [1, 4, 4, 12];

/** It uses model storage, because the ledger of log storage has one row for each key. */
export function withMoves(drawn: RunOptions): RunOptions {
  const { nemesis, ...run } = withModel(drawn);
  const factor = FAULT_INTERVAL_FACTORS[run.simulation.seed % FAULT_INTERVAL_FACTORS.length]!;
  const moves = { intervalMsMean: 500, durationMsMax: 0, buckets: run.workload.buckets };
  return { ...run, hitsMin: 0, nemesis: { ...withRarerFaults(nemesis, factor), moves } };
}
