/**
 * Reads the records of a segment sequentially through a buffered window.
 *
 *     next() → "record"   `header` and `offset` describe it; `isIntact` if its row is valid
 *            → "bad"      there is no valid record at `offset`; `resync()` finds the next one
 *            → "end"      the end of the segment
 *
 * Unreadable ranges are read as zeros, which never form a record. `unreadableEnd` reports them.
 */
import { decodeBinaryString } from "../../base/bytes.ts";
import type { Key } from "../../model/keys/key.ts";
import { type Disk, UNREADABLE } from "../disk.ts";
import { isRowIntact, readHeader, RECORD_HEADER_BYTES, RecordHeader } from "./record.ts";
import { type Segment, SEGMENT_HEADER_BYTES } from "./segment.ts";

const WINDOW_BYTES = 256 * 1024;
/**
 * An unreadable window is read again in pieces of this size, which limits the effect of a bad
 * sector.
 */
const PIECE_BYTES = 4096;
/** The number of offsets that resynchronization tries in one slice. */
const RESYNC_BYTES = 64 * 1024;
const NO_BYTES = new Uint8Array(0);

export class SegmentReader {
  readonly header: RecordHeader = new RecordHeader();
  /** The offset of the current record, or of the invalid bytes. */
  offset: number;
  /** The end of the last range that caused a read error, or 0 if there was none. */
  unreadableEnd = 0;
  /** The bytes read so far, for pacing. */
  bytesRead = 0;
  readonly #disk: Disk;
  readonly #segment: Segment;
  readonly #end: number;
  #next: number;
  #window: Uint8Array = NO_BYTES;
  #windowStart = 0;

  /** Reads up to `end`, which exceeds the length of the file if the file was truncated. */
  constructor(disk: Disk, segment: Segment, end: number, from: number = SEGMENT_HEADER_BYTES) {
    this.offset = from;
    this.#next = from;
    this.#disk = disk;
    this.#segment = segment;
    this.#end = end;
  }

  next(): "record" | "bad" | "end" {
    this.offset = this.#next;
    if (this.offset >= this.#end) return "end";
    return this.#readAt(this.offset) ? "record" : "bad";
  }

  /**
   * Advances from invalid bytes to the next valid record, and yields the cost of each slice.
   * Returns false if there is no such record.
   */
  *resync(): Generator<number, boolean, unknown> {
    while (this.#hasRemaining()) {
      if (this.#tryUpTo(RESYNC_BYTES)) return true;
      yield RESYNC_BYTES;
    }
    this.#next = this.#end;
    return false;
  }

  /** Verifies the row of the current record. Jobs skip this for superseded records. */
  get isIntact(): boolean {
    const at = this.offset - this.#windowStart;
    return isRowIntact(this.header, this.#window, at, this.#window.length);
  }

  /** Returns the key of the current record. */
  key(): Key {
    const at = this.offset - this.#windowStart + RECORD_HEADER_BYTES;
    return decodeBinaryString(this.#window, at, at + this.header.keyLength) as Key;
  }

  /** Returns the row of the current record, which must be intact. */
  row(): Uint8Array {
    const end = this.offset - this.#windowStart + this.header.length;
    return this.#window.subarray(end - this.header.rowLength, end);
  }

  #hasRemaining(): boolean {
    return this.offset + 1 + RECORD_HEADER_BYTES < this.#end;
  }

  /** Tries the next `count` offsets, and returns whether a record starts at one of them. */
  #tryUpTo(count: number): boolean {
    for (let left = count; left > 0 && this.#hasRemaining(); left--) {
      this.offset++;
      if (this.#readAt(this.offset)) return true;
    }
    return false;
  }

  #readAt(offset: number): boolean {
    const { header } = this;
    if (!this.#isBuffered(offset, RECORD_HEADER_BYTES)) this.#load(offset, WINDOW_BYTES);
    if (!this.#readHeader(offset)) {
      // The key may extend past the window.
      if (this.#isBuffered(offset, WINDOW_BYTES / 2)) return false;
      this.#load(offset, WINDOW_BYTES);
      if (!this.#readHeader(offset)) return false;
    }
    if (!this.#isBuffered(offset, header.length)) {
      this.#load(offset, Math.max(WINDOW_BYTES, header.length));
    }
    this.#next = Math.min(offset + header.length, this.#end);
    return true;
  }

  #readHeader(offset: number): boolean {
    const bytes = this.#window;
    const at = offset - this.#windowStart;
    return readHeader(this.header, bytes, at, bytes.length, this.#segment.number, offset);
  }

  #isBuffered(offset: number, length: number): boolean {
    const end = Math.min(offset + length, this.#end);
    return offset >= this.#windowStart && end <= this.#windowStart + this.#window.length;
  }

  #load(offset: number, length: number): void {
    if (offset === this.#windowStart && length <= this.#window.length) return;
    const requested = Math.min(length, this.#end - offset);
    this.#windowStart = offset;
    this.#window = this.#read(offset, requested);
    this.bytesRead += requested;
  }

  /** Always returns `requested` bytes. Missing and unreadable bytes are zeros. */
  #read(offset: number, requested: number): Uint8Array {
    const { file } = this.#segment;
    const whole = this.#disk.read(file, offset, requested);
    if (whole !== UNREADABLE && whole.length === requested) return whole;
    const bytes = new Uint8Array(requested);
    let at = 0;
    while (at < requested) {
      // Align the pieces with the blocks of the file.
      const length = Math.min(PIECE_BYTES - ((offset + at) % PIECE_BYTES), requested - at);
      const piece = this.#disk.read(file, offset + at, length);
      if (piece !== UNREADABLE) bytes.set(piece, at);
      else this.unreadableEnd = Math.max(this.unreadableEnd, offset + at + length);
      at += length;
    }
    return bytes;
  }
}
