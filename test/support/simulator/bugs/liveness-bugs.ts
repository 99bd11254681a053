/**
 * Injected bugs in liveness and fencing: a cluster fails requests that it could serve, or a node
 * accepts an outdated boot of a peer.
 */
import { QuorumRead } from "#src/core/quorum/reads/quorum-read.ts";
import type { RecordRead } from "#src/core/quorum/reads/record-read.ts";
import { QuorumTracker } from "#src/core/quorum/quorum.ts";
import { FallbackSelector } from "#src/core/quorum/fallback-selector.ts";
import { Peers } from "#src/core/cluster/membership/peers.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { Undo } from "./patch.ts";
import { patchMethod, undoAll } from "./patch.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { targetedRun } from "./targeted-run.ts";

/** A node accepts any generation of a peer. */
function staleGenerationAccepted(): Undo {
  return patchMethod(
    Peers.prototype,
    "onConnected",
    (original) =>
      function (this: Peers, id, generation) {
        if (original.call(this, id, generation)) return true;
        return original.call(this, id, Number.MAX_SAFE_INTEGER);
      },
  );
}

/** A read waits for the replicas that it queried first, even if they are unresponsive. */
function noSpeculativeReads(): Undo {
  return undoAll([
    patchMethod(QuorumRead.prototype, "speculate", () => () => {}),
    patchMethod(QuorumRead.prototype, "hedge", () => () => {}),
    patchMethod(
      QuorumRead.prototype,
      "onLost",
      () =>
        function (this: RecordRead, _now, replica) {
          this.tracker.reject(replica);
        },
    ),
  ]);
}

/**
 * A fallback that can receive but not send blocks every write that tries it first: no other
 * fallback replaces it, and the next write tries it again.
 */
function unresponsiveFallbackNotReplaced(): Undo {
  return undoAll([
    patchMethod(QuorumTracker.prototype, "isAwaitingFallback", () => () => false),
    patchMethod(
      FallbackSelector.prototype,
      "next",
      () =>
        function (this: FallbackSelector, replica) {
          return this.nextInOrder(replica);
        },
    ),
  ]);
}

/** Two of five replicas reject the reads of most keys after the fault phase. */
function twoDamagedReplicas(base: RunOptions): RunOptions {
  return targetedRun(base, {
    simulation: { nodes: 5, replicas: 5, config: { requestTimeoutMs: 6_000 } },
    workload: { operationsMax: 100, deletes: 0 },
    nemesis: { dataLossNodes: 2, damage: { intervalMsMean: 100, durationMsMax: 0 } },
  });
}

/** Often only one of a key's two replicas is available, so writes need fallbacks. */
function fewReplicasLeft(base: RunOptions): RunOptions {
  const connections = { timeoutMs: undefined };
  const workload = { buckets: ["default"] } as const;
  const simulation = { nodes: 7, replicas: 2, connections };
  return { ...targetedRun(base, { simulation, workload }), safetyMs: 500, unavailableNodes: 4 };
}

/**
 * Disks are restored and clocks jump frequently, so a new boot can look older than the last one.
 */
function frequentRestores(base: RunOptions): RunOptions {
  const { simulation, nemesis, workload } = base;
  return {
    ...base,
    simulation: { ...simulation, storage: "log" },
    workload: { ...workload, w: ["quorum"], deletes: 0 },
    nemesis: {
      ...nemesis,
      dataLossNodes: 1,
      powerLossRate: 1,
      backups: { intervalMsMean: 5_000, durationMsMax: 0 },
      diskSwaps: {
        intervalMsMean: 1_000,
        durationMsMax: 100,
        kinds: ["restored", "copied", "new-identity"],
      },
      wallJumps: { intervalMsMean: 1_000, durationMsMax: 0, jumpMsMax: 3_600_000 },
    },
  };
}

export const LIVENESS_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "stale-generation-accepted",
    {
      description: "a node accepts an older boot of a peer after seeing a newer one",
      checker: "fencing",
      apply: staleGenerationAccepted,
      provoke: frequentRestores,
    },
  ],
  [
    "no-speculative-reads",
    {
      description: "a read waits for its first replicas and never queries others",
      checker: "recovery",
      apply: noSpeculativeReads,
      provoke: twoDamagedReplicas,
    },
  ],
  [
    "unresponsive-fallback-not-replaced",
    {
      description: "an unresponsive fallback is never replaced",
      checker: "write-availability",
      apply: unresponsiveFallbackNotReplaced,
      provoke: fewReplicasLeft,
    },
  ],
];
