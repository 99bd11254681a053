import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../base/random.ts";
import { utf8Decode, utf8Encode } from "../../base/utf8.ts";
import type { Actor } from "../causality/actor.ts";
import { highestDotOf } from "../causality/context.ts";
import { decodeRecord, encodeRecord } from "../causality/record-codec.ts";
import { EMPTY_RECORD, EXPIRING, putDelta, type CausalRecord } from "../causality/record.ts";
import { expiringPayload, isDead } from "../causality/register.ts";
import type { DataType } from "./data-type.ts";
import { historyOf } from "./key-version.ts";
import type { Arithmetic } from "./increment.ts";
import { effectiveExpiryOf, visibleParts, visibleText } from "./stored-parts.ts";
import {
  add,
  applyMutation,
  type Change,
  changing,
  clear,
  expireAfter,
  put,
  remove,
} from "./single-row.fixture.ts";
import { scaled } from "../../base/sweep-size.fixture.ts";

const NOW = 1_000_000;

/** Three replicas, each of which can coordinate mutations. */
class Replicas {
  readonly records: CausalRecord[] = [EMPTY_RECORD, EMPTY_RECORD, EMPTY_RECORD];
  wallMs = NOW;
  /** Replicas with a full disk. They do not store the deltas that they coordinate. */
  readonly full: Set<number> = new Set();
  /** The last dot number of each replica, including dots that it could not store. */
  readonly #last: number[] = [0, 0, 0];

