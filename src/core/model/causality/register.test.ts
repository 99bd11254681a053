import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import type { Actor } from "./actor.ts";
import { EMPTY_CONTEXT, createEntry, withDot } from "./context.ts";
import type { HybridTime } from "./hybrid-time.ts";
import type { Dot } from "./record.ts";
import { EMPTY_RECORD, putDelta, CausalRecord, EXPIRING, REGISTER } from "./record.ts";
import {
  nextTime,
  expiringPayload,
  expiryOf,
  isDead,
  registerPayload,
  registerTime,
  registerValue,
  survivingSiblings,
  siblingsOf,
  withExpired,
} from "./register.ts";

const A: Actor = { high: 1, low: 1, epoch: 1 };
const B: Actor = { high: 2, low: 2, epoch: 1 };

test("register: round-trips the time and value through a payload", async () => {
  const values = fc.uint8Array({ maxLength: 50 });
  await fc.assert(
    fc.property(fc.nat({ max: 2 ** 48 - 2 }), fc.nat(0x3fff), values, (ms, tick, value) => {
      const time = { ms, tick };
      const payload = registerPayload(time, value);
      assert.equal(payload.length, 8 + value.length);
      assert.deepEqual(registerTime(payload), time);
      assert.deepEqual(registerValue(dotOf(REGISTER, payload)), value);
      const expiring = dotOf(EXPIRING, expiringPayload(time, ms + 1, value));
      assert.deepEqual(registerTime(expiring.payload), time);
      assert.deepEqual(registerValue(expiring), value);
      assert.equal(expiryOf(expiring), ms + 1);
    }),
  );
  assert.deepEqual(registerTime(registerPayload({ ms: 2 ** 48 - 1, tick: 0x3fff }, bytes(""))), {
    ms: 2 ** 48 - 1,
    tick: 0x3fff,
  });
});

test("register: a truncated payload reads as time zero and an empty value", () => {
  for (let length = 0; length < 8; length++) {
    assert.deepEqual(registerTime(new Uint8Array(length).fill(9)), { ms: 0, tick: 0 });
    assert.equal(registerValue(dotOf(REGISTER, new Uint8Array(length))).length, 0);
    assert.equal(expiryOf(dotOf(EXPIRING, new Uint8Array(length))), 0);
  }
});

test("siblings: are sorted newest first, with a deterministic order for ties", () => {
  const dots = [
    dot(A, 1, { ms: 5, tick: 0 }, "old"),
    dot(A, 2, { ms: 9, tick: 1 }, "newest"),
    dot(A, 3, { ms: 9, tick: 0 }, "tie of a"),
    dot(B, 1, { ms: 9, tick: 0 }, "tie of b"),
  ];
  const expected = ["newest", "tie of b", "tie of a", "old"];
  assert.deepEqual(total(recordOf(dots)), expected);
  // The winner must not depend on the join order, because the rule `newest` returns only the first.
  for (const order of [[3, 2, 1, 0] as const, [1, 3, 0, 2] as const]) {
    let record = EMPTY_RECORD;
    for (const index of order) record = record.join(putDelta(EMPTY_CONTEXT, dots[index]!));
    assert.deepEqual(total(record), expected);
  }
  assert.deepEqual(
    siblingsOf(recordOf(dots), 0).map(({ writtenMs }) => writtenMs),
    [9, 9, 9, 5],
  );
});

test("siblings: equal values are shown once with the newest time, and both dots are kept", () => {
  const left = putDelta(EMPTY_CONTEXT, dot(A, 1, { ms: 5, tick: 0 }, "same"));
  const right = putDelta(EMPTY_CONTEXT, dot(B, 1, { ms: 6, tick: 0 }, "same"));
  const joined = left.join(right);
  assert.equal(joined.dots.length, 2);
  assert.deepEqual(total(joined), ["same"]);
  assert.equal(siblingsOf(joined, 0)[0]!.writtenMs, 6);
  const next = putDelta(joined.context, dot(A, 2, { ms: 7, tick: 0 }, "next"));
  assert.deepEqual(total(joined.join(next)), ["next"], "the context covers both");
});

test("siblings: include empty values and exclude other kinds and paths", () => {
  const value = dot(A, 1, { ms: 1, tick: 0 }, "");
  const member = { ...dot(A, 2, { ms: 9, tick: 0 }, "member"), path: "p" };
  const other = { ...dot(A, 3, { ms: 9, tick: 0 }, "other"), kind: 9 };
  const record = recordOf([value, member, other]);
  assert.deepEqual(total(record), [""]);
  assert.deepEqual(
    nextTime(record, 0),
    { ms: 9, tick: 1 },
    "timestamps are ordered across all paths of a key",
  );
  assert.deepEqual(total(EMPTY_RECORD), []);
});

