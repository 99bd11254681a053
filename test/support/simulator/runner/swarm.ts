/**
 * Draws the options of a run from its seed (swarm testing).
 *
 * Enabling every fault at once is ineffective, because faults mask each other: a cluster that is
 * always partitioned never loses a row at an interesting moment. Each seed therefore draws a subset
 * of the faults and their rates, and a sweep covers the combinations.
 *
 * Each option has its own named generator, so adding an option does not change the values that
 * existing seeds draw for the others. Renaming a generator does.
 */
import { Random } from "#src/core/base/random.ts";
import { levelCount } from "#src/core/model/buckets/level.ts";
import { LEASE_BLOCK } from "#src/core/model/causality/epoch-lease.ts";
import type { SimulatedBucket } from "#src/sim/cluster/settings.ts";
import type { Level } from "#src/core/protocol/requests.ts";
import { CORRUPTIONS } from "#src/sim/storage/simulated-storage.ts";
import type { NemesisOptions, PartitionKind } from "./nemesis.ts";
import type { NetworkOptions } from "#src/sim/cluster/network.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import type { CommandOptions, WorkloadOptions } from "./workload-options.ts";
import type { VerdictFault, VerdictTiming } from "./verdict-check.ts";

/** Everything that defines a run besides its seed. `drawRun` draws these options. */
export interface RunOptions {
  /** The cluster, network and disks. */
  readonly simulation: SimulationOptions;
  /** The clients and their operations. */
  readonly workload: WorkloadOptions;
  /** The faults to inject. */
  readonly nemesis: NemesisOptions;
  /** The duration of the fault phase in virtual milliseconds. */
  readonly safetyMs: number;
  /**
   * Extends the fault phase, up to `SAFETY_EXTENSION_MAX` times, until this many faults take
   * effect.
   */
  readonly hitsMin?: number;
  /**
   * The number of nodes that stay unavailable after the fault phase while the others must serve.
   */
  readonly unavailableNodes?: number;
  /** Faults to inject at the end of the run, to check the verdict on the cluster. */
  readonly verdictFaults?: readonly VerdictFault[];
  readonly verdictTiming?: VerdictTiming;
  /** How a node dies at the end of the run, which the cluster must then replace. */
  readonly deaths?: DeathOptions;
  /** The clients that send commands of every kind, beside those of `workload`. */
  readonly commands?: CommandOptions;
  /** Whether the faults are such that every command must have a known outcome. */
  readonly hasKnownOutcomes?: boolean;
  /** Whether workers also block on lists. */
  readonly hasBlocking?: boolean;
  /** Whether the buckets have journals, which a change feed and a backup read. */
  readonly hasJournal?: boolean;
}

export interface DeathOptions {
  /** A node that is cut off keeps running. */
  readonly cause: "crash" | "silent-crash" | "cut";
  readonly losesOtherCopy: boolean;
  readonly hasStandby: boolean;
  readonly returns: "never" | "while-leaving" | "after-removal";
}

export const SAFETY_EXTENSION_MAX = 8;

const BUCKETS: readonly (readonly SimulatedBucket[])[] = [
  ["default"],
  ["default"],
  ["strict"],
  ["siblings"],
  ["default", "strict", "siblings"],
];

export const LEVELS: readonly (readonly Level[])[] = [
  ["default"],
  ["quorum"],
  [2],
  ["one", "quorum"],
  ["one", "quorum", "all"],
  ["quorum", "all"],
  ["all"],
  ["one"],
];

/** The fraction of runs with the default settings. Over half remain if some runs get regions. */
const DEFAULTS_RATIO = 0.65;

/** The fraction of runs on log storage, which is several times slower than the model. */
const LOG_RATIO = 0.25;

/** The fraction of runs in which nodes receive their inputs in batches. */
const BATCHED_RATIO = 0.5;
/** A batched run has this many times as many clients, and each of them is as much slower. */
const CLIENTS_FACTOR = 4;
const BURST_INTERVAL_MS_MIN = 300;
const DEFAULT_LEVELS = Array.from({ length: 6 }, () => "default" as const);

/** Draws each name from its own generator, so the same name always gives the same value. */
class Draws {
  readonly #seed: Random;

  constructor(seed: number) {
    this.#seed = new Random(seed).fork("swarm");
  }

  of(name: string): Random {
    return this.#seed.fork(name);
  }

  pick<T>(name: string, items: readonly T[]): T {
    return this.of(name).pick(items);
  }

  /** Returns a rate of up to `max` with the given probability, and 0 otherwise. */
  rate(name: string, probability: number, max: number): number {
    const random = this.of(name);
    return random.chance(probability) ? round(random.fraction() * max) : 0;
  }

  maybe<T>(name: string, probability: number, draw: (random: Random) => T): T | undefined {
    const random = this.of(name);
    return random.chance(probability) ? draw(random) : undefined;
  }
}

