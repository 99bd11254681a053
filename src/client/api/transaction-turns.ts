/**
 * Sends the batches of one transaction, each until it has had its turn (`core/plans/turns.ts`).
 *
 * Within one scope, a conflict is itself the start of a turn. A batch across partitions gets none,
 * because it must not wait while it holds scopes. After it has been refused, the transaction claims
 * a turn in each scope. It then sends the same batch, or runs again if its reads have changed.
 */
import { isSameVersion } from "../../core/model/crdt/key-version.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { Partitioner } from "../../core/model/ring/slot.ts";
import {
  type AtomicBatch,
  batchKeysOf,
  decodeConflict,
  type FailedCheck,
  TURN_MS_MAX,
  type TurnRequest,
} from "../../core/protocol/atomic-batch.ts";
import { type BatchPart, homeKeyOf, partsOf, turnIdIn } from "../../core/protocol/batch-parts.ts";
import { SCOPES_MAX } from "../../core/protocol/cross-partition.ts";
import type { ReadWriteOptions } from "../request/call-options.ts";
import { clockOf } from "../request/call.ts";
import { partitionerOf } from "../request/declared-settings.ts";
import type { TimeBudget } from "../request/time-budget.ts";
import { sendAtomicBatch } from "./atomic-batch.ts";
import type { KeyQueue } from "./key-queue.ts";
import type { BucketRef } from "./key-request.ts";
import type { Conflict, KeyRead, TransactionAttempt } from "./transaction-attempt.ts";

interface TurnJob {
  readonly bucket: BucketRef;
  readonly options: ReadWriteOptions;
  readonly budget: TimeBudget;
  readonly queue: KeyQueue;
}

/** The failed checks of a batch, or undefined if it has succeeded. */
type Answer = readonly FailedCheck[] | undefined;

export class TransactionTurns {
  readonly #job: TurnJob;
  /** For each scope with a claimed turn, the function that ends the turn. */
  #claims: Map<number, () => Promise<unknown>> | undefined = undefined;
  /** When the transaction first needed a claim, which decides its place in the queues. */
  #waitsSince: number | undefined = undefined;

  constructor(job: TurnJob) {
    this.#job = job;
  }

