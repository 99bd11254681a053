/** Injected bugs in quorum handling: responses that claim more than the replicas did. */
import type { Instant } from "#src/core/base/instant.ts";
import type { Outcome } from "#src/core/protocol/outcomes.ts";
import { Coordinator } from "#src/core/routing/coordinator.ts";
import { QuorumRead } from "#src/core/quorum/reads/quorum-read.ts";
import type { RecordRead } from "#src/core/quorum/reads/record-read.ts";
import { CoordinatorOperation } from "#src/core/quorum/operation.ts";
import { PutOperation } from "#src/core/dynamo/put.ts";
import { WriteOperation } from "#src/core/dynamo/write.ts";
import { QuorumTracker } from "#src/core/quorum/quorum.ts";
import { SessionRead, WriteBack } from "#src/core/dynamo/session-read.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { type Undo, patchGetter, patchMethod, undoAll } from "./patch.ts";
import { onStaleReplicas, targetedRun } from "./targeted-run.ts";

/** The protected members of a coordinator operation. */
interface OperationInternals {
  respond(now: Instant, outcome: Outcome): void;
}

interface SessionInternals {
  onQuorum(now: Instant): void;
}

/** A duplicated acknowledgement counts as two replicas. */
function duplicateAcksCounted(): Undo {
  const counts = new WeakMap<QuorumTracker, number>();
  const accept = patchMethod(
    QuorumTracker.prototype,
    "accept",
    (original) =>
      function (this: QuorumTracker, replica) {
        counts.set(this, (counts.get(this) ?? 0) + 1);
        original.call(this, replica);
      },
  );
  const got = patchGetter(QuorumTracker.prototype, "got", function () {
    return counts.get(this) ?? 0;
  });
  return undoAll([accept, got]);
}

/** The coordinator's own copy counts when it is written, before it is durable. */
function ackBeforeDurable(): Undo {
  const patches = [PutOperation, WriteOperation].map(({ prototype }) => {
    return patchMethod(prototype as PutOperation, "start", (original) => {
      return function (this: PutOperation, now) {
        original.call(this, now);
        if (!this.isClosed) this.onWriteAck(now, this.admitted.replicas.indexOf(this.env.self));
      };
    });
  });
  return undoAll(patches);
}

/** One replica satisfies a read at any level. */
function readQuorumIgnored(): Undo {
  return patchMethod(
    QuorumRead.prototype,
    "start",
    (original) =>
      function (this: RecordRead, now) {
        Object.assign(this.tracker, { needed: 1 });
        original.call(this, now);
      },
  );
}

/** A replica with a different record counts as a digest match. */
function digestMismatchIgnored(): Undo {
  return patchMethod(
    QuorumRead.prototype,
    "onReadResponse",
    () =>
      function (this: RecordRead, now, replica) {
        this.onDigestMatch(now, replica);
      },
  );
}

/** A write with an unknown outcome is reported as having had no effect. */
function unknownReportedAsFailed(): Undo {
  return patchMethod(
    CoordinatorOperation.prototype as unknown as OperationInternals,
    "respond",
    (original) =>
      function (this: OperationInternals, now, outcome) {
        const isUnknown = outcome.kind === "failed" && outcome.code === "OUTCOME_UNKNOWN";
        original.call(this, now, isUnknown ? { ...outcome, code: "QUORUM_NOT_MET" } : outcome);
      },
  );
}

/** One in 64 finished operations is never closed. */
function operationsLeaked(): Undo {
  return patchMethod(
    Coordinator.prototype,
    "close",
    (original) =>
      function (this: Coordinator, id) {
        if (id % 64 !== 0) original.call(this, id);
      },
  );
}

/** A session read responds without waiting for its write-back. */
function writeBackNotAwaited(): Undo {
  return patchMethod(
    WriteBack.prototype,
    "start",
    (original) =>
      function (this: WriteBack, now, held, answered) {
        original.call(this, now, held, answered);
        for (let replica = 0; replica < this.tracker.replicaCount; replica++) {
          this.tracker.accept(replica);
        }
      },
  );
}

/** A session read skips the check that a majority holds its result. */
function sessionsUnchecked(): Undo {
  const read = SessionRead.prototype as unknown as SessionInternals;
  return patchMethod(
    read,
    "onQuorum",
    () =>
      function (this: SessionInternals, now) {
        Object.getPrototypeOf(SessionRead.prototype).onQuorum.call(this, now);
      },
  );
}

/**
 * Many clients use sessions on a few keys over a lossy network, so replicas often differ. Crashes
 * are off, because the loss of unsynced rows would excuse a violation.
 */
function busySessions(base: RunOptions): RunOptions {
  const network = { delayMsMean: 5, lossRate: 0.3 };
  const workload = {
    clients: 12,
    keys: 2,
    thinkMsMean: 5,
    gets: 8,
    deletes: 0,
    sessionRate: 1,
    buckets: ["siblings"],
    contextRate: 1,
  } as const;
  return onStaleReplicas(base, { simulation: { network }, workload });
}

export const QUORUM_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "unknown-reported-as-failed",
    {
      description: "a write with an unknown outcome is reported as failed",
      checker: "phantom-values",
      apply: unknownReportedAsFailed,
    },
  ],
  [
    "duplicate-acks-counted",
    {
      description: "a quorum counts replies instead of distinct replicas",
      checker: "ack-durability",
      apply: duplicateAcksCounted,
      provoke: (base) =>
        targetedRun(base, {
          simulation: { network: { delayMsMean: 5, duplicateRate: 0.5 } },
          workload: { w: ["all"] },
        }),
    },
  ],
  [
    "ack-before-durable",
    {
      description: "the coordinator's own copy counts before it is durable",
      checker: "ack-durability",
      apply: ackBeforeDurable,
    },
  ],
  [
    "read-quorum-ignored",
    {
      description: "one replica satisfies a read at any level",
      checker: "sessions",
      apply: readQuorumIgnored,
    },
  ],
  [
    "write-back-not-awaited",
    {
      description: "a session read responds before its write-back completes",
      checker: "sessions",
      apply: writeBackNotAwaited,
      provoke: busySessions,
    },
  ],
  [
    "sessions-unchecked",
    {
      description: "a session read returns a value that only one replica holds",
      checker: "sessions",
      apply: sessionsUnchecked,
      provoke: busySessions,
    },
  ],
  [
    "digest-mismatch-ignored",
    {
      description: "a read treats a digest mismatch as a match",
      checker: "regular-reads",
      apply: digestMismatchIgnored,
    },
  ],
  [
    "operations-leaked",
    {
      description: "a finished operation stays in the table of open operations",
      checker: "leaks",
      apply: operationsLeaked,
    },
  ],
];
