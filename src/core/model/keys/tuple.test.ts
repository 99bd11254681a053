import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { toBinary } from "../../base/utf8.ts";
import {
  bucketOf,
  chunkKeyOf,
  KEY_BYTES_MAX,
  keyOf,
  kindOf,
  plainKeyOf,
  prefixBounds,
  chunkIdOf,
  chunkPrefix,
  headerKeyOf,
} from "./key.ts";
import { slotOf } from "../ring/slot.ts";
import type { Tuple, TuplePart } from "./tuple.ts";
import { checkTuple, formatUserKey, isValidKey, tupleKeyOf, tupleOf } from "./tuple.ts";
import { scaled } from "../../base/sweep-size.fixture.ts";

const part: fc.Arbitrary<TuplePart> = fc.oneof(
  fc.double({ noNaN: true, noDefaultInfinity: true }).map((value) => value + 0),
  fc.integer({ min: -2, max: 2 }),
  fc.string({
    unit: fc.constantFrom("\x00", "\x01", "\x02", "a", "é", "\ufeff", "😀"),
    maxLength: 3,
  }),
  fc.array(fc.constantFrom(0, 1, 2, 255), { maxLength: 3 }).map((bytes) => Uint8Array.from(bytes)),
);
const tuple = fc
  .tuple(fc.oneof(fc.constant("ada"), part), fc.array(part, { maxLength: 3 }))
  .map(([first, rest]): Tuple => [first, ...rest])
  .filter((parts) => checkTuple("b", parts) === undefined);

function compareParts(left: TuplePart, right: TuplePart): number {
  const rank = (each: TuplePart): number => ["number", "string", "object"].indexOf(typeof each);
  if (rank(left) !== rank(right)) return Math.sign(rank(left) - rank(right));
  if (typeof left === "number") return Math.sign(left - (right as number));
  const [a, b] = [left, right as string | Uint8Array].map((each) =>
    typeof each === "string" ? toBinary(each) : String.fromCharCode(...each),
  );
  return Number(a! > b!) - Number(a! < b!);
}

test("tuple: key order is value order, and a key prefix is a tuple prefix", async () => {
  await fc.assert(
    fc.property(tuple, tuple, (left, right) => {
      const [a, b] = [tupleKeyOf("b", left), tupleKeyOf("b", right)];
      const shared = left.slice(0, right.length);
      const difference = shared.map((each, at) => compareParts(each, right[at]!)).find(Boolean);
      const order = difference ?? Math.sign(left.length - right.length);
      assert.equal(Number(a > b) - Number(a < b), order);
      const { from, to } = prefixBounds(a);
      assert.equal(b >= from && b < to, difference === undefined && left.length <= right.length);
    }),
    { numRuns: scaled(2_000) },
  );
});

test("tuple: every part keeps its type and value", async () => {
  await fc.assert(
    fc.property(fc.array(part, { minLength: 1, maxLength: 4 }), (parts) => {
      fc.pre(checkTuple("b", parts) === undefined);
      const key = tupleKeyOf("b", parts);
      assert.ok(isValidKey(key));
      assert.deepEqual(tupleOf(key), parts);
    }),
    { numRuns: scaled(1_000) },
  );
  assert.equal(tupleKeyOf("b", [-0, -0]), tupleKeyOf("b", [0, 0]));
});

test("tuple: the encoding is stable", () => {
  assert.equal(
    tupleKeyOf("orders", ["ada", 17, "a\x00", Uint8Array.of(1)]),
    "orders,/\x02ada\x00\x01\xc0\x31\x00\x00\x00\x00\x00\x00\x02a\x01\x01\x00\x03\x01\x02\x00",
  );
  assert.equal(chunkKeyOf(keyOf("b", "top"), "\x07"), "b#/\x00\x03top\x00\x00\x07");
  assert.equal(chunkKeyOf(tupleKeyOf("b", ["top"]), "\x07"), "b#/\x00\x03top\x00\x01\x02\x07");
});

