/**
 * Sends the requests of all simulated clients and records their outcomes in the history.
 *
 *     open ──reply──▶ ok · fail · info
 *       ├──no node up──▶ fail          ├──node stopped──▶ info (fail for a get)
 *       └──timeout──▶ info (fail for a get); the node must still reply
 *
 * `info` is final: the write may take effect at any later time. A get has no effect, so a get
 * without a response has failed. Requests and replies between a client and its node take no time.
 * This keeps the intervals in the history as short as possible, which makes ordering checks as
 * strict as possible.
 *
 * Retries follow the client library's policy and go to the first replica that is up. All attempts
 * form one operation.
 */
import { isOverload } from "../../core/retry/throttle.ts";
import { assert } from "../../core/base/assert.ts";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { Random } from "../../core/base/random.ts";
import type { SipKey } from "../../core/base/hashes/siphash.ts";
import { toBinary, utf8Decode, utf8Encode } from "../../core/base/utf8.ts";
import { bucketOf, type Key, keyOf } from "../../core/model/keys/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { type Tuple, tupleKeyOf } from "../../core/model/keys/tuple.ts";
import type { CommandCall } from "../../core/commands/command.ts";
import type { RangeQuery } from "../../core/protocol/range.ts";
import { type AtomicItem, decodeAtomicResults } from "../../core/protocol/atomic-batch.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import { newCallId } from "../../core/protocol/call-id.ts";
import type { NodeConfig } from "../../core/protocol/config.ts";
import type { Outcome } from "../../core/protocol/outcomes.ts";
import type { SimulatedBucket } from "./settings.ts";
import {
  type ClientRequest,
  type Level,
  type OperationKind,
  clientRequest,
  isReadOnly,
  takesCallId,
  withCallId,
  withEnvelope,
} from "../../core/protocol/requests.ts";
import {
  type CallFailure,
  type CallOutcome,
  asConnectionLoss,
  lostResponse,
  unavailable,
} from "../../core/retry/call-outcome.ts";
import { type ClientState, ClientOperation, type UpdateRequest } from "./client-operation.ts";
import { isCommandKey, SECOND_BUCKET, THIRD_BUCKET } from "./commands.ts";
import { type OperationStatus, RecordedEntry } from "./history.ts";
import type { Recorder } from "./recorder.ts";
import type { Scheduler } from "./scheduler.ts";
import type { SimulatedHost } from "./simulated-host.ts";

/** The options of a simulated client operation. */
export interface OperationOptions {
  /**
   * The node to send the request to. Defaults to the client's node, or a random node that is up.
   */
  readonly node?: string;
  /** A context that an earlier operation on this key returned. */
  readonly context?: Uint8Array;
  /** The bucket of the key. Defaults to `default`. */
  readonly bucket?: SimulatedBucket;
  /** The read quorum. Defaults to the node's setting. */
  readonly r?: Level;
  /** The write quorum. Defaults to the node's setting. */
  readonly w?: Level;
  /** Whether the operation uses session consistency. */
  readonly session?: boolean;
  /** Lets the leader answer a get without a confirmation. The history leaves such a get out. */
  readonly isUnconfirmed?: boolean;
  /** The TTL of a put, in milliseconds. */
  readonly ttlMs?: number;
  /** The timeout for the whole operation, including retries. */
  readonly timeoutMs?: number;
  /** The maximum number of retries after retryable failures. Defaults to 0. */
  readonly retries?: number;
  /** Disables throttling of overloaded nodes for the whole client. Liveness probes use this. */
  readonly bypassThrottle?: boolean;
}

/** One item of an atomic batch. */
export interface BatchInput extends Pick<OperationOptions, "context" | "ttlMs"> {
  /** A tuple key, written as a JSON array. */
  readonly key: string;
  /** Undefined for a delete. */
  readonly value: string | undefined;
}

/** Performs whole calls, with their routing and retries, as the real client library does. */
export interface Caller {
  call(request: ClientRequest, onDone: (outcome: CallOutcome) => void): void;
}

