/** The sending side of one stream. Its driver decides when to read, and carries its messages. */
import type { Instant } from "../base/instant.ts";
import type { PageLimits } from "../storage/page-reader.ts";
import { type Block, encodeBlock } from "./block.ts";
import type { SenderMessage, StreamCredit, StreamOpen } from "./messages.ts";

export interface SourceBlock extends Omit<Block, "gcEpoch"> {
  /** Called once the block is durable on the receiver. If that report is lost, it is not called. */
  readonly onStored?: (now: Instant, isSkipped: (row: number) => boolean) => void;
}

/** Reads the rows of one stream, from the cursor with which it was opened. */
export interface BlockSource {
  /**
   * Returns the next block, which may be empty, and charges the work to its background job. With
   * `later`, it is called again at `readyAt`. With `rejected`, the stream ends.
   */
  read(now: Instant, limits: PageLimits): SourceBlock | "later" | "rejected";
  /** The earliest time for the next read. This is normally `BackgroundJob.readyAt`. */
  readyAt(): Instant;
  /** Called once, when the stream ends for any reason. */
  onClosed?(now: Instant): void;
}

/** A row costs at least as much work as this many bytes. */
const ROW_BYTES_MIN = 256;

export function limitsOf(blockBytes: number): PageLimits {
  return { bytes: blockBytes, rows: Math.ceil(blockBytes / ROW_BYTES_MIN) };
}

export class StreamSender {
  readonly source: BlockSource;
  readonly #ids: { readonly id: number; readonly senderId: number };
  readonly #send: (message: SenderMessage) => void;
  /** One entry for each block that is not known to be durable. */
  readonly #unstored: { firstRow: number; onStored: SourceBlock["onStored"] }[] = [];
  #state: "reading" | "read" | "rejected" = "reading";
  #credit: number;
  #blockBytes: number;
  #sentBytes = 0;
  #sentCount = 0;
  #rowCount = 0;
  #skippedCount = 0;

  constructor(
    open: StreamOpen,
    senderId: number,
    source: BlockSource,
    send: (message: SenderMessage) => void,
  ) {
    this.source = source;
    this.#ids = { id: open.id, senderId };
    this.#send = send;
    this.#credit = open.credit;
    this.#blockBytes = open.blockBytes;
  }

  get isDone(): boolean {
    return this.#state === "rejected" || (this.#state === "read" && this.#unstored.length === 0);
  }

  /** The time from which `sendBlock` may be called. */
  get sendAt(): Instant {
    const canSend = this.#state === "reading" && this.#sentBytes < this.#credit;
    return canSend ? this.source.readyAt() : Infinity;
  }

  sendBlock(now: Instant, gcEpoch: number, blockBytesMax: number): void {
    const read = this.source.read(now, limitsOf(Math.min(this.#blockBytes, blockBytesMax)));
    if (read === "later") return;
    if (read === "rejected") {
      this.#state = "rejected";
      return this.#send({ kind: "stream-rejected", id: this.#ids.id });
    }
    if (read.isLast) this.#state = "read";
    const block = encodeBlock({ ...read, gcEpoch });
    this.#sentBytes += block.length;
    this.#unstored.push({ firstRow: this.#rowCount, onStored: read.onStored });
    this.#rowCount += read.rows.length;
    this.#send({ kind: "stream-block", ...this.#ids, number: this.#sentCount++, block });
  }

  onCredit(now: Instant, message: StreamCredit): void {
    const sentCount = this.#sentCount;
    if (message.isProbe) this.#send({ kind: "stream-position", ...this.#ids, sentCount });
    if (message.senderId !== this.#ids.senderId) return;
    this.#credit = Math.max(this.#credit, message.credit);
    this.#blockBytes = message.blockBytes;
    const newlyStored = message.storedCount - (sentCount - this.#unstored.length);
    if (newlyStored <= 0) return;
    const skipped = new Set(message.skippedRows);
    // If a list of skipped rows was lost, any of these rows may have been in it.
    const isListLost = this.#skippedCount + skipped.size < message.skippedCount;
    this.#skippedCount = message.skippedCount;
    for (const { firstRow, onStored } of this.#unstored.splice(0, newlyStored)) {
      onStored?.(now, (row) => isListLost || skipped.has(firstRow + row));
    }
  }
}
