/**
 * Short runs for bugs that few drawn runs show. They keep none of the drawn faults and limits,
 * which could mask the bug, so that most seeds find it whatever the timing of the core is.
 */
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { type NemesisOptions, NO_FAULTS, type OutageKind } from "../runner/nemesis.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { WorkloadOptions } from "../runner/workload-options.ts";

interface Changes {
  readonly simulation?: Partial<SimulationOptions>;
  readonly workload?: Partial<WorkloadOptions>;
  readonly nemesis?: Partial<NemesisOptions>;
}

const WORKLOAD: WorkloadOptions = {
  clients: 6,
  keys: 20,
  buckets: ["strict"],
  thinkMsMean: 40,
  operationsMax: 1_000,
  gets: 2,
  puts: 2,
  deletes: 1,
  contextRate: 0,
  oldContextRate: 0,
  foreignContextRate: 0,
  r: ["default"],
  w: ["default"],
  replicaRate: 0,
  timeoutMs: [0],
  retries: [0],
  updateRate: 0,
  sessionRate: 0,
  expiryRate: 0,
  ttlMsMax: 1,
  skipped: [],
};

/** Three healthy nodes with busy clients, except for the changes. */
export function targetedRun(base: RunOptions, changes: Changes = {}): RunOptions {
  const tombstoneGc = { intervalMs: 300, gcEpochMs: 100, resendMs: 50 };
  const { seed } = base.simulation;
  const network = { lateRate: 0, ...changes.simulation?.network };
  return {
    simulation: { seed, nodes: 3, partitions: 16, tombstoneGc, ...changes.simulation, network },
    workload: { ...WORKLOAD, ...changes.workload },
    nemesis: { ...NO_FAULTS, ...changes.nemesis },
    safetyMs: 8_000,
  };
}

/** Replicas miss writes, which only anti-entropy repairs, after the fault phase. */
export function onStaleReplicas(base: RunOptions, changes: Changes = {}): RunOptions {
  const repair = { hintedHandoff: false, readRepair: false, antiEntropyIntervalMs: 20_000 };
  const config = { ...repair, requestTimeoutMs: 100 };
  const simulation = { config, network: { lossRate: 0.15 }, ...changes.simulation };
  return targetedRun(base, { ...changes, simulation });
}

/** One node after another is briefly unavailable. */
export function briefOutages(kind: OutageKind, durationMsMax = 500): Partial<NemesisOptions> {
  return { outages: { intervalMsMean: 200, durationMsMax, kinds: [kind] } };
}
