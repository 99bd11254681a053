/**
 * The values that commands return. `reply-writer.ts` encodes them in the client's protocol version.
 *
 *     Uint8Array, string          bulk string (a string is encoded as UTF-8)
 *     number, bigint              integer
 *     null, NullArray             null
 *     array                       array
 *     Map, Set                    map and set in RESP3; arrays in RESP2
 *     StatusReply, ErrorReply …   the remaining RESP types, one class each
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import { decimalText } from "../base/decimal.ts";
import { fromBinary, toBinary } from "../base/utf8.ts";
import { blob, list, oneOf, varint, type WireField } from "../codec/schema.ts";
export type RespReply =
  | Uint8Array
  | string
  | number
  | bigint
  | null
  | readonly RespReply[]
  | ReadonlyMap<RespReply, RespReply>
  | ReadonlySet<RespReply>
  | StatusReply
  | ErrorReply
  | DoubleReply
  | VerbatimReply
  | NullArray
  | EncodedList
  | PushReply;

/** A simple string, such as `OK`. */
export class StatusReply {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** An error. Clients dispatch on its first word. */
export class ErrorReply {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

export class DoubleReply {
  readonly value: number;

  constructor(value: number) {
    this.value = value;
  }
}

/** Human-readable text that clients display without escaping. */
export class VerbatimReply {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** A missing array, which RESP2 encodes differently from a missing string. */
export class NullArray {}

/** An array, set or map whose elements are already encoded in the connection's protocol. */
export class EncodedList {
  readonly kind: "array" | "set" | "map";
  /** The number of elements. A map has two for each entry. */
  readonly length: number;
  readonly pages: readonly Uint8Array[];
  readonly bytes: number;

  constructor(kind: EncodedList["kind"], length: number, pages: EncodedList["pages"]) {
    this.kind = kind;
    this.length = length;
    this.pages = pages;
    this.bytes = pages.reduce((sum, page) => sum + page.length, 0);
  }
}

/** Out-of-band messages: published messages and subscription confirmations. */
export class PushReply {
  readonly lists: readonly (readonly RespReply[])[];

