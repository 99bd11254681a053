/**
 * The clients of a run: what they ask, of which node, and what came of it.
 *
 *     open ──reply──▶ ok · fail · info
 *       ├──no node up──▶ fail          ├──node died──▶ info, a get: fail
 *       └──no reply for long──▶ info, a get: fail; the node still owes the reply
 *
 * `info` is for ever: the write may surface at any time. A get has no effect, so one without an
 * answer has failed. A client sits beside its node: its requests and replies take no time, which
 * makes every interval of the history as short, and every rule about what comes before what as
 * strict, as it can be.
 *
 * A client that may ask again does so as the client library would: by the same rule, and then of
 * the first owner that is up. All its tries are one operation.
 */
import { assert } from "../../core/base/assert.ts";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { Random } from "../../core/base/random.ts";
import type { SipKey } from "../../core/base/siphash.ts";
import { toBinary, utf8Decode, utf8Encode } from "../../core/base/utf8.ts";
import { type Key, keyOf } from "../../core/model/ring/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { encodeCasOptions, decodeVersion } from "../../core/protocol/cas-options.ts";
import type { NodeConfig } from "../../core/protocol/config.ts";
import type { Outcome } from "../../core/protocol/outcomes.ts";
import {
  type BucketMode,
  type ClientRequest,
  type Level,
  type OperationKind,
  clientRequest,
  isReadOnly,
  withEnvelope,
} from "../../core/protocol/requests.ts";
import {
  type CallFailure,
  type CallOutcome,
  asConnectionLoss,
  lostResponse,
  unavailable,
} from "../../core/retry/call-outcome.ts";
import { type ClientState, ClientOperation } from "./client-operation.ts";
import { type OperationStatus, RecordedEntry } from "./history.ts";
import type { Recorder } from "./recorder.ts";
import type { Scheduler } from "./scheduler.ts";
import type { SimulatedHost } from "./simulated-host.ts";

export interface OperationOptions {
  /** The node asked; by default the client's own, or else one that is up. */
  readonly node?: string;
  /** A context as some operation of this key returned it. */
  readonly context?: Uint8Array;
  /** Also the name of the bucket: one key is never written in two modes. */
  readonly mode?: BucketMode;
  readonly r?: Level;
  readonly w?: Level;
  readonly session?: boolean;
  /** Of a put. */
  readonly ttlMs?: number;
  /** For the whole operation, all its tries. */
  readonly timeoutMs?: number;
  /** How often to try again after a failure where that is right; by default never. */
  readonly retries?: number;
  /** Of a client as a whole: it asks no less of nodes that are overloaded. Judges do so. */
  readonly bypassThrottle?: boolean;
}

export interface ClientsDeps {
  readonly scheduler: Scheduler;
  readonly recorder: Recorder;
  readonly random: Random;
  readonly hosts: readonly SimulatedHost[];
  readonly config: NodeConfig;
  readonly layout: () => Layout;
  readonly secret: SipKey;
}

/** A try on its way. When its client has given up, its node still owes the reply. */
interface PendingRequest {
  readonly operation: ClientOperation;
  readonly host: SimulatedHost;
  isDone: boolean;
}

/** The key of this text in the bucket of this mode. */
export function keyIn(mode: BucketMode, text: string): Key {
  return keyOf(mode, toBinary(text));
}

/** A client waits so much longer than its node has time, then gives up. */
const TIMEOUT_GRACE_MS = 250;