export interface ClientsDeps {
  readonly scheduler: Scheduler;
  readonly recorder: Recorder;
  readonly random: Random;
  readonly hosts: readonly SimulatedHost[];
  readonly config: NodeConfig;
  readonly layout: () => Layout;
  readonly regionOf: (node: NodeId) => string;
  readonly secret: SipKey;
}

/** An attempt in flight. It stays pending after a client timeout, until the node replies. */
interface PendingRequest {
  readonly operation: ClientOperation;
  readonly host: SimulatedHost;
  isDone: boolean;
}

/** Returns the key with this name in the bucket. A JSON array names a tuple key. */
export function keyIn(bucket: SimulatedBucket, text: string): Key {
  const own = isCommandKey(text) && text.includes(THIRD_BUCKET) ? THIRD_BUCKET : bucket;
  if (!text.startsWith("[")) return keyOf(own, toBinary(text));
  const isSecond = isCommandKey(text) && text.includes(SECOND_BUCKET);
  return tupleKeyOf(isSecond ? SECOND_BUCKET : own, JSON.parse(text) as Tuple);
}

/** A client gives up this long after the node's own timeout. */
const TIMEOUT_GRACE_MS = 250;

export class Clients {
  /** In order of first use. */
  readonly keys: Key[] = [];
  readonly #usedKeys: Set<Key> = new Set();
  readonly #deps: ClientsDeps;
  readonly #keys: Map<SimulatedBucket, Map<string, Key>> = new Map();
  readonly #hosts: ReadonlyMap<string, SimulatedHost>;
  /** Draws retry backoff and throttling decisions. */
  readonly #backoffRandom: Random;
  readonly #pending: Map<number, PendingRequest> = new Map();
  /** The callbacks of the requests that `serve` has passed to a node. */
  readonly #served: Map<number, (outcome: Outcome) => void> = new Map();
  #lastId = 0;
  #callCount = 0;

  constructor(deps: ClientsDeps) {
    this.#deps = deps;
    this.#backoffRandom = deps.random.fork("waits");
    this.#hosts = new Map(deps.hosts.map((host) => [host.id, host]));
  }

  start(
    client: ClientState,
    operation: OperationKind,
    input: {
      readonly key: string;
      /** The text of a put, or the body of a request. */
      readonly value: string | CommandCall | RangeQuery | undefined;
      readonly options: OperationOptions;
      readonly update?: UpdateRequest;
    },
  ): ClientOperation {
    const { value, update } = input;
    const options = withoutLevels(input.options);
    const { context = EMPTY_BYTES, timeoutMs = 0, retries = 0, isUnconfirmed = false } = options;
    const host = this.#hostFor(options.node);
    const key = this.#key(options.bucket ?? "default", input.key);
    const [text, body] = typeof value === "string" ? [value, undefined] : [undefined, value];
    const bytes = text === undefined ? EMPTY_BYTES : utf8Encode(text);
    const entry = this.#entry(client.name, operation, key, { host, value: text, options });
    const { r, w, session, ttlMs } = entry;
    const fields = { operation, key, context, r, w, session, ttlMs, timeoutMs, isUnconfirmed };
    const request = clientRequest(
      update === undefined
        ? { ...fields, value: bytes, body }
        : { ...fields, operation: "batch", body: update.batch, context: EMPTY_BYTES },
    );
    const first = this.#identified(request, host);
    const started = new ClientOperation(client, entry, first, retries);
    if (request.operation === "range") entry.range = request.body;
    entry.expectedValues = update?.expectedValues;
    entry.isUnconfirmed = isUnconfirmed;
    this.#deps.recorder.invoke(entry);
    this.#attempt(started, host, first);
    return started;
  }

