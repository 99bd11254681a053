/**
 * Injected bugs in the log engine, the identity files and the handling of a full disk. Most patch
 * the layer between storage and the disk, which makes a correct engine behave like a faulty one.
 *
 * A lease is the range of actor epochs that a node has reserved in its identity files.
 */
import { IdentityFile } from "#src/core/cluster/identity/identity-file.ts";
import type { NodeIdentity } from "#src/core/cluster/identity/identity.ts";
import { Subsystems } from "#src/core/node/subsystems.ts";
import { SegmentWriter } from "#src/core/storage/log-engine/segment-writer.ts";
import { RowCache } from "#src/core/storage/row-cache.ts";
import { withCommands, withLinearizable } from "../runner/command-run.ts";
import type { RunOptions } from "../runner/swarm.ts";
import { LogEngineStorage } from "#src/sim/storage/log-engine-storage.ts";
import { ModelStorage } from "#src/sim/storage/model-storage.ts";
import type { SimulatedStorage, Corruption } from "#src/sim/storage/simulated-storage.ts";
import { ProcessDisk } from "#src/sim/storage/process-disk.ts";
import { type Undo, patchMethod, undoAll } from "./patch.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { briefOutages, targetedRun } from "./targeted-run.ts";

/** The number of extra bytes that are truncated along with the torn tail of a log. */
const CUT_BYTES = 300;

/** Machines lose power frequently, and their disks are not corrupted. */
function frequentPowerLoss(base: RunOptions): RunOptions {
  const { simulation, nemesis } = base;
  const crashes = {
    intervalMsMean: 300,
    durationMsMax: 10,
    silentRate: 0,
    stopRate: 0.2,
    dataLossRate: 0,
  };
  return {
    ...base,
    simulation: {
      ...simulation,
      storage: "log",
      leaseBlock: 2,
      disk: { ...simulation.disk, syncMsMean: 5 },
    },
    nemesis: {
      ...nemesis,
      crashes,
      powerLossRate: 1,
      damage: undefined,
      harms: undefined,
      backups: undefined,
    },
  };
}

/** Frequent power loss on disks that cannot keep up with the writes. */
function powerLossOnSlowDisks(base: RunOptions): RunOptions {
  const frequent = frequentPowerLoss(base);
  const { simulation } = frequent;
  return {
    ...frequent,
    simulation: { ...simulation, disk: { ...simulation.disk, syncMsMean: 30 } },
  };
}

/** Frequent power loss with occasional sync failures. */
function syncsFail(base: RunOptions): RunOptions {
  const frequent = frequentPowerLoss(base);
  const kinds: readonly Corruption[] = ["sync-failed"];
  const harms = { intervalMsMean: 200, durationMsMax: 0, kinds };
  return { ...frequent, nemesis: { ...frequent.nemesis, harms, dataLossNodes: 1 } };
}

/** A row is reported as durable once it is in the page cache. */
function ackBeforeSync(): Undo {
  return patchMethod(
    ProcessDisk.prototype,
    "sync",
    (original) =>
      function (this: ProcessDisk, file, callback) {
        if (!file.endsWith(".log")) return original.call(this, file, callback);
        this.append(file, [], () => callback("done"));
      },
  );
}

/** A failed sync is retried, and the success of the retry is trusted. */
function failedSyncRetried(): Undo {
  return patchMethod(
    ProcessDisk.prototype,
    "sync",
    (original) =>
      function (this: ProcessDisk, file, callback) {
        original.call(this, file, (first) => {
          if (first === "done") callback(first);
          else original.call(this, file, callback);
        });
      },
  );
}

/** Recovery truncates intact rows along with the torn tail of a log. */
function recoveryTruncatesTooMuch(): Undo {
  return patchMethod(
    ProcessDisk.prototype,
    "remove",
    (original) =>
      function (this: ProcessDisk, file, from, callback) {
        original.call(this, file, from > CUT_BYTES ? from - CUT_BYTES : from, callback);
      },
  );
}

/** Segment indexes and compaction do not wait for the replacement of a row to become durable. */
function barrierIgnored(): Undo {
  return patchMethod(
    SegmentWriter.prototype,
    "barrier",
    () =>
      function (this: SegmentWriter, passed) {
        this.flush();
        passed("done");
      },
  );
}

/** The identity is always marked as cleanly stopped, even while the node runs. */
function alwaysMarkedClean(): Undo {
  return patchMethod(
    IdentityFile.prototype,
    "write",
    (original) =>
      function (this: IdentityFile, identity, callback) {
        const clean: NodeIdentity = { ...identity, isClean: true };
        original.call(this, clean, callback);
      },
  );
}

