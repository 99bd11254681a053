import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import {
  type WireField,
  MessageTable,
  assertMaxLength,
  binary,
  bool,
  firstFlag,
  inRange,
  list,
  nextFlag,
  oneOf,
  restList,
  struct,
  u16,
  u8,
  varint,
} from "./schema.ts";

function encode<T>(field: WireField<T>, value: T): number[] {
  const writer = new ByteWriter(1);
  field.write(writer, value);
  return [...writer.finish()];
}

function decode<T>(field: WireField<T>, ...bytes: number[]): T | undefined {
  const reader = new ByteReader(Uint8Array.from(bytes));
  const value = field.read(reader);
  return reader.finished ? value : undefined;
}

test("schema: flags share one byte, and an unknown bit is rejected", () => {
  const flags = struct<{ a: boolean; b: boolean }>({ a: firstFlag(2), b: nextFlag(1) });
  assert.deepEqual(encode(flags, { a: false, b: true }), [2]);
  assert.deepEqual(decode(flags, 2), { a: false, b: true });
  assert.equal(decode(flags, 4), undefined);
  assert.equal(decode(flags), undefined);
  assert.equal(decode(bool, 2), undefined);
});

test("schema: bounds are inclusive", () => {
  for (const field of [inRange(u8, 2, 3), oneOf<number>([2, 3], 2)]) {
    const values = [1, 2, 3, 4].map((byte) => decode(field, byte));
    assert.deepEqual(values, [undefined, 2, 3, undefined]);
  }
  assert.equal(decode(binary(1), 1, 0x61), "a");
  assert.equal(decode(binary(1), 2, 0x61, 0x61), undefined);
  assert.deepEqual(decode(restList(u8, 2), 7, 8), [7, 8]);
  assert.equal(decode(restList(u8, 2), 7, 8, 9), undefined);
  assert.deepEqual(encode(assertMaxLength(restList(u8, 2), 2), [7, 8]), [7, 8]);
  assert.throws(() => encode(assertMaxLength(restList(u8, 2), 2), [7, 8, 9]));
});

test("schema: a count that cannot fit is rejected before any item is read", () => {
  const item: WireField<number> = { ...u16, read: () => assert.fail("an item was read") };
  assert.equal(decode(list(varint, item, 2), 2, 0, 0, 0), undefined);
  assert.deepEqual(decode(list(varint, u16, 2), 2, 0, 1, 0, 2), [1, 2]);
});

type Sample = { readonly kind: "a"; readonly n: number } | { readonly kind: "b" };

test("schema: a table rejects unknown codes, trailing bytes and invalid messages", () => {
  const table = new MessageTable<Sample>({
    a: { code: 1, fields: { n: u8 }, isValid: ({ n }) => n !== 9 },
    b: { code: 2, fields: {} },
  });
  const read = (...bytes: number[]) => table.read(new ByteReader(Uint8Array.from(bytes)));
  assert.deepEqual(read(1, 5), { kind: "a", n: 5 });
  assert.deepEqual(read(2), { kind: "b" });
  for (const bytes of [[], [3], [1], [1, 9], [2, 0]]) assert.equal(read(...bytes), undefined);
});

test("schema: two messages cannot share a code", () => {
  const schemas = { a: { code: 1, fields: { n: u8 } }, b: { code: 1, fields: {} } };
  assert.throws(() => new MessageTable<Sample>(schemas), /two messages have the code 1/);
});

test("schema: the compiler rejects a declaration that does not match the type", () => {
  // @ts-expect-error A field is missing.
  struct<{ n: number }>({});
  // @ts-expect-error A field has the wrong type.
  struct<{ n: number }>({ n: bool });
  // @ts-expect-error An enum lacks a value of the type.
  struct<{ n: "x" | "y" }>({ n: oneOf(["x"] as const) satisfies WireField<"x"> });
  // @ts-expect-error A message is missing.
  new MessageTable<Sample>({ b: { code: 2, fields: {} } });
});
