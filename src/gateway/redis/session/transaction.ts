/**
 * Queues the commands between `MULTI` and `EXEC`, and then runs them, in order for each key.
 *
 * No other command from the same connection runs between them. They are not isolated from other
 * connections, and nothing is rolled back if one fails, because a leaderless store has no node that
 * could enforce either guarantee.
 */
import { toFullKey } from "../../../client/request/user-key.ts";
import { CONCURRENCY_MAX } from "../../../client/request/map-concurrent.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { type Invocation, commandKeys, type RunnableCommand } from "./command-spec.ts";
import { toErrorReply, RedisError } from "../resp/redis-error.ts";
import type { RespReply } from "../resp/reply.ts";
import type { Keyspace } from "./keyspace.ts";
import { InFlightKeys } from "./in-flight-keys.ts";
import type { ReplySize } from "../resp/reply-size.ts";

const ARG_OVERHEAD_BYTES = 64;
const QUEUED_BYTES_MAX = 64 * 1024 * 1024;

/** The part of a session that a transaction uses. */
interface TransactionSession {
  readonly keyspace: Keyspace;
  buildReply(build: (size: ReplySize) => Promise<RespReply>): Promise<RespReply>;
}

export class Transaction<S extends TransactionSession> {
  readonly #queued: Invocation<RunnableCommand<S>>[] = [];
  #bytes = 0;
  /** Set if a command was rejected while queuing. `EXEC` then runs none of the commands. */
  isAborted = false;

  get length(): number {
    return this.#queued.length;
  }

  get bytes(): number {
    return this.#bytes;
  }

  enqueue(invocation: Invocation<RunnableCommand<S>>): void {
    let bytes = this.#bytes;
    for (const arg of invocation.args) bytes += arg.length + ARG_OVERHEAD_BYTES;
    if (bytes > QUEUED_BYTES_MAX) {
      this.isAborted = true;
      throw new RedisError(
        `ERR the transaction exceeds the limit of ${QUEUED_BYTES_MAX / 2 ** 20} MiB of ` +
          "queued commands; run DISCARD and split it into smaller transactions",
      );
    }
    this.#bytes = bytes;
    this.#queued.push(invocation);
  }

  /** Returns the full keys of the queued commands in the given bucket. */
  keys(bucket: string): readonly Key[] {
    const args = this.#queued.flatMap((invocation) => commandKeys(invocation));
    return args.map((arg) => toFullKey(bucket, arg));
  }

  run(session: S): Promise<RespReply> {
    return session.buildReply((size) => this.#run(session, size));
  }

  async #run(session: S, size: ReplySize): Promise<RespReply> {
    const inFlightKeys = new InFlightKeys();
    const replies: Promise<RespReply>[] = [];
    let open: Promise<RespReply>[] = [];
    for (const invocation of this.#queued) {
      if (
        open.length === CONCURRENCY_MAX ||
        (open.length > 0 && !inFlightKeys.tryAdd(invocation))
      ) {
        await Promise.all(open);
        open = [];
      }
      if (open.length === 0) inFlightKeys.start(invocation);
      const reply = replyOf(session, invocation, size);
      replies.push(reply);
      open.push(reply);
    }
    return Promise.all(replies);
  }
}

async function replyOf<S extends TransactionSession>(
  session: S,
  { command, args }: Invocation<RunnableCommand<S>>,
  size: ReplySize,
): Promise<RespReply> {
  try {
    return size.add(await session.keyspace.resolve(command.run(session, args)));
  } catch (error) {
    return toErrorReply(error);
  }
}
