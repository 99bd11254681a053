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

export type CommandArgs = readonly Uint8Array[];

export interface CommandLimits {
  readonly argsMax: number;
  readonly argBytesMax: number;
  /** All words of one command together. */
  readonly commandBytesMax: number;
}

const LINE_BYTES_MAX = 64 * 1024;
const PARTIAL_BYTES_MIN = 1024;
/** What a word costs beside its bytes: a million empty ones are not nothing. */
const ARG_OVERHEAD_BYTES = 64;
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
  readonly #queuedChunks: Uint8Array[] = [];
  #queuedBytes = 0;
  /** The line or word that is not whole yet. */
  #partial: Uint8Array = EMPTY_BYTES;
  #partialLength = 0;
  #args: Uint8Array[] = [];
  #argsLeft = 0;
  #argBytes = NOT_READY;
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
      this.#queuedChunks.push(bytes);
      this.#queuedBytes += bytes.length;
    } else {
      this.#bytes = bytes;
      this.#at = 0;
    }
  }

  /** Received, and not looked at yet. */
  get waitingBytes(): number {
    return this.#bytes.length - this.#at + this.#queuedBytes;
  }

  /** Received, and kept for a command that is not whole or was not looked at. */
  get bufferedBytes(): number {
    return this.waitingBytes + this.#partial.length + this.#arrivedBytes;
  }

  /** The next whole command; nothing when more must come first, or when there is a problem. */
  next(): CommandArgs | undefined {
    while (this.problem === undefined && this.#hasBytes()) {
      const args = this.#argsLeft > 0 ? this.#readArg() : this.#readStart();
      if (args !== undefined) return args;
    }
    return undefined;
  }

  #hasBytes(): boolean {
    if (this.#at < this.#bytes.length) return true;
    const bytes = this.#queuedChunks.shift() ?? EMPTY_BYTES;
    this.#queuedBytes -= bytes.length;
    this.#bytes = bytes;
    this.#at = 0;
    return bytes.length > 0;
  }

  /** A line of words, or the count of those that follow. */
  #readStart(): CommandArgs | undefined {
    let count = this.#shortNumber(ASTERISK);
    if (count === NOT_READY) {
      const line = this.#readLine();
      if (line === undefined) return undefined;
      if (line[0] !== ASTERISK) return this.#readInline(line);
      count = numberIn(line);
    }
    // Redis takes no words, and also fewer, for no command.
    if (Number.isNaN(count) || count > this.limits.argsMax) {
      return this.#fail("invalid multibulk length");
    }
    this.#argsLeft = Math.max(0, count);
    this.#commandBytes = 0;
    return undefined;
  }

  #readInline(line: Uint8Array): CommandArgs | undefined {
    const args = parseInlineArgs(line);
    if (args === undefined) return this.#fail("unbalanced quotes in request");
    const first = args[0];
    if (first === undefined) return undefined;
    return HTTP.test(bytesToBinary(first)) ? this.#fail("this is no HTTP server") : args;
  }

  #readArg(): CommandArgs | undefined {
    if (this.#argBytes === NOT_READY && !this.#readLength()) return undefined;
    const length = this.#argBytes;
    const arg = this.#readBody(length);
    if (arg === undefined) return undefined;
    this.#argBytes = NOT_READY;
    this.#args.push(arg);
    this.#arrivedBytes += length + ARG_OVERHEAD_BYTES;
    if (--this.#argsLeft > 0) return undefined;
    this.#arrivedBytes = 0;
    const args = this.#args;
    this.#args = [];
    return args;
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
    this.#commandBytes += length + ARG_OVERHEAD_BYTES;
    const { argBytesMax, commandBytesMax } = this.limits;
    if (!(length >= 0 && length <= argBytesMax) || this.#commandBytes > commandBytesMax) {
      this.#fail("invalid bulk length");
      return false;
    }
    this.#argBytes = length;
    return true;
  }

  #readBody(length: number): Uint8Array | undefined {
    const end = this.#at + length;
    if (this.#partialLength === 0 && end + 2 <= this.#bytes.length) {
      const arg = this.#bytes.subarray(this.#at, end);
      this.#at = end + 2;
      return this.#isEnd(this.#bytes, end) ? arg : this.#fail("invalid bulk length");
    }
    this.#appendPartial(this.#at + length + 2 - this.#partialLength, length + 2);
    if (this.#partialLength < length + 2) return undefined;
    const partial = this.#takePartial();
    return this.#isEnd(partial, length)
      ? partial.subarray(0, length)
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
    if (this.#partialLength > 0 || bytes[at++] !== mark) return NOT_READY;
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
    if (this.#partialLength + end - this.#at > LINE_BYTES_MAX) {
      return this.#fail(this.#tooLong());
    }
    let line = this.#bytes.subarray(this.#at, end);
    if (found < 0 || this.#partialLength > 0) {
      this.#appendPartial(end, LINE_BYTES_MAX);
      if (found < 0) return undefined;
      line = this.#takePartial();
    }
    this.#at = found + 1;
    return line.at(-1) === CR ? line.subarray(0, -1) : line;
  }

  #tooLong(): string {
    if (this.#argsLeft > 0) return "too big bulk count string";
    const first = this.#partialLength > 0 ? this.#partial[0] : this.#bytes[this.#at];
    return first === ASTERISK ? "too big mbulk count string" : "too big inline request";
  }

  /** Puts what is here up to this place to the pieces, of which there will be at most so many. */
  #appendPartial(until: number, bytesMax: number): void {
    const end = Math.min(until, this.#bytes.length);
    const length = this.#partialLength + end - this.#at;
    if (length > this.#partial.length) {
      const doubled = Math.max(length * 2, PARTIAL_BYTES_MIN);
      const growValue = new Uint8Array(Math.max(length, Math.min(doubled, bytesMax)));
      growValue.set(this.#partial.subarray(0, this.#partialLength));
      this.#partial = growValue;
    }
    this.#partial.set(this.#bytes.subarray(this.#at, end), this.#partialLength);
    this.#partialLength = length;
    this.#at = end;
  }

  #takePartial(): Uint8Array {
    const partial = this.#partial.subarray(0, this.#partialLength);
    this.#partial = EMPTY_BYTES;
    this.#partialLength = 0;
    return partial;
  }

  #fail(problem: string): undefined {
    this.problem = problem;
    this.#bytes = EMPTY_BYTES;
    this.#at = 0;
    this.#queuedChunks.length = 0;
    this.#queuedBytes = 0;
    this.#partial = EMPTY_BYTES;
    this.#args = [];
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

/**
 * The words of a command that somebody typed, with quotes as in Redis.
 *
 *     SET motto "every node\nwill do"     three words, the last with a line feed in it
 *     SET path 'C:\temp'                  in single quotes only \' means something else
 */

const SPACE = 32;
const QUOTE = 34;
const APOSTROPHE = 39;
const BACKSLASH = 92;
const SMALL_X = 120;

const ESCAPES: ReadonlyMap<number, number> = new Map(
  Object.entries({ n: 10, r: 13, t: 9, b: 8, a: 7 }).map(([letter, byte]) => [
    letter.charCodeAt(0),
    byte,
  ]),
);

/** Undefined when a quote is not closed, or a word goes on behind one. */
function parseInlineArgs(line: Uint8Array): Uint8Array[] | undefined {
  const args: Uint8Array[] = [];
  let at = 0;
  for (;;) {
    while (isSpace(line[at])) at++;
    if (at >= line.length) return args;
    const arg: number[] = [];
    while (at < line.length && !isSpace(line[at])) {
      const byte = line[at]!;
      if (byte !== QUOTE && byte !== APOSTROPHE) {
        arg.push(byte);
        at++;
        continue;
      }
      at = readQuoted(line, at, arg);
      if (at < 0 || (at < line.length && !isSpace(line[at]))) return undefined;
    }
    args.push(Uint8Array.from(arg));
  }
}

/** Answers where the quoted part ends, behind its last quote; -1 when it does not. */
function readQuoted(line: Uint8Array, start: number, arg: number[]): number {
  const quote = line[start]!;
  let at = start + 1;
  while (at < line.length) {
    const byte = line[at]!;
    if (byte === quote) return at + 1;
    if (byte !== BACKSLASH || at + 1 >= line.length) {
      arg.push(byte);
      at++;
      continue;
    }
    const next = line[at + 1]!;
    const hex = next === SMALL_X ? hexAt(line, at + 2) : undefined;
    if (quote === APOSTROPHE) {
      const isEscaped = next === APOSTROPHE;
      arg.push(isEscaped ? next : byte);
      at += isEscaped ? 2 : 1;
    } else if (hex !== undefined) {
      arg.push(hex);
      at += 4;
    } else {
      arg.push(ESCAPES.get(next) ?? next);
      at += 2;
    }
  }
  return -1;
}

function hexAt(line: Uint8Array, at: number): number | undefined {
  const text = String.fromCharCode(line[at] ?? SPACE, line[at + 1] ?? SPACE);
  return /^[0-9a-f]{2}$/i.test(text) ? Number.parseInt(text, 16) : undefined;
}

function isSpace(byte: number | undefined): boolean {
  return byte === SPACE || (byte !== undefined && byte >= 9 && byte <= 13) || byte === 0;
}
