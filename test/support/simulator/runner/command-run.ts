/** The options of runs with commands (`workload.ts`): their buckets and their faults. */
import { Random } from "#src/core/base/random.ts";
import { PARTITION_KEY_PATH } from "#src/core/model/buckets/index-definition.ts";
import { SECOND_BUCKET, THIRD_BUCKET } from "#src/sim/cluster/commands.ts";
import { RELIABLE_NETWORK } from "#src/sim/cluster/network.ts";
import type { CommandOptions } from "./workload-options.ts";
import { COMMIT_FAULTS, WINDOW_FAULTS } from "./narrow-windows.ts";
import { NO_FAULTS, OUTAGE_KINDS, withRarerFaults } from "./nemesis.ts";
import { minWriteQuorum, type RunOptions, withDefaultSettings, withModel } from "./swarm.ts";

const COMMANDS: CommandOptions = {
  teams: [1, 4],
  thinkMsMean: 250,
  commandsMax: 500,
  shapes: ["slot", "slot", "slot", "slot", "tuples", "nested"],
  expiryRate: 0.3,
  failoverRate: 0.2,
  followerRate: 0.2,
};
const PLAIN_OPERATIONS_MAX = 100;
const LINEARIZABLE_KEYS_MAX = 3;
const LEASE_BLOCK_MIN = 32;
/** No read repairs the chunk tombstones of a key that has become small. */
const ANTI_ENTROPY_INTERVAL_MS = 30_000;
const DELAY_MS_MEAN_MAX = 10;
const SPARE_NODES = 2;

/**
 * Adds commands to a run. In three runs of four, rows, groups of rows and pages are tiny, so that a
 * dozen parts span many chunks and a clear takes several writes.
 */
export function withCommands(drawn: RunOptions, changes: Partial<CommandOptions> = {}): RunOptions {
  const { simulation, workload, nemesis } = drawn;
  const commands = { ...COMMANDS, ...drawn.commands, ...changes };
  if (drawn.commands !== undefined) return { ...drawn, commands };
  const { seed, replicas = 3, leaseBlock = LEASE_BLOCK_MIN } = simulation;
  const tiny = {
    rowLimits: { parts: 1 + (seed % 3), bytes: 1_024, removalRows: 3 },
    groupRows: 3,
    pageRows: 2,
    slicePages: 1,
    ...(seed % 7 < 5 && { sliceRows: 1 + (seed % 7) }),
    pageBytes: 128,
    idleMs: seed % 2 === 0 ? 300 : 60_000,
    checkDelayMs: 300,
  };
  const w = [...workload.w, "default" as const];
  const operationsMax = Math.min(workload.operationsMax, PLAIN_OPERATIONS_MAX);
  const dataLossNodes = Math.min(nemesis.dataLossNodes, minWriteQuorum({ w }, replicas) - 1);
  return {
    ...drawn,
    commands,
    simulation: {
      ...simulation,
      leaseBlock: Math.max(leaseBlock, LEASE_BLOCK_MIN),
      config: { ...simulation.config, antiEntropyIntervalMs: ANTI_ENTROPY_INTERVAL_MS },
      collections: seed % 4 === 0 ? {} : tiny,
      ...(seed % 5 === 0 && {
        buckets: Object.fromEntries(workload.buckets.map((bucket) => [bucket, { group: bucket }])),
      }),
    },
    workload: { ...workload, w, operationsMax },
    nemesis: { ...nemesis, dataLossNodes },
  };
}

export function withBlocking(drawn: RunOptions): RunOptions {
  return { ...withCommands(drawn), hasBlocking: true };
}

/**
 * Adds groups whose keys are overwritten, in buckets with the rule `newest`. The clocks differ by
 * more than the time between two writes, and no read or early hint repairs a replica that has
 * missed one, so that it soon coordinates the next.
 */
export function withOverwrites(drawn: RunOptions): RunOptions {
  const random = new Random(drawn.simulation.seed).fork("overwrites");
  const { simulation, workload, ...run } = withCommands(drawn, {
    teams: [1, 2, 4],
    thinkMsMean: 150,
    shapes: ["overwrites"],
    failoverRate: 0.3,
    followerRate: 0.3,
  });
  const config = { ...simulation.config, readRepair: false, hintDeliveryDelayMs: 10_000 };
  const offsetMsMax = Math.max(simulation.wall?.offsetMsMax ?? 0, random.pick([50, 500, 5_000]));
  return {
    ...run,
    simulation: { ...simulation, config, wall: { ...simulation.wall, offsetMsMax } },
    workload: { ...workload, buckets: simulation.nodes === 3 ? ["default", "strict"] : ["strict"] },
  };
}

