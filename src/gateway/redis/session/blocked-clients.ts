/**
 * The clients that wait in a blocking command. The core decides when each of them makes an attempt
 * (`core/replica/key-watch/`). This file runs the attempts, and ends a wait with its reply.
 */
import { GrammeError } from "../../../client/request/gramme-error.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import { type Miss, type Waiter, WaitQueues } from "../../../core/replica/key-watch/wait-queues.ts";
import type { Host } from "../../../server/runtime/host.ts";
import { toErrorReply } from "../resp/redis-error.ts";
import { ErrorReply, NullArray, PushReply, type RespReply } from "../../../core/commands/reply.ts";
import { redisKey } from "./redis-key.ts";
import { runTask, type Task } from "../tasks/task.ts";

/** An attempt found nothing, but the next one may succeed even if the keys are not written. */
export const TRY_LATER: unique symbol = Symbol("try later");

/** Undefined means that the attempt found nothing. */
export type Attempted = RespReply | undefined | typeof TRY_LATER;

export interface BlockingCall {
  readonly keys: readonly Uint8Array[];
  /** 0 waits forever. */
  readonly timeoutMs: number;
  /** Whether an attempt removes what it finds, so that the clients of a key take turns. */
  readonly consumes: boolean;
  readonly group?: Waiter["group"];
  /** Tries all keys at first, and later those that have changed. */
  attempt(keys: readonly Uint8Array[], isFirst: boolean): Task<Attempted>;
}

/** The part of a session that a blocking command uses. */
export interface BlockingSession {
  readonly bucket: string;
  readonly mayBlock: boolean;
  isClosing: boolean;
  readonly isInputEnded: boolean;
  /** Called with true when the first attempt has yielded nothing, and with false at the end. */
  readonly setBlocked: (isBlocked: boolean) => void;
  /**
   * Set by an attempt that has taken something. It runs once the reply is written to the socket or
   * the client is gone, and the next command waits for it. It never rejects.
   */
  afterReply: ((isDelivered: boolean) => Promise<void>) | undefined;
}

const LISTENER_KEYS_MAX = 65_536;
const CLIENT_KEYS_MAX = 1_024;
const TIMER_MS_MAX = 2 ** 31 - 1;
/** A wait that ends with this closes its connection without a reply, as in Redis. */
const NO_REPLY = new PushReply([]);
const NO_BLOCKING = new ErrorReply(
  "ERR a blocking command needs a connection; send it to the Redis port, or use the form that " +
    "does not block",
);

export class BlockedClients {
  readonly #queues: WaitQueues;
  /** Ends the wait of a session with a reply. */
  readonly #enders: Map<BlockingSession, (reply: RespReply) => void> = new Map();
  readonly #watched: Set<Key> = new Set();
  readonly close: () => void;

  constructor(host: Pick<Host, "onEvent" | "input">) {
    this.#queues = new WaitQueues((key, action) => {
      if (action === "watch") this.#watched.add(key);
      else if (action === "unwatch") this.#watched.delete(key);
      host.input((node, now) => node.watchKey(now, key, action));
    });
    this.close = host.onEvent((event) => {
      if (event.kind !== "watched-key-changed") return;
      queueMicrotask(() => this.#queues.onChanged(event));
    });
  }

  get count(): number {
    return this.#queues.blockedCount;
  }

  has(session: BlockingSession): boolean {
    return this.#enders.has(session);
  }

  /** Makes attempts until one yields a reply. Resolves to a null array after the timeout. */
  wait(session: BlockingSession, call: BlockingCall): Promise<RespReply> {
    if (!session.mayBlock) return Promise.resolve(NO_BLOCKING);
    const keys = call.keys.map((key) => redisKey(session.bucket, key));
    return new Promise((resolve) => {
      this.#enders.set(session, (reply) => wait.end(reply));
      const wait = new Wait(this.#queues, session, call, keys, this.#watched, (reply) => {
        this.#enders.delete(session);
        if (reply === NO_REPLY) session.isClosing = true;
        resolve(reply);
      });
      if (session.isInputEnded || session.isClosing) this.unblock(session);
    });
  }

  /** Ends a wait, by default without a reply. Returns false if the session is not waiting. */
  unblock(session: BlockingSession, reply: RespReply = NO_REPLY): boolean {
    const end = this.#enders.get(session);
    end?.(reply);
    return end !== undefined;
  }
}

