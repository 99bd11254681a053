/**
 * Commands between `MULTI` and `EXEC`: kept as they come, and run then, for each key in their
 * order.
 *
 * Nothing else of this connection runs between them. Other connections are not kept out, and what
 * was done stays done when one of them fails: a store without a leader has nobody who could promise
 * more.
 */
import { keyIn } from "../../../client/request/user-key.ts";
import { LANES } from "../../../client/request/lanes.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { type Given, keysIn } from "./command.ts";
import { failureOf, Refusal } from "../resp/refusal.ts";
import type { Reply } from "../resp/reply.ts";
import type { Session } from "./session.ts";
import { TouchedKeys } from "./touched-keys.ts";
import { ReplySize } from "../resp/reply-size.ts";

const WORD_OVERHEAD_BYTES = 64;
const KEPT_BYTES_MAX = 64 * 1024 * 1024;

export class Transaction {
  readonly #kept: Given[] = [];
  #bytes = 0;
  /** A command was refused: none of them will run. */
  isBroken = false;

  get length(): number {
    return this.#kept.length;
  }

  keep(given: Given): void {
    for (const word of given.words) this.#bytes += word.length + WORD_OVERHEAD_BYTES;
    if (this.#bytes > KEPT_BYTES_MAX) {
      this.isBroken = true;
      throw new Refusal(`ERR a transaction has at most ${KEPT_BYTES_MAX} bytes`);
    }
    this.#kept.push(given);
  }

  /** What its commands name, in the database that is chosen now. */
  keys(bucket: string): readonly Key[] {
    const words = this.#kept.flatMap((given) => keysIn(given));
    return words.map((word) => keyIn(bucket, word));
  }

  async run(session: Session): Promise<Reply> {
    const touched = new TouchedKeys();
    const size = new ReplySize();
    const replies: Promise<Reply>[] = [];
    let open: Promise<Reply>[] = [];
    for (const given of this.#kept) {
      if (open.length === LANES || (open.length > 0 && !touched.admits(given))) {
        await Promise.all(open);
        open = [];
      }
      if (open.length === 0) touched.start(given);
      const reply = replyOf(session, given, size);
      replies.push(reply);
      open.push(reply);
    }
    return Promise.all(replies);
  }
}

async function replyOf(
  session: Session,
  { command, words }: Given,
  size: ReplySize,
): Promise<Reply> {
  try {
    return size.add(await session.keyspace.answered(command.run(session, words)));
  } catch (error) {
    return failureOf(error);
  }
}
