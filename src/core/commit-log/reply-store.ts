/**
 * The replies of recent calls, in memory. See docs/internals/exactly-once.md.
 *
 *     entry     │ partition u16 │ the latest time of a call u48 │ replies blob │
 *     reply     │ call ID │ token u64 │ payload blob │
 *
 * The replies stay encoded, and have no index, because a healthy cluster never reads them. All logs
 * append to the same block, which therefore stays in the CPU's cache.
 */
import { assert } from "../base/assert.ts";
import { allocTransient, ByteReader, ByteWriter, EMPTY_BYTES } from "../base/bytes.ts";
import { Deadline, type DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import {
  CALL_ID_BYTES_MAX,
  type CallId,
  isSameCall,
  readCallId,
  type CallReply,
  writeCallId,
} from "../protocol/call-id.ts";
import type { LogProposal } from "./proposal.ts";

export const RETENTION_MS = 60_000;
/** The most bytes that a reply needs beside its payload. */
export const REPLY_HEAD_BYTES: number = CALL_ID_BYTES_MAX + 13;
const BYTES_MAX = 32 * 1024 * 1024;
/** The most bytes that an entry needs beside its replies. */
const ENTRY_HEAD_BYTES = 13;
/** A block is forgotten as a whole, so it takes only this part of the retention and the budget. */
const BLOCK = { ratio: 1 / 16, bytes: 16 * 1024, overheadBytes: 400 };

interface Block {
  readonly writer: ByteWriter;
  readonly createdAt: Instant;
  earliestMs: number;
  latestMs: number;
}

export class ReplyStore {
  readonly #deadlines: DeadlineWheel;
  /** It is due no later than the oldest block expires. */
  readonly #expiry: Deadline = new Deadline({ onDeadline: (now) => this.#forget(now) });
  readonly #bytesMax: number;
  /** Oldest first. */
  readonly #blocks: Block[] = [];
  /** By partition, the times of the latest call that has been forgotten, and of a resent one. */
  readonly #forgottenMs: number[] = [];
  readonly #resentMs: number[] = [];
  #bytes = 0;

  constructor(deadlines: DeadlineWheel, bytesMax: number = BYTES_MAX) {
    this.#deadlines = deadlines;
    this.#bytesMax = Math.min(bytesMax, BYTES_MAX);
  }

  /** Adds the encoded replies of a chosen entry. */
  add(now: Instant, partition: number, replies: Uint8Array): void {
    this.#forget(now);
    const block = this.#blockFor(now, ENTRY_HEAD_BYTES + replies.length);
    let latestMs = 0;
    for (const reader = new ByteReader(replies); reader.remaining > 0; skipReply(reader)) {
      const { timeMs, isResent } = readCallId(reader);
      block.earliestMs = Math.min(block.earliestMs, timeMs);
      latestMs = Math.max(latestMs, timeMs);
      if (isResent) raise(this.#resentMs, partition, timeMs);
    }
    block.latestMs = Math.max(block.latestMs, latestMs);
    block.writer.u16(partition);
    block.writer.u48(latestMs);
    block.writer.blob(replies);
  }

  /** Returns the replies, oldest first. A first request can only find those of a resent one. */
  find(
    partition: number,
    call: CallId,
  ): { readonly token: number; readonly payload: Uint8Array }[] {
    const found: { readonly token: number; readonly payload: Uint8Array }[] = [];
    if (!call.isResent && call.timeMs > (this.#resentMs[partition] ?? 0)) return found;
    for (const block of this.#blocks) {
      if (call.timeMs < block.earliestMs || call.timeMs > block.latestMs) continue;
      forEachEntry(block, (owner, _, reader) => {
        while (owner === partition && reader.remaining > 0) {
          if (!isSameCall(call, readCallId(reader))) skipReply(reader);
          else found.push({ token: reader.u64(), payload: reader.blob() });
        }
      });
    }
    return found;
  }

  mayHaveForgotten(partition: number, { timeMs }: CallId): boolean {
    return timeMs <= (this.#forgottenMs[partition] ?? 0);
  }

  /** Returns a block with room for these bytes. */
  #blockFor(now: Instant, bytes: number): Block {
    const last = this.#blocks.at(-1);
    const isOpen = last !== undefined && now - last.createdAt < RETENTION_MS * BLOCK.ratio;
    if (isOpen && last.writer.length + bytes <= last.writer.bytes.length) return last;
    // The blocks grow with the rate of the replies.
    const doubled = isOpen ? 2 * last.writer.bytes.length : 0;
    const usual = Math.min(doubled, BLOCK.bytes, Math.floor(this.#bytesMax * BLOCK.ratio));
    const writer = new ByteWriter(Math.max(bytes, usual));
    const block = { writer, createdAt: now, earliestMs: Infinity, latestMs: 0 };
    this.#blocks.push(block);
    this.#bytes += bytesOf(block);
    if (!this.#expiry.isSet) this.#deadlines.set(this.#expiry, now + RETENTION_MS);
    return block;
  }

  #forget(now: Instant): void {
    for (let block = this.#blocks[0]; block !== undefined; block = this.#blocks[0]) {
      const expiresAt = block.createdAt + RETENTION_MS;
      if (this.#bytes <= this.#bytesMax && now < expiresAt) {
        if (!this.#expiry.isSet) this.#deadlines.set(this.#expiry, expiresAt);
        return;
      }
      this.#blocks.shift();
      // Rule L24: A search must know that it cannot rule out these calls any more.
      forEachEntry(block, (partition, latestMs) => raise(this.#forgottenMs, partition, latestMs));
      this.#bytes -= bytesOf(block);
    }
  }
}

function forEachEntry(
  { writer }: Block,
  visit: (partition: number, latestMs: number, replies: ByteReader) => void,
): void {
  for (const reader = new ByteReader(writer.bytes, 0, writer.length); reader.remaining > 0;) {
    const [partition, latestMs, length] = [reader.u16(), reader.u48(), reader.varint()];
    assert(length <= reader.remaining, "a block of replies ends within an entry");
    visit(partition, latestMs, new ByteReader(writer.bytes, reader.offset, reader.offset + length));
    reader.skip(length);
  }
}

function raise(times: number[], partition: number, timeMs: number): void {
  times[partition] = Math.max(times[partition] ?? 0, timeMs);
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

/** Returns the value of `LogEntry.replies`. */
export function encodeReplies(
  proposals: readonly LogProposal[],
  tokens: readonly number[],
): Uint8Array {
  assert(tokens.length === proposals.length, "a proposal has no fencing token");
  let bytes = 0;
  for (const { reply } of proposals) bytes += replyBytes(reply);
  if (bytes === 0) return EMPTY_BYTES;
  const writer = new ByteWriter(allocTransient(bytes + REPLY_HEAD_BYTES));
  for (let at = 0; at < proposals.length; at++) {
    const { reply } = proposals[at]!;
    if (reply === undefined) continue;
    writeCallId(writer, reply.call);
    writer.u64(tokens[at]!);
    writer.blob(reply.outcome);
  }
  return writer.view();
}