test("register: a new timestamp is after all timestamps in the record", () => {
  const record = recordOf([
    dot(A, 1, { ms: 900, tick: 3 }, "x"),
    dot(B, 1, { ms: 900, tick: 8 }, "y"),
  ]);
  assert.deepEqual(nextTime(record, 100), { ms: 900, tick: 9 });
  assert.deepEqual(nextTime(record, 901), { ms: 901, tick: 0 });
  assert.deepEqual(nextTime(EMPTY_RECORD, 5), { ms: 5, tick: 0 });
});

test("survivingSiblings: counts the dots that a context does not cover", () => {
  const record = recordOf([dot(A, 2, { ms: 1, tick: 0 }, "x"), dot(B, 1, { ms: 1, tick: 0 }, "y")]);
  assert.deepEqual(survivingSiblings(record, EMPTY_CONTEXT), { count: 2, bytes: 18 });
  assert.equal(survivingSiblings(record, [createEntry(A, 1)]).count, 2);
  assert.deepEqual(survivingSiblings(record, [createEntry(A, 2)]), { count: 1, bytes: 9 });
  assert.deepEqual(survivingSiblings(record, record.context), { count: 0, bytes: 0 });
});

test("siblings: expired values are hidden, and a record with only expired values is dead", () => {
  const payload = expiringPayload({ ms: 5, tick: 0 }, 100, bytes("for a while"));
  const brief: Dot = { ...A, n: 1, kind: EXPIRING, path: "", payload };
  const stays = dot(B, 1, { ms: 4, tick: 0 }, "stays");
  const both = recordOf([brief, stays]);
  assert.deepEqual(total(both, 99), ["for a while", "stays"]);
  assert.deepEqual(total(both, 100), ["stays"]);
  assert.ok(!isDead(both, 100));
  const alone = recordOf([brief]);
  assert.ok(!isDead(alone, 99) && isDead(alone, 100));
  assert.ok(isDead(new CausalRecord(alone.context, []), 0), "a deletion");
  assert.ok(!isDead(EMPTY_RECORD, 0), "the empty record is not dead");
});

test("siblings: under newest, a value expires together with a newer one", () => {
  const payload = expiringPayload({ ms: 5, tick: 0 }, 100, bytes("for a while"), true);
  const brief: Dot = { ...A, n: 1, kind: EXPIRING, path: "", payload };
  const missed = dot(B, 1, { ms: 4, tick: 0 }, "missed");
  const both = recordOf([brief, missed]);
  assert.deepEqual(total(both, 99), ["for a while", "missed"]);
  assert.deepEqual(total(both, 100), []);
  assert.ok(!isDead(both, 99) && isDead(both, 100));
  const three = recordOf([brief, missed, dot(B, 2, { ms: 5, tick: 1 }, "later")]);
  assert.deepEqual(total(three, 100), ["later"]);
  assert.deepEqual(withExpired(EMPTY_CONTEXT, three, 100), both.context);
});

test("withExpired: adds only the expired dots to the context", () => {
  const payload = expiringPayload({ ms: 5, tick: 0 }, 100, bytes("for a while"));
  const brief: Dot = { ...A, n: 1, kind: EXPIRING, path: "", payload };
  const record = recordOf([brief, dot(B, 1, { ms: 4, tick: 0 }, "stays")]);
  assert.deepEqual(withExpired(EMPTY_CONTEXT, record, 99), EMPTY_CONTEXT);
  assert.deepEqual(withExpired(EMPTY_CONTEXT, record, 100), [createEntry(A, 1)]);
});

function dot(actor: Actor, n: number, time: HybridTime, text: string): Dot {
  const payload = registerPayload(time, bytes(text));
  return { ...actor, n, kind: REGISTER, path: "", payload };
}

function dotOf(kind: number, payload: Uint8Array): Dot {
  return { ...A, n: 1, kind, path: "", payload };
}

function recordOf(dots: readonly Dot[]): CausalRecord {
  let context = EMPTY_CONTEXT;
  for (const each of dots) context = withDot(context, each, each.n);
  return new CausalRecord(context, dots);
}

function total(record: CausalRecord, wallMs = 0): string[] {
  return siblingsOf(record, wallMs).map(({ value }) => Buffer.from(value).toString());
}

function bytes(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}
