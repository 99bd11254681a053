/**
 * Injected bugs in tombstone GC and expiry: tombstones that are collected while a copy of the
 * deleted value exists, and values that outlive their TTL.
 */
import { WallTime } from "#src/core/base/wall-time.ts";
import { Coordinator } from "#src/core/routing/coordinator.ts";
import { Handoff } from "#src/core/dynamo/handoff/handoff.ts";
import { RestoreCheck } from "#src/core/cluster/startup/restore-check.ts";
import { GcEpochBarrier } from "#src/core/repair/tombstone-gc/epoch-barrier.ts";
import { GcEpochs } from "#src/core/repair/tombstone-gc/gc-epochs.ts";
import { GcParticipant } from "#src/core/repair/tombstone-gc/participant.ts";
import { Replica } from "#src/core/replica/replica.ts";
import { encodeRow } from "#src/core/storage/row.ts";
import { createEntry } from "#src/core/model/causality/context.ts";
import { deleteDelta } from "#src/core/model/causality/record.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { Undo } from "./patch.ts";
import { patchGetter, patchMethod, undoAll } from "./patch.ts";
import { isolatedReplicas } from "./handoff-bugs.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { useOwnClocks } from "./own-clocks.ts";
import { SimulatedHost } from "#src/sim/cluster/simulated-host.ts";
import { briefOutages, onStaleReplicas, targetedRun } from "./targeted-run.ts";

/** Delayed messages from an old GC epoch are accepted. */
function staleGcEpochAccepted(): Undo {
  return patchGetter(GcEpochs.prototype, "oldest", () => 0);
}

/** A round counts the epoch changes of earlier rounds as its own, so it waits only once. */
function gcReusesEpochs(): Undo {
  return patchMethod(
    GcEpochBarrier.prototype,
    "releaseEpoch",
    (original) =>
      function (this: GcEpochBarrier<unknown>, highest) {
        return highest >= 2 ? highest : original.call(this, highest);
      },
  );
}

/** A pending hint does not block tombstone GC. */
function gcIgnoresHints(): Undo {
  return undoAll([
    patchMethod(Handoff.prototype, "hasHint", () => () => false),
    patchMethod(GcParticipant.prototype, "onChange", () => () => {}),
  ]);
}

/** A replica confirms a tombstone that it does not have. */
function gcIgnoresReplicas(): Undo {
  const tombstone = encodeRow(0, deleteDelta([createEntry({ high: 0, low: 0, epoch: 1 }, 1)]));
  let isCollecting = false;
  return undoAll([
    patchMethod(
      Replica.prototype,
      "collect",
      (original) =>
        function (this: Replica, rowId, digest, kind, isConfirmed) {
          isCollecting = true;
          original.call(this, rowId, digest, kind, isConfirmed);
          isCollecting = false;
        },
    ),
    patchMethod(
      Replica.prototype,
      "rowWithDigest",
      (original) =>
        function (this: Replica, rowId, digest) {
          return isCollecting ? original.call(this, rowId, digest) : tombstone;
        },
    ),
  ]);
}

/** A coordinator prunes its row after each write, without waiting for a GC round. */
function prunedWithoutRound(): Undo {
  return patchMethod(
    Replica.prototype,
    "storeRows",
    (original) =>
      function (this: Replica, partition, changes, waiter) {
        const encoded = original.call(this, partition, changes, waiter);
        for (const { key } of changes) {
          const digest = this.digest(partition, key);
          if (digest !== DAMAGED) this.collect({ partition, key }, digest, "prunable", false);
        }
        return encoded;
      },
  );
}

/** Restored data is always kept, regardless of its age. */
function restoreCheckSkipped(): Undo {
  return patchMethod(RestoreCheck.prototype, "verdict", () => () => "keep");
}

/** One disk is repeatedly restored from an older copy. */
function restoresAfterDeletes(base: RunOptions): RunOptions {
  return targetedRun(base, {
    workload: { keys: 60, deletes: 2 },
    nemesis: {
      dataLossNodes: 1,
      backups: { intervalMsMean: 3_000, durationMsMax: 0 },
      diskSwaps: { intervalMsMean: 2_000, durationMsMax: 100, kinds: ["restored", "copied"] },
    },
  });
}