/** Returns the options that a seed draws. The same seed always gives the same options. */
export function drawRun(seed: number): RunOptions {
  const drawn = drawVariedRun(seed);
  return new Draws(seed).of("defaults").chance(DEFAULTS_RATIO) ? withDefaultSettings(drawn) : drawn;
}

/** Always draws the settings too. Many injected bugs show only with other levels or fallbacks. */
export function drawVariedRun(seed: number): RunOptions {
  const draws = new Draws(seed);
  const workload = drawWorkload(draws);
  const simulation = drawSimulation(seed, draws);
  const dataLossNodesMax = minWriteQuorum(workload, simulation.replicas ?? 3) - 1;
  const options = {
    simulation,
    workload,
    nemesis: {
      ...drawNemesis(draws, Math.min(dataLossNodesMax, (simulation.nodes ?? 5) - 1)),
      ...(simulation.storage === "log" ? drawDiskFaults(draws) : NO_DISK_FAULT_OPTIONS),
    },
    safetyMs: 30_000,
  };
  return draws.of("batched").chance(BATCHED_RATIO) ? withBatching(options) : options;
}

/** Uses the replica count and levels that users get, on three or five nodes. */
export function withDefaultSettings(options: RunOptions, nodeCount?: number): RunOptions {
  const { simulation, workload, nemesis } = options;
  const nodes = nodeCount ?? new Draws(simulation.seed).pick("defaultNodes", [3, 5]);
  return {
    ...options,
    simulation: { ...simulation, nodes, replicas: 3 },
    workload: { ...workload, r: ["default"], w: ["default"] },
    nemesis: { ...nemesis, dataLossNodes: Math.min(nemesis.dataLossNodes, 1) },
  };
}

/**
 * Gives nodes their requests and disk completions in batches, as under load. The clients send in
 * bursts, and mostly plain requests, which then share their frames.
 */
export function withBatching(options: RunOptions): RunOptions {
  const { simulation, workload, nemesis } = options;
  if (simulation.turnMsMax !== undefined) return options;
  const turnMsMax = new Draws(simulation.seed).pick("turnMsMax", [1, 5, 30]);
  const w = [...DEFAULT_LEVELS, ...workload.w];
  const dataLossNodesMax = minWriteQuorum({ w }, simulation.replicas ?? 3) - 1;
  return {
    ...options,
    simulation: { ...simulation, turnMsMax },
    workload: {
      ...workload,
      clients: CLIENTS_FACTOR * workload.clients,
      thinkMsMean: CLIENTS_FACTOR * workload.thinkMsMean + BURST_INTERVAL_MS_MIN,
      hasBursts: true,
      r: [...DEFAULT_LEVELS, ...workload.r],
      w,
      replicaRate: (1 + workload.replicaRate) / 2,
      contextRate: workload.contextRate / 2,
      updateRate: workload.updateRate / 2,
      sessionRate: workload.sessionRate / 4,
    },
    nemesis: { ...nemesis, dataLossNodes: Math.min(nemesis.dataLossNodes, dataLossNodesMax) },
  };
}

/** Returns the same options with model storage and without the faults that need log storage. */
export function withModel(options: RunOptions): RunOptions {
  const { simulation, nemesis } = options;
  return {
    ...options,
    simulation: { ...simulation, storage: "model" },
    nemesis: { ...nemesis, ...NO_DISK_FAULT_OPTIONS },
  };
}

/** Formats the options of a run as text, one per line. */
export function describeRun(options: RunOptions): string {
  const lines: string[] = [];
  describe("", options, lines);
  return lines.join("\n");
}

/** Returns the smallest W that any write of the workload uses. */
export function minWriteQuorum(workload: Pick<WorkloadOptions, "w">, replicas: number): number {
  const counts = workload.w.map((level) =>
    levelCount(level === "default" ? "quorum" : level, replicas),
  );
  return Math.min(...counts.map((count) => count ?? 1));
}

