/**
 * The `gramme/express-session` entry point: a session store for express-session. See
 * docs/how-to/use-adapters.md.
 *
 * A request loads its session when it starts and saves it when it ends. If that save were a put, it
 * would undo a logout in between. Only the first save of a new session is therefore a put. Every
 * other save, and every touch, is an `update` that leaves a missing session missing. Only a
 * linearizable bucket can promise that.
 */
import type { Buckets } from "../client/api/buckets.ts";
import { KeyQueue } from "../client/api/key-queue.ts";
import type { LinearizableBucket } from "../client/api/buckets/linearizable-bucket.ts";
import { DELETE, type Updater } from "../client/api/update.ts";
import { checkNames, checkTtl } from "../client/request/call-options.ts";
import { GrammeError, kindMismatch } from "../client/request/gramme-error.ts";
import { json } from "../client/request/json-codec.ts";
import { clampTtl, putWithTtl, selectBucket } from "./adapter-bucket.ts";

export interface SessionStoreOptions {
  /** The time to live of a session whose cookie has no expiry. The default is one day. */
  readonly ttlMs?: number | undefined;
}

/** The part of express-session's `Store` class that the adapter extends. */
export interface SessionStoreBase {
  createSession(request: unknown, session: unknown): object;
}

interface StoredSession {
  readonly cookie?: {
    readonly expires?: string | false | null;
    readonly originalMaxAge?: number | false | null;
  };
}

/** The state of a session object when it was last loaded or written. */
interface KnownSession {
  readonly id: string;
  readonly lifetimeMs: number | undefined;
}

/** Aborts the update of a touch, so that neither the cookie nor the TTL changes. */
class StaleTouchError extends Error {}

type Callback<Result> = (error: unknown, result?: Result) => void;

const OPTION_NAMES: ReadonlySet<string> = new Set<keyof SessionStoreOptions>(["ttlMs"]);
const TTL_MS_DEFAULT = 24 * 60 * 60 * 1000;
/** express-session recomputes `originalMaxAge` from two clock readings, so it can drift. */
const LIFETIME_DRIFT_MS_MAX = 1_000;

/**
 * Returns a store for express-session, with all of its optional methods. It never closes `target`.
 *
 * @param expressSession The express-session module, which provides the base class.
 * @param target A linearizable bucket of JSON values, or a store, in which case it uses the bucket
 * `sessions`.
 *
 * @example
 * ```ts
 * app.use(session({ store: createSessionStore(session, db), secret }));
 * ```
 */
export function createSessionStore<Base extends SessionStoreBase>(
  expressSession: { readonly Store: abstract new () => Base },
  target: Buckets | LinearizableBucket<unknown>,
  options: SessionStoreOptions = {},
): Required<Base> {
  if (typeof expressSession?.Store !== "function") {
    const remedy = 'Pass the default export of "express-session" before the store';
    throw new GrammeError("INVALID_ARGUMENT", "the first argument has no Store class", { remedy });
  }
  checkNames("createSessionStore", options, OPTION_NAMES);
  const { ttlMs = TTL_MS_DEFAULT } = options;
  checkTtl(ttlMs);
  if (target?.kind === "dynamo" && !("bucket" in target)) {
    throw kindMismatch(target.name, "a session store");
  }
  const bucket = selectBucket<unknown>(target, (store) => store.bucket("sessions", json()));
  const sessions = new Sessions(bucket as LinearizableBucket<StoredSession>, ttlMs);
  const Store: abstract new () => SessionStoreBase = expressSession.Store;

  class GrammeSessionStore extends Store {
    /** The middleware calls this to wrap the result of `get` in a new object. */
    override createSession(request: { readonly sessionID: string }, loaded: object): object {
      const session = super.createSession(request, loaded);
      if (sessions.wasStored(request.sessionID, loaded)) {
        sessions.markStored(request.sessionID, session);
      }
      return session;
    }

    get(id: string, callback: Callback<StoredSession | undefined>): void {
      toCallback(sessions.get(id), callback);
    }

    set(id: string, session: object, callback?: Callback<void>): void {
      toCallback(sessions.save(id, session), callback);
    }

    touch(id: string, session: object, callback?: Callback<void>): void {
      toCallback(sessions.touch(id, session), callback);
    }

    destroy(id: string, callback?: Callback<void>): void {
      toCallback(sessions.destroy(id), callback);
    }

    all(callback: Callback<Record<string, StoredSession>>): void {
      toCallback(sessions.all(), callback);
    }

    length(callback: Callback<number>): void {
      toCallback(sessions.count(), callback);
    }

    clear(callback?: Callback<void>): void {
      toCallback(sessions.clear(), callback);
    }
  }
  return new GrammeSessionStore() as unknown as Required<Base>;
}

class Sessions {
  readonly #bucket: LinearizableBucket<StoredSession>;
  readonly #ttlMs: number;
  /** The session objects that were loaded or saved. */
  readonly #known: WeakMap<object, KnownSession> = new WeakMap();
  /** Applies the writes of a session in call order, because callers need not wait for a save. */
  readonly #queue: KeyQueue = new KeyQueue();