  /** The history records each item as a put or delete, so that all checkers apply. */
  startBatch(
    client: ClientState,
    writes: readonly BatchInput[],
    options: OperationOptions,
  ): ClientOperation {
    const { bucket = "default", timeoutMs = 0, retries = 0 } = options;
    const host = this.#hostFor(options.node);
    const items = writes.map(({ key, value, context = EMPTY_BYTES, ttlMs = 0 }): AtomicItem => {
      const operation = value === undefined ? "delete" : "put";
      return {
        operation,
        key: this.#key(bucket, key),
        value: utf8Encode(value ?? ""),
        context,
        ttlMs,
      };
    });
    const { key } = items[0]!;
    const entry = this.#entry(client.name, "batch", key, { host, value: undefined, options });
    const batch: RecordedEntry[] = [];
    for (const [index, item] of items.entries()) {
      const { context, ttlMs } = item;
      const input = { host, value: writes[index]!.value, options: { ...options, context, ttlMs } };
      const recorded = this.#entry(client.name, item.operation, item.key, input);
      recorded.attempts = entry.attempts;
      recorded.batch = batch;
      batch.push(recorded);
      this.#deps.recorder.invoke(recorded);
    }
    entry.batch = batch;
    const { r, w, session } = entry;
    const request = clientRequest({
      operation: "batch",
      key,
      body: { checks: [], items },
      r,
      w,
      session,
      timeoutMs,
    });
    const first = this.#identified(request, host);
    const started = new ClientOperation(client, entry, first, retries);
    this.#attempt(started, host, first);
    return started;
  }

