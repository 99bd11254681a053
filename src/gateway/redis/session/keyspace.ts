/**
 * Connects Redis commands to the store.
 *
 * Most commands are a single request and allocate no promise. A command with several steps
 * runs in a transaction (`isolation.ts`). One that cannot, such as a `RENAME` across slots, locks
 * its keys within this server, and the plain writes of other connections wait for the lock.
 */
import type { SuccessOutcome } from "../../../client/request/call.ts";
import type { KeyQueue } from "../../../client/api/key-queue.ts";
import {
  type ClientRequest,
  clientRequest,
  isReadOnly,
  operationOf,
} from "../../../core/protocol/requests.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import { type Failed, replyOf } from "../../../core/protocol/outcomes.ts";
import type { Host } from "../../../server/runtime/host.ts";
import { type CommandResult, StoreCall } from "./command-spec.ts";
import { OK, type RespReply } from "../../../core/commands/reply.ts";
import type { Receiver, Runs } from "./runs.ts";
import { type SessionOptions, withOptions } from "./session-options.ts";
import { nextSlice, type Share } from "../../../net/time-slice.ts";
import { type Task, waitFor } from "../tasks/task.ts";
import { toGrammeError } from "../../../client/request/gramme-error.ts";
import { CLEAR } from "../../../core/commands/keys.ts";
import {
  callOf,
  type Command,
  type CommandCall,
  type EventClass,
} from "../../../core/commands/command.ts";
import { GET, plainPutOf } from "../../../core/commands/strings.ts";
import type { PubSubMessage } from "../../../core/wire/pubsub-codec.ts";
import { TTL_MS_MAX } from "../../../core/model/buckets/catalogue.ts";
import { keyEventItem } from "../../../server/admin/pubsub-buffer.ts";

/** A command that waits this long for a key lock fails, so the queue of a hot key stays bounded. */
const LOCK_TIMEOUT_MS = 10_000;

export type GatewayHost = Pick<
  Host,
  | "layout"
  | "subscribers"
  | "pipelineCapacity"
  | "loadedBytesOf"
  | "isConnected"
  | "log"
  | "wallMs"
  | "node"
  | "subsystems"
  | "requestTimeoutMs"
  | "requestTimeoutMsMax"
  | "state"
>;

/** The part of a session that a keyspace uses. */
interface KeyspaceSession {
  readonly server: {
    readonly keyLocks: KeyQueue;
    readonly host: GatewayHost;
    readonly channels: { publish(item: PubSubMessage): void };
  };
  readonly runs: Runs;
  readonly share: Share;
  /** Returns a failure if the session's token does not allow the request now. */
  checkRequest(request: ClientRequest): Failed | undefined;
  readonly options: SessionOptions;
  notify(eventClass: EventClass, name: string, key: Key): void;
}

/** The store, as commands see it. */
export interface Keyspace {
  /** Answers a Redis command with one command of the core, which needs no task or promise. */
  answer<Input, Reply>(
    key: Key,
    command: Command<Input, Reply>,
    input: NoInfer<Input>,
    format: (reply: Reply) => RespReply,
  ): RespReply | StoreCall | Promise<RespReply>;
  /**
   * A node may answer at once, and a command may send thousands of requests. The task therefore
   * lets other work run when its time slice is over.
   */
  send<Input, Reply>(key: Key, command: Command<Input, Reply>, input: NoInfer<Input>): Task<Reply>;
}

/**
 * One connection's view of the store, with its token's permissions and its request options applied.
 */
export class SessionKeyspace implements Keyspace {
  /** The number of calls of `send` so far. */
  sentCount = 0;
  readonly #session: KeyspaceSession;
  /** The keys that `withLocks` has locked for this connection. */
  readonly #lockedKeys: Set<Key> = new Set();

  constructor(session: KeyspaceSession) {
    this.#session = session;
  }

  /** Returns false if the request first waits for a lock, so that later ones could overtake it. */
  start(request: ClientRequest, receiver: Receiver<SuccessOutcome>): boolean {
    const { operation, key } = request;
    const isFree = isReadOnly(operation) || !this.#session.server.keyLocks.isLocked(key);
    if (isFree) this.#add(request, receiver);
    else {
      const started = this.#inOrder([key], async () => this.#add(request, receiver));
      started.catch((error: unknown) => receiver.reject(error));
    }
    return isFree;
  }