test("tuple: tuples and chunks have the slot of their partition key", () => {
  for (const name of ["ada", "x{ada}y", "{ada", "17", "a\x00\x01", "k".repeat(0x7b)]) {
    const plain = keyOf("b", name);
    for (const key of [tupleKeyOf("b", [name, "}{z}"]), chunkKeyOf(plain, "}")]) {
      assert.equal(slotOf(key), slotOf(plain));
      assert.equal(plainKeyOf(key), plain);
      assert.equal(bucketOf(key), "b");
    }
  }
  assert.equal(slotOf(tupleKeyOf("b", [17])), slotOf(keyOf("b", "17")));
  const longest = chunkKeyOf(keyOf("b".repeat(64), "k".repeat(4096)), "i".repeat(16));
  assert.deepEqual([longest.length, kindOf(longest)], [KEY_BYTES_MAX, "chunk"]);
  assert.equal(chunkIdOf(longest), "i".repeat(16));
  assert.ok(isValidKey(longest));
});

test("tuple: the chunks of collections with one partition key are separate", () => {
  const tuples = [["17"], [17], ["17", ""], ["17", "", 0], ["17", "a"], ["17", "a\x00"]];
  const collections = [keyOf("b", "17"), ...tuples.map((each) => tupleKeyOf("b", each))];
  for (const collection of collections) {
    for (const id of ["\x00", "\x02a\x00", "\x00\x01\x02\x00"]) {
      const chunk = chunkKeyOf(collection, id);
      assert.ok(isValidKey(chunk));
      assert.deepEqual([headerKeyOf(chunk), chunkIdOf(chunk)], [collection, id]);
      assert.equal(slotOf(chunk), slotOf(collection));
      const owners = collections.filter((each) => chunk.startsWith(chunkPrefix(each)));
      assert.deepEqual(owners, [collection]);
    }
  }
});

test("tuple: invalid tuples and keys are rejected", () => {
  assert.match(checkTuple("b", [])!, /at least one part/);
  assert.match(checkTuple("b", [""])!, /cannot be empty/);
  assert.match(checkTuple("b", ["a", NaN])!, /part 2 .* finite number/);
  assert.match(checkTuple("b", ["a", null])!, /got null/);
  assert.match(checkTuple("b", ["a", "\ud800"])!, /lone surrogate/);
  assert.match(checkTuple("b", ["a", "x".repeat(1024)])!, /at most 1024/);
  assert.match(checkTuple("b/", ["a"])!, /bucket name/);
  for (const bad of ["\x04", "\x01", "\x02a", "\x01\x80", "\x02\x01\x00", "\x02\xff\x00"]) {
    assert.ok(!isValidKey(`b,/${bad}`) && !isValidKey(`b,/\x02a\x00${bad}`));
  }
  for (const key of [
    "b",
    "b,/",
    ",/\x02a\x00",
    "b,/\x02\x00",
    "b#/\x00\x031.0\x00\x01\x01i",
    "b#/\x00\x01a",
    "b#/\x00\x09ab",
    "b#/\x00\x00a",
    "b#/\x00\x01a\x00\x00",
    "b#/\x00\x01a\x00\x09\x02i",
    "b#/\x00\x01a\x00\x01\x04i",
  ]) {
    assert.ok(!isValidKey(key));
  }
});

test("tuple: keys have a printable form", () => {
  assert.equal(formatUserKey(tupleKeyOf("b", ["é", 17, Uint8Array.of(0, 255)])), '["é",17,0x00ff]');
  assert.equal(formatUserKey(chunkKeyOf(keyOf("b", "top"), "\x0a")), "top (chunk 0a)");
  assert.equal(formatUserKey(chunkKeyOf(tupleKeyOf("b", ["a", 1]), "\x0a")), '["a",1] (chunk 0a)');
  assert.equal(formatUserKey(keyOf("b", "user:7")), "user:7");
});
