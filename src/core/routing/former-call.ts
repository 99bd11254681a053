/**
 * Settles a resent call from before a move of its bucket, on the leader of the log that the bucket
 * had then. It runs no plan. See docs/internals/bucket-moves.md.
 *
 * The switch has ended all terms, and no later one accepts the call. Any term that this node has
 * now therefore knows the last entry that could hold the call, and needs no confirmation.
 */
import type { Instant } from "../base/instant.ts";
import { failed, type Outcome } from "../protocol/outcomes.ts";
import { CoordinatorOperation, fullReceipt, withReceipt } from "../quorum/operation.ts";
import { decodeReply, staleCall, unknownCall } from "../commit-log/calls.ts";
import type { LinearizableEnv } from "../commit-log/staged-commits.ts";

export class FormerCallOperation extends CoordinatorOperation {
  declare readonly env: LinearizableEnv;

  start(now: Instant): void {
    this.env.deadlines.set(this.deadline, this.admitted.deadlineAt);
    this.admitted.timer.begin(now, "replicas");
    this.#lookUp(now);
  }

  readonly #lookUp = (now: Instant): void => {
    if (this.hasResponded) return;
    const { env, admitted } = this;
    const { request, rowId, deadlineAt } = admitted;
    const term = env.logs.termOf(rowId.partition);
    if (term === undefined) {
      return env.logs.awaitTerm(now, rowId.partition, deadlineAt, this.#lookUp);
    }
    const found = term.lookUp(now, request.call!, this.#lookUp);
    if (found === undefined) return;
    if (found === "unknown") return this.#finish(now, unknownCall());
    if (found === "absent") {
      // The call has never acted and never will, so its caller may use a new ID.
      const refusal = staleCall(env, env.layout().catalogue.logFenceMs);
      return this.#finish(now, { ...refusal, isSettled: true });
    }
    const receipt = { ...fullReceipt(env, admitted), sequence: found.token };
    this.#finish(now, withReceipt(decodeReply(found.outcome), receipt));
  };

  onDeadline(now: Instant): void {
    this.expire(now);
  }

  expire(now: Instant): void {
    const detail = "too few of the key's former replicas responded before the timeout";
    this.#finish(now, failed("QUORUM_NOT_MET", detail, { needed: this.admitted.writeNeeded }));
  }

  onLost(): void {}

  protected override abandonPending(): void {}

  #finish(now: Instant, outcome: Outcome): void {
    this.respond(now, outcome);
    this.close(now);
  }
}
