/**
 * Planted bugs of identity: a node that gives out a dot it has given out before. Each leaves out
 * one of the rules of `replica/replica.ts`, so that each of them is shown to be needed.
 */
import { EMPTY_RECORD } from "../../core/model/causality/record.ts";
import type { Key } from "../../core/model/ring/key.ts";
import { Replica } from "../../core/replication/replica/replica.ts";
import { type RunOptions, withModel } from "../runner/swarm.ts";
import { ModelIdentity } from "../storage/model-identity.ts";
import { type Undo, patchMethod } from "./patch.ts";
import { ISOLATION, type InjectedBug } from "./injected-bug.ts";

/** Nodes die all the time, on disks so slow that something is always not durable yet. */
function crashesOnSlowDisks(base: RunOptions): RunOptions {
  const { simulation, nemesis } = withModel(base);
  const crashes = {
    intervalMsMean: 300,
    durationMsMax: 10,
    silentRate: 0,
    stopRate: 0,
    dataLossRate: 0,
  };
  return {
    ...base,
    simulation: { ...simulation, disk: { ...simulation.disk, syncMsMean: 30 } },
    nemesis: { ...nemesis, crashes },
  };
}

/** One node forgets all it has, again and again, while others are cut off and fall behind. */
function frequentDataLoss(base: RunOptions): RunOptions {
  const crashes = {
    intervalMsMean: 300,
    durationMsMax: 10,
    silentRate: 0,
    stopRate: 0,
    dataLossRate: 1,
  };
  return {
    ...base,
    workload: { ...base.workload, w: ["quorum"] },
    nemesis: { ...base.nemesis, crashes, partitions: ISOLATION, dataLossNodes: 1 },
  };
}

/**
 * There is one epoch for each key, for ever: plain dotted version vectors, in which a node that
 * forgot counts from 1 again.
 */
function epochsUnused(): Undo {
  const epochs = new Map<Key, number>();
  return patchMethod(
    Replica.prototype,
    "nextDot",
    (original) =>
      function (this: Replica, key, row, context) {
        const next = original.call(this, key, row, context);
        if (next?.n !== 1) return next;
        const epoch = epochs.get(key) ?? 2 ** 40 + epochs.size;
        epochs.set(key, epoch);
        return { epoch, n: 1 };
      },
  );
}

/**
 * A copy of its own past reaches a node that forgot it, and the node goes on where that copy ends.
 */
function reservedEpochIgnored(): Undo {
  return patchMethod(
    Replica.prototype,
    "nextDot",
    (original) =>
      function (this: Replica, key, row, context) {
        return original.call(this, key, { reservedEpoch: 0, record: row.record }, context);
      },
  );
}

/** After a kill -9 a node trusts that its rows are as new as everything it ever sent. */
function bootFloorIgnored(): Undo {
  return patchMethod(
    ModelIdentity.prototype,
    "onRestart",
    (original) =>
      function (this: ModelIdentity, kind) {
        original.call(this, kind === "unclean" ? "clean" : kind);
      },
  );
}

/** Safe, and ruinous: no dot ever follows another, so the context grows with every put. */
function epochPerPut(): Undo {
  return patchMethod(
    Replica.prototype,
    "nextDot",
    (original) =>
      function (this: Replica, key, _row, context) {
        return original.call(this, key, { reservedEpoch: 0, record: EMPTY_RECORD }, context);
      },
  );
}

export const IDENTITY_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "epochs-unused",
    {
      description: "a node that forgot a key numbers its dots from 1 again",
      checker: "S1",
      apply: epochsUnused,
      provoke: frequentDataLoss,
    },
  ],
  [
    "reserved-epoch-ignored",
    {
      description: "a node goes on from an old copy of its own past, as a peer brought it",
      checker: "S4",
      apply: reservedEpochIgnored,
      provoke: frequentDataLoss,
    },
  ],
  [
    "boot-floor-ignored",
    {
      description: "after an unclean stop a node goes on from rows whose tail is gone",
      checker: "S4",
      apply: bootFloorIgnored,
      provoke: crashesOnSlowDisks,
    },
  ],
  [
    "epoch-per-put",
    {
      description: "every put takes an epoch of its own, and the context grows with each",
      checker: "B1",
      apply: epochPerPut,
    },
  ],
];
