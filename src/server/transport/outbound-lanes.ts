/**
 * Priority queues for the messages to a peer that cannot keep up. Each class of message has its own
 * lane, and the lanes drain in order of priority.
 *
 *     membership    ▐▌                        highest priority: heavy traffic must not make a
 *     requests      ▐▌▐▌▐▌▐▌                  node look dead
 *     read repair   ▐▌▐▌
 *     hints         ▐▌▐▌▐▌▐▌▐▌
 *     anti-entropy  ▐███████▌▐███████▌        dropped first
 *                        └──▶ one socket write of about 256 KiB at a time
 *
 * While the connection keeps up, frames bypass the lanes. Every eighth write starts with a frame
 * from the lowest non-empty lane, to prevent starvation. The lanes are bounded in bytes and frames;
 * membership messages and requests evict background traffic. A request that times out in its lane
 * is not sent.
 */
import { assert } from "../../core/base/assert.ts";
import type { ByteWriter } from "../../core/base/bytes.ts";
import type { Message } from "../../core/node/messages.ts";
import { LANES, type LaneName } from "../../core/node/reports/status.ts";
import type { WriterPool } from "../../net/tcp/writer-pool.ts";

const MEMBERSHIP = 0;
const REQUESTS = 1;
const READ_REPAIR = 2;
const HINTS = 3;
const ANTI_ENTROPY = 4;

/** For each lane, the fraction of the peer's byte limit at which its new frames are dropped. */
const CAPACITY_RATIOS: readonly number[] = [1.125, 1, 1 / 2, 3 / 8, 1 / 4];
const FRAMES_MAX = 262_144;
const WRITE_BYTES_MAX: number = 256 * 1024;
const FAIRNESS_INTERVAL = 8;

export class OutboundLanes {
  /** Number of frames that timed out in a lane. */
  expiredCount = 0;
  /** The approximate size of one socket write. */
  readonly writeBytes: number;
  readonly #bytesMax: number;
  readonly #lanes: readonly FrameQueue[];
  #writeCount = 0;

  constructor(pool: WriterPool, bytesMax: number) {
    this.#lanes = LANES.map(() => new FrameQueue(pool));
    this.#bytesMax = bytesMax;
    this.writeBytes = Math.min(WRITE_BYTES_MAX, bytesMax / 4);
  }

