/**
 * Draws runs with the full fault mix, for `npm run sim -- --full`.
 *
 *     drawn from the seed   workload, network, levels, fault kinds and rates
 *     fixed                 five nodes, at least 30 virtual seconds and 40 effective faults, clock
 *                           skew of up to ten minutes, and lost, restored or copied disks
 *
 * Like a default run, a full run draws a subset of the fault kinds, because faults can mask each
 * other. The drawn faults are made frequent enough, and only the fixed ones are added. Every write
 * uses W ≥ 2 and fewer than W disks are lost, so any lost write is a bug.
 */
import { Random } from "#src/core/base/random.ts";
import type { FaultPlan, NemesisOptions } from "./nemesis.ts";
import { DISK_SWAPS } from "./nemesis.ts";
import type { RunOptions } from "./swarm.ts";
import { drawRun, LEVELS, minWriteQuorum } from "./swarm.ts";

export const FULL_NODES = 5;
export const FULL_SAFETY_MS = 30_000;
export const FULL_HITS_MIN = 40;
const SKEW_MS_MAX = 600_000;
/** The expected number of injections. Some have no effect because their node is down. */
const INJECTIONS_TARGET = 70;
/** Used if the seed draws no other faults. */
const DEFAULT_PARTITIONS: NemesisOptions["partitions"] = {
  intervalMsMean: 1_000,
  durationMsMax: 1_000,
  kinds: ["split", "isolate", "bridge"],
  oneWayRate: 0.3,
};
/** The minimum W of every write. */
const WRITE_QUORUM_MIN = 2;

export function drawFullRun(seed: number): RunOptions {
  const drawn = drawRun(seed);
  const draws = new Random(seed).fork("full");
  const replicas = drawn.simulation.replicas ?? 3;
  const workload = { ...drawn.workload };
  if (minWriteQuorum(workload, replicas) < WRITE_QUORUM_MIN) {
    const safe = LEVELS.filter((w) => minWriteQuorum({ w }, replicas) >= WRITE_QUORUM_MIN);
    workload.w = draws.fork("w").pick(safe);
  }
  const dataLossNodes = draws.fork("forgetful").between(1, minWriteQuorum(workload, replicas) - 1);
  return {
    simulation: {
      ...drawn.simulation,
      nodes: FULL_NODES,
      wall: { ...drawn.simulation.wall, offsetMsMax: SKEW_MS_MAX },
    },
    workload,
    nemesis: withMinFaultRate({
      ...drawn.nemesis,
      ...drawDisks(draws.fork("disks")),
      dataLossNodes,
    }),
    safetyMs: FULL_SAFETY_MS,
    hitsMin: FULL_HITS_MIN,
    unavailableNodes: draws.fork("outside").pick([1, 1, 2]),
  };
}

function drawDisks(random: Random): Pick<NemesisOptions, "backups" | "diskSwaps"> {
  return {
    backups: { intervalMsMean: random.pick([1_000, 5_000]), durationMsMax: 0 },
    diskSwaps: {
      intervalMsMean: random.pick([2_000, 5_000, 10_000]),
      durationMsMax: random.pick([100, 2_000, 10_000]),
      kinds: random.chance(0.7) ? DISK_SWAPS : [random.pick(DISK_SWAPS)],
    },
  };
}

/** Speeds up the drawn fault plans until the expected number of injections reaches the target. */
function withMinFaultRate(nemesis: NemesisOptions): NemesisOptions {
  const { clogs, crashes, pauses, slowness, slowDisks, fullDisks } = nemesis;
  const others = { clogs, crashes, pauses, slowness, slowDisks, fullDisks };
  const hasNoFaults = Object.values(others).every((plan) => plan === undefined);
  const partitions = nemesis.partitions ?? (hasNoFaults ? DEFAULT_PARTITIONS : undefined);
  const plans = Object.entries({ partitions, ...others });
  let expected = 0;
  for (const plan of [partitions, ...Object.values(others), nemesis.diskSwaps, nemesis.wallJumps]) {
    if (plan !== undefined) expected += FULL_SAFETY_MS / plan.intervalMsMean;
  }
  const times = Math.max(1, INJECTIONS_TARGET / expected);
  const accelerated = plans.map(([name, plan]) => [name, plan && speedUp(plan, times)]);
  return { ...nemesis, ...(Object.fromEntries(accelerated) as Partial<NemesisOptions>) };
}

/**
 * Makes faults more frequent but shorter, because a cluster that is always partitioned tests
 * little.
 */
function speedUp(plan: FaultPlan, times: number): FaultPlan {
  const intervalMsMean = Math.ceil(plan.intervalMsMean / times);
  return {
    ...plan,
    intervalMsMean,
    durationMsMax: Math.ceil(plan.durationMsMax / Math.sqrt(times)),
  };
}
