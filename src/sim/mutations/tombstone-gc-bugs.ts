/**
 * Planted bugs of purging and expiry: tombstones that go while somebody still knows what was
 * deleted, values that stay when their time is over.
 */
import { WallTime } from "../../core/base/wall-time.ts";
import { Coordinator } from "../../core/replication/coordinator/coordinator.ts";
import { Handoff } from "../../core/replication/handoff/handoff.ts";
import { RestoreCheck } from "../../core/cluster/identity/restore-check.ts";
import { GcEpochs } from "../../core/replication/tombstone-gc/gc-epochs.ts";
import { GcParticipant } from "../../core/replication/tombstone-gc/participant.ts";
import { Replica } from "../../core/replication/replica/replica.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { Undo } from "./patch.ts";
import { patchGetter, patchMethod, undoAll } from "./patch.ts";
import { isolatedReplicas } from "./handoff-bugs.ts";
import type { InjectedBug } from "./injected-bug.ts";

/** What was under way for long is listened to. */
function staleGcEpochAccepted(): Undo {
  return patchGetter(GcEpochs.prototype, "oldest", () => 0);
}

/** What is kept for an owner that is away does not hold up anything. */
function gcIgnoresHints(): Undo {
  return undoAll([
    patchMethod(Handoff.prototype, "hasHint", () => () => false),
    patchMethod(GcParticipant.prototype, "onChange", () => () => {}),
  ]);
}

/** An owner vouches for a tombstone that it does not have. */
function gcIgnoresReplicas(): Undo {
  let isCollecting = false;
  return undoAll([
    patchMethod(
      Replica.prototype,
      "collectTombstone",
      (original) =>
        function (this: Replica, rowId, digest, isConfirmed, wallMs) {
          isCollecting = true;
          original.call(this, rowId, digest, isConfirmed, wallMs);
          isCollecting = false;
        },
    ),
    patchMethod(
      Replica.prototype,
      "isTombstone",
      (original) =>
        function (this: Replica, rowId, digest, wallMs) {
          return !isCollecting || original.call(this, rowId, digest, wallMs);
        },
    ),
  ]);
}

/** Rows that were put back are kept, however old they are. */
function restoreCheckSkipped(): Undo {
  return patchMethod(RestoreCheck.prototype, "verdict", () => () => "keep");
}

/** One disk is replaced by an older copy of itself, again and again. */
function restoresAfterDeletes(base: RunOptions): RunOptions {
  const frequent = frequentDeletes(base);
  const { nemesis, workload } = frequent;
  return {
    ...frequent,
    workload: { ...workload, w: ["quorum"] },
    nemesis: {
      ...nemesis,
      dataLossNodes: 1,
      backups: { intervalMsMean: 3_000, durationMsMax: 0 },
      diskSwaps: { intervalMsMean: 2_000, durationMsMax: 100, kinds: ["restored", "copied"] },
    },
  };
}

/** Nothing is ever over. */
function expiryIgnored(): Undo {
  return patchGetter(WallTime.prototype, "ms", () => 0);
}

/** How long a value is to live is taken for seconds. */
function ttlInSeconds(): Undo {
  return patchMethod(
    Coordinator.prototype,
    "request",
    (original) =>
      function (this: Coordinator, now, request, asker) {
        original.call(this, now, { ...request, ttlMs: request.ttlMs * 1_000 }, asker);
      },
  );
}

/** Half of the values live for a moment. */
function shortTtls(base: RunOptions): RunOptions {
  return { ...base, workload: { ...base.workload, expiryRate: 0.5, ttlMsMax: 2_000 } };
}

/** Few keys, deleted again and again, purged as soon as may be; messages that come very late. */
function frequentDeletes(base: RunOptions): RunOptions {
  const { simulation, workload } = base;
  const lateMessages = { lateRate: 0.05, lateMsMin: 1_000, lateMsMax: 5_000 };
  return {
    ...base,
    simulation: {
      ...simulation,
      tombstoneGc: {
        ...simulation.tombstoneGc,
        intervalMs: 300,
        gcEpochMs: 100,
        roundTimeoutMs: 5_000,
      },
      network: { ...simulation.network, ...lateMessages },
    },
    workload: { ...workload, keys: 10, puts: 1, deletes: 2, thinkMsMean: 200 },
  };
}

export const TOMBSTONE_GC_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "stale-gc-epoch-accepted",
    {
      description: "what was under way while a tombstone was purged is listened to afterwards",
      checker: "S3",
      apply: staleGcEpochAccepted,
      provoke: frequentDeletes,
    },
  ],
  [
    "gc-ignores-hints",
    {
      description: "a tombstone is purged while the value is kept for an owner that is away",
      checker: "S3",
      apply: gcIgnoresHints,
      provoke: (base) => isolatedReplicas(frequentDeletes(base)),
    },
  ],
  [
    "gc-ignores-replicas",
    {
      description: "a tombstone is purged although an owner still has the value",
      checker: "S3",
      apply: gcIgnoresReplicas,
      provoke: frequentDeletes,
    },
  ],
  [
    "restore-check-skipped",
    {
      description: "an older copy of a disk is put back, and believed without asking anybody",
      checker: "S3",
      apply: restoreCheckSkipped,
      provoke: restoresAfterDeletes,
    },
  ],
  [
    "expiry-ignored",
    {
      description: "values are shown for ever, also those that were put for a time",
      checker: "S21",
      apply: expiryIgnored,
      provoke: shortTtls,
    },
  ],
  [
    "ttl-in-seconds",
    {
      description: "a value that was put for so many milliseconds lives for so many seconds",
      checker: "S21",
      apply: ttlInSeconds,
      provoke: shortTtls,
    },
  ],
];
