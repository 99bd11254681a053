/**
 * The way of Redis commands to what is stored.
 *
 *     database 0     the default bucket: `GET k` reads what `db.put("k", …)` has written
 *     database 7     the bucket `db7`
 *
 * Most commands are one request and cost no promise. Those that read, decide and write
 * (`decision.ts`) run one after the other for each key, as far as they come through this process,
 * and a plain write that comes meanwhile waits for its turn: they would overtake each other, and
 * have to decide again.
 */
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
import { type CommandResult, StoreCall } from "./command-spec.ts";
import type { RespReply } from "../resp/reply.ts";
import type { Receipts } from "./receipts.ts";
import { executeOnRegister } from "./cas-strings.ts";
import { type SessionOptions, DEFAULT_SESSION_OPTIONS } from "./session-options.ts";

export const DATABASES = 16;

const BUCKETS: readonly string[] = Array.from({ length: DATABASES }, (_, database) =>
  database === 0 ? BUCKET_DEFAULT : `db${database}`,
);
/** Who has waited for so long is refused: a key that everybody changes has no endless queue. */
const LOCK_TIMEOUT_MS = 10_000;
/** Programs that use Redis seldom ask again by themselves. */
const RETRY_OPTIONS: AnyOptions = { retries: 4 };

export function bucketOf(database: number): string {
  return BUCKETS[database]!;
}

/** The part of a session that a keyspace uses. */
interface KeyspaceSession {
  readonly server: { readonly keyLocks: KeyQueue };
  readonly scope: CallScope;
  readonly options: SessionOptions;
  readonly receipts: Receipts;
}

/** As one connection sees it: by its token, and on its terms. */
export class Keyspace {
  readonly #session: KeyspaceSession;
  /** Keys whose turn it is for whoever asks here. */
  readonly #lockedKeys: ReadonlySet<Key>;

  constructor(session: KeyspaceSession, lockedKeys: ReadonlySet<Key> = new Set()) {
    this.#session = session;
    this.#lockedKeys = lockedKeys;
  }

  start<T>(request: ClientRequest, caller: ResultHandler<T>): void {
    const { operation, key } = request;
    const isFree =
      isReadOnly(operation) || !this.#keyLocks.isLocked(key) || this.#lockedKeys.has(key);
    if (isFree) return this.#call(request, caller);
    const started = this.withLocks(key, async () => this.#call(request, caller));
    started.catch((error: unknown) => caller.reject(error));
  }

  /** What a request comes to, for commands that go on from there. */
  send(request: ClientRequest): Promise<SuccessOutcome> {
    return new Promise((resolve, reject) => {
      const read = (done: SuccessOutcome, original: ClientRequest): SuccessOutcome => {
        this.#session.receipts.add(done, original);
        return done;
      };
      this.start(request, { read, resolve, reject });
    });
  }

  /** The reply itself, for whoever has to wait for it. */
  async resolve(result: CommandResult): Promise<RespReply> {
    if (!(result instanceof StoreCall)) return result;
    return result.read(await this.send(result.request));
  }

  /**
   * Runs when all that came before for these keys has ended, and others wait meanwhile. What it
   * asks, it asks of the keyspace that it is given.
   */
  async withLocks<T>(
    keys: Key | readonly Key[],
    run: (lockedKeys: Keyspace) => Promise<T>,
  ): Promise<T> {
    // In one order, so that two who want the same keys do not wait for each other.
    const toLock = [...new Set(typeof keys === "string" ? [keys] : keys)]
      .filter((key) => !this.#lockedKeys.has(key))
      .toSorted();
    const deadlineAt = performance.now() + LOCK_TIMEOUT_MS;
    let entered = 0;
    try {
      for (; entered < toLock.length; entered++) {
        await this.#keyLocks.acquire(toLock[entered]!, undefined, deadlineAt);
      }
      const lockedKeys = new Set([...this.#lockedKeys, ...toLock]);
      return await run(new Keyspace(this.#session, lockedKeys));
    } finally {
      for (const key of toLock.slice(0, entered)) this.#keyLocks.release(key);
    }
  }

  get #keyLocks(): KeyQueue {
    return this.#session.server.keyLocks;
  }

  #call<T>(original: ClientRequest, caller: ResultHandler<T>): void {
    const { scope, options } = this.#session;
    const request = options === DEFAULT_SESSION_OPTIONS ? original : { ...original, ...options };
    if (request.mode !== "cas") return new Call(scope, request, RETRY_OPTIONS, caller).start();
    executeOnRegister(request, (each) => sendRequest(scope, each))
      .then((done) => caller.resolve(caller.read(done, request)))
      .catch((error: unknown) => caller.reject(error));
  }
}

/** A request as it is, whatever the terms of the connection are. */
export function sendRequest(
  scope: CallScope,
  request: ClientRequest,
  options: AnyOptions = RETRY_OPTIONS,
): Promise<SuccessOutcome> {
  return new Promise((resolve, reject) => {
    new Call(scope, request, options, { read: (done) => done, resolve, reject }).start();
  });
}
