/**
 * Bugs of the register to find: each is a rule of the protocol that is left out, and S10 must see
 * it. Planted from outside for the length of a test, as those of `sim/planted` are.
 */
import { NO_BALLOT } from "../../../core/protocol/ballot.ts";
import type { Accepted } from "../../../core/consensus/paxos/messages.ts";
import { Acceptor } from "../../../core/consensus/paxos/acceptor.ts";
import { Majorities } from "../../../core/consensus/paxos/majorities.ts";
import { Proposal } from "../../../core/consensus/paxos/proposal.ts";
import { Proposer } from "../../../core/consensus/paxos/proposer.ts";
import { Recovery } from "../../../core/consensus/paxos/recovery.ts";
import { Removal } from "../../../core/consensus/paxos/removal.ts";
import { Survey } from "../../../core/consensus/paxos/survey.ts";
import type { Envelope } from "../../../core/consensus/paxos/envelope.ts";
import type { NodeId } from "../../../core/model/ring/node-id.ts";
import type { Undo } from "../../mutations/patch.ts";
import { patchGetter, patchMethod, undoAll } from "../../mutations/patch.ts";
import { AcceptorProcess } from "./acceptor-process.ts";
import type { RegisterOptions } from "./register-options.ts";
import { RegisterWorld } from "./register-world.ts";

export interface RegisterBug {
  readonly description: string;
  readonly apply: () => Undo;
  /** What makes of a drawn run one in which the bug shows often. */
  readonly trouble?: (drawn: RegisterOptions) => RegisterOptions;
}

export const REGISTER_BUGS: ReadonlyMap<string, RegisterBug> = new Map<string, RegisterBug>([
  [
    "replies-counted",
    {
      description: "a majority counts answers instead of distinct acceptors",
      apply: repliesCounted,
      trouble: (drawn) => ({ ...drawn, duplicateRate: 0.3 }),
    },
  ],
  [
    "floor-not-raised",
    {
      description: "a tombstone is removed, and older messages are listened to afterwards",
      apply: floorNotRaised,
      trouble: deletesOften,
    },
  ],
  [
    "removed-by-majority",
    {
      description: "a tombstone is removed as soon as a majority holds it",
      apply: removedByMajority,
      trouble: deletesOften,
    },
  ],
  [
    "votes-without-memory",
    {
      description: "an acceptor that has lost its disk votes at once",
      apply: votesWithoutMemory,
      trouble: losesDisks,
    },
  ],
  [
    "answers-before-durable",
    {
      description: "an acceptor answers before what it says is durable, and crashes",
      apply: answersBeforeDurable,
      trouble: (drawn) => ({ ...drawn, syncMsMean: 5, faultMsMean: 5, downMsMean: 1 }),
    },
  ],
  [
    "turns-kept",
    {
      description: "a turn stays good after it was used, whatever came of it",
      apply: turnsKept,
      trouble: (drawn) => ({ ...drawn, hasTurns: true, lossRate: 0.2 }),
    },
  ],
  [
    "unknown-called-unavailable",
    {
      description: "a change that may have happened is said not to have",
      apply: unknownCalledUnavailable,
    },
  ],
  [
    "promises-broken",
    {
      description: "an acceptor accepts a ballot below the one that it has promised",
      apply: promisesBroken,
    },
  ],
  [
    "unsettled-values-told",
    {
      description: "a value that few have accepted is told without being accepted again",
      apply: () => patchGetter(Survey.prototype, "isSettled", () => true),
    },
  ],
  [
    "operations-not-remembered",
    {
      description: "a change that is tried again is done again",
      apply: () => envelopeWithout({ operations: [] }),
    },
  ],
  [
    "forgetting-forgotten",
    {
      description: "a change is done again, since too many others came between",
      apply: () => envelopeWithout({ forgotten: 0 }),
      trouble: deletesOften,
    },
  ],
  [
    "recovered-from-one",
    {
      description: "an acceptor learns what it lost from one other, where more are needed",
      apply: recoveredFromOne,
      trouble: losesDisks,
    },
  ],
  [
    "one-set-of-two",
    {
      description: "when a set of voters takes over, the one before it is not asked any more",
      apply: oneSetOfTwo,
      trouble: (drawn) => ({
        ...drawn,
        isMoving: true,
        diskRate: 0,
        deleteRate: 0,
        removalMsMean: 0,
      }),
    },
  ],
]);