class Wait implements Waiter {
  readonly keys: readonly Key[];
  readonly consumes: boolean;
  readonly group: Waiter["group"];
  readonly #queues: WaitQueues;
  readonly #session: BlockingSession;
  readonly #call: BlockingCall;
  readonly #watched: ReadonlySet<Key>;
  readonly #onDone: (reply: RespReply) => void;
  #timer: NodeJS.Timeout | undefined = undefined;
  #isRunning = false;
  #attempts = 0;
  /** The reply if the running attempt yields nothing. */
  #ending: RespReply | undefined = undefined;
  /** The reply at the timeout. It is an error as long as every attempt has failed. */
  #timeoutReply: RespReply | undefined = undefined;

  constructor(
    queues: WaitQueues,
    session: BlockingSession,
    call: BlockingCall,
    keys: readonly Key[],
    watched: ReadonlySet<Key>,
    onDone: (reply: RespReply) => void,
  ) {
    this.keys = keys;
    this.consumes = call.consumes;
    this.group = call.group;
    this.#queues = queues;
    this.#session = session;
    this.#call = call;
    this.#watched = watched;
    this.#onDone = onDone;
    if (call.timeoutMs > 0) this.#expireAfter(call.timeoutMs);
    queues.add(this);
  }

  attempt(keys: ReadonlySet<Key>): void {
    void this.#run(this.#call.keys.filter((_, at) => keys.has(this.keys[at]!)));
  }

  end(reply: RespReply): void {
    if (this.#ending !== NO_REPLY) this.#ending = reply;
    if (!this.#isRunning) this.#finish(reply);
  }

  async #run(keys: readonly Uint8Array[]): Promise<void> {
    const isFirst = this.#attempts++ === 0;
    let miss: Miss = "failed";
    this.#isRunning = true;
    try {
      const reply = await runTask(this.#call.attempt(keys, isFirst));
      // A client may half-close right after any command, and still expect its immediate reply.
      const isGone = this.#ending === NO_REPLY && !isFirst;
      if (reply !== undefined && reply !== TRY_LATER) return await this.#serve(reply, isGone);
      miss = reply === undefined ? "empty" : "later";
      this.#timeoutReply = TIMED_OUT;
    } catch (error) {
      if (GrammeError.is(error, "WRONG_TYPE") && !isFirst) miss = "other-type";
      else if (isTransient(error)) this.#timeoutReply ??= toErrorReply(error);
      else return this.#finish(toErrorReply(error));
    }
    this.#isRunning = false;
    if (isFirst) this.#ending ??= this.#checkKeyLimits();
    if (this.#ending !== undefined) {
      return this.#finish(this.#ending === TIMED_OUT ? this.#timeoutReply! : this.#ending);
    }
    this.#queues.onMiss(this, miss);
    if (isFirst) this.#session.setBlocked(true);
  }

  #checkKeyLimits(): ErrorReply | undefined {
    const keys = [...new Set(this.keys)];
    if (keys.length > CLIENT_KEYS_MAX) {
      return new ErrorReply(`ERR a client can block on at most ${CLIENT_KEYS_MAX} keys`);
    }
    const added = keys.filter((key) => !this.#watched.has(key));
    if (this.#watched.size + added.length <= LISTENER_KEYS_MAX) return undefined;
    return new ErrorReply(
      `ERR clients can block on at most ${LISTENER_KEYS_MAX} keys per listener; use another node`,
    );
  }

  async #serve(reply: RespReply, isGone: boolean): Promise<void> {
    const { afterReply } = this.#session;
    if (!isGone || afterReply === undefined) return this.#finish(reply);
    this.#session.afterReply = undefined;
    await afterReply(false);
    this.#finish(NO_REPLY);
  }

  #expireAfter(ms: number): void {
    const onTimeout = (): void => {
      if (ms > TIMER_MS_MAX) this.#expireAfter(ms - TIMER_MS_MAX);
      else this.end(this.#isRunning ? TIMED_OUT : this.#timeoutReply!);
    };
    this.#timer = setTimeout(onTimeout, Math.min(ms, TIMER_MS_MAX));
  }

  #finish(reply: RespReply): void {
    clearTimeout(this.#timer);
    this.#queues.remove(this);
    this.#onDone(reply);
    this.#session.setBlocked(false);
  }
}

const TIMED_OUT = new NullArray();

export function isTransient(error: unknown): boolean {
  return GrammeError.is(error) && (error.retryable || error.code === "OUTCOME_UNKNOWN");
}
