/**
 * Membership experiments for docs/internals/membership.md: crash detection time, false positives
 * while some members are slow, and traffic.
 *
 * The slow-member experiment follows the Lifeguard paper: a slow member's incoming and outgoing
 * messages are delayed while its timers keep running. A stalled process does not run at all, so its
 * timers are late too, as with a blocked event loop.
 */
import type { Instant } from "#src/core/base/instant.ts";
import { Random } from "#src/core/base/random.ts";
import { Gossiper } from "#src/core/cluster/membership/gossiper.ts";
import type { MembershipConfig } from "#src/core/cluster/membership/membership-config.ts";
import { MemberStates } from "#src/core/cluster/membership/member-states.ts";
import { Prober } from "#src/core/cluster/membership/prober.ts";
import { Suspicion } from "#src/core/cluster/membership/suspicion.ts";
import { type Undo, patchMethod, undoAll } from "../test/support/simulator/bugs/patch.ts";
import { type ObservedEvent, MemberCluster } from "../test/simulation/gossip/member-cluster.ts";

/** A failure detector with some features disabled, to measure their benefit. */
export interface DetectorVariant {
  readonly name: string;
  readonly config: Partial<MembershipConfig>;
  readonly hasBuddy: boolean;
  readonly hasStallCheck: boolean;
}

const SWIM: Partial<MembershipConfig> = { awarenessMax: 0, suspicionMaxMult: 1 };

export const VARIANTS: readonly DetectorVariant[] = [
  { name: "SWIM", config: SWIM, hasBuddy: false, hasStallCheck: false },
  { name: "Lifeguard", config: {}, hasBuddy: true, hasStallCheck: false },
  { name: "Lifeguard and stall check", config: {}, hasBuddy: true, hasStallCheck: true },
];

export interface DetectionTimes {
  /** Time from the crash until the first member marks the node dead. */
  readonly firstMs: number;
  /** Time until the last member marks it dead. */
  readonly allMs: number;
}

/**
 * Crashes one member of an idle cluster. With `reportsDisconnect`, the transport reports the closed
 * connections.
 */
export function measureDetection(
  seed: number,
  count: number,
  reportsDisconnect: boolean,
): DetectionTimes {
  const cluster = new MemberCluster({ seed, count });
  cluster.startWarm();
  cluster.runFor(3_000 + (seed % 17) * 211);
  const at = cluster.now;
  let firstAt: Instant | undefined = undefined;
  let lastAt: Instant = at;
  cluster.onEvent = ({ at: eventAt, event }) => {
    if (event.kind !== "member-changed" || event.state !== "dead") return;
    firstAt ??= eventAt;
    lastAt = eventAt;
  };
  const crashed = seed % count;
  cluster.crash(crashed);
  if (reportsDisconnect) {
    for (const process of cluster.processes) {
      process.run(at, () => process.membership.onLost(cluster.id(crashed)));
    }
  }
  cluster.runUntil(() => cluster.allSee(crashed, "dead"), 120_000);
  return { firstMs: (firstAt ?? Number.POSITIVE_INFINITY) - at, allMs: lastAt - at };
}

export interface TrafficRate {
  readonly messagesPerSecond: number;
  readonly bytesPerSecond: number;
}

/** Measures the traffic that one member of an idle cluster sends. */
export function measureIdleTraffic(count: number, seconds: number): TrafficRate {
  const cluster = new MemberCluster({ seed: 1, count });
  cluster.startWarm();
  cluster.runFor(1_000);
  const { messages, bytes } = { ...cluster.traffic };
  cluster.runFor(seconds * 1_000);
  const nodeSeconds = count * seconds;
  return {
    messagesPerSecond: (cluster.traffic.messages - messages) / nodeSeconds,
    bytesPerSecond: (cluster.traffic.bytes - bytes) / nodeSeconds,
  };
}

export interface SlowMemberParams {
  /** Number of slow members. */
  readonly concurrent: number;
  /** Duration of each delay. The next field is the healthy time between two delays. */
  readonly stalledMs: number;
  readonly runningMs: number;
}

export interface FalsePositives {
  /** Times that a healthy member was marked dead, counted once per observer. */
  readonly all: number;
  /** The subset in which the observer was also healthy. */
  readonly atHealthy: number;
  readonly messagesPerSecond: number;
  readonly bytesPerSecond: number;
}

