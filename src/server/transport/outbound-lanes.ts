/**
 * What waits for a peer that takes less than it is sent: a lane for each class of messages, and
 * what the connection can take goes out by class.
 *
 *     membership    ▐▌                        always first: a node must not look dead because it
 *     requests      ▐▌▐▌▐▌▐▌                  is sent much
 *     read repair   ▐▌▐▌
 *     hints         ▐▌▐▌▐▌▐▌▐▌
 *     anti-entropy  ▐███████▌▐███████▌        first to be dropped
 *                        └──▶ one write of about 256 KiB, then the next
 *
 * Nothing waits here while the connection takes what it is given: then a frame goes straight into
 * the socket's buffer. Every eighth write begins with a frame of the last class that waits, so that
 * none waits for ever. Lanes are bounded in bytes and frames; a class with clients behind it takes
 * the room of those without. A request whose time passed while it waited is not sent.
 */
import { assert } from "../../core/base/assert.ts";
import type { ByteWriter } from "../../core/base/bytes.ts";
import type { Message } from "../../core/node/messages.ts";
import { LANES, type LaneName } from "../../core/node/status.ts";
import type { WriterPool } from "../../net/tcp/writer-pool.ts";

const REQUESTS = 1;
const READ_REPAIR = 2;
const HINTS = 3;
const ANTI_ENTROPY = 4;

/** Of all the bytes that may wait for a peer, with how many a frame of this class is dropped. */
const CAPACITY_RATIOS: readonly number[] = [1.125, 1, 1 / 2, 3 / 8, 1 / 4];
const FRAMES_MAX = 262_144;
const WRITE_BYTES_MAX: number = 256 * 1024;
const FAIRNESS_INTERVAL = 8;

export class OutboundLanes {
  /** Frames whose time passed while they waited. */
  expiredCount = 0;
  /** About so much of a write is decided at a time. */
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

  /** By name, those in which something waits. */
  queuedBytes(): Readonly<Partial<Record<LaneName, number>>> {
    const waiting: Partial<Record<LaneName, number>> = {};
    for (const [index, name] of LANES.entries()) {
      const { bytes } = this.#lanes[index]!;
      if (bytes > 0) waiting[name] = bytes;
    }
    return waiting;
  }

  /**
   * The lane for one more frame, when so many bytes wait elsewhere. `onDropped` hears of those that
   * make way for it.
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

  /** Fills a write with what goes first. */
  drainInto(now: number, writer: ByteWriter): void {
    if (this.frames === 0) return;
    if (++this.#writeCount % FAIRNESS_INTERVAL === 0) this.#move(now, writer, this.#last());
    for (const lane of this.#lanes) {
      while (lane.frames > 0 && writer.length < this.writeBytes) this.#move(now, writer, lane);
    }
  }

  /** The last words: what somebody waits for, however much it is. */
  flushEssential(now: number, writer: ByteWriter): void {
    for (const lane of this.#lanes.slice(0, READ_REPAIR)) {
      while (lane.frames > 0) this.#move(now, writer, lane);
    }
  }

  /** Forgets all of it; answers how many frames. */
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

/** `isPatient`: a write that no client waits for, as when a hint is delivered. */
export function laneOf(message: Message, isLowPriority: boolean): number {
  switch (message.kind) {
    case "membership":
    case "disk-health":
    case "layout-request":
    case "layout-response":
      return 0;
    case "read-repair":
      return READ_REPAIR;
    case "anti-entropy":
    case "tombstone-gc":
      return ANTI_ENTROPY;
    case "rebalance":
      return "rows" in message.payload ? ANTI_ENTROPY : 0;
    default:
      return isLowPriority ? HINTS : REQUESTS;
  }
}

/** When nobody waits for this message any more. */
export function expiryOf(message: Message, now: number): number {
  if ("remainingMs" in message) return now + message.remainingMs;
  const isTimed = message.kind === "forward-request" && message.request.timeoutMs > 0;
  return isTimed ? now + message.request.timeoutMs : Number.POSITIVE_INFINITY;
}

/**
 * Frames of one kind that wait for room in a socket, first in, first out, each with the instant
 * from which on nobody wants it any more.
 *
 *     bytes    │ taken │ frame │ frame │ frame │      cut by the length that each begins with
 *     expiry             9000    ∞       9120
 *              0       head                    length
 */

const LENGTH_BYTES = 4;
/** What was taken is moved over when it is so much, and more than what waits. */
const COMPACT_THRESHOLD_BYTES: number = 256 * 1024;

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

  /** The next frame goes in here, whole, and then `push` says so. */
  get writer(): ByteWriter {
    return (this.#writer ??= this.#pool.acquire());
  }

  push(expiresAt: number): void {
    this.#expiries.push(expiresAt);
  }

  /** Hands the first frame to the writer, unless nobody wants it any more: answers whether. */
  dequeueInto(now: number, to: ByteWriter): boolean {
    const writer = this.#writer;
    assert(writer !== undefined && this.frames > 0, "a lane is moved that has nothing");
    const start = this.#head;
    const end = start + LENGTH_BYTES + lengthAt(writer.bytes, start);
    const isLive = this.#expiries[this.#first++]! > now;
    if (isLive) to.raw(writer.bytes.subarray(start, end));
    this.#head = end;
    if (this.frames === 0) this.#releaseWriter(writer);
    else if (end > COMPACT_THRESHOLD_BYTES && end * 2 > writer.length) this.#compact(writer);
    return isLive;
  }

  /** Forgets all of it; answers how many frames. */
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
