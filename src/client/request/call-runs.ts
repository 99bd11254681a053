/**
 * Sends the calls that a store makes in one turn as runs (`core/protocol/run.ts`).
 *
 *     put a, get b, put c ──▶ one request for each partition ──▶ an outcome for each call
 *
 * While the outcome of a run is unknown, the run is sent again with the same call ID. After a
 * failure that rules out any effect, each call is sent as a request of its own, with its own
 * retries. So is a call that the leader has not reached. A later call of the same key could
 * overtake such a call, so it waits until the run has ended. No call acts twice, because a write
 * leaves its run only if it has had no effect there. See docs/internals/safety-rules.md.
 */
import { assert } from "../../core/base/assert.ts";
import { type Key, keyspaceOf } from "../../core/model/keys/key.ts";
import { type ClientRequest, isReadOnly } from "../../core/protocol/requests.ts";
import {
  commandBytes,
  isKeyCommand,
  laterOutcomesOf,
  mayFollow,
  RUN_BYTES_MAX,
  RUN_COMMANDS_MAX,
  runOf,
} from "../../core/protocol/run.ts";
import { type CallFailure, lostResponse } from "../../core/retry/call-outcome.ts";
import { throwLater } from "../../net/tcp/throw-later.ts";
import { Call, type CallScope, type RunMember, type SuccessOutcome } from "./call.ts";
import type { CallQueue } from "./call-queue.ts";

/** A `then` on this promise starts a microtask without the overhead of `queueMicrotask`. */
const SETTLED = Promise.resolve();
/** A run must not join the trace of the call that happens to send it. */
const UNTRACED = { traceparent: "" };

interface PartitionRuns {
  /** The run that still takes calls. */
  open: Run | undefined;
  /** The runs of several calls that are in flight, oldest first. */
  readonly sent: Run[];
}

export class CallRuns {
  readonly #queue: CallQueue;
  /** The members of a run have their places in the queue, so the run itself needs none. */
  readonly #scope: CallScope;
  /** The index is the partition. */
  readonly #partitions: (PartitionRuns | undefined)[] = [];
  /** The partitions whose open runs are sent in the next microtask. */
  readonly #due: PartitionRuns[] = [];

