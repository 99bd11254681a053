/**
 * Declarative codecs: a message lists its fields once, in wire order, and that list drives both the
 * writer and the reader. The compiler checks each list against the message's type.
 *
 *     const MESSAGES = new MessageTable<Ping | Pong>({
 *       ping: { code: 1, fields: { id: u64, hops: inRange(u8, 1, 16) } },
 *       pong: { code: 2, fields: { id: u64, keys: restList(key, KEYS_MAX) } },
 *     });
 *
 * Readers handle untrusted input and never throw. A malformed field fails the `ByteReader` and
 * returns a placeholder, which the caller discards. Decoded byte arrays are views of the frame.
 *
 * All closures are built when a module loads. The messages of `get` and `put` do not use this
 * module, because a hand-written codec is faster (see `message-codec.ts`).
 */
import { assert } from "../base/assert.ts";
import { type ByteReader, type ByteWriter, decodeBinaryString } from "../base/bytes.ts";
import type { Key } from "../model/keys/key.ts";
import type { NodeId } from "../model/node-id.ts";
import { PARTITION_COUNT_MAX } from "../model/ring/slot.ts";
import {
  readBytes,
  readName,
  readNameOrNone,
  readRest,
  readText,
  writeText,
} from "./field-codec.ts";
import { readKey, writeKey } from "./key-codec.ts";
import type { ClockReading } from "../base/clock-reading.ts";

/**
 * The encoding of one value. `parent` is the object that holds the value. During a read it has only
 * the fields that come earlier on the wire.
 */
export interface WireField<T, Parent = unknown> {
  readonly write: (writer: ByteWriter, value: T, parent?: Parent) => void;
  readonly read: (reader: ByteReader, parent?: Parent) => T;
}

/** One field for each property of `T` except `kind`. The order of the keys is the wire order. */
export type WireFields<T> = { readonly [K in Exclude<keyof T, "kind">]: WireField<T[K], T> };

export const u8: WireField<number> = { write: (w, value) => w.u8(value), read: (r) => r.u8() };
export const u16: WireField<number> = { write: (w, value) => w.u16(value), read: (r) => r.u16() };
export const u32: WireField<number> = { write: (w, value) => w.u32(value), read: (r) => r.u32() };
export const u64: WireField<number> = { write: (w, value) => w.u64(value), read: (r) => r.u64() };
export const varint: WireField<number> = {
  write: (w, value) => w.varint(value),
  read: (r) => r.varint(),
};
export const bool: WireField<boolean> = firstFlag(1);
/** Bytes with a length prefix. */
export const blob: WireField<Uint8Array> = { write: (w, value) => w.blob(value), read: readBytes };
/** All bytes up to the end of the frame. */
export const rest: WireField<Uint8Array> = { write: (w, value) => w.raw(value), read: readRest };
export const name: WireField<string> = { write: writeBinary, read: readName };
export const nameOrEmpty: WireField<string> = { write: writeBinary, read: readNameOrNone };
export const nodeName: WireField<NodeId> = {
  write: writeBinary,
  read: (r) => readName(r) as NodeId,
};
export const nodeNameOrEmpty: WireField<NodeId | ""> = {
  write: writeBinary,
  read: (r) => readNameOrNone(r) as NodeId | "",
};
export const key: WireField<Key> = { write: writeKey, read: readKey };
export const partitionIndex: WireField<number> = inRange(u16, 0, PARTITION_COUNT_MAX - 1);

/** A binary string (one byte per character) with a length prefix. */
export function binary(bytesMax: number): WireField<string> {
  return {
    write: writeBinary,
    read(reader) {
      const length = reader.varint();
      if (length > bytesMax) reader.fail();
      const start = reader.offset;
      reader.skip(length);
      return reader.failed ? "" : decodeBinaryString(reader.bytes, start, reader.offset);
    },
  };
}

function writeBinary(writer: ByteWriter, value: string): void {
  writer.binary(value);
}