function drawSimulation(seed: number, draws: Draws): SimulationOptions {
  const replicas = draws.pick("replicas", [3, 3, 3, 3, 2, 5]);
  const spareNodes = draws.pick("nodes", [2, 2, 2, 0, 1, 4]);
  return {
    seed,
    nodes: replicas + spareNodes,
    replicas,
    partitions: draws.pick("partitions", [16, 16, 64]),
    placement: draws.pick("placement", ["balanced", "ring"]),
    config: {
      requestTimeoutMs: draws.pick("requestTimeoutMs", [1_000, 1_000, 250, 3_000]),
      speculativeReadDelayMs: draws.pick("spareAfterMs", [20, 20, 1, 200]),
      hedgeRatio: draws.pick("hedgeShare", [0.05, 0.05, 0, 1]),
      siblingsMax: draws.pick("siblingsMax", [100, 8, 3]),
      inFlightMax: draws.pick("inFlightMax", [4_096, 4_096, 2]),
    },
    tombstoneGc: {
      intervalMs: draws.pick("purgeEveryMs", [300, 1_000, 5_000]),
      gcEpochMs: draws.pick("eraMs", [1_000, 1_000, 3_000, 100]),
      roundTimeoutMs: draws.pick("purgeRoundMs", [2_000, 10_000]),
      resendMs: 200,
      keysMax: draws.pick("purgeKeysMax", [128, 2, 1]),
      trackedMax: draws.pick("purgeRememberedMax", [65_536, 2]),
      deadEntriesMin: draws.pick("deadEntriesMin", [1, 1, 2, 4]),
      retryMsMax: draws.pick("gcRetryMsMax", [1_000, 5_000]),
      watchedBytesMax: draws.pick("gcWatchedBytesMax", [1 << 24, 1 << 24, 60_000]),
    },
    network: drawNetwork(draws),
    connections: {
      connectMs: draws.pick("connectMs", [1, 10, 100]),
      disconnectMs: draws.pick("goodbyeMs", [1, 10, 100]),
      timeoutMs: draws.maybe("connectionTimeoutMs", 0.5, (random) => random.between(100, 5_000)),
    },
    disk: {
      syncMs: draws.pick("syncMs", [0, 0.1, 1]),
      syncMsMean: draws.pick("syncMsMean", [0.1, 0.5, 5, 30, 200]),
      stallRate: draws.rate("stallRate", 0.3, 0.02),
      stallMsMax: draws.pick("stallMsMax", [50, 500, 3_000]),
      readMsMean: draws.pick("readMsMean", [0, 0, 0.2, 2, 20]),
    },
    wall: {
      offsetMsMax: draws.pick("wallOffsetMs", [0, 100, 5_000]),
      driftPpmMax: draws.pick("wallDriftPpm", [0, 200]),
    },
    storage: draws.of("storage").chance(LOG_RATIO) ? "log" : "model",
    log: {
      segmentBytes: draws.pick("segmentBytes", [1_024, 4_096, 16_384]),
      reserveBytes: draws.pick("reserveBytes", [2_048, 8_192]),
      reserveBytesMin: draws.pick("reserveBytesMin", [2_048, 8_192]),
      tailCacheBytes: draws.pick("recentBytes", [1_024, 4_096]),
      chunkBytes: 512,
      savedIndexKeysMin: draws.pick("savedIndexKeysMin", [1, 1_000]),
    },
    leaseBlock: draws.pick("leaseBlock", [LEASE_BLOCK, LEASE_BLOCK, 2, 8]),
    wire: draws.of("wire").chance(0.25),
    onBug: "keep",
  };
}

function drawNetwork(draws: Draws): NetworkOptions {
  return {
    delayMs: draws.pick("delayMs", [0, 0.2, 2]),
    delayMsMean: draws.pick("delayMsMean", [0.2, 1, 5, 30, 100]),
    spikeRate: draws.rate("spikeRate", 0.4, 0.02),
    spikeMsMax: draws.pick("spikeMsMax", [100, 1_000]),
    lossRate: draws.rate("lossRate", 0.5, 0.3),
    duplicateRate: draws.rate("duplicateRate", 0.5, 0.5),
    lateRate: draws.rate("lateRate", 0.4, 0.05),
    lateMsMin: 1_000,
    lateMsMax: 30_000,
    inOrder: draws.of("inOrder").chance(0.3),
  };
}

function drawWorkload(draws: Draws): WorkloadOptions {
  return {
    clients: draws.of("clients").between(1, 8),
    keys: draws.of("keys").between(1, 20),
    buckets: draws.pick("buckets", BUCKETS),
    thinkMsMean: draws.pick("thinkMsMean", [5, 20, 50, 200]),
    operationsMax: 3_000,
    gets: draws.pick("gets", [1, 2, 5]),
    puts: draws.pick("puts", [1, 3, 5]),
    deletes: draws.pick("deletes", [0, 0.3, 1]),
    contextRate: draws.pick("contextRate", [0, 0.3, 0.7, 1]),
    oldContextRate: draws.pick("oldContextRate", [0, 0.1, 0.5]),
    foreignContextRate: draws.pick("foreignContextRate", [0, 0.1, 0.5]),
    r: draws.pick("r", LEVELS),
    w: draws.pick("w", LEVELS),
    replicaRate: draws.pick("ownerRate", [0, 0.5, 1]),
    timeoutMs: draws.pick("timeoutMs", [[0], [0, 50], [0, 500, 2_000]]),
    retries: draws.pick("retries", [[0], [0], [1], [0, 1, 5]]),
    updateRate: draws.pick("updateRate", [0, 0, 0.2, 1]),
    expiryRate: draws.pick("expiryRate", [0, 0, 0.2, 0.8]),
    ttlMsMax: draws.pick("ttlMsMax", [500, 5_000, 60_000]),
    sessionRate: draws.pick("sessionRate", [0, 0, 0.3, 1]),
    skipped: [],
  };
}