  constructor(lists: PushReply["lists"]) {
    this.lists = lists;
  }
}

export const OK: StatusReply = new StatusReply("OK");

const ELEMENT_BYTES = 16;
/** A script's reply nests up to 200 tables, and a map takes two levels here. */
const DEPTH_MAX = 512;
const BIG_INTEGER = /^-?\d{1,48}$/;
const LIST_KIND = oneOf(["array", "set", "map"]);
const PAGES = list(varint, blob);

/** Returns about the encoded size of a reply. */
export function replyBytes(reply: RespReply): number {
  if (reply instanceof Uint8Array || typeof reply === "string") return ELEMENT_BYTES + reply.length;
  if (typeof reply !== "object" || reply === null) return ELEMENT_BYTES;
  if (reply instanceof EncodedList) return ELEMENT_BYTES + reply.bytes;
  if (!(Symbol.iterator in reply)) {
    if (reply instanceof PushReply) return replyBytes(reply.lists);
    return ELEMENT_BYTES + ("text" in reply ? reply.text.length : 0);
  }
  let bytes = ELEMENT_BYTES;
  for (const each of reply as Iterable<RespReply>) bytes += replyBytes(each);
  return bytes;
}

/** Formats a number as Redis 7.2 does, with an exponent only if it saves several zeros. */
export function floatText(value: number): string {
  if (Number.isSafeInteger(value)) return String(value);
  if (!Number.isFinite(value)) return Number.isNaN(value) ? "nan" : value > 0 ? "inf" : "-inf";
  if (Number.isInteger(value) && Math.abs(value) <= 2 ** 62) return String(BigInt(value));
  const scientific = value.toExponential();
  const [significand, exponent] = scientific.split("e").map((part) => part.replaceAll(/[-.]/g, ""));
  const places = significand!.length - 1 + (Math.abs(value) < 1 ? 1 : -1) * Number(exponent);
  const isPlain = places > 0 ? places < 7 || Number(exponent) < 4 : places > -8;
  return isPlain ? decimalText(value) : scientific;
}

/** The replies that hold a text. Their index is their tag, and `TAGS` follow. */
const TEXT_REPLIES = [StatusReply, ErrorReply, VerbatimReply] as const;

const TAGS = {
  bytes: 3,
  string: 4,
  number: 5,
  bigint: 6,
  null: 7,
  nullArray: 8,
  double: 9,
  encoded: 10,
  map: 11,
  set: 12,
  array: 13,
} as const;

/** The encoding of a reply between nodes, and on the native protocol. */
export const REPLY: WireField<RespReply> = {
  write: writeValue,
  read: (reader) => readValue(reader, 0),
};

function writeValue(writer: ByteWriter, reply: RespReply): void {
  if (reply instanceof Uint8Array) {
    writer.u8(TAGS.bytes);
    writer.blob(reply);
  } else if (typeof reply === "number" || reply instanceof DoubleReply) {
    writer.u8(typeof reply === "number" ? TAGS.number : TAGS.double);
    writer.f64(typeof reply === "number" ? reply : reply.value);
  } else if (reply instanceof EncodedList) {
    writer.u8(TAGS.encoded);
    LIST_KIND.write(writer, reply.kind);
    writer.varint(reply.length);
    PAGES.write(writer, reply.pages);
  } else if (reply === null) writer.u8(TAGS.null);
  else if (typeof reply === "string") writeText(writer, TAGS.string, reply);
  else if (typeof reply === "bigint") writeText(writer, TAGS.bigint, `${reply}`);
  else if (Array.isArray(reply)) writeAll(writer, TAGS.array, reply);
  else if (reply instanceof Map) writeAll(writer, TAGS.map, [...reply]);
  else if (reply instanceof Set) writeAll(writer, TAGS.set, [...reply]);
  else {
    const tag = TEXT_REPLIES.findIndex((type) => reply instanceof type);
    if (tag < 0) writer.u8(TAGS.nullArray);
    else writeText(writer, tag, (reply as StatusReply).text);
  }
}

function writeText(writer: ByteWriter, tag: number, text: string): void {
  writer.u8(tag);
  writer.binary(toBinary(text));
}

function writeAll(writer: ByteWriter, tag: number, values: readonly RespReply[]): void {
  writer.u8(tag);
  writer.varint(values.length);
  for (const value of values) writeValue(writer, value);
}

function readValue(reader: ByteReader, depth: number): RespReply {
  const tag = reader.u8();
  switch (tag) {
    case TAGS.bytes:
      return reader.blob();
    case TAGS.string:
      return fromBinary(reader.binary());
    case TAGS.number:
      return reader.f64();
    case TAGS.bigint: {
      const digits = reader.binary();
      return BIG_INTEGER.test(digits) ? BigInt(digits) : malformed(reader);
    }
    case TAGS.null:
      return null;
    case TAGS.nullArray:
      return new NullArray();
    case TAGS.double:
      return new DoubleReply(reader.f64());
    case TAGS.encoded:
      return new EncodedList(LIST_KIND.read(reader), reader.varint(), PAGES.read(reader));
    case TAGS.map: {
      const pairs = readAll(reader, depth);
      return pairs.every(isPair) ? new Map(pairs) : malformed(reader);
    }
    case TAGS.set:
      return new Set(readAll(reader, depth));
    case TAGS.array:
      return readAll(reader, depth);
    default: {
      const type = TEXT_REPLIES[tag];
      return type === undefined ? malformed(reader) : new type(fromBinary(reader.binary()));
    }
  }
}

function readAll(reader: ByteReader, depth: number): RespReply[] {
  const count = reader.varint();
  if (depth === DEPTH_MAX || count > reader.remaining) reader.fail();
  const values: RespReply[] = [];
  while (values.length < count && !reader.failed) values.push(readValue(reader, depth + 1));
  return values;
}

function isPair(reply: RespReply): reply is [RespReply, RespReply] {
  return Array.isArray(reply) && reply.length === 2;
}

function malformed(reader: ByteReader): null {
  reader.fail();
  return null;
}
