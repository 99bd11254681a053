/** Injected bugs in rebalancing. Each omits or breaks one step of a layout change. */
import { bitCount } from "#src/core/base/bit-count.ts";
import { QuorumTracker } from "#src/core/quorum/quorum.ts";
import { TransferReceiver } from "#src/core/cluster/rebalance/transfers/transfer-receiver.ts";
import { TransferSender } from "#src/core/cluster/rebalance/transfers/transfer-sender.ts";
import { PartitionCleanup } from "#src/core/cluster/rebalance/transfers/partition-cleanup.ts";
import { ClusterLayout } from "#src/core/cluster/rebalance/cluster-layout.ts";
import { MerkleTree } from "#src/core/storage/merkle-tree.ts";
import { Refill } from "#src/core/cluster/rebalance/transfers/refill.ts";
import { ProgressReporter } from "#src/core/cluster/rebalance/progress-reporter.ts";
import { SystemRows } from "#src/core/cluster/rebalance/system-rows.ts";
import { JointQuorum } from "#src/core/cluster/register/joint-quorum.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { Undo } from "./patch.ts";
import { patchGetter, patchMethod, undoAll } from "./patch.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { onStaleReplicas, targetedRun } from "./targeted-run.ts";

/** During a move, any W of the old and new replicas form a write quorum. */
function jointQuorumIgnored(): Undo {
  return patchGetter(QuorumTracker.prototype, "isMet", function (this: QuorumTracker) {
    return bitCount(this.acked | this.hinted) >= this.needed;
  });
}

/** A transfer ends after its first block. */
function transferTruncated(): Undo {
  return patchMethod(
    TransferSender.prototype,
    "open",
    (original) =>
      function (this: TransferSender, subject, cursor) {
        const source = original.call(this, subject, cursor);
        const read: typeof source.read = (now, limits) => {
          const block = source.read(now, limits);
          return typeof block === "string" ? block : { ...block, isLast: true };
        };
        return { ...source, read };
      },
  );
}

/** Stale partitions are never removed. */
function cleanupSkipped(): Undo {
  return undoAll([
    patchMethod(PartitionCleanup.prototype, "advance", () => () => {}),
    patchGetter(PartitionCleanup.prototype, "nextDeadline", () => Number.POSITIVE_INFINITY),
    patchGetter(PartitionCleanup.prototype, "isScanned", () => true),
  ]);
}

/** For one second in twenty, members repeat their progress reports continuously. */
function progressFlood(): Undo {
  return patchMethod(
    ProgressReporter.prototype,
    "advance",
    (original) =>
      function (this: ProgressReporter, now) {
        original.call(this, now);
        if (now % 20_000 < 1_000) this.scheduleNow(now, 1);
      },
  );
}

/** A replica serves reads while it is being refilled. */
function emptyReplicaCounts(): Undo {
  return patchMethod(ClusterLayout.prototype, "isRefilling", () => () => false);
}

/** A partition counts as refilled as soon as its transfer starts. */
function refillEndsEarly(): Undo {
  let now = 0;
  const undoStart = patchMethod(
    TransferReceiver.prototype,
    "startRefills",
    (original) =>
      function (this: TransferReceiver, at) {
        now = at;
        original.call(this, at);
      },
  );
  const undoTake = patchMethod(
    Refill.prototype,
    "take",
    (original) =>
      function (this: Refill) {
        const plan = original.call(this);
        if (plan === undefined) return undefined;
        this.onTransferred(now, plan, { rows: 0, damagedAt: new Set(), damagedKeys: new Set() });
        return undefined;
      },
  );
  return undoAll([undoStart, undoTake]);
}

/** A refill reads only one of the other replicas. */
function refillReadsOneReplica(): Undo {
  return patchMethod(
    Refill.prototype,
    "take",
    (original) =>
      function (this: Refill) {
        const plan = original.call(this);
        return plan && { ...plan, sources: plan.sources.slice(0, 1) };
      },
  );
}

/** The root of a Merkle tree shows which leaves are in use, but not what they hold. */
function rootIgnoresRecords(): Undo {
  return patchGetter(MerkleTree.prototype, "root", function (this: MerkleTree) {
    return { hi: 0, lo: this.leaves.used().length };
  });
}

/** A voter of the layout responds as soon as it has written its state. */
function layoutVoteNotDurable(): Undo {
  return patchMethod(
    SystemRows.prototype,
    "putStamped",
    (original) =>
      function (this: SystemRows, name, row, done) {
        original.call(this, name, row, name === "vote" ? () => {} : done);
        if (name === "vote") done(0, "durable");
      },
  );
}

