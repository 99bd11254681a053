/**
 * An acceptor: what a node answers to proposers, and what it has to remember for it.
 *
 *     prepare b   above the promise and above what is accepted      promise b, tell what is held
 *     accept b    not below the promise, above what is accepted     hold the value under b
 *     remove b    exactly b is held, a tombstone, nothing promised  forget it, raise the floor to b
 *
 * Whatever has no vote here has promised the floor. Without that a late message of before the
 * removal would find an acceptor that knows nothing, and bring back what was deleted.
 *
 * It keeps nothing itself. The caller reads what is held, asks for a ruling, stores what the ruling
 * says to hold, and lets the answer leave when that is durable. Where there is nothing to store,
 * the answer waits for what was stored of the register before: it may tell of it.
 */
import { unreachable } from "../../base/assert.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Ballot } from "../../protocol/ballot.ts";
import { higherBallot, isAbove, isSameBallot, NO_BALLOT } from "../../protocol/ballot.ts";
import type { Accept, Prepare, RegisterAnswer, RegisterQuestion } from "./messages.ts";
import type { VoteRefusal, VoteRefused } from "./messages.ts";
import { isTombstone } from "./envelope.ts";
import type { Held } from "./vote.ts";
import { promiseOf } from "./vote.ts";

export interface Ruling {
  /** What to hold from now on, if it is anything new; without a vote the row is removed. */
  readonly held: Held | undefined;
  readonly answer: RegisterAnswer | undefined;
}

const NOTHING: Ruling = { held: undefined, answer: undefined };

export class Acceptor {
  /**
   * False from when the node may have lost something that it promised or accepted, until it has
   * learned it again: see `rejoining.ts`. Its owner sets it, before the first question.
   */
  isVoting = true;

  /** The question is of the epoch that the node is in, and the register is one of its own. */
  judge(held: Held, question: RegisterQuestion): Ruling {
    if (!this.isVoting) {
      if (question.kind === "remove") return NOTHING;
      return { held: undefined, answer: refusal(question, "not-voting") };
    }
    switch (question.kind) {
      case "prepare":
        return this.prepare(held, question);
      case "accept":
        return this.accept(held, question);
      case "remove":
        return this.remove(held, question.ballot);
      default:
        return unreachable(question);
    }
  }

  prepare({ vote, floor }: Held, question: Prepare): Ruling {
    const { id, ballot } = question;
    const accepted = vote?.accepted ?? NO_BALLOT;
    const value = vote?.value ?? EMPTY_BYTES;
    const answer = { kind: "promised", id, ballot, accepted, floor, value } as const;
    if (ballot.counter === 0) return { held: undefined, answer };
    const promise = promiseOf({ vote, floor });
    if (isAbove(ballot, promise) && isAbove(ballot, accepted)) {
      return { held: { vote: { promise: ballot, accepted, value }, floor }, answer };
    }
    // The same question again: it has its answer, and this would contradict it.
    if (isSameBallot(ballot, promise) || isSameBallot(ballot, accepted)) return NOTHING;
    return { held: undefined, answer: refusal(question, "behind", { promise }) };
  }

  accept({ vote, floor }: Held, question: Accept): Ruling {
    const { id, ballot, next, value } = question;
    const promise = promiseOf({ vote, floor });
    const accepted = vote?.accepted ?? NO_BALLOT;
    const answer = { kind: "accepted", id, ballot } as const;
    // A ballot stands for one value: this one is held already.
    if (isSameBallot(ballot, accepted)) return { held: undefined, answer };
    if (isAbove(promise, ballot) || !isAbove(ballot, accepted)) {
      return { held: undefined, answer: refusal(question, "behind", { promise }) };
    }
    const promised = { counter: next, proposer: ballot.proposer };
    return { held: { vote: { promise: promised, accepted: ballot, value }, floor }, answer };
  }

  /** All acceptors have accepted the tombstone of this ballot. */
  remove({ vote, floor }: Held, ballot: Ballot): Ruling {
    if (vote === undefined || !isSameBallot(vote.accepted, ballot)) return NOTHING;
    if (!isTombstone(vote.value) || isAbove(vote.promise, ballot)) return NOTHING;
    return { held: { vote: undefined, floor: higherBallot(floor, ballot) }, answer: undefined };
  }
}

/** Also for the caller, who judges epochs and owners, and tells its own epoch. */
export function refusal(
  { id, epoch, ballot }: Prepare | Accept,
  reason: VoteRefusal,
  told: Partial<Pick<VoteRefused, "promise" | "epoch">> = {},
): VoteRefused {
  return { kind: "vote-refused", id, ballot, reason, promise: NO_BALLOT, epoch, ...told };
}
