/** Injected bugs in hinted handoff: hints that are counted or removed too early. */
import { WriteSender } from "#src/core/dynamo/write-sender.ts";
import { QuorumTracker } from "#src/core/quorum/quorum.ts";
import { HintStore } from "#src/core/dynamo/handoff/hint-store.ts";
import { CausalRecord } from "#src/core/model/causality/record.ts";
import type { RunOptions } from "../runner/swarm.ts";
import { type Undo, patchMethod } from "./patch.ts";
import type { InjectedBug } from "./injected-bug.ts";

/** A fallback counts towards the quorum as soon as the request is sent to it. */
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

/** A strict quorum counts fallbacks like a sloppy one. */
function strictQuorumCountsFallbacks(): Undo {
  return patchMethod(
    QuorumTracker.prototype,
    "expectFallback",
    (original) =>
      function (this: QuorumTracker, replica) {
        Object.assign(this, { primaries: 1 });
        original.call(this, replica);
      },
  );
}

/** A fallback counts toward a write when the hint is sent, and not when it is stored. */
function unstoredHintCounted(): Undo {
  return patchMethod(WriteSender.prototype, "sendHint", (original) => {
    return function (this: WriteSender, ...args) {
      original.call(this, ...args);
      this.tracker.hinted |= this.tracker.awaitingFallback;
    };
  });
}

/** A hint is removed as soon as it is sent. */
function hintDroppedOnSend(): Undo {
  return patchMethod(
    HintStore.prototype,
    "readKeys",
    (original) =>
      function (this: HintStore, cursor, target) {
        const { partition } = cursor;
        const keys = original.call(this, cursor, target);
        const removals = keys.map((key) => ({ partition, key }));
        this.removeTarget(target, removals, () => {});
        return keys;
      },
  );
}

/** A write replaces the hint of its key, and is not merged into it. */
function hintOverwritten(): Undo {
  return patchMethod(
    HintStore.prototype,
    "store",
    (original) =>
      function (this: HintStore, ...args) {
        const undo = patchMethod(CausalRecord.prototype, "join", () => (incoming) => incoming);
        try {
          return original.call(this, ...args);
        } finally {
          undo();
        }
      },
  );
}

/** Uses more nodes than replicas, with sloppy quorums, and isolates nodes frequently. */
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
    workload: { ...base.workload, buckets: ["default", "siblings"] },
    nemesis: { ...base.nemesis, partitions },
  };
}

function isolatedStrictReplicas(base: RunOptions): RunOptions {
  const run = isolatedReplicas(base);
  return { ...run, workload: { ...run.workload, buckets: ["strict"], sessionRate: 0 } };
}

function deletesOnIsolatedReplicas(base: RunOptions): RunOptions {
  const run = isolatedReplicas(base);
  return { ...run, workload: { ...run.workload, puts: 1, deletes: 2 } };
}

export const HANDOFF_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "fallback-counted-early",
    {
      description: "a fallback counts towards the quorum before it stores the hint",
      checker: "ack-durability",
      apply: fallbackCountedEarly,
      provoke: isolatedReplicas,
    },
  ],
  [
    "unstored-hint-counted",
    {
      description: "a fallback counts toward the write quorum before it has stored the hint",
      checker: "ack-durability",
      apply: unstoredHintCounted,
      provoke: deletesOnIsolatedReplicas,
    },
  ],
  [
    "strict-quorum-counts-fallbacks",
    {
      description: "a fallback counts toward a strict quorum",
      checker: "ack-durability",
      apply: strictQuorumCountsFallbacks,
      provoke: isolatedStrictReplicas,
    },
  ],
  [
    "hint-overwritten",
    {
      description: "a write replaces the earlier writes in the hint of its key",
      checker: "hint-durability",
      apply: hintOverwritten,
      provoke: isolatedReplicas,
    },
  ],
  [
    "hint-dropped-on-send",
    {
      description: "a hint is removed when it is sent, not when it is acknowledged",
      checker: "hint-durability",
      apply: hintDroppedOnSend,
      provoke: isolatedReplicas,
    },
  ],
];
