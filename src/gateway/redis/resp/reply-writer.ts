/**
 * Encodes replies as RESP2 or RESP3, depending on the protocol that the client negotiated.
 *
 *     reply              RESP2                     RESP3
 *     null               $-1                       _
 *     Map {a → 1}        *2  $1 a  :1              %1  $1 a  :1
 *     Set {a}            *1  $1 a                  ~1  $1 a
 *     DoubleReply 1.5    $3 1.5                    ,1.5
 *     VerbatimReply      $…                        =… txt:…
 */
import type { ByteWriter } from "../../../core/base/bytes.ts";
import { toBinary } from "../../../core/base/utf8.ts";
import {
  DoubleReply,
  EncodedList,
  ErrorReply,
  floatText,
  NullArray,
  OK,
  PushReply,
  type RespReply,
  StatusReply,
  VerbatimReply,
} from "../../../core/commands/reply.ts";

export type RespVersion = 2 | 3;

const ZERO = 48;
const CR = 13;
const LF = 10;
const DOLLAR = 36;
const COLON = 58;

export function writeReply(writer: ByteWriter, reply: RespReply, protocol: RespVersion): void {
  if (reply instanceof Uint8Array) return writeBulk(writer, reply);
  if (reply === OK) return writeAscii(writer, "+OK\r\n");
  if (typeof reply === "number" || typeof reply === "bigint") return writeInteger(writer, reply);
  if (typeof reply === "string") return writeText(writer, reply);
  if (reply === null) return writeAscii(writer, protocol === 3 ? "_\r\n" : "$-1\r\n");
  if (reply instanceof StatusReply) return writeAscii(writer, `+${onOneLine(reply.text)}\r\n`);
  if (reply instanceof ErrorReply) return writeAscii(writer, `-${onOneLine(reply.text)}\r\n`);
  if (reply instanceof Map || reply instanceof Set) return writeMapOrSet(writer, reply, protocol);
  if (reply instanceof DoubleReply) return writeFloat(writer, reply.value, protocol);
  if (reply instanceof VerbatimReply) return writeVerbatim(writer, reply.text, protocol);
  if (reply instanceof NullArray) return writeAscii(writer, protocol === 3 ? "_\r\n" : "*-1\r\n");
  if (reply instanceof PushReply) return writePushes(writer, reply, protocol);
  if (reply instanceof EncodedList) return writeEncoded(writer, reply, protocol);
  const list = reply as readonly RespReply[];
  return writeList(writer, "*", list, list.length, protocol);
}

function writePushes(writer: ByteWriter, { lists }: PushReply, protocol: RespVersion): void {
  const mark = protocol === 3 ? ">" : "*";
  for (const list of lists) writeList(writer, mark, list, list.length, protocol);
}

export function writeListHead(
  writer: ByteWriter,
  { kind, length }: Pick<EncodedList, "kind" | "length">,
  protocol: RespVersion,
): void {
  const isArray = protocol === 2 || kind === "array";
  const head = isArray ? `*${length}` : kind === "set" ? `~${length}` : `%${length / 2}`;
  writeAscii(writer, `${head}\r\n`);
}

function writeEncoded(writer: ByteWriter, list: EncodedList, protocol: RespVersion): void {
  writeListHead(writer, list, protocol);
  writer.reserve(list.bytes);
  for (const page of list.pages) writer.raw(page);
}

function writeMapOrSet(
  writer: ByteWriter,
  reply: ReadonlyMap<RespReply, RespReply> | ReadonlySet<RespReply>,
  protocol: RespVersion,
): void {
  if (!(reply instanceof Map)) {
    const elements = reply as ReadonlySet<RespReply>;
    return writeList(writer, protocol === 3 ? "~" : "*", elements, elements.size, protocol);
  }
  const pairs = reply as ReadonlyMap<RespReply, RespReply>;
  const head = protocol === 3 ? `%${pairs.size}\r\n` : `*${2 * pairs.size}\r\n`;
  writeAscii(writer, head);
  for (const [key, value] of pairs) {
    writeReply(writer, key, protocol);
    writeReply(writer, value, protocol);
  }
}

function writeList(
  writer: ByteWriter,
  mark: "*" | "~" | ">",
  elements: Iterable<RespReply>,
  count: number,
  protocol: RespVersion,
): void {
  writeAscii(writer, `${mark}${count}\r\n`);
  for (const element of elements) writeReply(writer, element, protocol);
}

function writeBulk(writer: ByteWriter, bytes: Uint8Array): void {
  writeHeader(writer, DOLLAR, bytes.length);
  writer.raw(bytes);
  writeEnd(writer);
}

function writeText(writer: ByteWriter, text: string): void {
  const binary = toBinary(text);
  writeHeader(writer, DOLLAR, binary.length);
  writeAscii(writer, binary);
  writeEnd(writer);
}

function writeInteger(writer: ByteWriter, value: number | bigint): void {
  if (typeof value === "number" && value >= 0 && value < 10) writeHeader(writer, COLON, value);
  else writeAscii(writer, `:${value}\r\n`);
}

function writeFloat(writer: ByteWriter, value: number, protocol: RespVersion): void {
  const text = floatText(value);
  if (protocol === 3) writeAscii(writer, `,${text}\r\n`);
  else writeText(writer, text);
}

function writeVerbatim(writer: ByteWriter, text: string, protocol: RespVersion): void {
  if (protocol === 2) return writeText(writer, text);
  const binary = toBinary(text);
  writeAscii(writer, `=${binary.length + 4}\r\ntxt:${binary}\r\n`);
}

function writeHeader(writer: ByteWriter, mark: number, value: number): void {
  writer.u8(mark);
  if (value < 10) writer.u8(ZERO + value);
  else writeAscii(writer, String(value));
  writeEnd(writer);
}

function writeEnd(writer: ByteWriter): void {
  writer.u8(CR);
  writer.u8(LF);
}

/** Writes each character, which must be in the range 0 to 255, as one byte. */
function writeAscii(writer: ByteWriter, text: string): void {
  const count = text.length;
  writer.reserve(count);
  const { bytes, length } = writer;
  for (let i = 0; i < count; i++) bytes[length + i] = text.charCodeAt(i);
  writer.length = length + count;
}

/** Replaces line breaks, which would end a single-line reply early and start another. */
function onOneLine(text: string): string {
  return toBinary(text).replaceAll(/[\r\n]/g, " ");
}
