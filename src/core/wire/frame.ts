/**
 * Framing, which splits a byte stream into messages.
 *
 *      0        4      5                      4 + length
 *      ├────────┼──────┼───────────────────────┤
 *      │ length │ kind │ body                  │        length counts kind and body: at least 1
 *      └────────┴──────┴───────────────────────┘
 *
 * A socket delivers the stream in arbitrary chunks. Most frames fit within one chunk and are passed
 * on as a range of it:
 *
 *     chunk 1   │ frame │ frame │ frame │ fra        three calls, no copy; "fra" is buffered
 *     chunk 2   me │ frame │ frame                   "frame" is reassembled, then two more calls
 *
 * The input is untrusted. The length is checked against the limit before any allocation, and the
 * buffer for a partial frame doubles as data arrives. Announcing a 16 MiB frame therefore costs the
 * receiver almost nothing, and a frame in n pieces takes O(n) time, not O(n²).
 */
import { assert } from "../base/assert.ts";
import { type ByteWriter, EMPTY_BYTES } from "../base/bytes.ts";
import type { MessageTable } from "../codec/schema.ts";

/**
 * The frame kinds, except those that `peer-messages.ts` declares. Never reuse a number, because
 * a peer with another version may still send it.
 */
export const FRAME_KIND = {
  handshake: 1,
  rejection: 2,
  challenge: 3,
  proof: 4,
  token: 5,
  tokenAccepted: 6,
  forbidden: 7,
  relayRequest: 8,
  relayAccepted: 9,
  endpoints: 10,
  formatVersion: 11,

  write: 16,
  writeAck: 17,
  read: 18,
  digestMatch: 19,
  readResponse: 20,

  clientRequest: 32,
  clientResponse: 33,
  requestBatch: 35,
  ackBatch: 36,
  writeRelay: 37,
  requestWithDigest: 38,

  provisionalLayout: 46,
  layoutRequest: 48,
  layoutResponse: 49,
  journalEnvelope: 56,

  statusRequest: 64,
  statusResponse: 65,
  rowsRequest: 66,
  rowsResponse: 67,
  mergeRequest: 68,
  mergeResponse: 69,
  bulkRejected: 70,
  blocksResponse: 71,
  keysRequest: 81,
  pubSubRequest: 82,
  pubSubResponse: 83,
  adminRequest: 84,
  adminResponse: 85,
  recordRequest: 90,
  journalRequest: 91,
  journalResponse: 92,
  indexRequest: 94,
  indexResponse: 95,
} as const;

export type FrameKind = (typeof FRAME_KIND)[keyof typeof FRAME_KIND];

/**
 * The frame limit before the handshake completes. Only a handshake, an authentication message or a
 * rejection can arrive then, and all are short.
 */
export const HANDSHAKE_FRAME_BYTES_MAX = 1024;
/**
 * The highest allowed frame limit. The length is a u32, and engines cannot allocate much larger
 * arrays.
 */
const FRAME_BYTES_MAX: number = 2 ** 31 - 1;
/**
 * The space that the frame limit allows beyond the largest value. It fits a key and context, a
 * whole layout, or a status.
 */
export const FRAME_OVERHEAD_BYTES: number = 2 * 1024 * 1024;

const LENGTH_BYTES = 4;
/** The length and kind that precede each body. */
export const FRAME_HEADER_BYTES = 5;
/** The initial buffer size for a partial frame, unless the frame is smaller. */
const TAIL_BYTES_MIN = 1024;
const LARGE_TAIL_BYTES = 1024 * 1024;
const LARGE_TAIL_GROWTH = 17;

/**
 * Receives a frame whose body is bytes[start, end). The bytes are a view, so copy them to keep
 * them. Returning false ends the stream, including the rest of the current chunk.
 */
export type OnFrame = (kind: number, bytes: Uint8Array, start: number, end: number) => boolean;

/**
 * An invalid frame length. The rest of the stream cannot be parsed, so the connection must be
 * closed.
 */
export interface FrameError {
  readonly kind: "frame-empty" | "frame-too-long";
  /** The length in the frame header. */
  readonly length: number;
  readonly limit: number;
}

export class FrameReader {
  #limit: number;
  #ended = false;
  #problem: FrameError | undefined = undefined;
  /** The start of an incomplete frame, including its length prefix. */
  #tail: Uint8Array = EMPTY_BYTES;
  #tailLength = 0;
  /** The size that the tail must reach: first the length prefix, then the whole frame. */
  #tailNeeded = LENGTH_BYTES;

  constructor(limit: number = HANDSHAKE_FRAME_BYTES_MAX) {
    this.#limit = checkedLimit(limit);
  }

  /** Applies from the next frame on, even if it is set from within `onFrame`. */
  set limit(limit: number) {
    this.#limit = checkedLimit(limit);
  }

  /** The memory held for an incomplete frame. */
  get bufferedBytes(): number {
    return this.#tail.length;
  }

