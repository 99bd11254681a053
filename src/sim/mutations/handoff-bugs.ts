/**
 * Planted bugs of hinted hand-off: copies that count and are none, or go too early.
 */
import { DeleteOperation } from "../../core/replication/coordinator/delete.ts";
import { QuorumTracker } from "../../core/replication/coordinator/quorum.ts";
import { HintStore } from "../../core/replication/handoff/hint-store.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { Undo } from "./patch.ts";
import { patchMethod } from "./patch.ts";
import type { InjectedBug } from "./injected-bug.ts";

/** Who is asked to stand in counts from then on. */
function fallbackCountedEarly(): Undo {
  return patchMethod(
    QuorumTracker.prototype,
    "expectFallback",
    () =>
      function (this: QuorumTracker, replica) {
        this.acceptFallback(replica);
      },
  );
}

/** What a node keeps already counts for the deletion that is under way. */
function hintCountedAsDelete(): Undo {
  return patchMethod(
    DeleteOperation.prototype,
    "onHintReadResponse",
    (original) =>
      function (this: DeleteOperation, now, replica, record) {
        original.call(this, now, replica, record);
        this.onHintAck(now, replica);
      },
  );
}

/** A hint goes when it is sent. */
function hintDroppedOnSend(): Undo {
  return patchMethod(
    HintStore.prototype,
    "readKeys",
    (original) =>
      function (this: HintStore, cursor, target) {
        const { partition } = cursor;
        const keys = original.call(this, cursor, target);
        for (const key of keys) {
          const matchesAny = (): boolean => true;
          this.removeTarget(partition, key, target, matchesAny, () => {});
        }
        return keys;
      },
  );
}

/** More nodes than owners, so that others can stand in, and owners that are often away. */
export function isolatedReplicas(base: RunOptions): RunOptions {
  const partitions = {
    intervalMsMean: 400,
    durationMsMax: 3_000,
    kinds: ["isolate"],
    oneWayRate: 0,
  } as const;
  return {
    ...base,
    simulation: { ...base.simulation, nodes: 6, replicas: 3 },
    nemesis: { ...base.nemesis, partitions },
  };
}

export const HANDOFF_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "fallback-counted-early",
    {
      description: "a node that is asked to keep a write for an owner counts before it does",
      checker: "S6",
      apply: fallbackCountedEarly,
      provoke: isolatedReplicas,
    },
  ],
  [
    "hint-counted-as-delete",
    {
      description: "what a node keeps of a key counts for a deletion that it has not heard of",
      checker: "S6",
      apply: hintCountedAsDelete,
      provoke: isolatedReplicas,
    },
  ],
  [
    "hint-dropped-on-send",
    {
      description: "what is kept for an owner goes when it is sent, not when it has arrived",
      checker: "S7",
      apply: hintDroppedOnSend,
      provoke: isolatedReplicas,
    },
  ],
];