  /** Returns undefined if the checks of the batch have held. */
  async send(
    attempt: TransactionAttempt,
    batch: AtomicBatch,
    turn: TurnRequest,
  ): Promise<Conflict | undefined> {
    const parts = this.#partsOf(batch);
    if (parts !== undefined) {
      try {
        return await this.#sendDivided(attempt, batch, parts, turn);
      } catch (error) {
        await this.endClaims();
        throw error;
      }
    }
    if (this.#claims !== undefined) await this.endClaims();
    const failedChecks = await this.#sendInTurn(attempt, batch, turn);
    return failedChecks && addValues(new Map(), batch, failedChecks);
  }

  /** Ends the claimed turns early. If that fails, they expire. */
  async endClaims(): Promise<void> {
    const ends = [...(this.#claims?.values() ?? [])];
    this.#claims = undefined;
    // A request throws at once if the time is up, which must not replace the outcome of a commit.
    await Promise.allSettled(ends.map(async (end) => end()));
  }

  get #partitioner(): Partitioner | undefined {
    return partitionerOf(this.#job.bucket.scope.backend);
  }

  #partsOf(batch: AtomicBatch): readonly BatchPart[] | undefined {
    const partitioner = this.#partitioner;
    return partitioner && partsOf(partitioner, batch);
  }

  async #sendDivided(
    attempt: TransactionAttempt,
    batch: AtomicBatch,
    parts: readonly BatchPart[],
    turn: TurnRequest,
  ): Promise<Conflict | undefined> {
    // Rule X1: The version of an absent key or a range can return, so only a hold shows that such
    // a check was true at the same time as the others.
    const hasOnlyValues = batch.checks.every((check) => attempt.isOfValue(check));
    const isCheckedApart = hasOnlyValues && batch.items.length === 0 && parts.length <= SCOPES_MAX;
    for (let { isRerun } = turn; ; isRerun = true) {
      const answer = await (isCheckedApart
        ? this.#checkApart(attempt, batch, parts, turn)
        : this.#sendOnce(attempt, batch, { ...turn, isRerun }));
      // A part that has run has ended its turn.
      if (answer === undefined) for (const { scope } of parts) this.#claims?.delete(scope);
      await this.endClaims();
      if (answer === undefined) return undefined;
      const hasFailed = answer.length > 0;
      if (hasFailed && turn.turnMs === 0) return addValues(new Map(), batch, answer);
      const { current, hasChanged } = await this.#claimAll(attempt, batch, parts, turn);
      if (!hasFailed && !hasChanged) continue;
      if (turn.turnMs === 0) await this.endClaims();
      return current;
    }
  }

  /**
   * Checks values in all scopes at once, without holds. The version of a value never returns, so
   * each one was current from its read until its check, and all of them were when the checks began.
   * That holds for the get of a former leader too, because its value had been chosen (rule L47).
   */
  async #checkApart(
    attempt: TransactionAttempt,
    whole: AtomicBatch,
    parts: readonly BatchPart[],
    turn: TurnRequest,
  ): Promise<Answer> {
    const check = async ({ scope, checks, items }: BatchPart): Promise<readonly FailedCheck[]> => {
      const request = { ...turn, id: turnIdIn(scope, turn.id), turnMs: 0 };
      const answer = await this.#sendInTurn(attempt, { checks, items }, request);
      this.#claims?.delete(scope);
      return (answer ?? []).map((each) => {
        return { ...each, index: whole.checks.indexOf(checks[each.index]!) };
      });
    };
    const failedChecks = (await Promise.all(parts.map(check))).flat();
    return failedChecks.length === 0 ? undefined : failedChecks;
  }

  async #claimAll(
    attempt: TransactionAttempt,
    { items }: AtomicBatch,
    parts: readonly BatchPart[],
    turn: TurnRequest,
  ): Promise<{ readonly current: Conflict; readonly hasChanged: boolean }> {
    const clock = clockOf(this.#job.bucket.scope);
    const waitsSince = (this.#waitsSince ??= clock.now());
    const requestOf = (scope: number, turnMs: number): TurnRequest => {
      const waitedMs = Math.floor(clock.now() - waitsSince);
      return { id: turnIdIn(scope, turn.id), isRerun: true, waitedMs, turnMs };
    };
    const current = new Map<Key, KeyRead>();
    let hasChanged = false;
    const claim = async ({ scope, checks, items: own }: BatchPart): Promise<void> => {
      const written = own.length > 0 ? own : items.slice(0, 1);
      const batch = { checks, items: [], claim: [...new Set(written.map(({ key }) => key))] };
      // The turn must outlast the claims in all other scopes.
      const found = (await this.#sendInTurn(attempt, batch, requestOf(scope, TURN_MS_MAX))) ?? [];
      const end = () => this.#sendOnce(attempt, batch, requestOf(scope, 0));
      (this.#claims ??= new Map()).set(scope, end);
      addValues(current, batch, found);
      hasChanged ||= found.some(
        ({ index, version }) => !isSameVersion(version, checks[index]!.version),
      );
    };
    // Writers take their turns in the order of the scopes, so no two of them wait for each other.
    if (items.length > 0) for (const part of parts) await claim(part);
    else {
      // The turns of a reader would expire while it waits in one scope for the writes to get their
      // share of the time. It therefore does that first, with turns that end at once.
      const awaitShare = ({ scope, checks }: BatchPart): Promise<Answer> => {
        const batch = { checks: checks.slice(0, 1), items, claim: [] };
        return this.#sendInTurn(attempt, batch, { ...requestOf(scope, 1), isRerun: false });
      };
      await Promise.all(parts.map(awaitShare));
      await Promise.all(parts.map(claim));
    }
    return { current, hasChanged };
  }

  /** Sends a batch of one scope until it has had its turn. */
  async #sendInTurn(
    attempt: TransactionAttempt,
    batch: AtomicBatch,
    turn: TurnRequest,
  ): Promise<Answer> {
    const { bucket, options, budget, queue } = this.#job;
    const [key] = batchKeysOf(batch);
    if (key === undefined) return undefined;
    const clock = clockOf(bucket.scope);
    const sentAt = clock.now() - turn.waitedMs;
    const send = (): Promise<Answer> =>
      this.#sendOnce(attempt, batch, { ...turn, waitedMs: Math.floor(clock.now() - sentAt) }, key);
    // In a long queue, only the store's oldest batch keeps asking. An update has locked `key`.
    const lock = `turn of ${key}`;
    const isQueued = (batch.claim ?? batch.items).length > 0;
    const isBehind = isQueued && !turn.isRerun && turn.turnMs > 0 && queue.isLocked(lock);
    let answer = isBehind ? [] : await send();
    // Transactions that only read share their turns, so each of them keeps asking.
    if (!isQueued) while (answer?.length === 0) answer = await send();
    if (answer?.length !== 0) return answer;
    await queue.acquire(lock, options.signal, budget.deadlineAt);
    try {
      while (answer?.length === 0) answer = await send();
      return answer;
    } finally {
      queue.release(lock);
    }
  }

  /** A conflict without failed checks means that it is the turn of another transaction. */
  #sendOnce(
    attempt: TransactionAttempt,
    { checks, items, claim, progress }: AtomicBatch,
    turn: TurnRequest,
    home: Key = homeKeyOf(this.#partitioner, { checks, items, claim }),
  ): Promise<Answer> {
    const { options, budget } = this.#job;
    const contentionMs = Math.max(0, Math.round(budget.elapsedMs) - (progress?.callbackMs ?? 0));
    return sendAtomicBatch<Answer>(
      attempt.refOf(home),
      { checks, items, claim, turn, progress: progress && { ...progress, contentionMs } },
      budget.withRemaining(options),
      () => undefined,
      (encoded) => decodeConflict(encoded.slice()),
      home,
    );
  }
}

function addValues(
  current: Map<Key, KeyRead>,
  { checks }: AtomicBatch,
  failedChecks: readonly FailedCheck[],
): Conflict {
  for (const { index, version, values } of failedChecks) {
    if (values !== undefined) current.set(checks[index]!.key, { values, version });
  }
  return current;
}
