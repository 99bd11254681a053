/**
 * Sends programs to their coordinators, in batches.
 *
 * Programs that share a key run one after the other, and each transaction costs a read and a write
 * of a quorum. Such programs therefore wait in one lane, which has one transaction in flight, and
 * those that arrive meanwhile share the next one. If such a batch is aborted, its programs are sent
 * again one by one, so that only the one at fault fails or becomes a long run.
 *
 * A program has ties, and joins the lane of the first one that has a lane. The programs with the
 * same first tie take effect in the order of their arrival.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import type { CallScope, SuccessOutcome } from "../../../client/request/call.ts";
import { GrammeError } from "../../../client/request/gramme-error.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import type { RequestClient } from "../../../core/protocol/request-client.ts";
import type { ClientRequest } from "../../../core/protocol/requests.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import { sendRequest } from "./keyspace.ts";
import {
  decodeResults,
  encodePrograms,
  type Program,
  type ProgramBatch,
  type ProgramResult,
} from "./program.ts";
import { type Receipts } from "./receipts.ts";
import { runTask } from "../tasks/task.ts";
import { longRunMsOf } from "../tasks/time-limit.ts";

/** The limits keep the run of a batch, and its repetition after a conflict, short. */
const COMMANDS_MAX = 32;
const BYTES_MAX = 256 * 1024;
const PROGRAM_FAULTS: ReadonlySet<string> = new Set([
  "VALUE_TOO_LARGE",
  "BUCKET_FULL",
  "OUT_OF_MEMORY",
  "DISK_FULL",
  // A unique index refuses the writes of programs, but checks those of single commands.
  "INVALID_REQUEST",
]);

/** The part of a session that submits programs. */
interface Submitter {
  /** Only programs with the same object here share a request. */
  readonly options: object;
  readonly receipts: Receipts;
  readonly client: RequestClient;
}

/** A slot, a key or a connection. */
export type Tie = number | Key | object;

/** The programs that wait for the transaction in flight. */
type Lane = Waiter[];

interface Waiter {
  /** The ties that lead to this program's lane until it has ended. */
  readonly ties: readonly Tie[];
  readonly session: Submitter;
  readonly client: RequestClient;
  readonly options: object;
  /** The transaction, without its value. */
  readonly request: ClientRequest;
  readonly program: Program;
  readonly sources: ProgramBatch["sources"];
  readonly resolve: (result: ProgramResult) => void;
  readonly reject: (error: unknown) => void;
}

export class ProgramBatches {
  readonly #scope: CallScope;
  readonly #timeoutMsMax: () => number;
  readonly #lanes: Set<Lane> = new Set();
  readonly #ties: Map<Tie, { readonly lane: Lane; programs: number }> = new Map();

  constructor(scope: CallScope, timeoutMsMax: () => number) {
    this.#scope = scope;
    this.#timeoutMsMax = timeoutMsMax;
  }

  /** Sends the only program of `batch` in the transaction `request`. */
  submit(
    session: Submitter,
    { programs, sources }: ProgramBatch,
    request: ClientRequest,
    ties: readonly Tie[],
  ): Promise<ProgramResult> {
    let known: Lane | undefined;
    for (const tie of ties) known ??= this.#ties.get(tie)?.lane;
    const lane = known ?? [];
    const held = ties.filter((tie) => this.#hold(tie, lane));
    if (known === undefined) {
      this.#lanes.add(lane);
      // The other commands of a pipeline join the first batch.
      queueMicrotask(() => void this.#drain(lane));
    }
    const [{ options, client }, program] = [session, programs[0]!];
    return new Promise((resolve, reject) => {
      lane.push({
        ties: held,
        session,
        client,
        options,
        request,
        program,
        sources,
        resolve,
        reject,
      });
    });
  }

  /** The number of lanes whose transaction is in flight or about to be sent. */
  get activeLanes(): number {
    return this.#lanes.size;
  }

  /** Returns the number of a connection's programs that have not been sent. */
  countWaiting(session: object): number {
    return [...this.#lanes].flat().filter((each) => each.session === session).length;
  }

  /** Drops the waiting programs of a closed connection, whose memory no longer has a budget. */
  cancel(session: object): void {
    for (const lane of this.#lanes) {
      for (const waiter of lane.splice(0)) {
        if (waiter.session !== session) {
          lane.push(waiter);
          continue;
        }
        this.#release(waiter);
        waiter.reject(new CommandFailure("ERR the connection is closed"));
      }
    }
  }

  /** Returns false if the tie leads to another lane. */
  #hold(tie: Tie, lane: Lane): boolean {
    const held = this.#ties.get(tie);
    if (held === undefined) this.#ties.set(tie, { lane, programs: 1 });
    else if (held.lane === lane) held.programs++;
    return held === undefined || held.lane === lane;
  }

  #release({ ties }: Waiter): void {
    for (const tie of ties) if (--this.#ties.get(tie)!.programs === 0) this.#ties.delete(tie);
  }

  async #drain(lane: Lane): Promise<void> {
    while (lane.length > 0) {
      const batch = lane.splice(0, batchLength(lane));
      await this.#settle(batch);
      for (const waiter of batch) this.#release(waiter);
    }
    this.#lanes.delete(lane);
  }

  async #settle(batch: readonly Waiter[]): Promise<void> {
    try {
      const { results, outcome } = await this.#send(batch, [], false);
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
    isLong: boolean,
  ): Promise<{ results: readonly ProgramResult[]; outcome: SuccessOutcome }> {
    const { request, client } = batch[0]!;
    const key: Key = request.key;
    const timeoutMs = request.timeoutMs || (isLong ? this.#timeoutMsMax() : 0);
    const programs = batch.map(({ program }) => program);
    const longRunMs = isLong ? longRunMsOf(timeoutMs) : 0;
    const value = await runTask(encodePrograms({ key, programs, sources, longRunMs }));
    const outcome = await sendRequest({ ...this.#scope, client }, { ...request, value, timeoutMs });
    const ended = await runTask(decodeResults(outcome.kind === "result" ? outcome.result : value));
    if (ended.status === "done") return { results: ended.results, outcome };
    if (ended.status === "aborted") throw new CommandFailure(ended.error);
    if (ended.status === "needs-time") {
      if (batch.length > 1) throw new CommandFailure("ERR the batch needs a long run");
      return this.#send(batch, sources, true);
    }
    if (sources.length > 0) throw new CommandFailure("ERR the transaction has too many scripts");
    return this.#send(batch, [...new Map(batch.flatMap((waiter) => waiter.sources))], isLong);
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