/** UTF-8 with a length prefix. The writer truncates longer text and the reader rejects it. */
export function utf8Text(bytesMax: number): WireField<string> {
  return {
    write: (writer, value) => writeText(writer, value, bytesMax),
    read: (reader) => readText(reader, bytesMax),
  };
}

/** One byte: the position of the value in `values`, counted from `firstCode`. */
export function oneOf<const T>(values: readonly T[], firstCode = 0): WireField<T> {
  return {
    write: (writer, value) => writer.u8(values.indexOf(value) + firstCode),
    read(reader) {
      const value = values[reader.u8() - firstCode];
      if (value === undefined) reader.fail();
      return value ?? values[0]!;
    },
  };
}

/** Bit 0 of a byte that holds `count` flags. The reader rejects any higher bit. */
export function firstFlag(count: number): WireField<boolean> {
  return {
    write: (writer, value) => writer.u8(value ? 1 : 0),
    read(reader) {
      const flags = reader.u8();
      if (flags >= 1 << count) reader.fail();
      return (flags & 1) === 1;
    },
  };
}

/** Another bit of the preceding `firstFlag` byte. Only other flags may come between the two. */
export function nextFlag(bit: number): WireField<boolean> {
  return {
    write(writer, value) {
      if (value) writer.bytes[writer.length - 1]! |= 1 << bit;
    },
    read: (reader) => !reader.failed && (reader.bytes[reader.offset - 1]! & (1 << bit)) !== 0,
  };
}

/** Rejects a decoded value unless `isValid` accepts it. The writer does not check. */
export function where<T>(field: WireField<T>, isValid: (value: T) => boolean): WireField<T> {
  return {
    write: field.write,
    read(reader) {
      const value = field.read(reader);
      if (!reader.failed && !isValid(value)) reader.fail();
      return value;
    },
  };
}

/** Both bounds are inclusive. */
export function inRange(field: WireField<number>, min: number, max: number): WireField<number> {
  return where(field, (value) => value >= min && value <= max);
}

export function maxLength<T extends ArrayLike<unknown>>(
  field: WireField<T>,
  max: number,
): WireField<T> {
  return where(field, (value) => value.length <= max);
}

export function nonEmpty<T extends ArrayLike<unknown>>(field: WireField<T>): WireField<T> {
  return where(field, (value) => value.length > 0);
}

/** Makes the writer throw on a longer list, which would be a bug in the sender. */
export function assertMaxLength<T>(
  field: WireField<readonly T[]>,
  max: number,
): WireField<readonly T[]> {
  return {
    write(writer, items) {
      assert(items.length <= max, "a list has {} items, but the limit is {}", items.length, max);
      field.write(writer, items);
    },
    read: field.read,
  };
}

/**
 * A count followed by that many items. Before it reads an item, the reader rejects a count that
 * cannot fit in the remaining bytes.
 */
export function list<T>(
  count: WireField<number>,
  item: WireField<T>,
  itemBytesMin = 1,
): WireField<readonly T[]> {
  return {
    write(writer, items) {
      count.write(writer, items.length);
      for (const value of items) item.write(writer, value);
    },
    read(reader) {
      const length = count.read(reader);
      if (length * itemBytesMin > reader.remaining) reader.fail();
      const items: T[] = [];
      while (items.length < length && !reader.failed) items.push(item.read(reader));
      return items;
    },
  };
}

/** Items up to the end of the frame, without a count. The reader rejects more than `max`. */
export function restList<T>(item: WireField<T>, max: number): WireField<readonly T[]> {
  return {
    write(writer, items) {
      for (const value of items) item.write(writer, value);
    },
    read(reader) {
      const items: T[] = [];
      while (reader.remaining > 0 && items.length < max) items.push(item.read(reader));
      if (reader.remaining > 0) reader.fail();
      return items;
    },
  };
}

/** An object whose fields follow each other on the wire. */
export function struct<T>(fields: WireFields<T>): WireField<T> {
  return objectField(fields, undefined);
}

/** A key and its encoded record, which the codec does not parse. */
export const keyRecord: WireField<{ readonly key: Key; readonly record: Uint8Array }> = struct({
  key,
  record: blob,
});

