/**
 * Cuts what a Redis client sends into commands, each a list of words with its name first.
 *
 *     *2\r\n$3\r\nGET\r\n$1\r\nk\r\n      libraries: a count, then each word with its length
 *     GET k\r\n                           people: words on a line (`inline-words.ts`)
 *
 * Words are views of the received bytes, but for one that came in pieces: that is put together in a
 * buffer that grows with what has arrived, never with what was announced. Every number a stranger
 * writes is compared with its limit first. After the first mistake nothing more is read: what
 * follows a wrong length is noise.
 */
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import { bytesToBinary } from "../../../core/base/utf8.ts";
import { inlineWords } from "./inline-words.ts";

export type Words = readonly Uint8Array[];

export interface CommandLimits {
  readonly wordsMax: number;
  readonly wordBytesMax: number;
  /** All words of one command together. */
  readonly commandBytesMax: number;
}

const LINE_BYTES_MAX = 64 * 1024;
const PIECES_BYTES_MIN = 1024;
/** What a word costs beside its bytes: a million empty ones are not nothing. */
const WORD_OVERHEAD_BYTES = 64;
const DIGITS_MAX = 9;
const NOT_READY = -1;

/**
 * Lines of a browser that a web page has sent here: the next ones could be commands of that page.
 */
const HTTP = /^(?:post|host:)$/i;

const CR = 13;
const LF = 10;
const ASTERISK = 42;
const DOLLAR = 36;
const ZERO = 48;

export class CommandReader {
  limits: CommandLimits;
  /** Why the stream cannot go on. */
  problem: string | undefined = undefined;
  #bytes: Uint8Array = EMPTY_BYTES;
  #at = 0;
  /** Chunks that came while the one before was not read to its end. */
  readonly #later: Uint8Array[] = [];
  #laterBytes = 0;
  /** The line or word that is not whole yet. */
  #pieces: Uint8Array = EMPTY_BYTES;
  #piecesLength = 0;
  #words: Uint8Array[] = [];
  #wordsLeft = 0;
  #wordBytes = NOT_READY;
  /** Of the words of this command: as announced, and those that are here. */
  #commandBytes = 0;
  #arrivedBytes = 0;

  constructor(limits: CommandLimits) {
    this.limits = limits;
  }