/** Runs for two minutes, during which the same members are repeatedly slow. */
export function measureFalsePositives(
  seed: number,
  count: number,
  slowness: SlowMemberParams,
  { config, hasBuddy, hasStallCheck }: DetectorVariant,
): FalsePositives {
  const undo = disableFeatures(hasBuddy, hasStallCheck);
  try {
    return slowRun(seed, new MemberCluster({ seed, count, config }), slowness);
  } finally {
    undo();
  }
}

const SLOW_RUN_MS = 120_000;

function slowRun(seed: number, cluster: MemberCluster, slowness: SlowMemberParams): FalsePositives {
  const { concurrent, stalledMs, runningMs } = slowness;
  cluster.startWarm();
  cluster.runFor(2_000);
  const order = cluster.processes.map(({ index }) => index);
  new Random(seed).fork("slow").shuffle(order);
  const slow = new Set(order.slice(0, concurrent));
  const start = { ...cluster.traffic };
  let all = 0;
  let atHealthy = 0;
  cluster.onEvent = ({ by, event }: ObservedEvent) => {
    if (event.kind !== "member-changed" || event.state !== "dead") return;
    if (slow.has(cluster.indexOf(event.member))) return;
    all++;
    if (!slow.has(by)) atHealthy++;
  };
  for (let at = 0; at < SLOW_RUN_MS; at += stalledMs + runningMs) {
    cluster.after(at, () => {
      for (const index of slow) cluster.delayMessages(index, stalledMs);
    });
  }
  cluster.runFor(SLOW_RUN_MS);
  const nodeSeconds = (cluster.processes.length * SLOW_RUN_MS) / 1_000;
  return {
    all,
    atHealthy,
    messagesPerSecond: (cluster.traffic.messages - start.messages) / nodeSeconds,
    bytesPerSecond: (cluster.traffic.bytes - start.bytes) / nodeSeconds,
  };
}

export interface StallResult {
  /** Number of suspicions that timed out. */
  readonly verdicts: number;
  /** Verdicts on members that had been running for long enough to refute them. */
  readonly wrong: number;
}

const STALL_RUN_MS = 600_000;
const RUNNING_MS_MIN = 5_000;

/** Runs for ten minutes, during which every process stalls at independent random times. */
export function measureStalls(
  seed: number,
  count: number,
  { config, hasBuddy, hasStallCheck }: DetectorVariant,
): StallResult {
  const undo = disableFeatures(hasBuddy, hasStallCheck);
  try {
    return stallRun(new Random(seed).fork("absences"), new MemberCluster({ seed, count, config }));
  } finally {
    undo();
  }
}

function stallRun(random: Random, cluster: MemberCluster): StallResult {
  cluster.startWarm();
  let verdicts = 0;
  let wrong = 0;
  cluster.onEvent = ({ at, event }) => {
    if (event.kind !== "member-changed" || event.state !== "dead" || event.by !== "self") return;
    const subject = cluster.processes[cluster.indexOf(event.member)]!;
    verdicts++;
    if (at - subject.changedAt >= RUNNING_MS_MIN) wrong++;
  };
  const stallLater = (index: number): void => {
    const stalledMs = random.between(200, 12_000);
    cluster.after(random.between(1_000, 15_000), () => {
      cluster.stall(index, stalledMs);
      cluster.after(stalledMs, () => stallLater(index));
    });
  };
  for (const { index } of cluster.processes) stallLater(index);
  cluster.runFor(STALL_RUN_MS);
  return { verdicts, wrong };
}

function disableFeatures(hasBuddy: boolean, hasStallCheck: boolean): Undo {
  const undos: Undo[] = [];
  if (!hasBuddy) {
    undos.push(
      patchMethod(
        Gossiper.prototype,
        "piggyback",
        (original) =>
          function (this: Gossiper) {
            return original.call(this, undefined);
          },
      ),
    );
  }
  if (!hasStallCheck) {
    undos.push(
      patchMethod(MemberStates.prototype, "restartSuspicions", () => () => {}),
      patchMethod(Prober.prototype, "discard", () => () => {}),
      patchMethod(Prober.prototype, "isLate", () => () => false),
      patchMethod(Suspicion.prototype, "isLate", () => () => false),
    );
  }
  return undoAll(undos);
}
