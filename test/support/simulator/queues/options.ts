/** Draws the cluster, the queue and the faults of a queue run from its seed. */
import { Random } from "#src/core/base/random.ts";
import { QUEUE_INDEXES } from "#src/core/model/buckets/index-definition.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { type NemesisOptions, NO_FAULTS } from "../runner/nemesis.ts";

export const QUEUE = "jobs";
/** The bucket that transactions write together with the queue. */
export const DATA = "data";
/** If the data is apart, every completion reads and increments this key, so they all contend. */
export const TOTAL = "total";
export const GROUP = "main";
export const SCHEDULE = { name: "tick", cron: "*/2 * * * * *", intervalMs: 2_000 };

const PROCESS_FAULTS = ["kill", "pause", "cut", "stop", "close", "clock-jump"] as const;
export type ProcessFault = (typeof PROCESS_FAULTS)[number];

export interface QueueRunOptions {
  readonly simulation: SimulationOptions;
  readonly nemesis: NemesisOptions;
  readonly processFaults: readonly ProcessFault[];
  /** The probability of a pause or a cut just before a commit or a delayed enqueue. */
  readonly criticalFaultRate: number;
  readonly faultsMs: number;
  readonly isGrouped: boolean;
  /** Whether the data is in other slots than the jobs, and in no group with them. */
  readonly isDataApart: boolean;
  /** The limit 1 makes the queue ordered. */
  readonly tenantLimit: number | undefined;
  /** Whether the workers have an `onFinalFailure`. */
  readonly hasFinalFailure: boolean;
  /** Whether some values are of a new kind, and some workers too old to decode those. */
  readonly hasOldWorkers: boolean;
  readonly hasSchedule: boolean;
  readonly producers: number;
  readonly workers: number;
  readonly tenants: number;
  /** The mean number of calls that all producers make together. */
  readonly calls: number;
  /** Each process draws the error of its wall clock from these, with either sign. */
  readonly clockErrorsMs: readonly number[];
  readonly work: Readonly<
    Record<
      "concurrency" | "retries" | "backoffMs" | "timeoutMs" | "leaseMs" | "undecodableMs",
      number
    >
  >;
}

/** The `overrides` take the place of drawn options. */
export function drawQueueRun(
  seed: number,
  overrides: Partial<QueueRunOptions> = {},
): QueueRunOptions {
  const random = new Random(seed).fork("queue run");
  const members = random.pick([3, 5]);
  const isGrouped = random.chance(0.5);
  const kind = random.pick(["none", "short", "short", "short", "long", "long"] as const);
  const nemesis = kind === "none" ? NO_FAULTS : drawNemesis(random.fork("nemesis"), kind);
  const changes = kind === "long" || nemesis.changes !== undefined;
  // The declarations of the buckets depend on these two options.
  const { isDataApart, tenantLimit } = {
    isDataApart: random.fork("data").chance(0.5),
    tenantLimit: random.pick([undefined, undefined, 1, 1, 2, 3]),
    ...overrides,
  };
  const placed = isGrouped ? { group: GROUP } : {};
  return {
    simulation: {
      seed,
      members,
      nodes: members + (changes ? 1 : 0),
      partitions: random.pick([16, 16, 64]),
      declaresClientBuckets: false,
      buckets: {
        [QUEUE]: { ...placed, indexes: QUEUE_INDEXES, ...(tenantLimit && { tenantLimit }) },
        ...(isGrouped && !isDataApart && { [DATA]: placed }),
      },
      network: { delayMsMean: random.pick([0.2, 2]), inOrder: true },
      // The transport closes a connection to a peer that has been silent for this long.
      connections: { timeoutMs: 6_000 },
      wall: { offsetMsMax: random.pick([0, 20]) },
    },
    nemesis,
    processFaults: PROCESS_FAULTS.filter(() => random.chance(0.6)),
    criticalFaultRate: 0.15,
    faultsMs: kind === "long" ? 40_000 : random.pick([8_000, 20_000]),
    isGrouped,
    isDataApart,
    tenantLimit,
    hasFinalFailure: random.chance(0.6),
    hasOldWorkers: random.chance(0.4),
    hasSchedule: random.chance(0.4),
    producers: random.between(2, 3),
    workers: random.between(2, 3),
    tenants: random.pick([1, 3, 6]),
    calls: random.pick([15, 40]),
    clockErrorsMs: random.pick([[0], [0, 300, 5_000], [0, 5_000, 3_600_000]]),
    work: {
      concurrency: random.pick([2, 4, 16]),
      retries: random.pick([1, 3]),
      backoffMs: random.pick([20, 300]),
      timeoutMs: 8_000,
      leaseMs: random.pick([1_000, 2_000, 2_000, 5_000, 5_000, 30_000]),
      undecodableMs: random.pick([3_000, 600_000]),
    },
    ...overrides,
  };
}

/** A long fault outlasts the retries of a call, and the timeouts of connections and attempts. */
function drawNemesis(random: Random, kind: "short" | "long"): NemesisOptions {
  const sometimes = <Plan>(plan: Plan): Plan | undefined => (random.chance(0.5) ? plan : undefined);
  const base = { ...NO_FAULTS, powerLossRate: 0.5 };
  const splits = { kinds: ["split", "isolate", "bridge"], oneWayRate: 0.2 } as const;
  if (kind === "long") {
    return {
      ...base,
      outages: {
        intervalMsMean: 1_000,
        durationMsMin: 16_000,
        durationMsMax: 24_000,
        kinds: ["crash", "stop", "pause", "cut", "mute", "lag", "slow-disk"],
        recoveryMs: 1_500,
        changeRate: 0.4,
      },
      // Together with an outage, this leaves some partitions without a quorum.
      partitions: sometimes({ ...splits, intervalMsMean: 15_000, durationMsMax: 30_000 }),
    };
  }
  const plan = { intervalMsMean: 4_000, durationMsMax: 4_000 };
  return {
    ...base,
    crashes: sometimes({ ...plan, silentRate: 0.3, stopRate: 0.2, dataLossRate: 1 }),
    pauses: sometimes(plan),
    partitions: sometimes({ ...plan, ...splits }),
    slowDisks: sometimes({ ...plan, syncMsMax: 300 }),
    changes: sometimes({ intervalMsMean: 6_000, durationMsMax: 0, waitsForDownNodes: true }),
    dataLossNodes: 1,
    oneLossAtATime: true,
  };
}