  answer<Input, Reply>(
    key: Key,
    command: Command<Input, Reply>,
    input: NoInfer<Input>,
    format: (reply: Reply) => RespReply,
  ): StoreCall {
    const call = callOf(command, input);
    return new StoreCall(requestOf(key, call), (done) =>
      format(this.#finish(key, call, done) as Reply),
    );
  }

  *send<Input, Reply>(
    key: Key,
    command: Command<Input, Reply>,
    input: NoInfer<Input>,
  ): Task<Reply> {
    const call = callOf(command, input);
    this.sentCount++;
    const reply = this.#finish(key, call, yield* waitFor(this.request(requestOf(key, call))));
    const { share } = this.#session;
    if (!share.tryStart()) yield nextSlice(share);
    return reply as Reply;
  }

  /** Publishes the events of a call and returns its reply, whichever request has carried it. */
  #finish(key: Key, call: CommandCall, done: SuccessOutcome): unknown {
    const session = this.#session;
    switch (done.kind) {
      case "found":
        return done.siblings[0]!.value;
      case "not-found":
        return null;
      case "stored":
        session.notify("$", "set", key);
        if (plainPutOf(call)!.ttlMs > 0) session.notify("g", "expire", key);
        return OK;
      case "deleted":
        if (done.existed) session.notify("g", "del", key);
        return done.existed;
      default:
        for (const event of done.kind === "reply" ? done.events : []) {
          session.server.channels.publish(keyEventItem(key, event));
        }
        return replyOf(call, done);
    }
  }

  /** A promise-based `start`. */
  request(request: ClientRequest): Promise<SuccessOutcome> {
    return new Promise((onResult, reject) => this.start(request, { onResult, reject }));
  }

  /** Turns any command result into its reply, sending the store request if there is one. */
  async resolve(result: CommandResult): Promise<RespReply> {
    if (!(result instanceof StoreCall)) return result;
    return result.read(await this.request(result.request));
  }

  /** Calls `run` with the keys locked. The requests of this connection pass these locks. */
  withLocks<T>(keys: readonly Key[], run: () => T | Promise<T>): Promise<T> {
    const added = keys.filter((key) => !this.#lockedKeys.has(key));
    return this.#inOrder(added, async () => {
      for (const key of added) this.#lockedKeys.add(key);
      try {
        return await run();
      } finally {
        for (const key of added) this.#lockedKeys.delete(key);
      }
    });
  }

  /** Like `withLocks`, but the later commands of this connection wait for the locks too. */
  async #inOrder<T>(keys: readonly Key[], run: () => Promise<T>): Promise<T> {
    const { keyLocks } = this.#session.server;
    // Lock in sorted order to prevent deadlocks.
    const toLock = [...new Set(keys)].filter((key) => !this.#lockedKeys.has(key)).toSorted();
    const deadlineAt = performance.now() + LOCK_TIMEOUT_MS;
    let entered = 0;
    try {
      for (; entered < toLock.length; entered++) {
        await keyLocks.acquire(toLock[entered]!, undefined, deadlineAt);
      }
      return await run();
    } finally {
      for (const key of toLock.slice(0, entered)) keyLocks.release(key);
    }
  }

  #add(original: ClientRequest, receiver: Receiver<SuccessOutcome>): void {
    const request = withOptions(original, this.#session.options);
    const rejection = this.#session.checkRequest(request);
    if (rejection === undefined) this.#session.runs.add(request, receiver);
    else receiver.reject(toGrammeError(rejection, request));
  }
}

/** A plain `GET`, `SET` or `DEL` is a get, put or delete, which needs no view. */
function requestOf(key: Key, call: CommandCall): ClientRequest {
  if (call.command === GET) {
    return clientRequest({ operation: "get", key, ignoresContext: true, isOrdered: true });
  }
  if (call.command === CLEAR) return clientRequest({ operation: "delete", key });
  const put = plainPutOf(call);
  if (put === undefined || put.ttlMs > TTL_MS_MAX) {
    return clientRequest({ operation: operationOf(call), key, body: call, isOrdered: true });
  }
  const { value, ttlMs } = put;
  return clientRequest({
    operation: "put",
    key,
    value,
    ttlMs,
    ignoresContext: true,
    isOrdered: true,
  });
}
