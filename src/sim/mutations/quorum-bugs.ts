/**
 * Planted bugs of the quorum: an answer that says more than the owners did.
 */
import type { Instant } from "../../core/base/instant.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Outcome } from "../../core/protocol/outcomes.ts";
import { Coordinator } from "../../core/replication/coordinator/coordinator.ts";
import { QuorumRead } from "../../core/replication/coordinator/quorum-read.ts";
import {
  CoordinatorOperation,
  type AdmittedRequest,
} from "../../core/replication/coordinator/operation.ts";
import { PutOperation } from "../../core/replication/coordinator/put.ts";
import { QuorumTracker } from "../../core/replication/coordinator/quorum.ts";
import { SessionGetOperation, WriteBack } from "../../core/replication/coordinator/session-get.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { type Undo, patchGetter, patchMethod, undoAll } from "./patch.ts";

/** What an operation shows its own subclasses only. */
interface OperationInternals {
  readonly admitted: AdmittedRequest;
  readonly env: { readonly self: NodeId };
  respond(now: Instant, outcome: Outcome): void;
}

interface SessionInternals {
  onQuorum(now: Instant): void;
}

/** An owner whose acknowledgement arrives twice counts for two. */
export function duplicateAcksCounted(): Undo {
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

/** The coordinator's own copy counts as soon as it is written, not when it is durable. */
function ackBeforeDurable(): Undo {
  return patchMethod(
    PutOperation.prototype,
    "start",
    (original) =>
      function (this: PutOperation, now) {
        original.call(this, now);
        const { admitted, env } = this as unknown as OperationInternals;
        if (!this.isClosed) this.onWriteAck(now, admitted.replicas.indexOf(env.self));
      },
  );
}

/** Whatever the client asked for, one owner is enough for a read. */
function readQuorumIgnored(): Undo {
  return patchMethod(
    QuorumRead.prototype,
    "start",
    (original) =>
      function (this: QuorumRead, now) {
        Object.assign(this.tracker, { needed: 1 });
        original.call(this, now);
      },
  );
}

/** An owner that holds something else counts as one that holds the same. */
function digestMismatchIgnored(): Undo {
  return patchMethod(
    QuorumRead.prototype,
    "onReadResponse",
    () =>
      function (this: QuorumRead, now, replica) {
        this.onDigestMatch(now, replica);
      },
  );
}

/** A put that timed out is reported as one that never was. */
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

/** Now and then an operation that is over is not put away. */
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

/** A session read sends what it found to the owners that lack it, and answers meanwhile. */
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

/** A session read takes what one owner holds for what a majority holds. */
function sessionsUnchecked(): Undo {
  const read = SessionGetOperation.prototype as unknown as SessionInternals;
  return patchMethod(
    read,
    "onQuorum",
    () =>
      function (this: SessionInternals, now) {
        Object.getPrototypeOf(SessionGetOperation.prototype).onQuorum.call(this, now);
      },
  );
}

/**
 * Few keys that many read and write in sessions, over a network that loses so much that owners
 * often differ. Nobody crashes: what an owner had not synced then would be an excuse.
 */
function busySessions(base: RunOptions): RunOptions {
  const { simulation, workload, nemesis } = base;
  return {
    ...base,
    simulation: {
      ...simulation,
      config: { ...simulation.config, inFlightMax: 4_096 },
      network: { ...simulation.network, delayMsMean: 5, lossRate: 0.3 },
    },
    workload: {
      ...workload,
      clients: 8,
      keys: 2,
      thinkMsMean: 5,
      r: ["quorum"],
      w: ["quorum"],
      sessionRate: 1,
    },
    nemesis: { ...nemesis, crashes: undefined },
  };
}

export const QUORUM_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "unknown-reported-as-failed",
    {
      description: "a write with an unknown outcome is reported as failed",
      checker: "S2",
      apply: unknownReportedAsFailed,
    },
  ],
  [
    "duplicate-acks-counted",
    {
      description: "a quorum counts replies instead of distinct owners",
      checker: "S6",
      apply: duplicateAcksCounted,
    },
  ],
  [
    "ack-before-durable",
    {
      description: "the coordinator's own copy counts before it is durable",
      checker: "S6",
      apply: ackBeforeDurable,
    },
  ],
  [
    "read-quorum-ignored",
    {
      description: "a read is answered by one owner, whatever its level",
      checker: "S8",
      apply: readQuorumIgnored,
    },
  ],
  [
    "write-back-not-awaited",
    {
      description: "a session read writes back what it found, and answers before that is held",
      checker: "S8",
      apply: writeBackNotAwaited,
      provoke: busySessions,
    },
  ],
  [
    "sessions-unchecked",
    {
      description: "a session read returns what one owner holds, as any read does",
      checker: "S8",
      apply: sessionsUnchecked,
      provoke: busySessions,
    },
  ],
  [
    "digest-mismatch-ignored",
    {
      description: "a read counts an owner that differs, and does not look at what it holds",
      checker: "S9",
      apply: digestMismatchIgnored,
    },
  ],
  [
    "operations-leaked",
    {
      description: "an operation that is over stays in the table of the open ones",
      checker: "B3",
      apply: operationsLeaked,
    },
  ],
];
