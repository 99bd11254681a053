/**
 * Connects Redis commands to the store. Each Redis database is a bucket:
 *
 *     database 0     the default bucket: `GET k` reads the value of `db.put("k", …)`
 *     database 7     the bucket `db7`
 *
 * Most commands are a single request and allocate no promise. Read-modify-write commands
 * (`commands/support/read-modify-write.ts`) lock their key within this server, and plain writes to
 * a locked key wait for the lock. Without the lock they would conflict and have to retry.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { BUCKET_DEFAULT } from "../../../client/api/buckets.ts";
import {
  Call,
  type ResultHandler,
  type SuccessOutcome,
  type CallScope,
} from "../../../client/request/call.ts";
import type { AnyOptions } from "../../../client/request/call-options.ts";
import type { KeyQueue } from "../../../client/api/key-queue.ts";
import { type ClientRequest, isReadOnly } from "../../../core/protocol/requests.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import type { Failed, Outcome } from "../../../core/protocol/outcomes.ts";
import type { CallOutcome } from "../../../core/retry/call-outcome.ts";
import type { Host, Requester } from "../../../server/runtime/host.ts";
import { type CommandResult, StoreCall } from "./command-spec.ts";
import { parseBetween } from "../resp/arguments.ts";
import { RedisError } from "../resp/redis-error.ts";
import type { RespReply } from "../resp/reply.ts";
import type { Receipts } from "./receipts.ts";
import { executeOnRegister } from "./cas-strings.ts";
import { type SessionOptions, DEFAULT_SESSION_OPTIONS } from "./session-options.ts";

export const DATABASES = 16;

export const BUCKETS: readonly string[] = Array.from({ length: DATABASES }, (_, database) =>
  database === 0 ? BUCKET_DEFAULT : `db${database}`,
);
/** The names of all `BUCKETS` start with this, so one scan can list every database. */
export const BUCKETS_PREFIX = "d";
/** A command that waits this long for a key lock fails, so the queue of a hot key stays bounded. */
const LOCK_TIMEOUT_MS = 10_000;
/** The gateway retries failures without an effect, because Redis applications rarely do. */
const RETRY_OPTIONS: AnyOptions = { retries: 4 };

export function bucketOf(database: number): string {
  return BUCKETS[database]!;
}

export function parseDatabase(arg: Uint8Array | undefined): number {
  const database = parseBetween(arg, -(2n ** 31n), 2n ** 31n - 1n);
  if (database < 0 || database >= DATABASES) throw new RedisError("ERR DB index is out of range");
  return database;
}

export type GatewayHost = Pick<Host, "layout" | "subscribers" | "submitFor">;

/** The part of a session that a keyspace uses. */
interface KeyspaceSession {
  readonly server: {
    readonly keyLocks: KeyQueue;
    readonly host: GatewayHost;
    readonly scope: CallScope;
  };
  /** Returns a failure if the session's token does not allow the request now. */
  checkRequest(request: ClientRequest): Failed | undefined;
  readonly scope: CallScope;
  readonly options: SessionOptions;
  readonly receipts: Receipts;
  readonly events: { onOutcome(done: SuccessOutcome, request: ClientRequest): void };
}

/** The store, as commands see it. */
export interface Keyspace {
  send(request: ClientRequest): Promise<SuccessOutcome>;
  /** Turns any command result into its reply, sending the store request if there is one. */
  resolve(result: CommandResult): Promise<RespReply>;
  /**
   * Acquires the locks for the keys, calls `run`, and releases them. `run` must send its requests
   * through the keyspace that it receives, which holds the locks.
   */
  withLocks<T>(keys: Key | readonly Key[], run: (locked: Keyspace) => Promise<T>): Promise<T>;
  /** Lets other work run between two steps of a long command. */
  pause(): Promise<void>;
}

/**
 * One connection's view of the store, with its token's permissions and its request options applied.
 */
export class SessionKeyspace implements Keyspace {
  readonly #session: KeyspaceSession;
  /** The keys whose locks the caller already holds. */
  readonly #lockedKeys: ReadonlySet<Key>;
  #lastWait: Promise<void> | undefined = undefined;

  constructor(session: KeyspaceSession, lockedKeys: ReadonlySet<Key> = new Set()) {
    this.#session = session;
    this.#lockedKeys = lockedKeys;
  }