export class Clients {
  /** In order of first use. */
  readonly keys: Key[] = [];
  readonly #deps: ClientsDeps;
  readonly #keys: Map<BucketMode, Map<string, Key>> = new Map();
  readonly #hosts: ReadonlyMap<string, SimulatedHost>;
  /** How long each client waits before it tries again. */
  readonly #backoffRandom: Random;
  readonly #pending: Map<number, PendingRequest> = new Map();
  #lastId = 0;
  #lastOperation = 0;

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
      /** Text, or a change of parts. */
      readonly value: string | Uint8Array | undefined;
      readonly options: OperationOptions;
    },
  ): ClientOperation {
    const { value } = input;
    const options = input.options.mode === "cas" ? this.#casOptions(input.options) : input.options;
    const { context = EMPTY_BYTES, timeoutMs = 0, retries = 0 } = options;
    const host = this.#hostFor(options.node);
    const key = this.#key(options.mode ?? "overwrite", input.key);
    const bytes = typeof value === "string" ? utf8Encode(value) : (value ?? EMPTY_BYTES);
    const text = typeof value === "string" ? value : undefined;
    const entry = this.#entry(client.name, operation, key, { host, value: text, options });
    const { mode, r, w, session, ttlMs } = entry;
    const fields = { operation, key, value: bytes, context, mode, r, w, session, ttlMs, timeoutMs };
    const request = clientRequest(fields);
    const started = new ClientOperation(client, entry, request, retries);
    this.#deps.recorder.invoke(entry);
    this.#attempt(started, host, request);
    return started;
  }

  onReply(host: SimulatedHost, id: number, outcome: Outcome): void {
    const pending = this.#pending.get(id);
    assert(
      pending?.host === host,
      "{} replied to request {}, which it does not owe a reply",
      host.id,
      id,
    );
    this.#pending.delete(id);
    this.#deps.recorder.trace.outcome(outcome);
    if (pending.isDone) return;
    pending.isDone = true;
    const { throttle } = pending.operation.client;
    if (outcome.kind === "failed" && outcome.code === "OVERLOADED") throttle?.onRejected();
    else throttle?.onAccepted();
    this.#onOutcome(pending.operation, outcome);
  }

  /** The node is down: nobody will hear from it what became of these. */
  onStopped(host: SimulatedHost): void {
    for (const [id, pending] of this.#pending) {
      if (pending.host !== host) continue;
      this.#pending.delete(id);
      this.#abandon(pending, asConnectionLoss(noResponseFailure(pending, "the node stopped")));
    }
  }

  /** Operations whose node has not replied, though it may have had time enough. */
  get pending(): readonly ClientOperation[] {
    return [...this.#pending.values()].map(({ operation }) => operation);
  }

  #attempt(
    operation: ClientOperation,
    host: SimulatedHost | undefined,
    request: ClientRequest,
  ): void {
    const { recorder, scheduler, config } = this.#deps;
    const { entry } = operation;
    const node = host?.id ?? entry.node;
    entry.attempts.push({ node, at: scheduler.now, failure: undefined });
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
    const { timeoutMs } = request;
    host.request(withEnvelope(request, { id, timeoutMs, wallMs: 0, forwarded: false }));
    if (pending.isDone) return;
    const clientTimeoutMs =
      (timeoutMs === 0 ? config.requestTimeoutMs : timeoutMs) + TIMEOUT_GRACE_MS;
    scheduler.schedule(clientTimeoutMs, () =>
      this.#abandon(pending, noResponseFailure(pending, "no answer in time")),
    );
  }

  #abandon(pending: PendingRequest, failure: CallFailure): void {
    if (pending.isDone) return;
    pending.isDone = true;
    this.#onOutcome(pending.operation, failure);
  }

  #onOutcome(operation: ClientOperation, outcome: CallOutcome): void {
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
    const request = retries.next(this.#deps.scheduler.now);
    if (request === undefined || client.isClosed) return this.#finish(operation, retries.failure);
    this.#attempt(operation, this.#preferredCoordinator(entry.key), request);
  }

  #finish(operation: ClientOperation, outcome: CallOutcome): void {
    const { entry } = operation;
    operation.outcome = outcome;
    this.#recordOutcome(entry, outcome);
    entry.completedAt = this.#deps.scheduler.now;
    entry.status = statusOf(outcome);
    this.#deps.recorder.reply(entry, outcome);
    operation.onDone?.();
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
      sequence: recorder.history.length + recorder.registerHistory.length,
      node: (host ?? hosts[0]!).id,
      operation,
      key,
      mode: options.mode ?? "overwrite",
      r: options.r ?? "default",
      w: options.w ?? "default",
      session: options.session ?? false,
      ttlMs: options.ttlMs ?? 0,
      value,
      inputContext: options.context,
      invokedAt: scheduler.now,
    });
  }

  /** What the library makes of the options for such a bucket: its operations have ids. */
  #casOptions({ r: _r, w: _w, context, ...others }: OperationOptions): OperationOptions {
    const expected = context === undefined ? undefined : decodeVersion(context);
    const casOptions = { operation: ++this.#lastOperation, since: 0, expected };
    return { ...others, context: encodeCasOptions(casOptions) };
  }

  /** Made and checked at its first use. */
  #key(mode: BucketMode, text: string): Key {
    let keys = this.#keys.get(mode);
    if (keys === undefined) {
      keys = new Map();
      this.#keys.set(mode, keys);
    }
    let key = keys.get(text);
    if (key === undefined) {
      key = keyIn(mode, text);
      keys.set(text, key);
      this.keys.push(key);
    }
    return key;
  }

  /** Where the library's connections lead: to the first owner that is up, else to anybody. */
  #preferredCoordinator(key: Key): SimulatedHost | undefined {
    const { hosts, layout } = this.#deps;
    const coordinator = layout()
      .ownersOf(key)
      .find((owner) => this.#hosts.get(owner)!.isUp);
    return coordinator === undefined
      ? hosts.find(({ isUp }) => isUp)
      : this.#hosts.get(coordinator);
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

function noResponseFailure({ operation }: PendingRequest, detail: string): CallFailure {
  return lostResponse(isReadOnly(operation.entry.operation), detail);
}

/** Of the failures, only one leaves open whether the write had an effect. */
function statusOf(outcome: CallOutcome): OperationStatus {
  if (outcome.kind !== "failed") return "ok";
  return outcome.code === "OUTCOME_UNKNOWN" ? "info" : "fail";
}
