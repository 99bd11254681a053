/** Planted bugs of a layout that changes: steps that could be left out, and lose writes then. */
import { bitCount, QuorumTracker } from "../../core/replication/coordinator/quorum.ts";
import { TransferSender } from "../../core/cluster/rebalance/transfer-sender.ts";
import { PartitionCleanup } from "../../core/cluster/rebalance/partition-cleanup.ts";
import { ProgressReporter } from "../../core/cluster/rebalance/progress-reporter.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { Undo } from "./patch.ts";
import { patchGetter, patchMethod, undoAll } from "./patch.ts";
import type { InjectedBug } from "./injected-bug.ts";

/** While a partition moves, W of all who have to do with it hold a write, old or new. */
function jointQuorumIgnored(): Undo {
  return patchGetter(QuorumTracker.prototype, "isMet", function (this: QuorumTracker) {
    return bitCount(this.acked | this.hinted) >= this.needed;
  });
}

/** A new owner takes a few rows for all. */
function transferTruncated(): Undo {
  return patchMethod(
    TransferSender.prototype,
    "respond",
    (original) =>
      function (this: TransferSender, from, request) {
        const response = original.call(this, from, request);
        return response === undefined ? undefined : { ...response, isLast: true };
      },
  );
}

/** What is not owned any more stays for ever. */
function cleanupSkipped(): Undo {
  return undoAll([
    patchMethod(PartitionCleanup.prototype, "advance", () => () => {}),
    patchGetter(PartitionCleanup.prototype, "nextDeadline", () => Number.POSITIVE_INFINITY),
    patchGetter(PartitionCleanup.prototype, "isScanned", () => true),
  ]);
}

/** Members tell how far they are all the time, whether it is new or not: in some seconds. */
function progressFlood(): Undo {
  return patchMethod(
    ProgressReporter.prototype,
    "onReported",
    (original) =>
      function (this: ProgressReporter, now, isRepeated) {
        original.call(this, now, isRepeated);
        if (now % 20_000 < 1_000) this.scheduleNow(now + 1);
      },
  );
}

/** Members come and go all the time, and everything is written and read at quorum. */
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
        pageBytes: 64,
        trashMs: 10,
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

export const REBALANCE_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "joint-quorum-ignored",
    {
      description: "while a partition moves, W of old and new owners together hold a write",
      checker: "S6",
      apply: jointQuorumIgnored,
      provoke: frequentRebalances,
    },
  ],
  [
    "transfer-truncated",
    {
      description: "a new owner serves with a part of the rows that the old ones had",
      checker: "S9",
      apply: transferTruncated,
      provoke: frequentRebalances,
    },
  ],
  [
    "cleanup-skipped",
    {
      description: "rows stay where nobody owns them any more",
      checker: "L1",
      apply: cleanupSkipped,
      provoke: frequentRebalances,
    },
  ],
  [
    "progress-flood",
    {
      description: "members tell how far they are again and again, without a pause",
      checker: "B4",
      apply: progressFlood,
      provoke: frequentRebalances,
    },
  ],
];
