/**
 * An incremental parser that splits a client's byte stream into commands. A command is a list of
 * arguments, starting with its name.
 *
 *     *2\r\n$3\r\nGET\r\n$1\r\nk\r\n      multibulk: a count, then each argument with its length
 *     GET k\r\n                           inline: arguments on one line, as typed by a person
 *
 * Arguments are views of the received bytes. An argument that spans chunks is assembled in a buffer
 * that grows with the bytes received, never with the declared length. Every count and length is
 * untrusted and is checked against its limit before use. Parsing stops at the first error, because
 * the bytes after a wrong length cannot be interpreted.
 */
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import { bytesToBinary } from "../../../core/base/utf8.ts";

export type CommandArgs = readonly Uint8Array[];

export interface CommandLimits {
  readonly argsMax: number;
  readonly argBytesMax: number;
  /** The limit on the total size of one command's arguments. */
  readonly commandBytesMax: number;
}

/**
 * No command accepts more arguments. Of a longer one, the reader keeps one more, which is enough to
 * refuse it. The views of a million arguments would take over 100 MB.
 */
export const COMMAND_ARGS_MAX = 65_538;
const LINE_BYTES_MAX = 64 * 1024;
const PARTIAL_BYTES_MIN = 1024;
/**
 * The memory charged per argument on top of its bytes, so that a million empty ones are not free.
 */
export const ARG_OVERHEAD_BYTES = 64;
/** The same for each queued chunk, which may have a single byte. */
const CHUNK_OVERHEAD_BYTES = 256;
const DIGITS_MAX = 9;
const NOT_READY = -1;
const NO_BUFFER: ArrayBufferLike = EMPTY_BYTES.buffer;
const SHORT_ARGS_MAX = 8;
const REUSED_NAME_BYTES_MAX = 16;
const RECENT_NAMES: Uint8Array[] = Array.from({ length: 128 }, () => EMPTY_BYTES);

/**
 * Detects an HTTP request. A web page could otherwise make a browser send commands in a request
 * body.
 */
const HTTP = /^(?:post|host:)$/i;

const CR = 13;
const LF = 10;
const ASTERISK = 42;
const DOLLAR = 36;
const ZERO = 48;

export class CommandReader {
  limits: CommandLimits;
  /** The protocol error that stopped parsing, if any. */
  problem: string | undefined = undefined;
  #bytes: Uint8Array = EMPTY_BYTES;
  /** The buffer of `#bytes`, whose own getter is slow. */
  #buffer: ArrayBufferLike = NO_BUFFER;
  #at = 0;
  /** Chunks that arrived before the current chunk was fully parsed. */
  readonly #queuedChunks: Uint8Array[] = [];
  #queuedBytes = 0;
  /** The incomplete line or argument. */
  #partial: Uint8Array = EMPTY_BYTES;
  #partialLength = 0;
  #args: Uint8Array[] = [];
  #argsLeft = 0;
  #argBytes = NOT_READY;
  /** The size of the current command as declared. `#arrivedBytes` counts its complete arguments. */
  #commandBytes = 0;
  #arrivedBytes = 0;

  constructor(limits: CommandLimits) {
    this.limits = limits;
  }

  push(chunk: Uint8Array): void {
    if (chunk.length === 0 || this.problem !== undefined) return;
    // Convert a possible `Buffer` to a plain view, so that all consumers see one array type.
    const { buffer } = chunk;
    const bytes = new Uint8Array(buffer, chunk.byteOffset, chunk.length);
    if (this.waitingBytes > 0) {
      this.#queuedChunks.push(bytes);
      this.#queuedBytes += bytes.length;
    } else {
      this.#bytes = bytes;
      this.#buffer = buffer;
      this.#at = 0;
    }
  }

  /** The number of bytes received but not yet parsed. */
  get waitingBytes(): number {
    return this.#bytes.length - this.#at + this.#queuedBytes;
  }

  /** The number of bytes held in memory: unparsed input plus the incomplete command. */
  get bufferedBytes(): number {
    const overheadBytes = this.#queuedChunks.length * CHUNK_OVERHEAD_BYTES;
    return this.waitingBytes + overheadBytes + this.#partial.length + this.#arrivedBytes;
  }

  /** Returns the next complete command, or undefined if more data is needed or `problem` is set. */
  next(): CommandArgs | undefined {
    while (this.problem === undefined && this.#hasBytes()) {
      const args = this.#argsLeft > 0 ? this.#readArg() : (this.#readShort() ?? this.#readStart());
      if (args !== undefined) return args;
    }
    return undefined;
  }

  #hasBytes(): boolean {
    if (this.#at < this.#bytes.length) return true;
    const bytes = this.#queuedChunks.shift() ?? EMPTY_BYTES;
    this.#queuedBytes -= bytes.length;
    this.#bytes = bytes;
    this.#buffer = bytes === EMPTY_BYTES ? NO_BUFFER : bytes.buffer;
    this.#at = 0;
    return bytes.length > 0;
  }