  /**
   * Applies a mutation on one replica and returns the delta without delivering it to the others.
   */
  change(at: number, dataType: DataType | undefined, ...steps: readonly Change[]): CausalRecord {
    const record = this.records[at]!;
    const author = { ...actorOf(at), n: this.#last[at]! + 1, wallMs: this.wallMs };
    const result = applyMutation(record, changing(dataType, steps), author);
    assert.ok("delta" in result, "code" in result ? result.code : "");
    const { delta } = result;
    this.#last[at] = highestDotOf(delta.context, actorOf(at))?.n ?? this.#last[at]!;
    if (!this.full.has(at)) this.records[at] = record.join(delta);
    return delta;
  }

  rejection(dataType: DataType, step: Change): string | undefined {
    const author = { ...actorOf(0), n: 1, wallMs: this.wallMs };
    const result = applyMutation(this.records[0]!, changing(dataType, [step]), author);
    return "code" in result ? result.code : undefined;
  }

  receive(at: number, delta: CausalRecord): void {
    this.records[at] = this.records[at]!.join(delta);
  }

  sync(): CausalRecord {
    const all = this.records.reduce((left, right) => left.join(right));
    this.records.fill(all);
    return all;
  }

  text(): string | undefined {
    const text = visibleText(this.sync(), this.wallMs);
    return text === undefined ? undefined : utf8Decode(text);
  }

  parts(dataType: DataType): string[] {
    const shown = visibleParts(this.sync(), dataType, this.wallMs);
    return [...shown].map(([name, value]) => `${name}${utf8Decode(value)}`).sort();
  }
}

test("crdt: a concurrent set and increment of a text both take effect", () => {
  const copies = new Replicas();
  copies.change(0, "text", put("", "10"));
  copies.sync();
  copies.change(0, "text", add("", 1));
  copies.change(1, "text", add("", 2));
  assert.equal(copies.text(), "13");
  copies.change(0, "text", put("", "100"));
  copies.change(1, "text", add("", 1));
  assert.equal(copies.text(), "101", "the concurrent increment is added to the new value");
});

test("crdt: a concurrent add wins over the removal of a set member", () => {
  const copies = new Replicas();
  copies.change(0, "set", put("ma"), put("mb"));
  copies.sync();
  copies.change(0, "set", remove("ma"), remove("mb"));
  copies.change(1, "set", put("ma"));
  assert.deepEqual(copies.parts("set"), ["a"]);
});

test("crdt: a concurrent increment does not bring back a removed count", () => {
  const copies = new Replicas();
  copies.change(0, "hash", add("fx", 5));
  copies.sync();
  copies.change(1, "hash", remove("fx"));
  copies.change(0, "hash", add("fx", 2));
  assert.deepEqual(copies.parts("hash"), ["x2"]);
  copies.change(0, "hash", add("fx", 3));
  copies.change(2, "hash", add("fx", 1));
  assert.deepEqual(copies.parts("hash"), ["x6"]);
});

test("crdt: a removal hides a counter even on a replica that missed the last increment", () => {
  const copies = new Replicas();
  copies.change(0, "hash", add("fx", 5), put("fy"));
  copies.sync();
  copies.receive(1, copies.change(0, "hash", add("fx", 7)));
  copies.receive(2, copies.change(1, "hash", remove("fx")));
  assert.equal(visibleParts(copies.records[2]!, "hash", NOW).get("x"), undefined);
});

test("crdt: increments coordinated with a full disk are not lost", () => {
  const copies = new Replicas();
  copies.receive(1, copies.change(0, "hash", add("fx", 5)));
  copies.full.add(0);
  copies.receive(1, copies.change(0, "hash", add("fx", 7)));
  copies.full.delete(0);
  copies.receive(1, copies.change(0, "hash", add("fy", 1)));
  copies.receive(1, copies.change(0, "hash", add("fx", 2)));
  assert.deepEqual(copies.parts("hash"), ["x14", "y1"]);
});

test("crdt: a counter removed with a full disk restarts from zero", () => {
  const copies = new Replicas();
  copies.receive(1, copies.change(0, "hash", add("fx", 5), put("fy")));
  copies.full.add(0);
  copies.receive(1, copies.change(0, "hash", remove("fx")));
  copies.receive(1, copies.change(0, "hash", add("fx", 1)));
  assert.deepEqual(copies.parts("hash"), ["x1", "y"]);
});

test("crdt: repeatedly removing a counter does not grow the record", () => {
  const copies = new Replicas();
  for (let round = 0; round < 100; round++) {
    copies.receive(1, copies.change(0, "text", add("", 1)));
    copies.receive(0, copies.change(1, "text", clear));
  }
  assert.ok(encodeRecord(copies.sync()).length < 100);
});

test("crdt: of two concurrent data types the first is visible, and the next write drops the other", () => {
  const copies = new Replicas();
  copies.change(0, "hash", put("fa", "1"));
  copies.change(1, "set", put("ma"));
  assert.deepEqual(copies.parts("hash"), ["a1"]);
  assert.deepEqual(copies.parts("set"), []);
  assert.equal(copies.rejection("set", put("mb")), "WRONG_TYPE");
  copies.change(2, "hash", remove("fa"));
  assert.deepEqual(copies.parts("set"), [], "the write to the hash also removed the hidden set");
});

test("crdt: a key TTL expires all parts, and a later write starts an empty key", () => {
  const copies = new Replicas();
  copies.change(0, "hash", put("fa", "1"), add("fn", 4));
  copies.change(0, undefined, expireAfter(100));
  copies.change(1, "hash", put("fb", "2"));
  assert.deepEqual(copies.parts("hash"), ["a1", "b2", "n4"]);
  assert.equal(effectiveExpiryOf(copies.sync(), NOW), NOW + 100);
  copies.wallMs = NOW + 100;
  assert.deepEqual(copies.parts("hash"), []);
  assert.ok(isDead(copies.sync(), copies.wallMs));
  copies.change(2, "hash", add("fn", 1));
  assert.deepEqual(copies.parts("hash"), ["n1"]);
  assert.equal(effectiveExpiryOf(copies.sync(), copies.wallMs), Number.POSITIVE_INFINITY);
});

test("crdt: an increment does not bring back a value with a TTL that was deleted concurrently", () => {
  const copies = new Replicas();
  const payload = expiringPayload({ ms: NOW, tick: 0 }, NOW + 100, utf8Encode("40"));
  copies.receive(2, putDelta([], { ...actorOf(2), n: 1, kind: EXPIRING, path: "", payload }));
  copies.sync();
  for (const amount of [1, 1]) copies.change(0, "text", add("", amount));
  assert.equal(utf8Decode(visibleText(copies.records[0]!, NOW)!), "42");
  copies.change(1, undefined, clear);
  assert.deepEqual([copies.text(), effectiveExpiryOf(copies.sync(), NOW)], ["2", NOW + 100]);
});

test("crdt: a relative TTL starts now, and the expiry is capped at 2^48 - 1", () => {
  const copies = new Replicas();
  copies.change(0, "set", put("ma"), expireAfter(100));
  assert.equal(effectiveExpiryOf(copies.sync(), NOW), NOW + 100);
  copies.change(0, "set", expireAfter(Number.MAX_SAFE_INTEGER));
  assert.equal(effectiveExpiryOf(copies.sync(), NOW), 2 ** 48 - 1);
});

test("crdt: rejects an increment of a non-number or beyond 64 bits", () => {
  const copies = new Replicas();
  copies.change(0, "text", put("", "word"));
  assert.equal(copies.rejection("text", add("", 1)), "NOT_A_NUMBER");
  copies.change(0, "text", put("", "1.5"));
  assert.equal(copies.rejection("text", add("", 1)), "NOT_A_NUMBER");
  copies.change(0, "text", add("", 1, "double"));
  assert.equal(copies.text(), "2.5");
  copies.change(0, "text", put("", "007"));
  assert.equal(copies.rejection("text", add("", 1)), "NOT_A_NUMBER");
  copies.change(0, "text", put("", "9223372036854775807"));
  assert.equal(copies.rejection("text", add("", 1)), "NOT_A_NUMBER");
});

test("crdt: rejects an increment that overflows, and clamps concurrent ones", () => {
  const copies = new Replicas();
  const more = add("", 1.7e308, "double");
  copies.change(0, "text", put("", "-1.7e308"));
  copies.change(0, "text", more);
  assert.equal(copies.rejection("text", more), "NOT_A_NUMBER");
  copies.change(1, "text", add("", Number.MAX_VALUE, "double"));
  copies.change(2, "text", add("", Number.MAX_VALUE, "double"));
  assert.equal(Number(copies.text()), Number.MAX_VALUE);
});

test("crdt: concurrent 64-bit increments and a concurrent reset merge exactly", () => {
  const copies = new Replicas();
  copies.change(0, "text", add("", "4611686018427387905"));
  copies.change(1, "text", add("", "4611686018427387901"));
  copies.change(2, "text", add("", 1));
  assert.equal(copies.text(), "9223372036854775807");
  copies.change(2, "text", clear);
  copies.change(0, "text", add("", -3));
  assert.equal(copies.text(), "-3");
  assert.deepEqual(decodeRecord(encodeRecord(copies.sync())), copies.sync());
});

test("crdt: a double increment does not round a 64-bit counter", () => {
  const copies = new Replicas();
  copies.change(0, "text", add("", "1798329600000000001"));
  copies.change(0, "text", add("", 1, "double"));
  assert.equal(copies.text(), "1798329600000000002");
  copies.change(0, "text", add("", 0.5, "double"));
  assert.equal(copies.text(), "1798329600000000002.5");
});

test("crdt: a counter that a merge has taken beyond 64 bits can be decremented", () => {
  const copies = new Replicas();
  for (const at of [0, 1]) copies.change(at, "text", add("", 5e18));
  copies.sync();
  assert.equal(copies.rejection("text", add("", 1)), "NOT_A_NUMBER");
  copies.change(0, "text", add("", -5e18));
  assert.equal(copies.text(), "5000000000000000000");
  copies.change(0, "text", put("", "9223372036854775808"));
  assert.equal(copies.rejection("text", add("", -1)), "NOT_A_NUMBER");
});

test("crdt: one coordinator rounds each increment, and concurrent ones add up exactly", () => {
  const totals = (arithmetic: Arithmetic, ...replicas: readonly number[]): string | undefined => {
    const copies = new Replicas();
    for (const at of replicas) {
      copies.change(at, "text", add("", 0.1, arithmetic));
    }
    return copies.text();
  };
  assert.equal(totals("double", 0, 0, 0), "0.30000000000000004");
  assert.equal(totals("double", 0, 1, 2), "0.3");
  assert.equal(totals("extended", 0, 0, 0), "0.3");
});

test("crdt: adding a member again keeps the key's version, and wins over a concurrent removal", () => {
  const copies = new Replicas();
  const member = (path: string): Change => {
    return (view) => view.put(path, utf8Encode(""), true);
  };
  const version = (): unknown => historyOf(copies.records[0]!, NOW);
  copies.change(0, "set", member("ma"), member("mb"));
  copies.sync();
  const first = version();
  for (const path of ["ma", "mb", "mb"]) copies.change(0, "set", member(path));
  assert.deepEqual(version(), first);
  copies.change(0, "set", member("mc"));
  assert.notDeepEqual(version(), first);
  copies.change(0, "set", remove("mc"));
  const last = version();
  assert.notDeepEqual(last, first);
  copies.change(0, "set", member("ma"));
  copies.change(1, "set", remove("ma"));
  assert.deepEqual(copies.parts("set"), ["a", "b"]);
  assert.notDeepEqual(version(), last);
});

test("crdt: a counter sums the unremoved increments despite lost, duplicated and late deltas", () => {
  for (let seed = 0; seed < scaled(1_000); seed++) checkCounter(seed);
});

interface Added {
  readonly by: number;
  readonly amount: number;
}

/**
 * The oracle tracks the increments that each replica has received and each removal has seen.
 * Delivering an increment also delivers all earlier increments of its actor.
 */
function checkCounter(seed: number): void {
  const random = new Random(seed);
  const copies = new Replicas();
  const deltas: { readonly delta: CausalRecord; readonly deliveries: readonly Added[] }[] = [];
  const own: Added[][] = [[], [], []];
  const received = [new Set<Added>(), new Set<Added>(), new Set<Added>()];
  const removed = new Set<Added>();
  for (let step = 0; step < 25; step++) {
    const at = random.integer(3);
    const roll = random.fraction();
    if (roll < 0.4) {
      const added = { by: at, amount: 1 + random.integer(9) };
      own[at]!.push(added);
      received[at]!.add(added);
      deltas.push({
        delta: copies.change(at, "hash", add("fn", added.amount)),
        deliveries: [...own[at]!],
      });
    } else if (roll < 0.55) {
      for (const added of received[at]!) removed.add(added);
      deltas.push({
        delta: copies.change(at, "hash", remove("fn")),
        deliveries: [],
      });
    } else if (deltas.length > 0) {
      const { delta, deliveries } = random.pick(deltas);
      copies.receive(at, delta);
      for (const added of deliveries) received[at]!.add(added);
    }
  }
  // Finally deliver every delta, including the lost ones.
  for (const { delta } of deltas) copies.receive(random.integer(3), delta);
  const all = own.flat();
  const left = all.filter((added) => !removed.has(added));
  const total = left.reduce((sum, { amount }) => sum + amount, 0);
  const record = copies.sync();
  const shown = visibleParts(record, "hash", NOW).get("n");
  assert.equal(Number(utf8Decode(shown ?? new Uint8Array()) ?? 0), total, `seed ${seed}`);
  assert.deepEqual(decodeRecord(encodeRecord(record)), record);
}

function actorOf(at: number): Actor {
  return { high: at, low: 7, epoch: 1 };
}