function repliesCounted(): Undo {
  const counts = new WeakMap<Majorities, number>();
  return undoAll([
    patchMethod(
      Majorities.prototype,
      "accept",
      (original) =>
        function (this: Majorities, acceptor) {
          counts.set(this, (counts.get(this) ?? 0) + 1);
          original.call(this, acceptor);
        },
    ),
    patchGetter(Majorities.prototype, "isMet", function () {
      return (counts.get(this) ?? 0) >= this.lack.needed;
    }),
  ]);
}

function floorNotRaised(): Undo {
  return patchMethod(
    Acceptor.prototype,
    "remove",
    (original) =>
      function (this: Acceptor, held, ballot) {
        const ruling = original.call(this, held, ballot);
        if (ruling.held === undefined) return ruling;
        return { ...ruling, held: { vote: undefined, floor: NO_BALLOT } };
      },
  );
}

/** As if all others had accepted the tombstone, once a majority has. */
function removedByMajority(): Undo {
  const holders = new WeakMap<Removal, Set<NodeId>>();
  return patchMethod(
    Removal.prototype,
    "onAccepted",
    (original) =>
      function (this: Removal, from: NodeId, accepted: Accepted) {
        const known = (holders.get(this) ?? new Set()).add(from);
        holders.set(this, known);
        const [voters] = this.electorate.voters;
        const isMajority = known.size > voters!.length / 2;
        for (const acceptor of isMajority ? voters! : [from]) {
          original.call(this, acceptor, accepted);
        }
      },
  );
}

function votesWithoutMemory(): Undo {
  return patchMethod(
    Acceptor.prototype,
    "judge",
    (original) =>
      function (this: Acceptor, held, question) {
        this.isVoting = true;
        return original.call(this, held, question);
      },
  );
}

function answersBeforeDurable(): Undo {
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

function turnsKept(): Undo {
  return patchMethod(
    Proposer.prototype,
    "takeTurn",
    (original) =>
      function (this: Proposer, key, epoch) {
        const turn = original.call(this, key, epoch);
        if (turn !== undefined) this.keepTurn(key, turn);
        return turn;
      },
  );
}

function unknownCalledUnavailable(): Undo {
  const original = Object.getOwnPropertyDescriptor(Proposal.prototype, "outcome")!;
  return patchGetter(Proposal.prototype, "outcome", function () {
    const told = original.get!.call(this) as Proposal["outcome"];
    if (told?.kind !== "unknown") return told;
    return { kind: "unavailable", needed: 2, got: 1 } as const;
  });
}

function promisesBroken(): Undo {
  return patchMethod(
    Acceptor.prototype,
    "accept",
    (original) =>
      function (this: Acceptor, { vote, floor }, question) {
        const forgetful = vote === undefined ? vote : { ...vote, promise: vote.accepted };
        return original.call(this, { vote: forgetful, floor }, question);
      },
  );
}

function oneSetOfTwo(): Undo {
  return patchMethod(
    RegisterWorld.prototype,
    "electorate",
    (original) =>
      function (this: RegisterWorld, epoch) {
        const { voters } = original.call(this, epoch);
        return { epoch, voters: voters.slice(-1) };
      },
  );
}

function envelopeWithout(lost: Partial<Envelope>): Undo {
  const original = Object.getOwnPropertyDescriptor(Survey.prototype, "envelope")!;
  return patchGetter(Survey.prototype, "envelope", function () {
    return { ...(original.get!.call(this) as Envelope), ...lost };
  });
}

/** One other is asked, whoever it is. */
function recoveredFromOne(): Undo {
  return patchMethod(Recovery.prototype, "needed", () => () => 1);
}

function losesDisks(drawn: RegisterOptions): RegisterOptions {
  return { ...drawn, isMoving: false, faultMsMean: 10, diskRate: 0.8 };
}

/** Much is deleted and forgotten again, while acceptors are away for a moment. */
function deletesOften(drawn: RegisterOptions): RegisterOptions {
  return {
    ...drawn,
    isMoving: false,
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
    diskRate: 0,
    readRate: 0.5,
    deleteRate: 0.25,
    removalMsMean: 4,
  };
}
