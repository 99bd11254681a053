/**
 * The receiving side of one stream. Its driver decides when to store, and carries its messages.
 *
 * After a lost or unusable block, the receiver opens the stream again at the cursor of the last
 * durable one. Silence alone causes only a probe, because blocks that were sent again would make a
 * slow link even slower.
 */
import type { Instant } from "../base/instant.ts";
import { NO_CURSOR } from "../storage/page-reader.ts";
import { type Block, decodeBlock } from "./block.ts";
import {
  NO_SENDER,
  type ReceiverMessage,
  type SenderMessage,
  SKIPPED_ROWS_MAX,
  type StreamGrant,
  type StreamSubject,
} from "./messages.ts";

/** `skipped` has the indexes of rows that the sink has not taken. The source learns of them. */
export type OnBlockStored = (now: Instant, isDurable: boolean, skipped?: readonly number[]) => void;

export interface BlockSink {
  /** Returns false while the local rows are being loaded. It is called again at `readyAt`. */
  prepare?(now: Instant, block: Block): boolean;
  /**
   * Stores a block, and charges the work to its background job. It may call `done` at once. If the
   * block has not become durable, it and all later ones are read again after a delay.
   */
  store(now: Instant, block: Block, done: OnBlockStored): void;
  /** The earliest time for the next block. This is normally `BackgroundJob.readyAt`. */
  readyAt(): Instant;
  /** Called once all blocks are durable or the source has refused, but not after `close`. */
  onEnd(now: Instant, result: "complete" | "rejected"): void;
}

export interface StreamReceiverDeps {
  /** Returns an ID that the sender has not seen from this receiver. */
  readonly nextId: () => number;
  readonly send: (message: ReceiverMessage) => void;
  /** Returns how many bytes may be on their way to the sink, at least 1. */
  readonly windowBytes: (now: Instant) => number;
  readonly blockBytes: (now: Instant) => number;
  readonly isGcEpochExpired: (gcEpoch: number) => boolean;
  /** The silence before a probe, and the delay after a block could not be stored. */
  readonly repeatMs: number;
}

/** A credit lists this many skipped rows again, in case an earlier credit was lost. */
const REPEATED_SKIPS = 64;

/** A block that the sink has taken. */
interface StoringBlock extends Pick<Block, "next" | "isLast"> {
  readonly bytes: number;
  isDurable: boolean;
  skippedRows: readonly number[];
}

/** The state of a stream under one ID. */
class Attempt {
  readonly id: number;
  /** The blocks that wait for the sink, by number. */
  readonly arrived: Map<number, Uint8Array> = new Map();
  readonly storing: StoringBlock[] = [];
  senderId: number = NO_SENDER;
  storedCount = 0;
  storedBytes = 0;
  credit = 0;
  rowCount = 0;
  skippedCount = 0;
  skippedRows: readonly number[] = [];

  constructor(id: number) {
    this.id = id;
  }

  get nextNumber(): number {
    return this.storedCount + this.storing.length;
  }
}

export class StreamReceiver {
  readonly #deps: StreamReceiverDeps;
  readonly #subject: StreamSubject;
  readonly #sink: BlockSink;
  #attempt: Attempt | undefined = undefined;
  #cursor: string;
  #requestAt: Instant = 0;

  constructor(
    deps: StreamReceiverDeps,
    { subjectKind, subject }: StreamSubject,
    sink: BlockSink,
    cursor: string = NO_CURSOR,
  ) {
    this.#cursor = cursor;
    this.#deps = deps;
    this.#subject = { subjectKind, subject };
    this.#sink = sink;
  }

  get id(): number | undefined {
    return this.#attempt?.id;
  }

  get isClosed(): boolean {
    return this.#requestAt === Infinity;
  }

  /** The credit for blocks that are not durable yet. */
  get openCredit(): number {
    return this.#attempt ? Math.max(0, this.#attempt.credit - this.#attempt.storedBytes) : 0;
  }

  /** The time at which `request` must be called. */
  get requestAt(): Instant {
    return this.#requestAt;
  }

  /** The time from which `storeBlock` may be called. */
  get storeAt(): Instant {
    return this.#attempt?.arrived.has(this.#attempt.nextNumber) ? this.#sink.readyAt() : Infinity;
  }