function drawNemesis(
  draws: Draws,
  dataLossNodesMax: number,
): Omit<NemesisOptions, keyof DiskFaultOptions> {
  const dataLossNodes =
    dataLossNodesMax <= 0 ? 0 : draws.pick("forgetful", [0, 1, 1, dataLossNodesMax]);
  return {
    partitions: draws.maybe("partitions", 0.5, (random) => ({
      intervalMsMean: random.pick([1_000, 4_000, 10_000]),
      durationMsMax: random.pick([500, 3_000, 15_000]),
      kinds: random.pick<readonly PartitionKind[]>([
        ["split"],
        ["isolate"],
        ["bridge"],
        ["split", "isolate", "bridge"],
      ]),
      oneWayRate: random.pick([0, 0.3, 1]),
    })),
    clogs: draws.maybe("clogs", 0.3, (random) => ({
      intervalMsMean: random.pick([300, 2_000]),
      durationMsMax: random.pick([200, 2_000, 10_000]),
    })),
    crashes: draws.maybe("crashes", 0.6, (random) => ({
      intervalMsMean: random.pick([500, 2_000, 8_000]),
      durationMsMax: random.pick([10, 1_000, 10_000]),
      silentRate: random.pick([0, 0.3, 1]),
      stopRate: random.pick([0, 0.3, 0.8]),
      dataLossRate: random.pick([0.2, 0.6, 1]),
    })),
    pauses: draws.maybe("pauses", 0.3, (random) => ({
      intervalMsMean: random.pick([1_000, 5_000]),
      durationMsMax: random.pick([100, 2_000, 20_000]),
    })),
    slowness: draws.maybe("slowness", 0.3, (random) => ({
      intervalMsMean: random.pick([1_000, 5_000]),
      durationMsMax: random.pick([1_000, 10_000]),
      factorMax: random.pick([10, 100]),
    })),
    slowDisks: draws.maybe("slowDisks", 0.3, (random) => ({
      intervalMsMean: random.pick([500, 3_000]),
      durationMsMax: random.pick([1_000, 10_000]),
      syncMsMax: random.pick([50, 1_000]),
    })),
    fullDisks: draws.maybe("fullDisks", 0.3, (random) => ({
      intervalMsMean: random.pick([500, 3_000]),
      durationMsMax: random.pick([300, 3_000, 20_000]),
    })),
    damage: draws.maybe("damage", dataLossNodes === 0 ? 0 : 0.4, (random) => ({
      intervalMsMean: random.pick([200, 2_000]),
      durationMsMax: 0,
    })),
    wallJumps: draws.maybe("wallJumps", 0.3, (random) => ({
      intervalMsMean: random.pick([2_000, 10_000]),
      durationMsMax: 0,
      jumpMsMax: random.pick([1_000, 3_600_000]),
    })),
    dataLossNodes,
    skipped: [],
  };
}

type DiskFaultOptions = Pick<NemesisOptions, "harms" | "backups" | "powerLossRate">;

/** Model storage does not support these faults. */
const NO_DISK_FAULT_OPTIONS: DiskFaultOptions = {
  harms: undefined,
  backups: undefined,
  powerLossRate: 0,
};

function drawDiskFaults(draws: Draws): DiskFaultOptions {
  return {
    harms: draws.maybe("harms", 0.8, (random) => ({
      intervalMsMean: random.pick([300, 1_000, 5_000]),
      durationMsMax: 0,
      kinds: random.chance(0.7) ? CORRUPTIONS : [random.pick(CORRUPTIONS)],
    })),
    backups: draws.maybe("backups", 0.5, (random) => ({
      intervalMsMean: random.pick([1_000, 10_000]),
      durationMsMax: 0,
    })),
    powerLossRate: draws.pick("machineRate", [0.5, 1, 0.1]),
  };
}

function describe(path: string, value: object, lines: string[]): void {
  for (const [name, part] of Object.entries(value)) {
    const full = path === "" ? name : `${path}.${name}`;
    if (typeof part === "object" && part !== null && !Array.isArray(part)) {
      describe(full, part as object, lines);
    } else {
      const text = Array.isArray(part) ? part.join(" ") : part === undefined ? "-" : String(part);
      lines.push(`${full.padEnd(34)} ${text}`);
    }
  }
}

/** Rounds up to three decimals, which makes rates easier to read and retype. */
function round(rate: number): number {
  return Math.ceil(rate * 1_000) / 1_000;
}