/** Values never expire. */
function expiryIgnored(): Undo {
  const undoTime = patchGetter(WallTime.prototype, "ms", () => 0);
  // The checker must still see the time that the node should have used.
  const undoView = patchGetter(SimulatedHost.prototype, "wallMs", function (this: SimulatedHost) {
    return this.clockMs;
  });
  return undoAll([undoTime, undoView]);
}

/** A TTL in milliseconds is interpreted as seconds. */
function ttlInSeconds(): Undo {
  return patchMethod(
    Coordinator.prototype,
    "request",
    (original) =>
      function (this: Coordinator, now, request, ...rest) {
        original.call(this, now, { ...request, ttlMs: request.ttlMs * 1_000 }, ...rest);
      },
  );
}

/** Half of the puts have a short TTL. */
function shortTtls(base: RunOptions): RunOptions {
  return { ...base, workload: { ...base.workload, expiryRate: 0.5, ttlMsMax: 2_000 } };
}

/**
 * A few keys are deleted repeatedly and collected quickly, while some messages arrive very late.
 */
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

/** Copies of a put arrive at about the time when the tombstone of its value is collected. */
function lateCopies(base: RunOptions): RunOptions {
  const network = { lateRate: 0.5, lateMsMin: 100, lateMsMax: 1_000 };
  return targetedRun(base, {
    simulation: { network },
    workload: { keys: 60, gets: 0, deletes: 4 },
  });
}

/** A hint would deliver a missed delete, and would block its collection until then. */
function deletesWithoutHints(base: RunOptions): RunOptions {
  return onStaleReplicas(base, { workload: { keys: 60, gets: 0, deletes: 2 } });
}

export const TOMBSTONE_GC_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "stale-gc-epoch-accepted",
    {
      description: "a message from before a tombstone was collected is still accepted",
      checker: "resurrection",
      apply: staleGcEpochAccepted,
      provoke: lateCopies,
    },
  ],
  [
    "gc-reuses-epochs",
    {
      description: "a GC round relies on epoch changes from before it started watching",
      checker: "resurrection",
      apply: gcReusesEpochs,
      provoke: lateCopies,
    },
  ],
  [
    "gc-ignores-hints",
    {
      description: "a tombstone is collected while a hint still holds the value",
      checker: "resurrection",
      apply: gcIgnoresHints,
      provoke: (base) => isolatedReplicas(frequentDeletes(base)),
    },
  ],
  [
    "gc-ignores-earlier-hints",
    {
      description: "only a hint that is stored during a GC round blocks its key",
      checker: "gc-confirmations",
      apply: () => patchMethod(Handoff.prototype, "hasHint", () => () => false),
      provoke: (base) => isolatedReplicas(frequentDeletes(base)),
    },
  ],
  [
    "gc-ignores-replicas",
    {
      description: "a tombstone is collected while a replica still holds the value",
      checker: "resurrection",
      apply: gcIgnoresReplicas,
      provoke: deletesWithoutHints,
    },
  ],
  [
    "pruned-without-round",
    {
      description: "a version vector is pruned while a replica still holds a replaced value",
      checker: "resurrection",
      apply: prunedWithoutRound,
      provoke: (base) => {
        const network = { lateRate: 0.1, lateMsMin: 100, lateMsMax: 2_000 };
        return targetedRun(base, {
          simulation: { network, tombstoneGc: { deadEntriesMin: 1 } },
          workload: { deletes: 0 },
          nemesis: briefOutages("crash"),
        });
      },
    },
  ],
  [
    "restore-check-skipped",
    {
      description: "a restored disk is accepted without checking with peers",
      checker: "resurrection",
      apply: restoreCheckSkipped,
      provoke: restoresAfterDeletes,
    },
  ],
  [
    "expiry-ignored",
    {
      description: "values with a TTL never expire",
      checker: "expiry",
      apply: expiryIgnored,
      provoke: shortTtls,
    },
  ],
  [
    "wrong-clock-trusted",
    {
      description: "a node uses its own clock, however far that is from the others",
      checker: "expiry",
      apply: useOwnClocks,
      provoke: (base) => {
        const wallJumps = { intervalMsMean: 1_000, durationMsMax: 0, jumpMsMax: 3_600_000 };
        return shortTtls({ ...base, nemesis: { ...base.nemesis, wallJumps } });
      },
    },
  ],
  [
    "ttl-in-seconds",
    {
      description: "a TTL in milliseconds is interpreted as seconds",
      checker: "expiry",
      apply: ttlInSeconds,
      provoke: shortTtls,
    },
  ],
];
