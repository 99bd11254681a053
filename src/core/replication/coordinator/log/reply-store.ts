/**
 * The replies of recent calls, in memory. See docs/internals/exactly-once.md.
 *
 *     reply     │ call ID │ token u64 │ payload blob │
 *
 * The replies stay encoded, in blocks, and have no index, because a healthy cluster never reads
 * them.
 */
import { assert } from "../../../base/assert.ts";
import { ByteReader, ByteWriter } from "../../../base/bytes.ts";
import type { Instant } from "../../../base/instant.ts";
import {
  CALL_ID_BYTES_MAX,
  type CallId,
  isSameCall,
  readCallId,
  type CallReply,
} from "../../../protocol/call-id.ts";

export const RETENTION_MS = 60_000;
/** The most bytes that a reply needs beside its payload. */
export const REPLY_HEAD_BYTES: number = CALL_ID_BYTES_MAX + 13;
const BYTES_MAX = 32 * 1024 * 1024;
/** A block is forgotten as a whole, so it takes replies only for this part of the retention. */
const BLOCK = { ratio: 1 / 16, bytes: 8 * 1024, overheadBytes: 400 };

interface Block {
  readonly owner: LogReplies;
  readonly writer: ByteWriter;
  readonly createdAt: Instant;
  /** The value of `#addedBytes` at that time. */
  readonly addedBefore: number;
  earliestMs: number;
  latestMs: number;
}

/** The replies of one commit log. */
class LogReplies {
  /** Oldest first. */
  readonly blocks: Block[] = [];
  /** The times of the latest call that has been forgotten, and of the latest resent one. */
  forgottenMs = 0;
  resentMs = 0;
}

export class ReplyStore {
  readonly #bytesMax: number;
  readonly #logs: (LogReplies | undefined)[] = [];
  /** Oldest first. */
  readonly #blocks: Block[] = [];
  #addedBytes = 0;
  #forgottenBytes = 0;

  constructor(bytesMax: number = BYTES_MAX) {
    this.#bytesMax = Math.min(bytesMax, BYTES_MAX);
  }

  /** Adds the encoded replies of a chosen entry. */
  add(now: Instant, partition: number, replies: Uint8Array): void {
    const block = this.#blockFor(now, partition, replies.length);
    block.writer.raw(replies);
    for (const reader = new ByteReader(replies); reader.remaining > 0;) {
      noteCall(block, readCallId(reader));
      skipReply(reader);
    }
  }

  /** Returns the replies, oldest first. A first request can only find those of a resent one. */
  find(
    partition: number,
    call: CallId,
  ): { readonly token: number; readonly payload: Uint8Array }[] {
    const { blocks, resentMs } = this.#of(partition);
    const found = [];
    for (const block of call.isResent || call.timeMs <= resentMs ? blocks : []) {
      if (call.timeMs < block.earliestMs || call.timeMs > block.latestMs) continue;
      const reader = new ByteReader(block.writer.bytes, 0, block.writer.length);
      while (reader.remaining > 0) {
        if (!isSameCall(call, readCallId(reader))) skipReply(reader);
        else found.push({ token: reader.u64(), payload: reader.blob() });
      }
    }
    return found;
  }

  mayHaveForgotten(partition: number, { timeMs }: CallId): boolean {
    return timeMs <= this.#of(partition).forgottenMs;
  }

  #of(partition: number): LogReplies {
    return (this.#logs[partition] ??= new LogReplies());
  }

  /** Returns a block with room for these bytes. */
  #blockFor(now: Instant, partition: number, bytes: number): Block {
    this.#forget(now);
    const owner = this.#of(partition);
    let block = owner.blocks.at(-1);
    if (block === undefined || !this.#isOpen(now, block, bytes)) {
      const isBusy = block !== undefined && block.writer.length > BLOCK.bytes / 2;
      const writer = new ByteWriter(isBusy ? BLOCK.bytes : bytes);
      const addedBefore = this.#addedBytes;
      block = { owner, writer, createdAt: now, addedBefore, earliestMs: Infinity, latestMs: 0 };
      owner.blocks.push(block);
      this.#blocks.push(block);
    } else this.#addedBytes -= bytesOf(block);
    block.writer.reserve(bytes);
    this.#addedBytes += bytesOf(block);
    return block;
  }

  #isOpen(now: Instant, { writer, createdAt, addedBefore }: Block, bytes: number): boolean {
    return (
      writer.length + bytes <= BLOCK.bytes &&
      now - createdAt < RETENTION_MS * BLOCK.ratio &&
      this.#addedBytes - addedBefore < this.#bytesMax * BLOCK.ratio
    );
  }

  #forget(now: Instant): void {
    for (let block = this.#blocks[0]; block !== undefined; block = this.#blocks[0]) {
      const fits = this.#addedBytes - this.#forgottenBytes <= this.#bytesMax;
      if (fits && now - block.createdAt < RETENTION_MS) return;
      this.#blocks.shift();
      const oldest = block.owner.blocks.shift();
      assert(oldest === block, "a log would forget replies without noting their time");
      block.owner.forgottenMs = Math.max(block.owner.forgottenMs, block.latestMs);
      this.#forgottenBytes += bytesOf(block);
    }
  }
}

function noteCall(block: Block, { timeMs, isResent }: CallId): void {
  block.earliestMs = Math.min(block.earliestMs, timeMs);
  block.latestMs = Math.max(block.latestMs, timeMs);
  if (isResent) block.owner.resentMs = Math.max(block.owner.resentMs, timeMs);
}

function skipReply(reader: ByteReader): void {
  reader.skip(8);
  reader.skip(reader.varint());
}

function bytesOf({ writer }: Block): number {
  return BLOCK.overheadBytes + writer.bytes.length;
}

export function replyBytes(reply: CallReply | undefined): number {
  return reply === undefined ? 0 : REPLY_HEAD_BYTES + reply.outcome.length;
}