  /** Sends a request that is already built. With a `caller`, the history has no attempts for it. */
  send(
    client: ClientState,
    request: ClientRequest,
    node: string,
    retries: number | undefined,
    caller?: Caller,
  ): ClientOperation {
    const { operation, key, r, w, session, ttlMs } = request;
    const named = bucketOf(key);
    const isFurther = named === SECOND_BUCKET || named === THIRD_BUCKET;
    const bucket = (isFurther ? "linearizable" : named) as SimulatedBucket;
    const host = this.#hostFor(node);
    const options = { bucket, r, w, session, ttlMs };
    const entry = this.#entry(client.name, operation, key, { host, value: undefined, options });
    entry.isUnconfirmed = request.isUnconfirmed;
    for (const each of [request, ...request.later]) this.#addKey(each.key);
    const first = this.#identified(request, host);
    // Only the caller may replace an ID of its own.
    const repeated = request.call === undefined ? first : { ...request, call: undefined };
    const started = new ClientOperation(client, entry, repeated, retries);
    this.#deps.recorder.invoke(entry);
    if (caller === undefined) this.#attempt(started, host, first);
    else caller.call(request, (outcome) => this.#finish(started, outcome));
    return started;
  }

  /** Passes one attempt of a `Caller` to a node. A node that stops does not reply. */
  serve(host: SimulatedHost, request: ClientRequest, reply: (outcome: Outcome) => void): void {
    const id = ++this.#lastId;
    this.#served.set(id, reply);
    host.request(withEnvelope(request, { ...request, id }));
  }

  onReply(host: SimulatedHost, id: number, outcome: Outcome): void {
    this.#deps.recorder.trace.outcome(outcome);
    const reply = this.#served.get(id);
    if (this.#served.delete(id)) return reply!(outcome);
    const pending = this.#pending.get(id);
    assert(
      pending?.host === host,
      "{} replied to request {}, which is not pending on that node",
      host.id,
      id,
    );
    this.#pending.delete(id);
    if (pending.isDone) return;
    pending.isDone = true;
    const { throttle } = pending.operation.client;
    if (isOverload(outcome)) throttle?.onRejected();
    else throttle?.onAccepted();
    this.#onOutcome(pending.operation, outcome);
  }

  /** Abandons the requests that were pending on a node that has stopped. */
  onStopped(host: SimulatedHost): void {
    for (const [id, pending] of this.#pending) {
      if (pending.host !== host) continue;
      this.#pending.delete(id);
      this.#abandon(pending, asConnectionLoss(noResponseFailure(pending, "the node stopped")));
    }
  }

  /** Operations whose node has not replied, including those that timed out on the client. */
  get pending(): readonly ClientOperation[] {
    return [...this.#pending.values()].map(({ operation }) => operation);
  }

  /** A client has the clock of the node that it sends to. */
  #identified(request: ClientRequest, host: SimulatedHost | undefined): ClientRequest {
    const { layout } = this.#deps;
    if (request.call !== undefined || !takesCallId(request, layout().catalogue)) return request;
    return withCallId(request, newCallId(host?.clockMs ?? 0, this.#nextNonce()));
  }

  #nextNonce(): number {
    return ++this.#callCount * Number.EPSILON;
  }

  #attempt(
    operation: ClientOperation,
    host: SimulatedHost | undefined,
    request: ClientRequest,
  ): void {
    const { recorder, scheduler, config } = this.#deps;
    const { entry } = operation;
    const node = host?.id ?? entry.node;
    entry.attempts.push({
      node,
      at: scheduler.now,
      failure: undefined,
      ...(request.call?.isResent && { isResent: true }),
    });
    recorder.trace.word(entry.sequence);
    if (host === undefined || !host.isUp) {
      return this.#onOutcome(operation, unavailable(`${node} is down`));
    }
    const { throttle } = operation.client;
    const rejection = throttle?.rejection(scheduler.now, () => this.#backoffRandom.fraction());
    if (rejection !== undefined) return this.#onOutcome(operation, rejection);
    const id = ++this.#lastId;
    const pending = { operation, host, isDone: false };
    this.#pending.set(id, pending);
    const { timeoutMs, forwarded } = request;
    host.request(withEnvelope(request, { id, timeoutMs, wallMs: 0, forwarded }));
    if (pending.isDone) return;
    const clientTimeoutMs =
      (timeoutMs === 0 ? config.requestTimeoutMs : timeoutMs) + TIMEOUT_GRACE_MS;
    scheduler.schedule(clientTimeoutMs, () =>
      this.#abandon(pending, noResponseFailure(pending, "the request timed out")),
    );
  }

  #abandon(pending: PendingRequest, failure: CallFailure): void {
    if (pending.isDone) return;
    pending.isDone = true;
    this.#onOutcome(pending.operation, failure);
  }

  #onOutcome(operation: ClientOperation, outcome: CallOutcome): void {
    if (outcome.kind === "result" && operation.entry.expectedValues !== undefined) {
      return this.#finish(operation, outcomeOfItem(outcome, operation.entry, 0));
    }
    if (outcome.kind !== "failed") return this.#finish(operation, outcome);
    const { client, entry, retries } = operation;
    const last = entry.attempts.at(-1)!;
    last.failure = outcome.code;
    if (outcome.isConnectionLoss === true) last.wasDisconnected = true;
    const waitMs = retries.waitMsAfter(
      outcome,
      this.#deps.scheduler.now,
      this.#backoffRandom.fraction(),
    );
    if (waitMs === undefined || client.isClosed) return this.#finish(operation, retries.failure);
    this.#deps.scheduler.schedule(waitMs, () => this.#retry(operation));
  }

  #retry(operation: ClientOperation): void {
    const { client, entry, retries } = operation;
    const host = this.#preferredCoordinator(entry, retries.failure);
    const request = retries.next(this.#deps.scheduler.now, host?.clockMs ?? 0, this.#nextNonce());
    if (request === undefined || client.isClosed) return this.#finish(operation, retries.failure);
    this.#attempt(operation, host, request);
  }

  #finish(operation: ClientOperation, outcome: CallOutcome): void {
    const { entry } = operation;
    operation.outcome = outcome;
    this.#complete(entry, outcome);
    if (entry.batch === undefined) this.#deps.recorder.reply(entry, outcome);
    for (const [index, item] of entry.batch?.entries() ?? []) {
      const itemOutcome = outcomeOfItem(outcome, item, index);
      this.#complete(item, itemOutcome);
      this.#deps.recorder.reply(item, itemOutcome);
    }
    operation.onDone?.();
  }