  get bytes(): number {
    let bytes = 0;
    for (const lane of this.#lanes) bytes += lane.bytes;
    return bytes;
  }

  get frames(): number {
    let frames = 0;
    for (const lane of this.#lanes) frames += lane.frames;
    return frames;
  }

  /** Returns the size of each non-empty lane, by name. */
  queuedBytes(): Readonly<Partial<Record<LaneName, number>>> {
    const waiting: Partial<Record<LaneName, number>> = {};
    for (const [index, name] of LANES.entries()) {
      const { bytes } = this.#lanes[index]!;
      if (bytes > 0) waiting[name] = bytes;
    }
    return waiting;
  }

  /**
   * Returns the lane at `index` if it can take another frame, or undefined. `bytesElsewhere` is the
   * amount already in the socket's buffers. `onDropped` receives the number of evicted frames.
   */
  laneFor(
    index: number,
    bytesElsewhere: number,
    onDropped: (frames: number) => void,
  ): FrameQueue | undefined {
    const lane = this.#lanes[index]!;
    if (lane.frames >= FRAMES_MAX) return undefined;
    const capacity = this.#bytesMax * CAPACITY_RATIOS[index]!;
    if (bytesElsewhere + this.bytes < capacity) return lane;
    if (index > REQUESTS) return undefined;
    for (let last = LANES.length - 1; last > REQUESTS; last--) {
      onDropped(this.#lanes[last]!.clear());
      if (bytesElsewhere + this.bytes < capacity) return lane;
    }
    return undefined;
  }

  /** Fills one socket write with frames, in order of priority. */
  drainInto(now: number, writer: ByteWriter): void {
    if (this.frames === 0) return;
    if (++this.#writeCount % FAIRNESS_INTERVAL === 0) this.#move(now, writer, this.#last());
    for (const lane of this.#lanes) {
      while (lane.frames > 0 && writer.length < this.writeBytes) this.#move(now, writer, lane);
    }
  }

  /**
   * Flushes all membership messages and requests, regardless of size, before the connection closes.
   */
  flushEssential(now: number, writer: ByteWriter): void {
    for (const lane of this.#lanes.slice(0, READ_REPAIR)) {
      while (lane.frames > 0) this.#move(now, writer, lane);
    }
  }

  /** Discards all frames and returns their number. */
  clear(): number {
    let frames = 0;
    for (const lane of this.#lanes) frames += lane.clear();
    return frames;
  }

  #last(): FrameQueue {
    return this.#lanes.findLast(({ frames }) => frames > 0)!;
  }

  #move(now: number, writer: ByteWriter, lane: FrameQueue): void {
    if (!lane.dequeueInto(now, writer)) this.expiredCount++;
  }
}

/**
 * Returns the lane index. `isLowPriority` marks a message that no client waits for.
 */
export function laneOf(message: Message, isLowPriority: boolean): number {
  switch (message.kind) {
    case "membership":
    case "slow-node":
    case "disk-health":
    case "condition":
    case "rebalance":
    case "layout-request":
    case "layout-response":
      return MEMBERSHIP;
    case "read-repair":
      return READ_REPAIR;
    case "anti-entropy":
    case "tombstone-gc":
      return ANTI_ENTROPY;
    case "stream":
      // A position that overtook the blocks would make them look lost.
      return "block" in message.payload || "sentCount" in message.payload ? HINTS : MEMBERSHIP;
    default:
      return isLowPriority ? HINTS : REQUESTS;
  }
}

/** Returns the time after which it is pointless to send the message. */
export function expiryOf(message: Message, now: number): number {
  if ("remainingMs" in message) return now + message.remainingMs;
  if (message.kind === "request-batch" || message.kind === "write-relay") {
    const requests = message.kind === "write-relay" ? message.writes : message.requests;
    return now + requests.reduce((ms, { remainingMs }) => Math.max(ms, remainingMs), 0);
  }
  const isTimed = message.kind === "forward-request" && message.request.timeoutMs > 0;
  return isTimed ? now + message.request.timeoutMs : Number.POSITIVE_INFINITY;
}

/** Size of the length prefix of a frame. */

const LENGTH_BYTES = 4;
/** A queue is compacted when its consumed bytes exceed both this size and its remaining bytes. */
const COMPACT_THRESHOLD_BYTES: number = 256 * 1024;

/**
 * A FIFO queue of encoded frames, each with an expiry time.
 *
 *     bytes    │ consumed │ frame │ frame │ frame │      delimited by their length prefixes
 *     expiry                9000    ∞       9120
 *              0          head                    length
 */
class FrameQueue {
  readonly #pool: WriterPool;
  #writer: ByteWriter | undefined = undefined;
  #head = 0;
  #expiries: number[] = [];
  #first = 0;

  constructor(pool: WriterPool) {
    this.#pool = pool;
  }

  get bytes(): number {
    return this.#writer === undefined ? 0 : this.#writer.length - this.#head;
  }

  get frames(): number {
    return this.#expiries.length - this.#first;
  }

  /** Write exactly one complete frame here, then call `push`. */
  get writer(): ByteWriter {
    return (this.#writer ??= this.#pool.acquire());
  }

  push(expiresAt: number): void {
    this.#expiries.push(expiresAt);
  }

  /**
   * Removes the first frame and copies it to `to`. Returns false, without copying, if it expired.
   */
  dequeueInto(now: number, to: ByteWriter): boolean {
    const writer = this.#writer;
    assert(writer !== undefined && this.frames > 0, "cannot dequeue from an empty lane");
    const start = this.#head;
    const end = start + LENGTH_BYTES + lengthAt(writer.bytes, start);
    const isLive = this.#expiries[this.#first++]! > now;
    if (isLive) to.raw(writer.bytes.subarray(start, end));
    this.#head = end;
    if (this.frames === 0) this.#releaseWriter(writer);
    else if (end > COMPACT_THRESHOLD_BYTES && end * 2 > writer.length) this.#compact(writer);
    return isLive;
  }

  /** Discards all frames and returns their number. */
  clear(): number {
    const { frames } = this;
    if (this.#writer !== undefined) this.#releaseWriter(this.#writer);
    return frames;
  }

  #releaseWriter(writer: ByteWriter): void {
    this.#pool.release(writer);
    this.#writer = undefined;
    this.#head = 0;
    this.#expiries = [];
    this.#first = 0;
  }

  #compact(writer: ByteWriter): void {
    writer.bytes.copyWithin(0, this.#head, writer.length);
    writer.length -= this.#head;
    this.#head = 0;
    this.#expiries = this.#expiries.slice(this.#first);
    this.#first = 0;
  }
}

function lengthAt(bytes: Uint8Array, at: number): number {
  const high = (bytes[at]! << 24) | (bytes[at + 1]! << 16);
  return (high | (bytes[at + 2]! << 8) | bytes[at + 3]!) >>> 0;
}
