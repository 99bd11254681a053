/**
 * Sends the requests of the connections in runs (`core/protocol/run.ts`).
 *
 * A connection's commands of one partition wait in one queue. A queue has one run in flight at a
 * time, so its commands take effect in order. A run takes them for as long as they are alike:
 *
 *     commands on one key each, in a linearizable bucket    one request
 *     scripts and blocks whose keys are together            one transaction
 *     commands on one key each, in a Dynamo bucket          one request each, for distinct slots
 *
 * The commands that a run has not reached are the first ones of the next run. No command acts
 * twice, because a write returns to the queue only if its run shows that it has had no effect.
 * `Call` resends a run whose outcome is unknown. The rules are in docs/internals/safety-rules.md.
 *
 * A connection normally has its own queue. If its command has a key of the first command of a run
 * in flight, it joins that queue instead, so that the clients of a hot key share their runs.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { Call, type CallScope, type SuccessOutcome } from "../../../client/request/call.ts";
import type { AnyOptions } from "../../../client/request/call-options.ts";
import { GrammeError, toGrammeError } from "../../../client/request/gramme-error.ts";
import { assert } from "../../../core/base/assert.ts";
import { TransientMap } from "../../../core/base/transient-map.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import { type Key, keyspaceOf } from "../../../core/model/keys/key.ts";
import type { Layout } from "../../../core/model/ring/layout.ts";
import { slotOf } from "../../../core/model/ring/slot.ts";
import type { RequestClient, RunClient } from "../../../core/protocol/request-client.ts";
import { type ClientRequest, isReadOnly } from "../../../core/protocol/requests.ts";
import {
  commandBytes,
  laterOutcomesOf,
  mayFollow,
  RUN_BYTES_MAX,
  RUN_COMMANDS_MAX,
  runOf,
} from "../../../core/protocol/run.ts";
import type { Host } from "../../../server/runtime/host.ts";
import type { ListenerStats } from "./listener-stats.ts";
import type { ProgramBatch, ProgramResult } from "./program.ts";
import { isProgramFault, programsThatFit, sendPrograms } from "./program-requests.ts";
import type { Receipts } from "./receipts.ts";

const NO_OPTIONS: AnyOptions = {};
const NO_KEYS: readonly Key[] = [];
/** A command that writes nothing is sent again this often, if the outcome of its run is unknown. */
const READ_RETRIES = 2;
const CLOSED = "ERR the connection is closed";

/** Receives the result of a command. Neither method may throw. */
export interface Receiver<Result> {
  onResult(result: Result): void;
  reject(error: unknown): void;
}

/** The part of a session that its runs use. */
interface RunsSession {
  readonly server: {
    readonly host: Pick<Host, "layout" | "requestTimeoutMsMax" | "loadedBytesOf">;
    readonly scope: CallScope;
    readonly stats: ListenerStats;
    readonly runsInFlight: RunsInFlight;
  };
  readonly client: RequestClient;
  readonly options: object;
  readonly runningCommand: string | undefined;
  readonly receipts: Receipts;
}

/** The queues whose runs are in flight, by the keys of the first command of each run. */
export type RunsInFlight = TransientMap<Key, RunQueue>;

interface Waiter {
  readonly member: Member;
  /** For a program, this is its transaction without the value. */
  readonly request: ClientRequest;
  readonly program: QueuedProgram | undefined;
  readonly receiver: Receiver<SuccessOutcome> | Receiver<ProgramResult>;
  /** The name of the Redis command, for the slow log. */
  readonly command: string | undefined;
  /** It is 0 for a command that may write. */
  retriesLeft: number;
}

interface QueuedProgram {
  /** It has one program. */
  readonly batch: ProgramBatch;
  readonly keys: readonly Key[];
}

/** A connection stays in a queue for as long as it has open commands there. */
interface Member {
  readonly session: RunsSession;
  readonly queue: RunQueue;
  readonly leave: () => void;
  open: number;
  /** Whether one of its programs was dropped. It then stays, so that its later requests fail. */
  isCut: boolean;
}

/** The queues of one connection. */
export class Runs {
  /** The approximate size of the rows that all requests so far have to load. */
  loadedBytes = 0;
  /** While this is set, the connection is starting commands, and it calls `flush` afterward. */
  isCorked = false;
  readonly #session: RunsSession;
  /** By partition. */
  readonly #members: TransientMap<number, Member> = new TransientMap();
  /** The new queues, which have not sent their first run. */
  #due: RunQueue[] = [];
  /** It maps the keys of the open commands to their queues. */
  #partitioner: Layout["partitioner"] | undefined = undefined;

  constructor(session: RunsSession) {
    this.#session = session;
  }

