/**
 * Injected bugs in the Paxos register. Each omits one rule of the protocol, and the linearizability
 * checker (S10) must detect it. Like those in `sim/mutations`, each is patched in for the duration
 * of a test.
 *
 * The floor is the ballot that an acceptor keeps after it removes a register, so that it can reject
 * older messages.
 */
import { NO_BALLOT } from "../../../core/protocol/ballot.ts";
import type { Accepted } from "../../../core/consensus/paxos/messages.ts";
import { Acceptor } from "../../../core/consensus/paxos/acceptor.ts";
import { JointQuorum } from "../../../core/consensus/paxos/joint-quorum.ts";
import { Proposal } from "../../../core/consensus/paxos/proposal.ts";
import { Proposer } from "../../../core/consensus/paxos/proposer.ts";
import { RegisterRecovery } from "../../../core/consensus/paxos/recovery.ts";
import { RegisterRemoval } from "../../../core/consensus/paxos/removal.ts";
import { PromiseSet } from "../../../core/consensus/paxos/promise-set.ts";
import type { RegisterEnvelope } from "../../../core/consensus/paxos/envelope.ts";
import type { NodeId } from "../../../core/model/ring/node-id.ts";
import type { Undo } from "../../mutations/patch.ts";
import { patchGetter, patchMethod, undoAll } from "../../mutations/patch.ts";
import { AcceptorProcess } from "./acceptor-process.ts";
import type { RegisterScenarioOptions } from "./register-options.ts";
import { RegisterWorld } from "./register-world.ts";

export interface RegisterBug {
  readonly description: string;
  readonly apply: () => Undo;
  /** Adjusts the drawn options so that the bug shows often. */
  readonly adjustOptions?: (options: RegisterScenarioOptions) => RegisterScenarioOptions;
}

export const REGISTER_BUGS: ReadonlyMap<string, RegisterBug> = new Map<string, RegisterBug>([
  [
    "duplicate-acks-counted",
    {
      description: "a majority counts responses instead of distinct acceptors",
      apply: repliesCounted,
      adjustOptions: (options) => ({ ...options, duplicateRate: 0.3 }),
    },
  ],
  [
    "floor-not-raised",
    {
      description: "older messages are still accepted after a tombstone is removed",
      apply: floorNotRaised,
      adjustOptions: deletesOften,
    },
  ],
  [
    "removed-by-majority",
    {
      description: "a tombstone is removed as soon as a majority holds it",
      apply: removedByMajority,
      adjustOptions: deletesOften,
    },
  ],
  [
    "votes-after-disk-loss",
    {
      description: "an acceptor that lost its disk votes without recovering",
      apply: votesAfterDiskLoss,
      adjustOptions: losesDisks,
    },
  ],
  [
    "responds-before-durable",
    {
      description: "an acceptor responds before its state is durable",
      apply: respondsBeforeDurable,
      adjustOptions: (options) => ({ ...options, syncMsMean: 5, faultMsMean: 5, downMsMean: 1 }),
    },
  ],
  [
    "prepared-ballot-reused",
    {
      description: "a prepared ballot is reused after a proposal",
      apply: preparedBallotsReused,
      adjustOptions: (options) => ({ ...options, usesPreparedBallots: true, lossRate: 0.2 }),
    },
  ],
  [
    "unknown-reported-unavailable",
    {
      description: "an unknown outcome is reported as having had no effect",
      apply: unknownReportedUnavailable,
    },
  ],
  [
    "promises-broken",
    {
      description: "an acceptor accepts a ballot below its promise",
      apply: promisesBroken,
    },
  ],
  [
    "unchosen-value-returned",
    {
      description: "a value accepted by a minority is returned without another accept round",
      apply: () => patchGetter(PromiseSet.prototype, "isChosen", () => true),
    },
  ],
  [
    "operation-history-ignored",
    {
      description: "a retried change is applied twice",
      apply: () => envelopeWithout({ operations: [] }),
    },
  ],
  [
    "evicted-counter-ignored",
    {
      description: "a retried change is applied twice after its id was evicted from the history",
      apply: () => envelopeWithout({ evictedCounter: 0 }),
      adjustOptions: deletesOften,
    },
  ],
  [
    "recovered-from-one",
    {
      description: "an acceptor recovers its state from only one peer",
      apply: recoveredFromOne,
      adjustOptions: losesDisks,
    },
  ],
  [
    "no-joint-quorum",
    {
      description: "the old voters are ignored during a change of voters",
      apply: oneSetOfTwo,
      adjustOptions: (options) => ({
        ...options,
        changesAcceptors: true,
        diskLossRate: 0,
        deleteRate: 0,
        removalMsMean: 0,
      }),
    },
  ],
]);

