/**
 * Injected bugs in dot allocation, most of which make a node reuse a dot. Each omits one rule
 * behind `Replica.nextDot`, which shows that the rule is necessary.
 *
 * Epochs here are actor epochs. The boot floor is the highest epoch that a node may have used
 * before its last unclean stop. No epoch up to it may be used again.
 */
import { EMPTY_RECORD } from "#src/core/model/causality/record.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import { Replica } from "#src/core/replica/replica.ts";
import { type RunOptions, withModel } from "../runner/swarm.ts";
import { ModelIdentity } from "#src/sim/storage/model-identity.ts";
import { type Undo, patchMethod } from "./patch.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { onStaleReplicas } from "./targeted-run.ts";

/** Nodes crash frequently, on disks so slow that some writes are always pending. */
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

/** One node repeatedly loses its data while others fall behind. */
function frequentDataLoss(base: RunOptions): RunOptions {
  const crashes = {
    intervalMsMean: 300,
    durationMsMax: 10,
    silentRate: 0,
    stopRate: 0,
    dataLossRate: 1,
  };
  const workload = { buckets: ["siblings"], deletes: 0 } as const;
  return onStaleReplicas(base, { workload, nemesis: { crashes, dataLossNodes: 1 } });
}

/**
 * Each key has one fixed epoch, as in plain dotted version vectors, so a node that lost its data
 * counts from 1 again.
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
 * A node that lost its data receives an old copy of its own writes and continues counting from it.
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

/** After a kill, a node assumes that its rows include every dot that it ever sent. */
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

/** Every put starts a new epoch. This is safe, but the context grows with every put. */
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
      description: "a node that lost a key numbers its dots from 1 again",
      checker: "lost-writes",
      apply: epochsUnused,
      provoke: frequentDataLoss,
    },
  ],
  [
    "reserved-epoch-ignored",
    {
      description: "a node continues its dots from a stale copy received from a peer",
      checker: "dot-uniqueness",
      apply: reservedEpochIgnored,
      provoke: frequentDataLoss,
    },
  ],
  [
    "boot-floor-ignored",
    {
      description: "after an unclean stop, a node continues its dots from stale rows",
      checker: "dot-uniqueness",
      apply: bootFloorIgnored,
      provoke: crashesOnSlowDisks,
    },
  ],
  [
    "epoch-per-put",
    {
      description: "every put allocates a new epoch, so the context grows without bound",
      checker: "record-growth",
      apply: epochPerPut,
    },
  ],
];