/** Epochs are allocated from a lease that is still being written. */
function leaseBeforeDurable(): Undo {
  return patchMethod(
    IdentityFile.prototype,
    "write",
    (original) =>
      function (this: IdentityFile, identity, callback) {
        original.call(this, identity, () => {});
        callback("done");
      },
  );
}

/** Reads are so slow that many rows are written while they are being loaded. */
function slowReads(base: RunOptions): RunOptions {
  return targetedRun(base, {
    simulation: { disk: { readMsMean: 20 } },
    nemesis: briefOutages("stop", 300),
  });
}

/** A load caches the row from before a write that was made meanwhile. */
function staleLoadCached(): Undo {
  return patchMethod(RowCache.prototype, "discardLoad", () => () => {});
}

export const STORAGE_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "ack-before-sync",
    {
      description: "the log engine reports a row as durable before syncing it",
      checker: "storage-durability",
      apply: ackBeforeSync,
      provoke: frequentPowerLoss,
    },
  ],
  [
    "failed-sync-retried",
    {
      description: "a failed sync is retried and its success is trusted",
      checker: "storage-durability",
      apply: failedSyncRetried,
      provoke: syncsFail,
    },
  ],
  [
    "recovery-truncates-too-much",
    {
      description: "recovery truncates more than the torn tail of the log",
      checker: "storage-durability",
      apply: recoveryTruncatesTooMuch,
      provoke: frequentPowerLoss,
    },
  ],
  [
    "barrier-ignored",
    {
      description: "a segment index omits a row whose replacement is not durable yet",
      checker: "storage-durability",
      apply: barrierIgnored,
      provoke: powerLossOnSlowDisks,
    },
  ],
  [
    "stale-load-cached",
    {
      description: "a row changes while it is being loaded, and the old row is cached",
      checker: "serializability",
      apply: staleLoadCached,
      provoke: (base) => withCommands(withLinearizable(slowReads(base)), { thinkMsMean: 50 }),
    },
  ],
  [
    "always-marked-clean",
    {
      description: "a killed node boots as if it had stopped cleanly",
      checker: "dot-uniqueness",
      apply: alwaysMarkedClean,
      provoke: powerLossOnSlowDisks,
    },
  ],
  [
    "lease-before-durable",
    {
      description: "epochs are allocated before their lease is durable",
      checker: "monotonic-identity",
      apply: leaseBeforeDurable,
      provoke: frequentPowerLoss,
    },
  ],
];

/** Disks fill up frequently for short periods. */
function frequentFullDisks(base: RunOptions): RunOptions {
  const fullDisks = { intervalMsMean: 300, durationMsMax: 1_000 };
  return { ...base, nemesis: { ...base.nemesis, fullDisks } };
}

/** Frequently full disks, combined with frequent graceful restarts. */
function stopsWithFullDisks(base: RunOptions): RunOptions {
  const { nemesis } = frequentFullDisks(base);
  const crashes = {
    intervalMsMean: 300,
    durationMsMax: 10,
    silentRate: 0,
    stopRate: 1,
    dataLossRate: 0,
  };
  return { ...base, nemesis: { ...nemesis, crashes } };
}

/** A replica acknowledges a write that its full disk rejected. */
function ackOnFullDisk(): Undo {
  return patchMethod(Subsystems.prototype, "onStored", (original) => {
    return function (this: Subsystems, now, to, id, result) {
      original.call(this, now, to, id, result === "full" ? "durable" : result);
    };
  });
}

/**
 * A graceful stop counts as clean even though the disk rejected the rows with the latest dots, so
 * the next boot continues from a stale row.
 */
function cleanStopAfterRejectedWrite(): Undo {
  const trusted = (storage: SimulatedStorage): Undo =>
    patchMethod(
      storage,
      "close",
      (original) =>
        function (this: SimulatedStorage) {
          original.call(this, true);
        },
    );
  return undoAll([trusted(ModelStorage.prototype), trusted(LogEngineStorage.prototype)]);
}

export const DISK_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "clean-stop-after-rejected-write",
    {
      description: "a stop counts as clean even though a full disk rejected rows",
      checker: "dot-uniqueness",
      apply: cleanStopAfterRejectedWrite,
      provoke: stopsWithFullDisks,
    },
  ],
  [
    "ack-on-full-disk",
    {
      description: "a write that a full disk rejected is acknowledged",
      checker: "ack-durability",
      apply: ackOnFullDisk,
      provoke: frequentFullDisks,
    },
  ],
];
