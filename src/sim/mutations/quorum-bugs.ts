/**
 * Planted bugs of the quorum: an answer that says more than the owners did.
 */
import type { Instant } from "../../core/base/instant.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Outcome } from "../../core/protocol/outcomes.ts";
import { Coordinator } from "../../core/replication/coordinator/coordinator.ts";
import { Gather } from "../../core/replication/coordinator/gather.ts";
import { Operation, type Admitted } from "../../core/replication/coordinator/operation.ts";
import { PutOperation } from "../../core/replication/coordinator/put.ts";
import { Tally } from "../../core/replication/coordinator/quorum.ts";
import { SessionGetOperation } from "../../core/replication/coordinator/session-get.ts";
import { WriteBack } from "../../core/replication/coordinator/write-back.ts";
import type { RunOptions } from "../runner/swarm.ts";
import { type Undo, patchGetter, patchMethod, undoAll } from "./patch.ts";
import type { PlantedBug } from "./planted-bug.ts";

/** What an operation shows its own subclasses only. */
interface OpenOperation {
  readonly admitted: Admitted;
  readonly desk: { readonly self: NodeId };
  answerWith(now: Instant, outcome: Outcome): void;
}

interface OpenSession {
  onQuorum(now: Instant): void;
}

/** An owner whose acknowledgement arrives twice counts for two. */
export function repliesCounted(): Undo {
  const counts = new WeakMap<Tally, number>();
  const accept = patchMethod(
    Tally.prototype,
    "accept",
    (original) =>
      function (this: Tally, owner) {
        counts.set(this, (counts.get(this) ?? 0) + 1);
        original.call(this, owner);
      },
  );
  const got = patchGetter(Tally.prototype, "got", function () {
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
        const { admitted, desk } = this as unknown as OpenOperation;
        if (!this.isClosed) this.onWritten(now, admitted.owners.indexOf(desk.self));
      },
  );
}

/** Whatever the client asked for, one owner is enough for a read. */
function readsAskOne(): Undo {
  return patchMethod(
    Gather.prototype,
    "start",
    (original) =>
      function (this: Gather, now) {
        Object.assign(this.tally, { needed: 1 });
        original.call(this, now);
      },
  );
}

/** An owner that holds something else counts as one that holds the same. */
function differenceIgnored(): Undo {
  return patchMethod(
    Gather.prototype,
    "onHeld",
    () =>
      function (this: Gather, now, owner) {
        this.onSame(now, owner);
      },
  );
}

/** A put that timed out is reported as one that never was. */
function unknownCalledFailed(): Undo {
  return patchMethod(
    Operation.prototype as unknown as OpenOperation,
    "answerWith",
    (original) =>
      function (this: OpenOperation, now, outcome) {
        const isUnknown = outcome.kind === "failed" && outcome.code === "OUTCOME_UNKNOWN";
        original.call(this, now, isUnknown ? { ...outcome, code: "QUORUM_NOT_MET" } : outcome);
      },
  );
}

/** Now and then an operation that is over is not put away. */
function operationsKept(): Undo {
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
        for (let owner = 0; owner < this.tally.owners; owner++) this.tally.accept(owner);
      },
  );
}

/** A session read takes what one owner holds for what a majority holds. */
function sessionsUnchecked(): Undo {
  const read = SessionGetOperation.prototype as unknown as OpenSession;
  return patchMethod(
    read,
    "onQuorum",
    () =>
      function (this: OpenSession, now) {
        Object.getPrototypeOf(SessionGetOperation.prototype).onQuorum.call(this, now);
      },
  );
}

/**
 * Few keys that many read and write in sessions, over a network that loses so much that owners
 * often differ. Nobody crashes: what an owner had not synced then would be an excuse.
 */
function busySessions(drawn: RunOptions): RunOptions {
  const { simulation, workload, nemesis } = drawn;
  return {
    ...drawn,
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

export const QUORUM_BUGS: readonly (readonly [string, PlantedBug])[] = [
  [
    "unknown-called-failed",
    {
      description: "a write with an unknown outcome is reported as failed",
      checker: "S2",
      apply: unknownCalledFailed,
    },
  ],
  [
    "replies-counted",
    {
      description: "a quorum counts replies instead of distinct owners",
      checker: "S6",
      apply: repliesCounted,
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
    "reads-ask-one",
    {
      description: "a read is answered by one owner, whatever its level",
      checker: "S8",
      apply: readsAskOne,
    },
  ],
  [
    "write-back-not-awaited",
    {
      description: "a session read writes back what it found, and answers before that is held",
      checker: "S8",
      apply: writeBackNotAwaited,
      trouble: busySessions,
    },
  ],
  [
    "sessions-unchecked",
    {
      description: "a session read returns what one owner holds, as any read does",
      checker: "S8",
      apply: sessionsUnchecked,
      trouble: busySessions,
    },
  ],
  [
    "difference-ignored",
    {
      description: "a read counts an owner that differs, and does not look at what it holds",
      checker: "S9",
      apply: differenceIgnored,
    },
  ],
  [
    "operations-kept",
    {
      description: "an operation that is over stays in the table of the open ones",
      checker: "B3",
      apply: operationsKept,
    },
  ],
];