  constructor(bucket: LinearizableBucket<StoredSession>, ttlMs: number) {
    this.#bucket = bucket;
    this.#ttlMs = ttlMs;
  }

  wasStored(id: string, session: object): boolean {
    return this.#known.get(session)?.id === id;
  }

  markStored(id: string, session: object, value: StoredSession = session): void {
    this.#known.set(session, { id, lifetimeMs: lifetimeOf(value) });
  }

  async get(id: string): Promise<StoredSession | undefined> {
    const session = await this.#bucket.get(id);
    if (session !== undefined) this.markStored(id, session);
    return session;
  }

  async save(id: string, session: object): Promise<void> {
    const value = snapshotOf(session);
    await this.#inOrder(id, async () => {
      if (this.wasStored(id, session)) await this.#updateExisting(id, value, () => value);
      else await putWithTtl(this.#bucket, id, value, this.#ttlMsOf(value));
      this.markStored(id, session, value);
    });
  }

  /**
   * Writes only the cookie, because another request may have changed the data. If another request
   * has changed the cookie's lifetime and this one has not, it writes nothing. Comparing with the
   * stored lifetime is not enough, because a request that changes only its cookie also ends in a
   * touch.
   */
  async touch(id: string, session: object): Promise<void> {
    const touched = snapshotOf({ cookie: (session as StoredSession).cookie });
    await this.#inOrder(id, async () => {
      const known = this.wasStored(id, session) ? this.#known.get(session) : undefined;
      const isUnchanged = known !== undefined && hasLifetime(touched, known.lifetimeMs);
      try {
        await this.#updateExisting(id, touched, (current) => {
          if (isUnchanged && !hasLifetime(current, known.lifetimeMs)) throw new StaleTouchError();
          return { ...current, ...touched };
        });
        if (known !== undefined) this.markStored(id, session, touched);
      } catch (error) {
        if (!(error instanceof StaleTouchError)) throw error;
      }
    });
  }

  destroy(id: string): Promise<void> {
    return this.#inOrder(id, async () => {
      await this.#bucket.delete(id);
    });
  }

  async all(): Promise<Record<string, StoredSession>> {
    const sessions = Object.create(null) as Record<string, StoredSession>;
    for await (const { key, value } of this.#bucket.scan()) {
      if (typeof key !== "string") continue;
      this.markStored(key, value);
      sessions[key] = value;
    }
    return sessions;
  }

  async count(): Promise<number> {
    let count = 0;
    for await (const _key of this.#bucket.keys()) count++;
    return count;
  }

  async clear(): Promise<void> {
    await this.#bucket.clear({ all: true });
  }

  /** Changes the session if it exists, and takes its new expiry from the cookie of `source`. */
  async #updateExisting(
    id: string,
    source: StoredSession,
    change: (current: StoredSession) => StoredSession,
  ): Promise<void> {
    const ttlMs = this.#ttlMsOf(source);
    const updater: Updater<StoredSession> = (current) => {
      const changed = current && change(current);
      return changed && (ttlMs > 0 ? changed : DELETE);
    };
    await this.#bucket.update(id, updater, { ttlMs: clampTtl(ttlMs) });
  }

  #ttlMsOf({ cookie }: StoredSession): number {
    const expires = cookie?.expires;
    return typeof expires === "string" ? Date.parse(expires) - Date.now() : this.#ttlMs;
  }

  async #inOrder(id: string, write: () => Promise<void>): Promise<void> {
    await this.#queue.acquire(id, undefined, Infinity);
    try {
      await write();
    } finally {
      this.#queue.release(id);
    }
  }
}

/** Returns undefined for a cookie without an expiry. */
function lifetimeOf({ cookie }: StoredSession): number | undefined {
  return typeof cookie?.originalMaxAge === "number" ? cookie.originalMaxAge : undefined;
}

function hasLifetime(session: StoredSession, expectedMs: number | undefined): boolean {
  const lifetimeMs = lifetimeOf(session);
  if (lifetimeMs === undefined || expectedMs === undefined) return lifetimeMs === expectedMs;
  return Math.abs(lifetimeMs - expectedMs) <= LIFETIME_DRIFT_MS_MAX;
}

/** Copies the data as JSON, because the application may modify it before it is written. */
function snapshotOf(session: object): StoredSession {
  return JSON.parse(JSON.stringify(session)) as StoredSession;
}

/**
 * The callback runs outside the promise chain, so an exception in it is not a rejection. Without a
 * callback, a failure becomes a process warning, so that a failed logout does not go unnoticed.
 */
function toCallback<Result>(
  result: Promise<Result>,
  callback: Callback<Result> = warnOfError,
): void {
  result.then(
    (value) => process.nextTick(callback, null, value),
    (error: unknown) => process.nextTick(callback, error),
  );
}

function warnOfError(error: unknown): void {
  if (error instanceof Error) process.emitWarning(`a session write failed: ${error.message}`);
}