  /**
   * Reads a whole command in one step, if it is valid, has few arguments and ends in this chunk.
   * Otherwise it consumes nothing.
   */
  #readShort(): CommandArgs | undefined {
    const bytes = this.#bytes;
    const start = this.#at;
    const { argsMax, argBytesMax, commandBytesMax } = this.limits;
    const count = this.#shortNumber(ASTERISK);
    if (count < 1 || count > Math.min(SHORT_ARGS_MAX, argsMax)) return this.#rewind(start);
    const args = new Array<Uint8Array>(count);
    for (let i = 0; i < count; i++) {
      const length = this.#shortNumber(DOLLAR);
      const at = this.#at;
      const end = at + length;
      if (length < 0 || length > argBytesMax || end + 2 > bytes.length) return this.#rewind(start);
      if (!this.#isEnd(bytes, end)) return this.#rewind(start);
      args[i] = i === 0 ? this.#nameAt(at, length) : this.#viewAt(at, length);
      this.#at = end + 2;
    }
    const chargedBytes = this.#at - start + count * ARG_OVERHEAD_BYTES;
    return chargedBytes <= commandBytesMax ? args : this.#rewind(start);
  }

  #rewind(at: number): undefined {
    this.#at = at;
  }

  /** Like `subarray`, which takes almost twice as long. */
  #viewAt(at: number, length: number): Uint8Array {
    return new Uint8Array(this.#buffer, this.#bytes.byteOffset + at, length);
  }

  /** Reuses the array of a recent command with the same name, which is faster than a new view. */
  #nameAt(at: number, length: number): Uint8Array {
    if (length > REUSED_NAME_BYTES_MAX) return this.#viewAt(at, length);
    const bytes = this.#bytes;
    const cell = (bytes[at]! + 7 * bytes[at + (length >> 1)]! + 31 * length) % RECENT_NAMES.length;
    const name = RECENT_NAMES[cell]!;
    let isSame = name.length === length;
    for (let i = 0; isSame && i < length; i++) isSame = name[i] === bytes[at + i];
    return isSame ? name : (RECENT_NAMES[cell] = bytes.slice(at, at + length));
  }

  /** Reads an inline command, or the argument count of a multibulk command. */
  #readStart(): CommandArgs | undefined {
    let count = this.#shortNumber(ASTERISK);
    if (count === NOT_READY) {
      const line = this.#readLine();
      if (line === undefined) return undefined;
      if (line[0] !== ASTERISK) return this.#readInline(line);
      count = numberIn(line);
    }
    // Like Redis, treat a count of zero or less as an empty command and skip it.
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
    return HTTP.test(bytesToBinary(first)) ? this.#fail("this is not an HTTP server") : args;
  }

  #readArg(): CommandArgs | undefined {
    if (this.#argBytes === NOT_READY && !this.#readLength()) return undefined;
    const length = this.#argBytes;
    const arg = this.#readBody(length);
    if (arg === undefined) return undefined;
    this.#argBytes = NOT_READY;
    if (this.#args.length <= COMMAND_ARGS_MAX) {
      this.#args.push(arg);
      this.#arrivedBytes += length + ARG_OVERHEAD_BYTES;
    }
    if (--this.#argsLeft > 0) return undefined;
    this.#arrivedBytes = 0;
    const args = this.#args;
    this.#args = [];
    return args;
  }

  /** Reads the length of the next argument. Returns false if it is incomplete or invalid. */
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
   * The fast path for a line such as `$12` that is complete and contains only digits, which is
   * nearly always the case. Otherwise it consumes nothing and returns `NOT_READY`.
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

  /** Returns the next line without its LF or CRLF, or undefined if it is incomplete or too long. */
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

  /**
   * Appends the available bytes up to offset `until` to the partial buffer, which never needs more
   * than `bytesMax` bytes.
   */
  #appendPartial(until: number, bytesMax: number): void {
    const end = Math.min(until, this.#bytes.length);
    const length = this.#partialLength + end - this.#at;
    if (length > this.#partial.length) {
      const doubled = Math.max(length * 2, PARTIAL_BYTES_MIN);
      const grown = new Uint8Array(Math.max(length, Math.min(doubled, bytesMax)));
      grown.set(this.#partial.subarray(0, this.#partialLength));
      this.#partial = grown;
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
    this.#buffer = NO_BUFFER;
    this.#at = 0;
    this.#queuedChunks.length = 0;
    this.#queuedBytes = 0;
    this.#partial = EMPTY_BYTES;
    this.#args = [];
    this.#arrivedBytes = 0;
  }
}

/** Parses the integer after the first character of a line. Returns NaN if it is not an integer. */
function numberIn(line: Uint8Array): number {
  const text = line.length > 20 ? "" : bytesToBinary(line, 1);
  return /^-?\d+$/.test(text) ? Number(text) : Number.NaN;
}

function printable(byte: number): string {
  return byte > 32 && byte < 127 ? String.fromCharCode(byte) : " ";
}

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

/**
 * Splits an inline command into arguments, using the quoting rules of Redis. Returns undefined if a
 * quote is not closed, or if a closing quote is not followed by a space or the end of the line.
 *
 *     SET motto "every node\nwill do"     three arguments; the last contains a line feed
 *     SET path 'C:\temp'                  in single quotes, \' is the only escape
 */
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

/**
 * Appends a quoted section to `arg`. Returns the offset after the closing quote, or -1 if there is
 * none.
 */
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
