/**
 * Draws runs with long faults, for `npm run sim -- --long-faults`. One node at a time fails for
 * longer than a call is retried, so a call that depends on that node cannot succeed by waiting.
 *
 * The nodes have the default settings, and the commands go through the real client library. Members
 * join, leave or are replaced between the faults. The clients move on to new keys every few
 * commands, so many calls are the first on their partition since the last layout change.
 */
import { Random } from "#src/core/base/random.ts";
import { withCommands, withLinearizable } from "./command-run.ts";
import { NO_FAULTS, OUTAGE_KINDS, type OutageKind } from "./nemesis.ts";
import type { RunOptions } from "./swarm.ts";

const SPARE_NODES = 2;
/** A call is retried for 10 s after its first attempt, and its last attempt can take 4 s. */
const DURATION_MS = { durationMsMin: 16_000, durationMsMax: 24_000 };
/** A node that gives no sign of its failure is the hard case, so those kinds have more weight. */
const KINDS: readonly OutageKind[] = [...OUTAGE_KINDS, "mute", "pause", "cut", "crash"];

/** Every third seed uses the bucket `default`, unless the run is linearizable already. */
export function withLongFaults(drawn: RunOptions): RunOptions {
  const { seed, turnMsMax } = drawn.simulation;
  const isLinearizable = drawn.workload.buckets.includes("linearizable") || seed % 3 !== 0;
  const random = new Random(seed).fork("long faults");
  const members = random.pick([3, 5]);
  const workload = {
    ...drawn.workload,
    buckets: ["default"],
    r: ["default"],
    w: ["default"],
  } as const;
  const base: RunOptions = {
    simulation: {
      seed,
      members,
      nodes: members + SPARE_NODES,
      partitions: random.pick([16, 64, 256]),
      network: { delayMsMean: random.pick([0.2, 2]), inOrder: true },
      // The transport closes a connection to a peer that has been silent for this long.
      connections: { timeoutMs: 6_000 },
      wall: { offsetMsMax: random.pick([0, 50]) },
      ...(turnMsMax !== undefined && { turnMsMax: 1 }),
    },
    workload: { ...workload, operationsMax: 0, sessionRate: 0 },
    nemesis: NO_FAULTS,
    safetyMs: 60_000,
  };
  const run = withCommands(isLinearizable ? withLinearizable(base) : base, {
    teams: [1, 3],
    thinkMsMean: random.pick([400, 800]),
    commandsMax: Infinity,
    commandsPerGroup: random.pick([4, 10, 25]),
    failoverRate: 0,
    libraryClients: 2,
  });
  const outages = {
    ...DURATION_MS,
    intervalMsMean: 200,
    kinds: KINDS,
    recoveryMs: random.pick([1_500, 5_000]),
    changeRate: 0.6,
  };
  return {
    ...run,
    // This undoes the small limits that come with commands, and keeps their groups.
    simulation: { ...base.simulation, buckets: run.simulation.buckets ?? {} },
    nemesis: { ...NO_FAULTS, powerLossRate: 0.5, outages },
  };
}
