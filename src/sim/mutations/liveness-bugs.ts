/**
 * Planted bugs of liveness and of who is believed: clusters that could serve and do not, and nodes
 * that listen to a boot that is over.
 */
import { QuorumRead } from "../../core/replication/coordinator/quorum-read.ts";
import { QuorumTracker } from "../../core/replication/coordinator/quorum.ts";
import { FallbackSelector } from "../../core/replication/coordinator/fallback-selector.ts";
import { Peers } from "../../core/cluster/membership/peers.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { Undo } from "./patch.ts";
import { patchMethod, undoAll } from "./patch.ts";
import type { InjectedBug } from "./injected-bug.ts";

/** Any boot of a peer is as good as any other. */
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

/** Who was asked first is waited for, though it is lost or silent. */
function noSpeculativeReads(): Undo {
  return undoAll([
    patchMethod(QuorumRead.prototype, "speculate", () => () => {}),
    patchMethod(QuorumRead.prototype, "hedge", () => () => {}),
    patchMethod(
      QuorumRead.prototype,
      "onLost",
      () =>
        function (this: QuorumRead, _now, replica) {
          this.tracker.reject(replica);
        },
    ),
  ]);
}

/**
 * A stand-in that hears and is not heard holds up every write that it is the first for: nobody is
 * asked in its place, and the next write begins with it again.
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

/** Two of five nodes stay away when the faults have ended. */
function twoNodesDown(base: RunOptions): RunOptions {
  const { simulation } = base;
  const config = { ...simulation.config, requestTimeoutMs: 3_000 };
  return {
    ...base,
    unavailableNodes: 2,
    simulation: { ...simulation, nodes: 5, replicas: 5, config },
  };
}

/** Of the two owners of each key often one alone is left, and others have to stand in. */
function fewReplicasLeft(base: RunOptions): RunOptions {
  const { simulation, workload, nemesis } = base;
  return {
    ...base,
    unavailableNodes: 2,
    simulation: { ...simulation, nodes: 5, replicas: 2 },
    workload: { ...workload, modes: ["overwrite"], keys: 20, w: ["quorum"] },
    nemesis: { ...nemesis, dataLossNodes: 0, damage: undefined },
  };
}

/** Disks are put back all the time, and clocks too, so that a boot looks older than the last. */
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
      description: "a node talks to an older boot of a peer than it has met before",
      checker: "S14",
      apply: staleGenerationAccepted,
      provoke: frequentRestores,
    },
  ],
  [
    "no-speculative-reads",
    {
      description: "a read waits for the owners that it asked first, and asks nobody else",
      checker: "L1",
      apply: noSpeculativeReads,
      provoke: twoNodesDown,
    },
  ],
  [
    "unresponsive-fallback-not-replaced",
    {
      description: "who is asked to stand in and is silent makes way for nobody",
      checker: "L2",
      apply: unresponsiveFallbackNotReplaced,
      provoke: fewReplicasLeft,
    },
  ],
];
