/**
 * Sends the calls that a store makes in one turn as runs (`core/protocol/run.ts`).
 *
 *     put a, get b, put c ──▶ one request for each partition ──▶ an outcome for each call
 *
 * The calls of a partition leave in their order. A run is only ever resent, and never retried.
 * After any failure that rules out an effect, each call goes alone and has its own retries. So does
 * a call that its run has not reached.
 */
import { type Key, keyspaceOf } from "../../core/model/ring/key.ts";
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
import type { CallFailure } from "../../core/retry/call-outcome.ts";
import { throwLater } from "../../net/tcp/throw-later.ts";
import { Call, type CallScope, type RunMember, type SuccessOutcome } from "./call.ts";
import type { CallQueue } from "./call-queue.ts";

/** `queueMicrotask` takes several times as long as a reaction to this. */
const SETTLED = Promise.resolve();

export class CallRuns {
  readonly #queue: CallQueue;
  /** The members of a run have their places in the queue, so the run itself needs none. */
  readonly #scope: CallScope;
  /** The runs that have not been sent, by partition. A `Map` would cost more than a call does. */
  readonly #open: (OpenRun | undefined)[] = [];
  readonly #partitions: number[] = [];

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

  /** `isSpecial` is true for a call that must see its own attempts, such as one with a signal. */
  add(call: RunMember, isSpecial: boolean): void {
    const { request } = call;
    // A program that awaits each call must not wait for others.
    const layout = this.#queue.running > 1 ? this.#scope.backend.layout?.() : undefined;
    if (layout?.catalogue.rulesOf(request.key).isLinearizable !== true) return call.sendAlone();
    const partition = layout.partitioner.of(request.key);
    const mayShare = !isSpecial && isPlain(request);
    while (this.#open.length <= partition) this.#open.push(undefined);
    if (mayShare && this.#open[partition]?.tryAdd(call) === true) return;
    this.#sendOpen(partition);
    if (!mayShare) return call.sendAlone();
    if (this.#partitions.push(partition) === 1) void SETTLED.then(this.#flush);
    this.#open[partition] = new OpenRun(call);
  }

  readonly #flush = (): void => {
    for (const partition of this.#partitions.splice(0)) this.#sendOpen(partition);
  };

  #sendOpen(partition: number): void {
    const open = this.#open[partition];
    this.#open[partition] = undefined;
    if (open !== undefined) this.#send(open.calls);
  }

  #send(calls: readonly RunMember[]): void {
    const [first] = calls;
    if (calls.length === 1) return first!.sendAlone();
    const later = calls.slice(1).map(({ request }) => request);
    const handler = {
      read: (done: SuccessOutcome) => done,
      resolve: (done: SuccessOutcome) => deliver(calls, done),
      reject: throwLater,
      onRunFailed: (failure: CallFailure) => {
        for (const call of calls) {
          const isWrite = !isReadOnly(call.request.operation);
          if (isWrite && failure.code === "OUTCOME_UNKNOWN") call.fail(failure);
          else call.sendAlone();
        }
      },
    };
    new Call(this.#scope, runOf(first!.request, later), {}, handler).start(true);
  }
}

class OpenRun {
  readonly calls: RunMember[];
  #keys: Set<Key> | undefined = undefined;
  #bytes: number;
  #repeatsKey = false;
  #hasToken: boolean;

  constructor(first: RunMember) {
    this.calls = [first];
    this.#bytes = commandBytes(first.request);
    this.#hasToken = returnsToken(first.request);
  }

  tryAdd(call: RunMember): boolean {
    const [first, { request }] = [this.calls[0]!.request, call];
    const bytes = this.#bytes + commandBytes(request);
    if (this.calls.length === RUN_COMMANDS_MAX || bytes > RUN_BYTES_MAX) return false;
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

function deliver(calls: readonly RunMember[], done: SuccessOutcome): void {
  const later = laterOutcomesOf(done);
  // A receipt counts the values of its own key.
  const receipts = [0, 1].map((siblings) => ({ ...done.receipt, siblings }));
  calls[0]!.complete(done);
  for (let at = 1; at < calls.length; at++) {
    const [call, outcome] = [calls[at]!, later[at - 1]];
    if (outcome === undefined) call.sendAlone();
    else if (outcome.kind === "failed") call.fail(outcome);
    else {
      const hasValue = outcome.kind !== "not-found" && outcome.kind !== "deleted";
      call.complete({ ...outcome, receipt: receipts[Number(hasValue)]! });
    }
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
  return operation !== "query" && operation !== "mutate";
}