  constructor({ backend, retryBudget }: CallScope, queue: CallQueue) {
    this.#queue = queue;
    this.#scope = {
      backend,
      retryBudget,
      get isClosed() {
        return queue.isClosed;
      },
    };
  }

  get hasUnsent(): boolean {
    return this.#due.length > 0;
  }

  /** `isSpecial` is true for a call that needs a request of its own, such as one with a signal. */
  add(call: RunMember, isSpecial: boolean): void {
    const { request } = call;
    // A program that awaits each call must not wait for others.
    const layout = this.#queue.running > 1 ? this.#scope.backend.layout?.() : undefined;
    if (layout?.catalogue.rulesOf(request.key).isLinearizable !== true) return call.sendAlone();
    const partition = layout.partitioner.of(request.key);
    const mayShare = !isSpecial && isPlain(request);
    while (this.#partitions.length <= partition) this.#partitions.push(undefined);
    const runs = (this.#partitions[partition] ??= { open: undefined, sent: [] });
    if (mayShare && (tryHold(runs, call) || runs.open?.tryAdd(call) === true)) return;
    this.#sendOpen(runs);
    if (!mayShare) return call.sendAlone();
    if (tryHold(runs, call)) return;
    if (this.#due.push(runs) === 1) void SETTLED.then(this.#flush);
    runs.open = new Run(call);
  }

  readonly #flush = (): void => {
    for (const runs of this.#due.splice(0)) this.#sendOpen(runs);
  };

  #sendOpen(runs: PartitionRuns): void {
    const { open } = runs;
    runs.open = undefined;
    if (open?.calls.length === 1) open.calls[0]!.sendAlone();
    else if (open !== undefined) this.#send(open, runs.sent);
  }

  #send(run: Run, sent: Run[]): void {
    const { calls } = run;
    const end = (settle: () => void): void => {
      assert(sent.includes(run), "a run has ended twice");
      sent.splice(sent.indexOf(run), 1);
      settle();
      for (const call of run.held) this.add(call, false);
    };
    const handler = {
      read: (done: SuccessOutcome) => done,
      resolve: (done: SuccessOutcome) => end(() => deliver(calls, done)),
      reject: throwLater,
      onRunFailed: (failure: CallFailure) => end(() => giveUp(calls, failure)),
    };
    const [first, ...later] = calls.map(({ request }) => request);
    sent.push(run);
    new Call(this.#scope, runOf(first!, later), UNTRACED, handler).start(true);
  }
}

class Run {
  readonly calls: RunMember[];
  /** The later calls that wait for the end of this run. */
  readonly held: RunMember[] = [];
  #keys: Set<Key> | undefined = undefined;
  #bytes: number;
  #repeatsKey = false;
  #hasToken: boolean;

  constructor(first: RunMember) {
    this.calls = [first];
    this.#bytes = commandBytes(first.request);
    this.#hasToken = returnsToken(first.request);
  }

  tryHold(call: RunMember): boolean {
    const { key, operation } = call.request;
    if (this.#keys?.has(key) !== true) return false;
    const areReads = isReadOnly(operation) && isReadOnly(this.calls[0]!.request.operation);
    // Rule R8: Only a read may pass a run of reads, and only if no other call waits for that run.
    if (areReads && this.held.length === 0) return false;
    this.held.push(call);
    return true;
  }

  tryAdd(call: RunMember): boolean {
    const [first, { request }] = [this.calls[0]!.request, call];
    const bytes = this.#bytes + commandBytes(request);
    if (this.calls.length === RUN_COMMANDS_MAX || bytes > RUN_BYTES_MAX) return false;
    // Rule R6: A run has one bucket, and has no call ID if it starts with a read.
    if (!mayFollow(first, request) || !request.key.startsWith(keyspaceOf(first.key))) return false;
    const keys = (this.#keys ??= new Set([first.key]));
    const repeatsKey = this.#repeatsKey || keys.has(request.key);
    const hasToken = this.#hasToken || returnsToken(request);
    // Rule L20: A run has one fencing token, which cannot stand for two states of a key.
    if (repeatsKey && hasToken && !isReadOnly(first.operation)) return false;
    keys.add(request.key);
    this.calls.push(call);
    this.#bytes = bytes;
    this.#repeatsKey = repeatsKey;
    this.#hasToken = hasToken;
    return true;
  }
}

function tryHold({ sent }: PartitionRuns, call: RunMember): boolean {
  for (const run of sent) if (run.tryHold(call)) return true;
  return false;
}

function deliver(calls: readonly RunMember[], done: SuccessOutcome): void {
  const later = laterOutcomesOf(done);
  // A receipt counts the values of its own key.
  const receipts = [0, 1].map((siblings) => ({ ...done.receipt, siblings }));
  calls[0]!.complete(done);
  for (let at = 1; at < calls.length; at++) {
    const [call, outcome] = [calls[at]!, later[at - 1]];
    // Rule R5: The calls with an outcome have run, and the others have had no effect.
    if (outcome === undefined) call.sendAlone();
    else if (outcome.kind === "failed") call.fail(outcome);
    else {
      const hasValue = outcome.kind !== "not-found" && outcome.kind !== "deleted";
      call.complete({ ...outcome, receipt: receipts[Number(hasValue)]! });
    }
  }
}

function giveUp(calls: readonly RunMember[], failure: CallFailure): void {
  for (const call of calls) {
    // Rule R7: Any write of a run with an unknown outcome may have acted.
    if (failure.code !== "OUTCOME_UNKNOWN") call.sendAlone();
    else if (!isReadOnly(call.request.operation)) call.fail(failure);
    // Unless the failure is settled, the resends have used up the time of the calls.
    else if (failure.isSettled === true) call.sendAlone();
    else call.fail(lostResponse(true, failure.detail));
  }
}

/** The commands of a run share these fields. */
function isPlain(request: ClientRequest): boolean {
  const { r, w, pr, pw, session, timeoutMs, traceparent, operation, ttlMs } = request;
  if (r !== "default" || w !== "default" || pr !== "default" || pw !== "default") return false;
  if (session || timeoutMs !== 0 || traceparent !== "") return false;
  return isKeyCommand(request) && (ttlMs === 0 || operation === "put");
}

function returnsToken({ operation }: ClientRequest): boolean {
  return operation !== "mutate";
}