  start<T>(request: ClientRequest, caller: ResultHandler<T>): void {
    const { operation, key } = request;
    const isFree =
      isReadOnly(operation) || !this.#keyLocks().isLocked(key) || this.#lockedKeys.has(key);
    if (isFree) return this.#call(request, caller);
    const started = this.withLocks(key, async () => this.#call(request, caller));
    started.catch((error: unknown) => caller.reject(error));
  }

  /** A promise-based `start`, for commands that take several steps. */
  send(request: ClientRequest): Promise<SuccessOutcome> {
    return new Promise((resolve, reject) => {
      const read = (done: SuccessOutcome, original: ClientRequest): SuccessOutcome => {
        this.#session.receipts.add(done, original);
        this.#session.events.onOutcome(done, original);
        return done;
      };
      this.start(request, { read, resolve, reject });
    });
  }

  async resolve(result: CommandResult): Promise<RespReply> {
    if (!(result instanceof StoreCall)) return result;
    return result.read(await this.send(result.request));
  }

  pause(): Promise<void> {
    return nextTurn();
  }

  async withLocks<T>(
    keys: Key | readonly Key[],
    run: (locked: SessionKeyspace) => Promise<T>,
  ): Promise<T> {
    // Lock in sorted order to prevent deadlocks.
    const toLock = [...new Set(typeof keys === "string" ? [keys] : keys)]
      .filter((key) => !this.#lockedKeys.has(key))
      .toSorted();
    const deadlineAt = performance.now() + LOCK_TIMEOUT_MS;
    let entered = 0;
    try {
      for (; entered < toLock.length; entered++) {
        await this.#keyLocks().acquire(toLock[entered]!, undefined, deadlineAt);
      }
      const lockedKeys = new Set([...this.#lockedKeys, ...toLock]);
      return await run(new SessionKeyspace(this.#session, lockedKeys));
    } finally {
      for (const key of toLock.slice(0, entered)) this.#keyLocks().release(key);
    }
  }

  /** Returns a promise if other commands hold locks on the keys. Callers continue in order. */
  whenUnlocked(keys: readonly Key[]): Promise<void> | undefined {
    const earlier = this.#lastWait;
    if (earlier === undefined && !keys.some((key) => this.#keyLocks().isLocked(key))) return;
    const wait = async (): Promise<void> => {
      await earlier?.catch(() => {});
      await this.withLocks(keys, async () => {});
    };
    const waited = wait().finally(() => {
      if (this.#lastWait === waited) this.#lastWait = undefined;
    });
    return (this.#lastWait = waited);
  }

  #keyLocks(): KeyQueue {
    return this.#session.server.keyLocks;
  }

  #call<T>(original: ClientRequest, caller: ResultHandler<T>): void {
    const { scope, options, server } = this.#session;
    const declared = server.host.layout().catalogue.of(original.key)?.mode;
    const mode = options.mode === "default" ? (declared ?? "overwrite") : options.mode;
    const isUnchanged = options === DEFAULT_SESSION_OPTIONS && mode === original.mode;
    const request = isUnchanged ? original : { ...original, ...options, mode };
    if (request.mode !== "cas") return this.#attempt(request, caller);
    executeOnRegister(request, (each) => sendRequest(scope, each))
      .then((done) => caller.resolve(caller.read(done, request)))
      .catch((error: unknown) => caller.reject(error));
  }

  #attempt<T>(request: ClientRequest, caller: ResultHandler<T>): void {
    const { scope, server } = this.#session;
    // A timeout covers all attempts, so the call must exist from the start.
    if (request.timeoutMs > 0) return new Call(scope, request, RETRY_OPTIONS, caller).start();
    const attempt = new FirstAttempt(scope, server.scope, request, caller);
    const rejection = this.#session.checkRequest(request);
    scope.retryBudget.deposit();
    if (rejection === undefined) server.host.submitFor(request, attempt);
    else attempt.settle(rejection);
  }
}

/**
 * Receives the outcome of a request directly from the node. Nearly all requests succeed at once, so
 * only a failure creates the `Call` that retries. The node may be running when the outcome arrives,
 * so anything that calls it again continues in a microtask.
 */
class FirstAttempt<T> implements Requester {
  readonly #scope: CallScope;
  /** Waits for capacity, and does not check the token again. */
  readonly #serverScope: CallScope;
  readonly #request: ClientRequest;
  readonly #caller: ResultHandler<T>;

  constructor(
    scope: CallScope,
    serverScope: CallScope,
    request: ClientRequest,
    caller: ResultHandler<T>,
  ) {
    this.#scope = scope;
    this.#serverScope = serverScope;
    this.#request = request;
    this.#caller = caller;
  }

  onOutcome(_id: number, outcome: Outcome): void {
    if (outcome.kind !== "failed" || outcome.code !== "OVERLOADED") return this.settle(outcome);
    const { backend } = this.#serverScope;
    queueMicrotask(() => backend.submit(this.#request, (last) => this.settle(last)));
  }

  settle(outcome: CallOutcome): void {
    if (outcome.kind === "failed") {
      const call = new Call(this.#scope, this.#request, RETRY_OPTIONS, this.#caller);
      return queueMicrotask(() => call.continueAfter(outcome));
    }
    try {
      this.#caller.resolve(this.#caller.read(outcome, this.#request));
    } catch (error) {
      this.#caller.reject(error);
    }
  }
}

/** Sends a request unchanged, ignoring the connection's request options. */
export function sendRequest(
  scope: CallScope,
  request: ClientRequest,
  options: AnyOptions = RETRY_OPTIONS,
): Promise<SuccessOutcome> {
  return new Promise((resolve, reject) => {
    new Call(scope, request, options, { read: (done) => done, resolve, reject }).start();
  });
}