export const clockReading: WireField<ClockReading> = struct({ clockMs: varint, agreedMs: varint });

/** Every decoded object gets its properties in the same order, so all of them share one shape. */
function objectField<T>(fields: object, kind: string | undefined): WireField<T> {
  const names = Object.keys(fields);
  const codecs = Object.values(fields) as WireField<unknown>[];
  return {
    write(writer, value) {
      const object = value as Record<string, unknown>;
      for (let i = 0; i < names.length; i++) codecs[i]!.write(writer, object[names[i]!], object);
    },
    read(reader) {
      const object: Record<string, unknown> = {};
      if (kind !== undefined) object["kind"] = kind;
      for (let i = 0; i < names.length; i++) object[names[i]!] = codecs[i]!.read(reader, object);
      return object as T;
    },
  };
}

export interface MessageSchema<M, Code = number> {
  /** Identifies the message on the wire. A code is never changed or reused. */
  readonly code: Code;
  readonly fields: WireFields<M>;
  /** A rule that spans several fields. The reader rejects a message that breaks it. */
  readonly isValid?: (message: M) => boolean;
}

interface HasKind {
  readonly kind: string;
}

/** Unlike `Extract`, this also finds a member of `M` that has several kinds. */
type OfKind<M extends HasKind, Kind> = M extends unknown
  ? Kind extends M["kind"]
    ? M
    : never
  : never;

/** One schema for each kind of the union `M`. */
export type MessageSchemas<M extends HasKind, Code = number> = {
  readonly [Kind in M["kind"]]: MessageSchema<OfKind<M, Kind>, Code>;
};

interface Encoding<M, Code> {
  readonly code: Code;
  readonly body: WireField<M>;
}

/** Writes and reads the messages of the union `M`. */
export class MessageTable<M extends HasKind, Code extends number = number> {
  readonly #byKind = new Map<string, Encoding<M, Code>>();
  readonly #byCode = new Map<number, WireField<M>>();

  constructor(schemas: MessageSchemas<M, Code>) {
    for (const [kind, schema] of Object.entries(schemas) as [string, MessageSchema<M, Code>][]) {
      const { code, fields, isValid } = schema;
      assert(!this.#byCode.has(code), "two messages have the code {}", code);
      const object = objectField<M>(fields, kind);
      const body = isValid === undefined ? object : where(object, isValid);
      this.#byCode.set(code, body);
      this.#byKind.set(kind, { code, body });
    }
  }

  /** Writes the code as one byte, then the fields. */
  write(writer: ByteWriter, message: M): void {
    const { code, body } = this.#byKind.get(message.kind)!;
    writer.u8(code);
    body.write(writer, message);
  }

  /** Reads the output of `write` to the end of the frame. Returns undefined if it is malformed. */
  read(reader: ByteReader): M | undefined {
    return this.readBody(reader, reader.u8());
  }

  /** Like `read`, for a message that others may follow. A malformed one fails the reader. */
  readNext(reader: ByteReader): M | undefined {
    const message = this.#byCode.get(reader.u8())?.read(reader);
    if (message === undefined) reader.fail();
    return message;
  }

  /** Returns the code of each kind. */
  codes(): Record<string, Code> {
    return Object.fromEntries([...this.#byKind].map(([kind, { code }]) => [kind, code]));
  }

  /** Like `read`, for a caller that has already read the code. */
  readBody(reader: ByteReader, code: number): M | undefined {
    const message = this.#byCode.get(code)?.read(reader);
    return reader.finished ? message : undefined;
  }

  has(message: HasKind): message is M {
    return this.#byKind.has(message.kind);
  }
}

/** A flag, followed by the value if there is one. */
export function optional<T>(field: WireField<T>): WireField<T | undefined> {
  return {
    write(writer, value) {
      bool.write(writer, value !== undefined);
      if (value !== undefined) field.write(writer, value);
    },
    read: (reader) => (bool.read(reader) ? field.read(reader) : undefined),
  };
}
