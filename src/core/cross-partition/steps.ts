/**
 * Sends the steps of transactions across partitions (`home.ts`), and resolves the holds whose
 * finish has not arrived. A step is a request like that of a client, so routing finds its leader.
 */
import { Deadline } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { LinearizableEnv } from "../commit-log/staged-commits.ts";
import type { Key } from "../model/keys/key.ts";
import type { HeldScope } from "../plans/held-scopes.ts";
import type { AtomicBatch } from "../protocol/atomic-batch.ts";
import type { Attempt, PeerStep } from "../protocol/cross-partition.ts";
import { type Decision, decodeDecision, intentKeyOf } from "../protocol/transaction-rows.ts";
import type { Failed, Outcome, ResultOutcome } from "../protocol/outcomes.ts";
import { type ClientRequest, clientRequest } from "../protocol/requests.ts";

/** A participant asks for the decision after this time, and again at this interval. */
const ASK_MS = 250;
/** No attempt has this number. */
export const NO_ATTEMPT = 0;

export interface StepEnv extends LinearizableEnv {
  /** `onOutcome` may be called before this returns, and must not start another request. */
  requestStep(
    now: Instant,
    request: ClientRequest,
    onOutcome: (now: Instant, outcome: Outcome) => void,
  ): void;
}

type Done<Result> = (now: Instant, result: Result) => void;

export class CommitSteps {
  readonly #env: StepEnv;

  constructor(env: StepEnv) {
    this.#env = env;
  }

  /** Sends a step and calls `done`, each at the end of a tick, so that no plan is interrupted. */
  send(
    key: Key,
    body: AtomicBatch,
    options: Partial<Pick<ClientRequest, "timeoutMs" | "ttlMs">>,
    done: Done<ResultOutcome | Failed>,
  ): void {
    const env = this.#env;
    const fields = { ...options, key, body, wallMs: env.wall.ms };
    const request = clientRequest({ ...fields, operation: "batch", statedKind: "linearizable" });
    const onOutcome = (_: Instant, outcome: Outcome): void => {
      // The bytes of a response are views of its frame.
      const kept =
        outcome.kind === "failed"
          ? { ...outcome, context: Uint8Array.from(outcome.context) }
          : { ...outcome, result: Uint8Array.from((outcome as ResultOutcome).result) };
      env.logs.defer((at) => done(at, kept as ResultOutcome | Failed));
    };
    env.logs.defer((at) => env.requestStep(at, request, onOutcome));
  }

  /** Reads a decision row. That fails while the attempt can still commit. */
  ask({ attempt, decisionKey }: Attempt, done: Done<Decision | Failed>): void {
    const step = { kind: "ask", attempt, decisionKey, scope: 0 } as const;
    this.#sendAlone(decisionKey, step, (at, outcome) => {
      if (outcome.kind === "failed") done(at, outcome);
      else done(at, decodeDecision(outcome.result) ?? { attempt: NO_ATTEMPT, scopes: [] });
    });
  }

  /** Calls `done` with whether every scope has confirmed that the attempt no longer holds it. */
  finish(
    now: Instant,
    kind: "apply" | "drop",
    { attempt, decisionKey }: Attempt,
    scopes: readonly number[],
    done: Done<boolean> = () => {},
  ): void {
    const { partitioner } = this.#env.layout();
    let [left, isConfirmed] = [scopes.length, true];
    if (left === 0) done(now, true);
    for (const scope of scopes) {
      const step = { kind, attempt, decisionKey, scope };
      this.#sendAlone(intentKeyOf(partitioner, scope), step, (at, outcome) => {
        isConfirmed &&= outcome.kind !== "failed";
        if (--left === 0) done(at, isConfirmed);
      });
    }
  }

  /** Finishes a hold of this node without its home's finish, if it is inherited or lasts long. */
  watch(now: Instant, held: HeldScope): void {
    const { deadlines, effects } = this.#env;
    const { hold, waiters } = held;
    let isResolving = false;
    const onDecision: Done<Decision | Failed> = (at, decision) => {
      if ("kind" in decision) {
        // Only an open attempt causes this code, because a question passes the admission limits.
        if (decision.code === "OVERLOADED") held.heardAt = at;
        return void (isResolving = false);
      }
      // Rule X6: The row keeps a decision until its participants have finished, so any other
      // content means that the attempt has not committed.
      const kind = decision.attempt === hold.attempt ? "apply" : "drop";
      this.finish(at, kind, hold, [hold.scope], (_, isFinished) => {
        isResolving = false;
        if (isFinished) effects.emit({ kind: "hold-resolved", finish: kind });
      });
    };
    const deadline: Deadline = new Deadline({
      onDeadline: (at) => {
        // Rule X12: A finish is repeated until it succeeds, whether or not a request waits for it.
        deadlines.set(deadline, at + ASK_MS);
        if (!isResolving) this.ask(hold, onDecision);
        isResolving = true;
        // Each waiting request decides whether it waits on.
        waiters.release(at);
      },
    });
    deadlines.set(deadline, held.changes === undefined ? now : now + ASK_MS);
    held.onReleased.push(() => deadlines.cancel(deadline));
  }

  #sendAlone(key: Key, step: PeerStep, done: Done<ResultOutcome | Failed>): void {
    this.send(key, { checks: [], items: [], step }, {}, done);
  }
}