/**
 * Uses a linearizable bucket. Any node may lose its data, but not while another is still
 * recovering. If a majority lost its state at once, no protocol could recover it.
 */
export function withLinearizable(drawn: RunOptions): RunOptions {
  const { nodes = 5, replicas = 3 } = drawn.simulation;
  const workload = {
    ...drawn.workload,
    buckets: ["linearizable"],
    keys: Math.min(drawn.workload.keys, LINEARIZABLE_KEYS_MAX),
    r: ["default"],
    w: ["default"],
    contextRate: 0,
    sessionRate: 0,
  } as const;
  const run = withCommands(withModel({ ...drawn, workload }), { teams: [3, 4], failoverRate: 0 });
  // With fewer than three voters, a majority does not survive the loss of one.
  const mayLoseData = Math.min(nodes, replicas) >= 3 && drawn.nemesis.dataLossNodes > 0;
  const losses = { dataLossNodes: mayLoseData ? nodes : 0, oneLossAtATime: true };
  return { ...run, nemesis: { ...run.nemesis, ...losses, diskSwaps: undefined } };
}

/** Adds faults that aim at narrow windows to three runs of four. */
export function withNarrowWindows(drawn: RunOptions): RunOptions {
  const random = new Random(drawn.simulation.seed).fork("windows");
  if (random.chance(0.25)) return drawn;
  if (random.fork("commits").chance(0.4)) return withCommitFaults(drawn);
  const windows = {
    intervalMsMean: random.pick([200, 1_000]),
    durationMsMax: random.pick([50, 500, 2_000]),
    kinds: random.chance(0.5) ? WINDOW_FAULTS : [random.pick(WINDOW_FAULTS)],
  };
  return { ...drawn, nemesis: { ...drawn.nemesis, windows } };
}

/**
 * A transaction across partitions needs several logs in a row, so few of them commit under the
 * drawn faults. This makes those milder, and strikes in the middle of such transactions instead.
 */
function withCommitFaults(drawn: RunOptions): RunOptions {
  const { nemesis, simulation, ...run } = withCommands(drawn, { thinkMsMean: 150 });
  const windows = { intervalMsMean: 700, durationMsMax: 500, kinds: COMMIT_FAULTS };
  return {
    ...run,
    hitsMin: 0,
    simulation: withMildDelays(simulation),
    nemesis: { ...withRarerFaults(nemesis, 4), changes: nemesis.changes, windows },
  };
}

/** Limits the delays of messages and disks, and the loss of messages. */
function withMildDelays(simulation: RunOptions["simulation"]): RunOptions["simulation"] {
  const { network, disk } = simulation;
  return {
    ...simulation,
    network: {
      ...network,
      delayMsMean: Math.min(network?.delayMsMean ?? 0, DELAY_MS_MEAN_MAX),
      lossRate: (network?.lossRate ?? 0) / 10,
    },
    disk: { ...disk, syncMsMean: Math.min(disk?.syncMsMean ?? 0, DELAY_MS_MEAN_MAX) },
  };
}

/**
 * Adds transactions over two buckets to a linearizable run. Apply this last, because the second
 * bucket takes its placement and its journal from the first.
 */
export function withSecondBucket(drawn: RunOptions): RunOptions {
  const { simulation, commands } = drawn;
  const first = simulation.buckets?.["linearizable"];
  const placement = Boolean(first?.group) && { group: "both" };
  const second = {
    indexes: { byRank: { paths: [PARTITION_KEY_PATH, "rank"] } },
    ...placement,
    ...(first?.journal && { journal: first.journal }),
  } as const;
  const buckets = {
    ...simulation.buckets,
    ...(placement && { linearizable: { ...first, ...placement } }),
    [SECOND_BUCKET]: second,
  };
  const shapes = [...commands!.shapes, "buckets", "buckets", "buckets"] as const;
  return withCommands({ ...drawn, simulation: { ...simulation, buckets } }, { shapes });
}

/** Adds transactions across partitions to a linearizable run. Apply this after the kinds of run. */
export function withSpreadKeys(drawn: RunOptions): RunOptions {
  const shapes = drawn.commands!.shapes.flatMap((shape) => [shape, "spread"] as const);
  return withCommands(withThirdBucket(drawn), { shapes });
}

/**
 * Declares the further bucket of the groups with the shape `spread`, which is otherwise sharded. It
 * takes its journal and its moves from the first.
 */