  /** The number of programs that have not been sent. */
  get waitingPrograms(): number {
    return [...this.#members.entries.values()].flatMap((member) => member.queue.programsOf(member))
      .length;
  }

  /** Whether the layout has changed since the open commands got their queues. */
  get isOutdated(): boolean {
    const { partitioner } = this.#session.server.host.layout();
    return this.#members.size > 0 && this.#partitioner !== partitioner;
  }

  add(request: ClientRequest, receiver: Receiver<SuccessOutcome>): void {
    const { server, runningCommand: command } = this.#session;
    const retriesLeft = isReadOnly(request.operation) ? READ_RETRIES : 0;
    const member = this.#memberFor(request.key, undefined);
    this.loadedBytes += server.host.loadedBytesOf(request);
    member.queue.add({ member, request, program: undefined, receiver, command, retriesLeft });
  }

  /** Adds a program, which the transaction `request` will carry. */
  addProgram(
    request: ClientRequest,
    program: QueuedProgram,
    writes: boolean,
  ): Promise<ProgramResult> {
    const [command, retriesLeft] = [this.#session.runningCommand, writes ? 0 : READ_RETRIES];
    const member = this.#memberFor(request.key, program.keys);
    return new Promise((onResult, reject) => {
      const receiver = { onResult, reject };
      member.queue.add({ member, request, program, receiver, command, retriesLeft });
    });
  }

  readonly flush = (): void => {
    if (this.#due.length === 0) return;
    const due = this.#due;
    this.#due = [];
    for (const queue of due) queue.sendNext();
  };

  /**
   * Drops the waiting programs of a closed connection, whose memory no longer has a budget. Earlier
   * requests stay, because they may complete a command, such as the release of a popped element.
   */
  cancelPrograms(): void {
    const members = [...this.#members.entries.values()];
    const waiters = members.flatMap((member) => member.queue.cutAtFirstProgram(member));
    for (const waiter of waiters) fail(waiter, new CommandFailure(CLOSED));
  }

  #memberFor(key: Key, keys: readonly Key[] | undefined): Member {
    const [session, members] = [this.#session, this.#members];
    // Rule R13: While commands are open, a key keeps its queue even if its bucket moves.
    if (members.size === 0) this.#partitioner = session.server.host.layout().partitioner;
    const partition = this.#partitioner!.of(key);
    let member = members.get(partition);
    // Rule R9: All open commands of the connection in one partition are in one queue.
    if (member === undefined) {
      const queue = this.#queueFor(keys ?? [key]);
      member = { session, queue, open: 0, isCut: false, leave: () => members.delete(partition) };
      members.set(partition, member);
    }
    return member;
  }

  #queueFor(keys: readonly Key[]): RunQueue {
    const session = this.#session;
    for (const key of keys) {
      const queue = session.server.runsInFlight.get(key);
      if (queue?.admits(session) === true) return queue;
    }
    const queue = new RunQueue(session.server);
    if (this.#due.push(queue) === 1 && !this.isCorked) queueMicrotask(this.flush);
    return queue;
  }
}

class RunQueue {
  readonly #server: RunsSession["server"];
  #waiters: Waiter[] = [];
  /** The next run has at most twice as many commands as the last one has reached. */
  #lengthMax: number = RUN_COMMANDS_MAX;
  /** The first command of the run in flight, and its keys in `runsInFlight`. */
  #first: Waiter | undefined = undefined;
  #keys: readonly Key[] = NO_KEYS;
  /** The number of requests in flight. Only a run of a Dynamo bucket has several. */
  #openRequests = 0;

  constructor(server: RunsSession["server"]) {
    this.#server = server;
  }

  admits(session: RunsSession): boolean {
    return mayShareRuns(session, this.#first!.member.session);
  }

  add(waiter: Waiter): void {
    waiter.member.open++;
    // Rule R17: A command of several requests may send this one after the connection has closed.
    if (waiter.member.isCut) fail(waiter, new CommandFailure(CLOSED));
    else this.#waiters.push(waiter);
  }

  programsOf(member: Member): readonly Waiter[] {
    return this.#waiters.filter((each) => each.member === member && each.program !== undefined);
  }

  cutAtFirstProgram(member: Member): readonly Waiter[] {
    const removed = new Set<Waiter>();
    for (const waiter of this.#waiters.filter((each) => each.member === member)) {
      // Rule R17: The commands behind a dropped program must not act without it.
      member.isCut ||= waiter.program !== undefined;
      if (member.isCut) removed.add(waiter);
    }
    this.#waiters = this.#waiters.filter((waiter) => !removed.has(waiter));
    return [...removed];
  }

  sendNext(): void {
    assert(this.#openRequests === 0, "a queue sends a run while another one is in flight");
    const waiters = this.#waiters;
    const [first] = waiters;
    if (first === undefined) return this.#announce(undefined, NO_KEYS);
    const { request, program } = first;
    const { catalogue, partitioner } = this.#server.host.layout();
    const alike = waiters.length === 1 ? waiters : alikeOf(waiters, this.#lengthMax);
    if (program !== undefined) {
      const batches = alike.map((each) => each.program!.batch);
      this.#announce(first, program.keys);
      void this.#sendPrograms(this.#take(programsThatFit(batches, partitioner)));
    } else if (catalogue.rulesOf(request.key).isLinearizable) {
      this.#announce(first, [request.key]);
      this.#sendCommands(this.#take(commandsThatFit(alike)));
    } else {
      // A Dynamo write is never resent, so each one needs an outcome of its own.
      this.#announce(undefined, NO_KEYS);
      for (const waiter of this.#take(commandsOfDistinctSlots(alike))) this.#sendCommands([waiter]);
      this.#lengthMax = RUN_COMMANDS_MAX;
    }
  }

  #onRequestEnded(): void {
    // Rule R9: The next run could overtake a request that is still in flight or is being retried.
    if (--this.#openRequests === 0) this.sendNext();
  }

  /** Lets the commands of these keys join this queue, instead of those of the last run. */
  #announce(first: Waiter | undefined, keys: readonly Key[]): void {
    const { runsInFlight } = this.#server;
    for (const key of this.#keys) if (runsInFlight.get(key) === this) runsInFlight.delete(key);
    for (const key of keys) if (!runsInFlight.has(key)) runsInFlight.set(key, this);
    this.#first = first;
    this.#keys = keys;
  }

  #sendCommands(run: readonly Waiter[]): void {
    const { scope, stats } = this.#server;
    const first = run[0]!.request;
    const later = run.length === 1 ? undefined : run.slice(1).map(({ request }) => request);
    const resolve = (done: SuccessOutcome): void => {
      const outcomes = laterOutcomesOf(done);
      const count = Math.min(run.length, 1 + outcomes.length);
      // Rule R5: The commands with an outcome have run, and the others have had no effect.
      this.#putBack(run, count);
      for (let at = 0; at < count; at++) {
        const [waiter, outcome] = [run[at]!, at === 0 ? done : outcomes[at - 1]!];
        if (outcome.kind === "failed") fail(waiter, toGrammeError(outcome, waiter.request));
        else {
          waiter.member.session.receipts.add(done.receipt, waiter.request);
          stats.onOutcome(outcome, waiter.request);
          (end(waiter) as Receiver<SuccessOutcome>).onResult(outcome);
        }
      }
      this.#onRequestEnded();
    };
    const reject = (error: unknown): void => {
      this.#fail(run, failedBy(error, run), error);
      this.#onRequestEnded();
    };
    const request = later === undefined ? first : runOf(first, later);
    const handler = { read: sameOutcome, resolve, reject };
    this.#openRequests++;
    new Call(scope, request, NO_OPTIONS, handler, clientOf(run)).start();
  }

  async #sendPrograms(run: readonly Waiter[]): Promise<void> {
    const scope = { ...this.#server.scope, client: clientOf(run.slice(0, 1)) };
    const batches = run.map(({ program }) => program!.batch);
    this.#openRequests++;
    try {
      const timeoutMsMax = this.#server.host.requestTimeoutMsMax;
      const { results, receipt } = await sendPrograms(
        scope,
        run[0]!.request,
        batches,
        timeoutMsMax,
      );
      this.#putBack(run, results.length);
      for (const [at, result] of results.entries()) {
        const { receipts } = run[at]!.member.session;
        receipts.last = receipt;
        for (const key of result.writtenKeys) receipts.addWrite(receipt, key);
        (end(run[at]!) as Receiver<ProgramResult>).onResult(result);
      }
    } catch (error) {
      // Rule R7: Only after a failure that rules out any effect are the programs sent in smaller
      // runs, until the one at fault is alone.
      this.#fail(run, run.length > 1 && isProgramFault(error) ? [] : run, error);
      // The connection may now close, and cancel its programs before the next run takes them.
      if (GrammeError.is(error, "OUTCOME_UNKNOWN")) await nextTurn();
    }
    this.#onRequestEnded();
  }

  /** Fails the `affected` commands of a run, and returns the others to the queue. */
  #fail(run: readonly Waiter[], affected: readonly Waiter[], error: unknown): void {
    const failed = new Set(affected);
    if (GrammeError.is(error, "OUTCOME_UNKNOWN")) {
      const writers = new Set<Member>();
      for (const waiter of affected.toReversed()) {
        if (waiter.retriesLeft === 0) writers.add(waiter.member);
        // Rule R11: A repeated read must not see a write that its connection has sent after it.
        if (writers.has(waiter.member)) continue;
        waiter.retriesLeft--;
        failed.delete(waiter);
      }
    }
    const ended = affected.filter((waiter) => failed.has(waiter));
    this.#putBack([...ended, ...run.filter((waiter) => !failed.has(waiter))], ended.length);
    for (const waiter of ended) fail(waiter, error);
  }

  #take(count: number): readonly Waiter[] {
    const waiters = this.#waiters;
    if (count < waiters.length) return waiters.splice(0, count);
    this.#waiters = [];
    return waiters;
  }

  /** Returns the commands of a run from `count` on to the front of the queue. */
  #putBack(run: readonly Waiter[], count: number): void {
    const reached = count < run.length ? 2 * count : 2 * Math.max(count, this.#lengthMax);
    this.#lengthMax = Math.max(1, Math.min(reached, RUN_COMMANDS_MAX));
    // Rule R10: These commands are older than all that have arrived since the run was sent.
    if (count < run.length) this.#waiters.unshift(...run.slice(count));
  }
}

/** Counts a command as ended, and returns the receiver of its result. */
function end({ member, receiver }: Waiter): Waiter["receiver"] {
  assert(member.open > 0, "a command has ended twice");
  if (--member.open === 0 && !member.isCut) member.leave();
  return receiver;
}

function fail(waiter: Waiter, error: unknown): void {
  end(waiter).reject(error);
}

/** A run has one call ID, which is bound to a token, and one set of options. */
function mayShareRuns(one: RunsSession, other: RunsSession): boolean {
  return (
    one === other || (one.options === other.options && one.client.token === other.client.token)
  );
}

function clientOf(run: readonly Waiter[]): RunClient {
  const senderOf = ({ member, command }: Waiter): RequestClient => {
    const { protocol, address, token, name } = member.session.client;
    return { protocol, address, token, name, command };
  };
  const { protocol, address, token, name, command } = senderOf(run[0]!);
  return { protocol, address, token, name, command, senderOfLater: (at) => senderOf(run[at + 1]!) };
}

function sameOutcome(done: SuccessOutcome): SuccessOutcome {
  return done;
}

/** Returns the commands that fail with the request of their run. The others have not been tried. */
function failedBy(error: unknown, run: readonly Waiter[]): readonly Waiter[] {
  const code = GrammeError.is(error) ? error.code : undefined;
  // Rule R7: Any command of a run with an unknown outcome may have acted.
  if (code === "OUTCOME_UNKNOWN" || code === "QUORUM_NOT_MET") return run;
  if (code !== "OVERLOADED" && code !== "UNAVAILABLE") return run.slice(0, 1);
  // The call has been retried for seconds, which must not be repeated for each command. A node that
  // refuses to add data still serves reads and deletes.
  return mayAddData(run[0]!) ? run.filter(mayAddData) : run;
}

function mayAddData({ request: { operation } }: Waiter): boolean {
  return operation !== "delete" && !isReadOnly(operation);
}

/** Returns the first commands of one bucket, which are either all programs or none. */
function alikeOf(waiters: readonly Waiter[], lengthMax: number): readonly Waiter[] {
  const { request, program, member } = waiters[0]!;
  const keyspace = keyspaceOf(request.key);
  let count = 1;
  for (; count < Math.min(waiters.length, lengthMax); count++) {
    const next = waiters[count]!;
    const isAlike = (next.program === undefined) === (program === undefined);
    // Rule R6: The commands of a run share the bucket, the token and the options of the first one.
    if (!isAlike || !next.request.key.startsWith(keyspace)) break;
    if (!mayShareRuns(member.session, next.member.session)) break;
  }
  return count === waiters.length ? waiters : waiters.slice(0, count);
}

function commandsThatFit(waiters: readonly Waiter[]): number {
  const first = waiters[0]!.request;
  let [count, bytes] = [1, waiters.length > 1 ? commandBytes(first) : 0];
  for (; count < waiters.length; count++) {
    const { request } = waiters[count]!;
    if (!mayFollow(first, request) || (bytes += commandBytes(request)) > RUN_BYTES_MAX) break;
  }
  return count;
}

function commandsOfDistinctSlots(waiters: readonly Waiter[]): number {
  if (waiters.length === 1) return 1;
  const isWritten = new Map<number, boolean>();
  const count = waiters.findIndex(({ request: { key, operation } }) => {
    const [slot, writes] = [slotOf(key), !isReadOnly(operation)];
    const wasWritten = isWritten.get(slot);
    isWritten.set(slot, writes);
    // Rule R12: Concurrent requests may overtake each other, which matters unless both only read.
    return wasWritten !== undefined && (wasWritten || writes);
  });
  return count < 0 ? waiters.length : count;
}
