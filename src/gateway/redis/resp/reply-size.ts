/**
 * Limits the size of a reply. A short command can request a large value a million times, so memory
 * use would otherwise be unbounded.
 */
import { retainable } from "../../../core/base/bytes.ts";
import { RedisError } from "./redis-error.ts";
import { EncodedList, PushReply, type RespReply } from "./reply.ts";

export const REPLY_BYTES_MAX: number = 256 * 1024 * 1024;
const ELEMENT_BYTES = 16;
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
    const bytes = bytesOf(piece);
    this.bytes += bytes;
    this.#onAdded?.(bytes);
    if (this.bytes <= REPLY_BYTES_MAX) return piece;
    throw new RedisError(
      `ERR the reply would have more than ${REPLY_BYTES_MAX / 2 ** 20} MiB; request ` +
        "fewer keys or elements at a time",
    );
  }
}

/** Returns about the encoded size of a reply. */
export function bytesOf(reply: RespReply): number {
  if (reply instanceof Uint8Array || typeof reply === "string") return ELEMENT_BYTES + reply.length;
  if (reply instanceof EncodedList) return ELEMENT_BYTES + reply.bytes;
  if (typeof reply !== "object" || reply === null) return ELEMENT_BYTES;
  if (!(Symbol.iterator in reply)) {
    if (reply instanceof PushReply) return bytesOf(reply.lists);
    return ELEMENT_BYTES + ("text" in reply ? reply.text.length : 0);
  }
  let bytes = ELEMENT_BYTES;
  for (const each of reply as Iterable<RespReply>) bytes += bytesOf(each);
  return bytes;
}

/** Copies the views of larger buffers, so that the reply retains about what `bytesOf` counts. */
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