export function withThirdBucket(drawn: RunOptions): RunOptions {
  const { simulation, nemesis } = drawn;
  const { journal } = simulation.buckets?.["linearizable"] ?? {};
  const isGrouped = new Random(simulation.seed).fork("third bucket").chance(0.6);
  const third = { ...(isGrouped && { group: THIRD_BUCKET }), ...(journal && { journal }) };
  const buckets = {
    ...simulation.buckets,
    [THIRD_BUCKET]: { kind: "linearizable", ...third },
  } as const;
  const moves = nemesis.moves && {
    ...nemesis.moves,
    buckets: [...nemesis.moves.buckets, THIRD_BUCKET],
  };
  return { ...drawn, simulation: { ...simulation, buckets }, nemesis: { ...nemesis, moves } };
}

/**
 * Makes one node at a time fail, with the default settings and close clocks. Most commands then
 * succeed, and late hints leave them a coordinator that has missed earlier ones.
 */
export function withOutages(drawn: RunOptions): RunOptions {
  const random = new Random(drawn.simulation.seed).fork("outages");
  const buckets = ["default", "strict"] as const;
  const base = withDefaultSettings({ ...drawn, workload: { ...drawn.workload, buckets } });
  const run = withCommands(base, { teams: [1, 1, 1, 1, 2], thinkMsMean: 300, commandsMax: 700 });
  const { config } = run.simulation;
  return {
    ...run,
    simulation: {
      ...withMildDelays(run.simulation),
      config: {
        ...config,
        requestTimeoutMs: random.pick([250, 1_000]),
        inFlightMax: 4_096,
        hintDeliveryDelayMs: random.pick([1_000, 10_000, 30_000]),
      },
      wall: { offsetMsMax: random.pick([0, 50]), driftPpmMax: 0 },
    },
    nemesis: {
      ...NO_FAULTS,
      powerLossRate: drawn.nemesis.powerLossRate,
      outages: {
        intervalMsMean: random.pick([100, 500]),
        durationMsMax: random.pick([500, 3_000, 6_000]),
        kinds: random.chance(0.6) ? OUTAGE_KINDS : [random.pick(OUTAGE_KINDS)],
      },
    },
  };
}

/** Like `withOutages`, but a linearizable run stays one. */
export function withOutagesInBucket(drawn: RunOptions): RunOptions {
  const run = withOutages(drawn);
  return drawn.workload.buckets.includes("linearizable") ? withLinearizable(run) : run;
}

/**
 * Makes the outages single faults, so that every command on a linearizable bucket must have a known
 * outcome. The network is sound, and the requests that one outage has hit time out and are resent
 * before the next.
 */
export function withSingleFaults(drawn: RunOptions): RunOptions {
  const { simulation, nemesis, ...run } = withOutagesInBucket(drawn);
  const network = { ...RELIABLE_NETWORK, delayMsMean: 2, inOrder: true };
  const config = { ...simulation.config, requestTimeoutMs: 1_000 };
  return {
    ...run,
    hasKnownOutcomes: drawn.workload.buckets.includes("linearizable"),
    nemesis: {
      ...nemesis,
      outages: { ...nemesis.outages!, recoveryMs: 1.5 * config.requestTimeoutMs },
    },
    commands: { ...run.commands!, hasDefaultRetries: true },
    simulation: { ...simulation, config, network, collections: {}, connections: {}, disk: {} },
  };
}

/**
 * Has only planned operations: one node at a time stops gracefully and returns, and in every second
 * run, members join and leave. Every command must then have a known outcome.
 */
export function withPlannedOperations(drawn: RunOptions): RunOptions {
  const busy = { teams: [3, 3], thinkMsMean: 20, commandsMax: 900, failoverRate: 0 };
  const run = withCommands(withOutagesInBucket(drawn), busy);
  const { seed, nodes = 3, config } = run.simulation;
  const isElastic = seed % 2 === 0;
  const changes = { intervalMsMean: 700, durationMsMax: 0, waitsForDownNodes: true };
  return {
    ...run,
    hasKnownOutcomes: true,
    safetyMs: 3_500,
    simulation: {
      ...run.simulation,
      ...(isElastic && { members: nodes, nodes: nodes + SPARE_NODES }),
      config: { ...config, requestTimeoutMs: 1_000 },
      collections: {},
      network: { ...RELIABLE_NETWORK, inOrder: true },
      connections: {},
      disk: {},
    },
    nemesis: {
      ...NO_FAULTS,
      outages: { intervalMsMean: 200, durationMsMax: 300, kinds: ["drain"] },
      changes: isElastic ? changes : undefined,
    },
  };
}
