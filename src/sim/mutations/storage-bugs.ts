/**
 * Planted bugs of the log engine and of the identity files. Most of them sit in the ports between
 * the two and the disk: what lies there makes an engine that is right behave as a wrong one would.
 */
import { IdentityFile } from "../../core/cluster/identity/identity-file.ts";
import type { NodeIdentity } from "../../core/cluster/identity/identity.ts";
import { Replica } from "../../core/replication/replica/replica.ts";
import { LogWriter } from "../../core/storage/log/log-writer.ts";
import type { RunOptions } from "../runner/swarm.ts";
import { LogStorage } from "../storage/log-storage.ts";
import { ModelStorage } from "../storage/model-storage.ts";
import type { SimulatedStorage, Corruption } from "../storage/simulated-storage.ts";
import { ProcessDisk } from "../storage/process-disk.ts";
import { type Undo, patchMethod, undoAll } from "./patch.ts";
import type { InjectedBug } from "./injected-bug.ts";

/** So much of a log is taken away with its torn end. */
const CUT_BYTES = 300;

/** Machines die all the time, on disks that are well. */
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

/** The same, and disks too slow to keep up. */
function powerLossOnSlowDisks(base: RunOptions): RunOptions {
  const frequent = frequentPowerLoss(base);
  const { simulation } = frequent;
  return {
    ...frequent,
    simulation: { ...simulation, disk: { ...simulation.disk, syncMsMean: 30 } },
  };
}

/** The same, and now and then a sync fails. */
function syncsFail(base: RunOptions): RunOptions {
  const frequent = frequentPowerLoss(base);
  const kinds: readonly Corruption[] = ["sync-failed"];
  const harms = { intervalMsMean: 200, durationMsMax: 0, kinds };
  return { ...frequent, nemesis: { ...frequent.nemesis, harms, dataLossNodes: 1 } };
}

/** A row is called durable when the system has it. */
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

/** A sync that failed is tried again, and the second time it works. */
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

/** With the torn end of a log something goes that was whole. */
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

/** Hint files and compaction do not wait until what has replaced a row is durable. */
function barrierIgnored(): Undo {
  return patchMethod(
    LogWriter.prototype,
    "barrier",
    () =>
      function (this: LogWriter, passed) {
        this.flush();
        passed("done");
      },
  );
}

/** Every life says of itself from the beginning that it stopped in order. */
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

/** The next block of epochs is handed out while it is still on its way to the disk. */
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

export const STORAGE_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "ack-before-sync",
    {
      description: "the log engine calls a row durable before its sync",
      checker: "S15",
      apply: ackBeforeSync,
      provoke: frequentPowerLoss,
    },
  ],
  [
    "failed-sync-retried",
    {
      description: "a sync that failed is tried again, and believed",
      checker: "S15",
      apply: failedSyncRetried,
      provoke: syncsFail,
    },
  ],
  [
    "recovery-truncates-too-much",
    {
      description: "a recovery cuts more off the log than its torn end",
      checker: "S15",
      apply: recoveryTruncatesTooMuch,
      provoke: frequentPowerLoss,
    },
  ],
  [
    "barrier-ignored",
    {
      description: "a hint file leaves out what was replaced by a row that is not durable",
      checker: "S15",
      apply: barrierIgnored,
      provoke: powerLossOnSlowDisks,
    },
  ],
  [
    "always-marked-clean",
    {
      description: "a node boots as after a stop in order, though it was killed",
      checker: "S4",
      apply: alwaysMarkedClean,
      provoke: powerLossOnSlowDisks,
    },
  ],
  [
    "lease-before-durable",
    {
      description: "epochs of a block are handed out before its lease is durable",
      checker: "S17",
      apply: leaseBeforeDurable,
      provoke: frequentPowerLoss,
    },
  ],
];

/**
 * Planted bugs of the full disk: nothing was written, and somebody goes on as if it had been.
 */

/** Disks fill up all the time, and are soon emptied. */
function frequentFullDisks(base: RunOptions): RunOptions {
  const fullDisks = { intervalMsMean: 300, durationMsMax: 1_000 };
  return { ...base, nemesis: { ...base.nemesis, fullDisks } };
}

/** The same, and nodes are stopped in order and started again all the time. */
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

/** A replica hears that there was no room, and acknowledges all the same. */
function ackOnFullDisk(): Undo {
  return patchMethod(
    Replica.prototype,
    "completed",
    (original) =>
      function (this: Replica, now, token, _answer) {
        original.call(this, now, token, "durable");
      },
  );
}

/**
 * A stop in order counts as clean, though the disk has no row for the last dots: the next life goes
 * on from the row.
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
  return undoAll([trusted(ModelStorage.prototype), trusted(LogStorage.prototype)]);
}

export const DISK_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "clean-stop-after-rejected-write",
    {
      description: "after a stop in order a node goes on from rows that a full disk did not take",
      checker: "S4",
      apply: cleanStopAfterRejectedWrite,
      provoke: stopsWithFullDisks,
    },
  ],
  [
    "ack-on-full-disk",
    {
      description: "a write that a full disk refused is acknowledged like any other",
      checker: "S6",
      apply: ackOnFullDisk,
      provoke: frequentFullDisks,
    },
  ],
];