  /** Opens the stream, or probes a sender that has been silent. */
  request(now: Instant): void {
    const { nextId, send, repeatMs } = this.#deps;
    this.#requestAt = now + repeatMs;
    if (this.#attempt !== undefined) return this.#sendCredit(now, this.#attempt, true);
    const attempt = (this.#attempt = new Attempt(nextId()));
    const start = { id: attempt.id, cursor: this.#cursor, ...this.#grant(now, attempt) };
    send({ kind: "stream-open", ...start, ...this.#subject });
  }

  receive(now: Instant, message: SenderMessage): void {
    const attempt = this.#attempt;
    if (attempt?.id !== message.id) return;
    if (message.kind === "stream-rejected") return this.#end(now, "rejected");
    const { senderId } = message;
    const isSameSender = attempt.senderId === NO_SENDER || attempt.senderId === senderId;
    if (message.kind === "stream-position") {
      if (attempt.storing.length > 0 || attempt.arrived.has(attempt.nextNumber)) return;
      const hasGap = message.sentCount > attempt.nextNumber;
      if (hasGap || senderId === NO_SENDER || !isSameSender) this.#reopenAt(now);
    } else if (isSameSender && message.number >= attempt.nextNumber) {
      attempt.senderId = senderId;
      // The bytes of a message are a view of a buffer that is reused.
      attempt.arrived.set(message.number, new Uint8Array(message.block));
    }
  }

  storeBlock(now: Instant): void {
    const { isGcEpochExpired, repeatMs } = this.#deps;
    const attempt = this.#attempt!;
    const bytes = attempt.arrived.get(attempt.nextNumber)!;
    attempt.arrived.delete(attempt.nextNumber);
    const block = decodeBlock(bytes);
    if (block === undefined || isGcEpochExpired(block.gcEpoch)) {
      // The next probe finds the gap. A stream that has made no progress waits for it.
      if (attempt.storedCount > 0) this.#requestAt = now;
      return;
    }
    if (this.#sink.prepare?.(now, block) === false) {
      return void attempt.arrived.set(attempt.nextNumber, bytes);
    }
    const { next, isLast } = block;
    const storing: StoringBlock = {
      next,
      isLast,
      bytes: bytes.length,
      isDurable: false,
      skippedRows: [],
    };
    const firstRow = attempt.rowCount;
    attempt.rowCount += block.rows.length;
    attempt.storing.push(storing);
    this.#sink.store(now, block, (at, isDurable, skipped = []) => {
      if (this.#attempt !== attempt) return;
      if (!isDurable) return this.#reopenAt(at + repeatMs);
      storing.isDurable = true;
      storing.skippedRows = skipped.map((index) => firstRow + index);
      this.#acknowledge(at, attempt);
    });
  }

  close(): void {
    this.#reopenAt(Infinity);
  }

  #acknowledge(now: Instant, attempt: Attempt): void {
    let latest: StoringBlock | undefined;
    const skipped: number[] = [];
    while (attempt.storing[0]?.isDurable === true) {
      latest = attempt.storing.shift()!;
      skipped.push(...latest.skippedRows);
      attempt.storedCount++;
      attempt.storedBytes += latest.bytes;
    }
    if (latest === undefined) return;
    this.#cursor = latest.next;
    this.#requestAt = now + this.#deps.repeatMs;
    attempt.skippedCount += skipped.length;
    const repeated = attempt.skippedRows.slice(-REPEATED_SKIPS);
    attempt.skippedRows = [...repeated, ...skipped].slice(-SKIPPED_ROWS_MAX);
    this.#sendCredit(now, attempt, false);
    if (latest.isLast) this.#end(now, "complete");
  }

  #sendCredit(now: Instant, attempt: Attempt, isProbe: boolean): void {
    const { id, senderId, storedCount, skippedCount, skippedRows } = attempt;
    const stored = { storedCount, skippedCount, skippedRows };
    const grant = this.#grant(now, attempt);
    this.#deps.send({ kind: "stream-credit", id, senderId, isProbe, ...stored, ...grant });
  }

  #grant(now: Instant, attempt: Attempt): StreamGrant {
    attempt.credit = Math.max(attempt.credit, attempt.storedBytes + this.#deps.windowBytes(now));
    return { credit: attempt.credit, blockBytes: this.#deps.blockBytes(now) };
  }

  #reopenAt(at: Instant): void {
    if (this.#attempt) this.#deps.send({ kind: "stream-close", id: this.#attempt.id });
    this.#attempt = undefined;
    this.#requestAt = at;
  }

  #end(now: Instant, result: "complete" | "rejected"): void {
    this.#attempt = undefined;
    this.close();
    this.#sink.onEnd(now, result);
  }
}
