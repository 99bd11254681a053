/**
 * Limits the size of a reply. A short command can request a large value a million times, so memory
 * use would otherwise be unbounded.
 */
import { retainable } from "../../../core/base/bytes.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import {
  EncodedList,
  PushReply,
  replyBytes,
  type RespReply,
} from "../../../core/commands/reply.ts";

export const REPLY_BYTES_MAX: number = 256 * 1024 * 1024;
/** A larger value is normally a stored row, which needs no memory unless it is copied. */
const COPIED_BYTES_MAX = 16 * 1024;

export class ReplySize {
  bytes = 0;
  readonly #onAdded: ((bytes: number) => void) | undefined;

  constructor(onAdded?: (bytes: number) => void) {
    this.#onAdded = onAdded;
  }

  /** Counts a reply, or part of one, and returns it. Throws if the total exceeds the limit. */
  add<Piece extends RespReply>(piece: Piece): Piece {
    const bytes = replyBytes(piece);
    this.bytes += bytes;
    this.#onAdded?.(bytes);
    if (this.bytes <= REPLY_BYTES_MAX) return piece;
    throw new CommandFailure(
      `ERR the reply would have more than ${REPLY_BYTES_MAX / 2 ** 20} MiB; request ` +
        "fewer keys or elements at a time",
    );
  }
}

/** Copies the views of larger buffers, so that the reply retains about what `replyBytes` counts. */
export function retainableReply(reply: RespReply): RespReply {
  if (reply instanceof Uint8Array) {
    return reply.length < COPIED_BYTES_MAX ? retainable(reply) : reply;
  }
  if (Array.isArray(reply)) return reply.map(retainableReply);
  if (reply instanceof Set) return new Set([...reply].map(retainableReply));
  if (reply instanceof Map) {
    return new Map(
      [...reply].map(([key, value]) => [retainableReply(key), retainableReply(value)]),
    );
  }
  if (reply instanceof PushReply) {
    return new PushReply(reply.lists.map((list) => list.map(retainableReply)));
  }
  if (!(reply instanceof EncodedList)) return reply;
  return new EncodedList(reply.kind, reply.length, reply.pages.map(retainable));
}