  get limit(): number {
    return this.#limit;
  }

  /**
   * Calls `onFrame` for each frame that this chunk completes, in order. After an error, or after
   * `onFrame` returns false, all further input is ignored.
   */
  push(chunk: Uint8Array, onFrame: OnFrame): FrameError | undefined {
    if (this.#ended) return this.#problem;
    // Use a plain view even for a subclass. `Buffer.slice` does not copy, but callers rely on
    // `slice` to copy. It also means that the decoders only ever see one array type.
    const bytes = new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length);
    let at = this.#tailLength === 0 ? 0 : this.#completeTail(bytes, onFrame);
    while (!this.#ended && bytes.length - at >= LENGTH_BYTES) {
      const length = lengthAt(bytes, at);
      const end = at + LENGTH_BYTES + length;
      if (!this.#accepts(length)) break;
      if (end > bytes.length) {
        this.#tailNeeded = LENGTH_BYTES + length;
        break;
      }
      const kind = bytes[at + LENGTH_BYTES]!;
      const start = at + FRAME_HEADER_BYTES;
      at = end;
      if (!onFrame(kind, bytes, start, end)) this.#ended = true;
    }
    if (!this.#ended && at < bytes.length) this.#append(bytes, at, bytes.length);
    return this.#problem;
  }

  /**
   * Appends to the tail until its frame is complete. Returns the number of bytes consumed from the
   * chunk.
   */
  #completeTail(bytes: Uint8Array, onFrame: OnFrame): number {
    let at = 0;
    for (;;) {
      const end = Math.min(at + this.#tailNeeded - this.#tailLength, bytes.length);
      this.#append(bytes, at, end);
      at = end;
      if (this.#tailLength < this.#tailNeeded) return at;
      if (this.#tailNeeded > LENGTH_BYTES) break;
      const length = lengthAt(this.#tail, 0);
      if (!this.#accepts(length)) return at;
      this.#tailNeeded = LENGTH_BYTES + length;
    }
    const frame = this.#tail;
    const frameEnd = this.#tailLength;
    this.#tail = EMPTY_BYTES;
    this.#tailLength = 0;
    this.#tailNeeded = LENGTH_BYTES;
    if (!onFrame(frame[LENGTH_BYTES]!, frame, FRAME_HEADER_BYTES, frameEnd)) this.#ended = true;
    return at;
  }

  #accepts(length: number): boolean {
    if (length > 0 && length <= this.#limit) return true;
    const kind = length === 0 ? "frame-empty" : "frame-too-long";
    this.#problem = { kind, length, limit: this.#limit };
    this.#ended = true;
    this.#tail = EMPTY_BYTES;
    return false;
  }

  #append(bytes: Uint8Array, start: number, end: number): void {
    const length = this.#tailLength + end - start;
    if (length > this.#tail.length) {
      // A sender that has delivered this much is likely to finish, so skip most of the copies.
      const factor = length < LARGE_TAIL_BYTES ? 2 : LARGE_TAIL_GROWTH;
      const capacity = Math.max(length * factor, TAIL_BYTES_MIN);
      const grown = new Uint8Array(Math.min(capacity, this.#tailNeeded));
      grown.set(this.#tail.subarray(0, this.#tailLength));
      this.#tail = grown;
    }
    this.#tail.set(bytes.subarray(start, end), this.#tailLength);
    this.#tailLength = length;
  }
}

/**
 * Starts a frame and returns the offset to pass to `endFrame`. Write the body directly to the
 * writer between the two calls.
 */
export function beginFrame(writer: ByteWriter, kind: FrameKind): number {
  const start = writer.length;
  writer.u32(0);
  writer.u8(kind);
  return start;
}

/** `trailingBytes` is the size of the rest of the body, if the caller has not written it yet. */
export function endFrame(writer: ByteWriter, start: number, trailingBytes = 0): void {
  const length = writer.length + trailingBytes - start - LENGTH_BYTES;
  assert(length > 0 && length <= FRAME_BYTES_MAX, "invalid frame length {}", length);
  writer.patchU32(start, length);
}

/** Writes the frame of a message whose code in the table is its frame kind. */
export function encodeFrame<M extends { readonly kind: string }>(
  writer: ByteWriter,
  table: MessageTable<M>,
  message: M,
): void {
  const start = writer.length;
  writer.u32(0);
  table.write(writer, message);
  endFrame(writer, start);
}

function checkedLimit(limit: number): number {
  assert(
    Number.isInteger(limit) && limit > 0 && limit <= FRAME_BYTES_MAX,
    "invalid frame limit {}",
    limit,
  );
  return limit;
}

function lengthAt(bytes: Uint8Array, at: number): number {
  const high = (bytes[at]! << 24) | (bytes[at + 1]! << 16);
  return (high | (bytes[at + 2]! << 8) | bytes[at + 3]!) >>> 0;
}