/** One vote less than a majority is a quorum of the layout register. */
function layoutMinorityDecides(): Undo {
  return patchGetter(JointQuorum.prototype, "isMet", function (this: JointQuorum) {
    return this.shortfall.got >= Math.max(1, this.shortfall.needed - 1);
  });
}

/** Members join and leave frequently, and all operations use quorum. */
export function frequentRebalances(base: RunOptions): RunOptions {
  const { simulation, workload, nemesis } = base;
  return {
    ...base,
    simulation: {
      ...simulation,
      nodes: 8,
      members: 4,
      replicas: 3,
      rebalance: {
        downTimeoutMs: 3_600_000,
        blockBytes: 64,
        cleanupDelayMsMax: 10,
        stepEveryMs: 20,
        repeatMs: 50,
      },
    },
    workload: { ...workload, r: ["quorum"], w: ["quorum"], sessionRate: 0, deletes: 0, keys: 20 },
    nemesis: {
      ...nemesis,
      dataLossNodes: 0,
      damage: undefined,
      fullDisks: undefined,
      changes: { intervalMsMean: 300, durationMsMax: 0, waitsForDownNodes: true },
    },
  };
}

/** A run that is just long enough for a change of the members. */
function oneChange(base: RunOptions): RunOptions {
  return { ...frequentRebalances(targetedRun(base)), safetyMs: 700 };
}

/** One of three replicas often loses its disk, and hints do not cover for missed writes. */
function frequentDiskLosses(base: RunOptions): RunOptions {
  const diskSwaps = { intervalMsMean: 2_000, durationMsMax: 100, kinds: ["new-identity"] } as const;
  return onStaleReplicas(base, {
    workload: { keys: 60, deletes: 0, buckets: ["siblings"] },
    nemesis: { dataLossNodes: 1, diskSwaps },
  });
}

/** Keys are rarely written twice, and their only replica moves. */
export function onMovingRows(base: RunOptions): RunOptions {
  const { simulation, workload, ...others } = frequentRebalances(targetedRun(base));
  return {
    ...others,
    simulation: { ...simulation, replicas: 1 },
    workload: { ...workload, keys: 100, thinkMsMean: 100 },
  };
}

export const REBALANCE_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "empty-replica-counts",
    {
      description: "a replica counts toward read quorums before it is refilled",
      checker: "regular-reads",
      apply: emptyReplicaCounts,
      provoke: frequentDiskLosses,
    },
  ],
  [
    "refill-ends-early",
    {
      description: "a partition counts as refilled before its rows have arrived",
      checker: "regular-reads",
      apply: refillEndsEarly,
      provoke: frequentDiskLosses,
    },
  ],
  [
    "refill-reads-one-replica",
    {
      description: "a refill reads only one of the other replicas",
      checker: "refills",
      apply: refillReadsOneReplica,
      provoke: frequentDiskLosses,
    },
  ],
  [
    "root-ignores-records",
    {
      description: "replicas with different records of the same keys have equal roots",
      checker: "verified-pairs",
      apply: rootIgnoresRecords,
      provoke: frequentDiskLosses,
    },
  ],
  [
    "joint-quorum-ignored",
    {
      description: "during a move, any W of the old and new replicas form a write quorum",
      checker: "ack-durability",
      apply: jointQuorumIgnored,
      provoke: frequentRebalances,
    },
  ],
  [
    "transfer-truncated",
    {
      description: "a new replica starts serving after a partial transfer",
      checker: "regular-reads",
      apply: transferTruncated,
      provoke: onMovingRows,
    },
  ],
  [
    "cleanup-skipped",
    {
      description: "a node keeps the rows of partitions that it no longer owns",
      checker: "recovery",
      apply: cleanupSkipped,
      provoke: frequentRebalances,
    },
  ],
  [
    "layout-vote-not-durable",
    {
      description: "a voter of the layout responds before its state is durable",
      checker: "layout-register",
      apply: layoutVoteNotDurable,
      provoke: oneChange,
    },
  ],
  [
    "layout-minority-decides",
    {
      description: "a minority of the voters chooses a layout",
      checker: "layout-register",
      apply: layoutMinorityDecides,
      provoke: oneChange,
    },
  ],
  [
    "progress-flood",
    {
      description: "members repeat their progress reports without a delay",
      checker: "layout-traffic",
      apply: progressFlood,
      provoke: frequentRebalances,
    },
  ],
];
