/**
 * Sends programs to the coordinators of their slots, in order for each slot.
 *
 * A slot runs one transaction at a time, and each costs a read and a write of a quorum. The
 * programs that arrive while a transaction is in flight therefore share the next one. If such a
 * batch is aborted, its programs are sent again one by one, so that only the one at fault fails.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import type { CallScope, SuccessOutcome } from "../../../client/request/call.ts";
import { GrammeError } from "../../../client/request/gramme-error.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { slotOf } from "../../../core/model/ring/slot.ts";
import type { ClientRequest } from "../../../core/protocol/requests.ts";
import { RedisError } from "../resp/redis-error.ts";
import { sendRequest } from "./keyspace.ts";
import {
  decodeResults,
  encodeBatch,
  type Program,
  type ProgramBatch,
  type ProgramResult,
} from "./program.ts";
import { type Receipts } from "./receipts.ts";

/** The limits keep the run of a batch, and its repetition after a conflict, short. */
const COMMANDS_MAX = 32;
const BYTES_MAX = 256 * 1024;
const PROGRAM_FAULTS: ReadonlySet<string> = new Set([
  "VALUE_TOO_LARGE",
  "BUCKET_FULL",
  "OUT_OF_MEMORY",
  "MODE_MISMATCH",
]);

/** The part of a session that submits programs. */
interface Submitter {
  /** Only programs with the same object here share a request. */
  readonly options: object;
  readonly receipts: Receipts;
}

interface Waiter {
  readonly session: Submitter;
  readonly options: object;
  /** The transaction, without its value. */
  readonly request: ClientRequest;
  readonly program: Program;
  readonly sources: ProgramBatch["sources"];
  readonly resolve: (result: ProgramResult) => void;
  readonly reject: (error: unknown) => void;
}

export class SlotBatches {
  readonly #scope: CallScope;
  /** The waiting programs of each slot that has a transaction in flight. */
  readonly #queues: Map<number, Waiter[]> = new Map();

  constructor(scope: CallScope) {
    this.#scope = scope;
  }

  /** Sends the only program of `batch` in the transaction `request`. */
  submit(
    session: Submitter,
    { programs, sources }: ProgramBatch,
    request: ClientRequest,
  ): Promise<ProgramResult> {
    const slot = slotOf(request.key);
    const { options } = session;
    return new Promise((resolve, reject) => {
      const waiter = { session, options, request, program: programs[0]!, sources, resolve, reject };
      const queue = this.#queues.get(slot);
      if (queue !== undefined) return void queue.push(waiter);
      this.#queues.set(slot, [waiter]);
      // The other commands of a pipeline join the first batch.
      queueMicrotask(() => void this.#drain(slot));
    });
  }

  /** The number of slots whose transaction is in flight or about to be sent. */
  get activeSlots(): number {
    return this.#queues.size;
  }

  /** Returns the number of a connection's programs that have not been sent. */
  countWaiting(session: object): number {
    return [...this.#queues.values()].flat().filter((each) => each.session === session).length;
  }

  /** Drops the waiting programs of a closed connection, whose memory no longer has a budget. */
  cancel(session: object): void {
    for (const queue of this.#queues.values()) {
      for (const waiter of queue.splice(0)) {
        if (waiter.session !== session) queue.push(waiter);
        else waiter.reject(new RedisError("ERR the connection is closed"));
      }
    }
  }

  async #drain(slot: number): Promise<void> {
    const queue = this.#queues.get(slot)!;
    while (queue.length > 0) await this.#settle(queue.splice(0, batchLength(queue)));
    this.#queues.delete(slot);
  }

  async #settle(batch: readonly Waiter[]): Promise<void> {
    try {
      const { results, outcome } = await this.#send(batch, []);
      for (const [at, result] of results.entries()) {
        const { session, resolve } = batch[at]!;
        session.receipts.last = outcome.receipt;
        for (const key of result.writtenKeys) session.receipts.addWrite(outcome.receipt, key);
        resolve(result);
      }
      if (results.length < batch.length) await this.#settle(batch.slice(results.length));
    } catch (error) {
      const isFault = !GrammeError.is(error) || PROGRAM_FAULTS.has(error.code);
      for (const waiter of batch) {
        if (isFault && batch.length > 1) await this.#settle([waiter]);
        else waiter.reject(error);
      }
      // A connection may now close, and cancel its programs before the next batch takes them.
      if (GrammeError.is(error, "OUTCOME_UNKNOWN")) await nextTurn();
    }
  }

  async #send(
    batch: readonly Waiter[],
    sources: ProgramBatch["sources"],
  ): Promise<{ results: readonly ProgramResult[]; outcome: SuccessOutcome }> {
    const { request } = batch[0]!;
    const key: Key = request.key;
    const value = encodeBatch({ key, programs: batch.map(({ program }) => program), sources });
    const outcome = await sendRequest(this.#scope, { ...request, value });
    const ended = decodeResults(outcome.kind === "result" ? outcome.result : value);
    if (ended.status === "done") return { results: ended.results, outcome };
    if (ended.status === "aborted") throw new RedisError(ended.error);
    if (sources.length > 0) throw new RedisError("ERR the transaction has too many scripts");
    return this.#send(batch, [...new Map(batch.flatMap((waiter) => waiter.sources))]);
  }
}

function batchLength(queue: readonly Waiter[]): number {
  const { options, program: first } = queue[0]!;
  let [commands, bytes] = [0, 0];
  const end = queue.findIndex((waiter, at) => {
    const { program } = waiter;
    commands += Math.max(1, program.commands.length);
    for (const args of program.commands) for (const arg of args) bytes += arg.length;
    const isAlike = waiter.options === options && program.bucket === first.bucket;
    return at > 0 && (!isAlike || commands > COMMANDS_MAX || bytes > BYTES_MAX);
  });
  return end < 0 ? queue.length : end;
}