function repliesCounted(): Undo {
  const counts = new WeakMap<JointQuorum, number>();
  return undoAll([
    patchMethod(
      JointQuorum.prototype,
      "accept",
      (original) =>
        function (this: JointQuorum, acceptor) {
          counts.set(this, (counts.get(this) ?? 0) + 1);
          original.call(this, acceptor);
        },
    ),
    patchGetter(JointQuorum.prototype, "isMet", function () {
      return (counts.get(this) ?? 0) >= this.shortfall.needed;
    }),
  ]);
}

function floorNotRaised(): Undo {
  return patchMethod(
    Acceptor.prototype,
    "remove",
    (original) =>
      function (this: Acceptor, stored, ballot) {
        const decision = original.call(this, stored, ballot);
        if (decision.stored === undefined) return decision;
        return { ...decision, stored: { vote: undefined, floor: NO_BALLOT } };
      },
  );
}

/** Treats acceptance of the tombstone by a majority as acceptance by all. */
function removedByMajority(): Undo {
  const holders = new WeakMap<RegisterRemoval, Set<NodeId>>();
  return patchMethod(
    RegisterRemoval.prototype,
    "onAccepted",
    (original) =>
      function (this: RegisterRemoval, from: NodeId, accepted: Accepted) {
        const known = (holders.get(this) ?? new Set()).add(from);
        holders.set(this, known);
        const [voters] = this.acceptorSet.voters;
        const isMajority = known.size > voters!.length / 2;
        for (const acceptor of isMajority ? voters! : [from]) {
          original.call(this, acceptor, accepted);
        }
      },
  );
}

function votesAfterDiskLoss(): Undo {
  return patchMethod(
    Acceptor.prototype,
    "handle",
    (original) =>
      function (this: Acceptor, stored, request) {
        this.isVoting = true;
        return original.call(this, stored, request);
      },
  );
}

function respondsBeforeDurable(): Undo {
  return patchMethod(
    AcceptorProcess.prototype,
    "whenDurable",
    (original) =>
      function (this: AcceptorProcess, durable) {
        original.call(this, () => {});
        durable();
      },
  );
}

function preparedBallotsReused(): Undo {
  return patchMethod(
    Proposer.prototype,
    "takePrepared",
    (original) =>
      function (this: Proposer, state, epoch) {
        const isPrepared = original.call(this, state, epoch);
        if (isPrepared) this.storePrepared(state.promise, epoch);
        return isPrepared;
      },
  );
}

function unknownReportedUnavailable(): Undo {
  const original = Object.getOwnPropertyDescriptor(Proposal.prototype, "outcome")!;
  return patchGetter(Proposal.prototype, "outcome", function () {
    const outcome = original.get!.call(this) as Proposal["outcome"];
    if (outcome?.kind !== "unknown") return outcome;
    return { kind: "unavailable", needed: 2, got: 1 } as const;
  });
}

function promisesBroken(): Undo {
  return patchMethod(
    Acceptor.prototype,
    "accept",
    (original) =>
      function (this: Acceptor, { vote, floor }, request) {
        const withoutPromise = vote === undefined ? vote : { ...vote, promise: vote.accepted };
        return original.call(this, { vote: withoutPromise, floor }, request);
      },
  );
}

function oneSetOfTwo(): Undo {
  return patchMethod(
    RegisterWorld.prototype,
    "acceptorSet",
    (original) =>
      function (this: RegisterWorld, epoch) {
        const { voters } = original.call(this, epoch);
        return { epoch, voters: voters.slice(-1) };
      },
  );
}

function envelopeWithout(lost: Partial<RegisterEnvelope>): Undo {
  const original = Object.getOwnPropertyDescriptor(PromiseSet.prototype, "envelope")!;
  return patchGetter(PromiseSet.prototype, "envelope", function () {
    return { ...(original.get!.call(this) as RegisterEnvelope), ...lost };
  });
}

/** Recovery needs a response from only one peer. */
function recoveredFromOne(): Undo {
  return patchMethod(RegisterRecovery.prototype, "needed", () => () => 1);
}

function losesDisks(options: RegisterScenarioOptions): RegisterScenarioOptions {
  return { ...options, changesAcceptors: false, faultMsMean: 10, diskLossRate: 0.8 };
}

/** Registers are frequently deleted and removed while acceptors restart. */
function deletesOften(options: RegisterScenarioOptions): RegisterScenarioOptions {
  return {
    ...options,
    changesAcceptors: false,
    acceptors: 3,
    clients: 3,
    operations: 10,
    thinkMsMean: 20,
    delayMsMean: 1,
    lossRate: 0,
    duplicateRate: 0.3,
    lateRate: 0.02,
    syncMsMean: 0,
    faultMsMean: 20,
    diskLossRate: 0,
    readRate: 0.5,
    deleteRate: 0.25,
    removalMsMean: 4,
  };
}