  #complete(entry: RecordedEntry, outcome: CallOutcome): void {
    this.#recordOutcome(entry, outcome);
    entry.completedAt = this.#deps.scheduler.now;
    entry.status = statusOf(outcome);
  }

  #recordOutcome(entry: RecordedEntry, outcome: CallOutcome): void {
    entry.sealed = outcome.context;
    if (outcome.kind === "failed") {
      entry.code = outcome.code;
      return;
    }
    entry.receipt = outcome.receipt;
    if (outcome.kind === "not-found") entry.returned = [];
    if (outcome.kind !== "found") return;
    entry.returned = outcome.siblings.map(({ value }) => utf8Decode(value) ?? "(not text)");
  }

  #entry(
    client: string,
    operation: OperationKind,
    key: Key,
    input: {
      readonly host: SimulatedHost | undefined;
      readonly value: string | undefined;
      readonly options: OperationOptions;
    },
  ): RecordedEntry {
    const { recorder, scheduler, hosts, secret } = this.#deps;
    const { host, value, options } = input;
    return new RecordedEntry(secret, {
      client,
      sequence: recorder.history.length,
      node: (host ?? hosts[0]!).id,
      region: this.#deps.regionOf((host ?? hosts[0]!).id),
      operation,
      key,
      bucket: options.bucket ?? "default",
      r: options.r ?? "default",
      w: options.w ?? "default",
      session: options.session ?? false,
      ttlMs: options.ttlMs ?? 0,
      value,
      inputContext: options.context,
      invokedAt: scheduler.now,
    });
  }

  /** Returns the key, creating and validating it on first use. */
  #key(bucket: SimulatedBucket, text: string): Key {
    let keys = this.#keys.get(bucket);
    if (keys === undefined) {
      keys = new Map();
      this.#keys.set(bucket, keys);
    }
    let key = keys.get(text);
    if (key === undefined) {
      key = keyIn(bucket, text);
      keys.set(text, key);
      this.#addKey(key);
    }
    return key;
  }

  #addKey(key: Key): void {
    if (!this.#usedKeys.has(key)) this.keys.push(key);
    this.#usedKeys.add(key);
  }

  /**
   * Routes like the client library: to the first replica that is up, or else to any node that is
   * up. A client stays in its region. A linearizable or resent request leaves its last node.
   */
  #preferredCoordinator(
    { key, region, bucket, attempts }: RecordedEntry,
    { code }: CallFailure,
  ): SimulatedHost | undefined {
    const { hosts, layout, regionOf } = this.#deps;
    const isUsable = ({ id, isUp }: SimulatedHost): boolean => isUp && regionOf(id) === region;
    const last = attempts.at(-1)!;
    if (last.failure === "STALE_CALL") return this.#hosts.get(last.node);
    const avoided = bucket === "linearizable" || code === "OUTCOME_UNKNOWN" ? last.node : undefined;
    const owners = layout()
      .ownersOf(key)
      .filter((owner) => isUsable(this.#hosts.get(owner)!));
    const coordinator = owners.find((owner) => owner !== avoided) ?? owners[0];
    return coordinator === undefined ? hosts.find(isUsable) : this.#hosts.get(coordinator);
  }

  #hostFor(name: string | undefined): SimulatedHost | undefined {
    const { hosts, random } = this.#deps;
    if (name === undefined) {
      const up = hosts.filter((host) => host.isUp);
      return up.length === 0 ? undefined : random.pick(up);
    }
    const host = this.#hosts.get(name);
    assert(host !== undefined, "there is no node {}", name);
    return host;
  }
}

/** Probes and readers send the same options in every bucket. */
function withoutLevels(options: OperationOptions): OperationOptions {
  const { r: _r, w: _w, session: _session, context: _context, ...others } = options;
  return options.bucket === "linearizable" ? others : options;
}

function outcomeOfItem(outcome: CallOutcome, item: RecordedEntry, index: number): CallOutcome {
  if (outcome.kind !== "result") return outcome;
  const { existed, context } = decodeAtomicResults(outcome.result)![index]!;
  const { receipt } = outcome;
  return item.operation === "put"
    ? { kind: "stored", context, receipt }
    : { kind: "deleted", existed, context, receipt };
}

function noResponseFailure({ operation }: PendingRequest, detail: string): CallFailure {
  return lostResponse(isReadOnly(operation.entry.operation), detail);
}

/** `OUTCOME_UNKNOWN` is the only failure after which the write may have taken effect. */
function statusOf(outcome: CallOutcome): OperationStatus {
  if (outcome.kind !== "failed") return "ok";
  return outcome.code === "OUTCOME_UNKNOWN" ? "info" : "fail";
}