  push(chunk: Uint8Array): void {
    if (chunk.length === 0 || this.problem !== undefined) return;
    // A plain view of what may be a Buffer: one kind of array for all who read it.
    const bytes = new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length);
    if (this.waitingBytes > 0) {
      this.#later.push(bytes);
      this.#laterBytes += bytes.length;
    } else {
      this.#bytes = bytes;
      this.#at = 0;
    }
  }

  /** Received, and not looked at yet. */
  get waitingBytes(): number {
    return this.#bytes.length - this.#at + this.#laterBytes;
  }

  /** Received, and kept for a command that is not whole or was not looked at. */
  get heldBytes(): number {
    return this.waitingBytes + this.#pieces.length + this.#arrivedBytes;
  }

  /** The next whole command; nothing when more must come first, or when there is a problem. */
  next(): Words | undefined {
    while (this.problem === undefined && this.#hasBytes()) {
      const words = this.#wordsLeft > 0 ? this.#readWord() : this.#readStart();
      if (words !== undefined) return words;
    }
    return undefined;
  }

  #hasBytes(): boolean {
    if (this.#at < this.#bytes.length) return true;
    const bytes = this.#later.shift() ?? EMPTY_BYTES;
    this.#laterBytes -= bytes.length;
    this.#bytes = bytes;
    this.#at = 0;
    return bytes.length > 0;
  }

  /** A line of words, or the count of those that follow. */
  #readStart(): Words | undefined {
    let count = this.#shortNumber(ASTERISK);
    if (count === NOT_READY) {
      const line = this.#readLine();
      if (line === undefined) return undefined;
      if (line[0] !== ASTERISK) return this.#readInline(line);
      count = numberIn(line);
    }
    // Redis takes no words, and also fewer, for no command.
    if (Number.isNaN(count) || count > this.limits.wordsMax) {
      return this.#fail("invalid multibulk length");
    }
    this.#wordsLeft = Math.max(0, count);
    this.#commandBytes = 0;
    return undefined;
  }

  #readInline(line: Uint8Array): Words | undefined {
    const words = inlineWords(line);
    if (words === undefined) return this.#fail("unbalanced quotes in request");
    const first = words[0];
    if (first === undefined) return undefined;
    return HTTP.test(bytesToBinary(first)) ? this.#fail("this is no HTTP server") : words;
  }

  #readWord(): Words | undefined {
    if (this.#wordBytes === NOT_READY && !this.#readLength()) return undefined;
    const length = this.#wordBytes;
    const word = this.#readBody(length);
    if (word === undefined) return undefined;
    this.#wordBytes = NOT_READY;
    this.#words.push(word);
    this.#arrivedBytes += length + WORD_OVERHEAD_BYTES;
    if (--this.#wordsLeft > 0) return undefined;
    this.#arrivedBytes = 0;
    const words = this.#words;
    this.#words = [];
    return words;
  }

  /** Whether the length of the next word is known now. */
  #readLength(): boolean {
    let length = this.#shortNumber(DOLLAR);
    if (length === NOT_READY) {
      const line = this.#readLine();
      if (line === undefined) return false;
      if (line[0] !== DOLLAR) {
        const found = line.length === 0 ? "\\r" : printable(line[0]!);
        this.#fail(`expected '$', got '${found}'`);
        return false;
      }
      length = numberIn(line);
    }
    this.#commandBytes += length + WORD_OVERHEAD_BYTES;
    const { wordBytesMax, commandBytesMax } = this.limits;
    if (!(length >= 0 && length <= wordBytesMax) || this.#commandBytes > commandBytesMax) {
      this.#fail("invalid bulk length");
      return false;
    }
    this.#wordBytes = length;
    return true;
  }

  #readBody(length: number): Uint8Array | undefined {
    const end = this.#at + length;
    if (this.#piecesLength === 0 && end + 2 <= this.#bytes.length) {
      const word = this.#bytes.subarray(this.#at, end);
      this.#at = end + 2;
      return this.#isEnd(this.#bytes, end) ? word : this.#fail("invalid bulk length");
    }
    this.#gather(this.#at + length + 2 - this.#piecesLength, length + 2);
    if (this.#piecesLength < length + 2) return undefined;
    const pieces = this.#takePieces();
    return this.#isEnd(pieces, length)
      ? pieces.subarray(0, length)
      : this.#fail("invalid bulk length");
  }

  #isEnd(bytes: Uint8Array, at: number): boolean {
    return bytes[at] === CR && bytes[at + 1] === LF;
  }

  /**
   * The number of a line like `$12`, when all of it is here and it is written in the usual way:
   * nearly always. Otherwise nothing is read.
   */
  #shortNumber(mark: number): number {
    const bytes = this.#bytes;
    let at = this.#at;
    if (this.#piecesLength > 0 || bytes[at++] !== mark) return NOT_READY;
    const end = Math.min(at + DIGITS_MAX, bytes.length);
    const start = at;
    let value = 0;
    while (at < end) {
      const digit = bytes[at]! - ZERO;
      if (digit < 0 || digit > 9) break;
      value = value * 10 + digit;
      at++;
    }
    if (at === start || !this.#isEnd(bytes, at)) return NOT_READY;
    this.#at = at + 2;
    return value;
  }

  /** Up to the next line feed, without that and the carriage return before it. */
  #readLine(): Uint8Array | undefined {
    const found = this.#bytes.indexOf(LF, this.#at);
    const end = found < 0 ? this.#bytes.length : found;
    if (this.#piecesLength + end - this.#at > LINE_BYTES_MAX) {
      return this.#fail(this.#tooLong());
    }
    let line = this.#bytes.subarray(this.#at, end);
    if (found < 0 || this.#piecesLength > 0) {
      this.#gather(end, LINE_BYTES_MAX);
      if (found < 0) return undefined;
      line = this.#takePieces();
    }
    this.#at = found + 1;
    return line.at(-1) === CR ? line.subarray(0, -1) : line;
  }

  #tooLong(): string {
    if (this.#wordsLeft > 0) return "too big bulk count string";
    const first = this.#piecesLength > 0 ? this.#pieces[0] : this.#bytes[this.#at];
    return first === ASTERISK ? "too big mbulk count string" : "too big inline request";
  }

  /** Puts what is here up to this place to the pieces, of which there will be at most so many. */
  #gather(until: number, bytesMax: number): void {
    const end = Math.min(until, this.#bytes.length);
    const length = this.#piecesLength + end - this.#at;
    if (length > this.#pieces.length) {
      const doubled = Math.max(length * 2, PIECES_BYTES_MIN);
      const grown = new Uint8Array(Math.max(length, Math.min(doubled, bytesMax)));
      grown.set(this.#pieces.subarray(0, this.#piecesLength));
      this.#pieces = grown;
    }
    this.#pieces.set(this.#bytes.subarray(this.#at, end), this.#piecesLength);
    this.#piecesLength = length;
    this.#at = end;
  }

  #takePieces(): Uint8Array {
    const pieces = this.#pieces.subarray(0, this.#piecesLength);
    this.#pieces = EMPTY_BYTES;
    this.#piecesLength = 0;
    return pieces;
  }

  #fail(problem: string): undefined {
    this.problem = problem;
    this.#bytes = EMPTY_BYTES;
    this.#at = 0;
    this.#later.length = 0;
    this.#laterBytes = 0;
    this.#pieces = EMPTY_BYTES;
    this.#words = [];
    this.#arrivedBytes = 0;
  }
}

/** What stands behind the first character of a line; NaN for what is no number. */
function numberIn(line: Uint8Array): number {
  const text = line.length > 20 ? "" : bytesToBinary(line, 1);
  return /^-?\d+$/.test(text) ? Number(text) : Number.NaN;
}

function printable(byte: number): string {
  return byte > 32 && byte < 127 ? String.fromCharCode(byte) : " ";
}
