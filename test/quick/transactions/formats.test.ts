/** The division of a batch, and the encodings of steps, holds, intents and decisions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter } from "#src/core/base/bytes.ts";
import { decodeEntry, withEncoding } from "#src/core/commit-log/entry-codec.ts";
import { NO_ENTRY } from "#src/core/commit-log/messages.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { isOneScope, scopeOf } from "#src/core/model/ring/scope.ts";
import { Partitioner, SLOT_COUNT, slotOf } from "#src/core/model/ring/slot.ts";
import { homeKeyOf, partsOf, turnIdIn } from "#src/core/protocol/batch-parts.ts";
import { PART_BYTES_MAX } from "#src/core/protocol/cross-partition.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import {
  decisionKeyOf,
  decodeDecision,
  decodeIntent,
  encodeDecision,
  encodeIntent,
  intentKeyOf,
} from "#src/core/protocol/transaction-rows.ts";
import { writeRequest } from "#src/core/wire/request-codec.ts";
import { readRequest } from "#src/core/wire/request-decoder.ts";
import { redisCall } from "#src/sim/cluster/command-calls.ts";
import { absent, BUCKET, mutate, put } from "../../support/scenarios/transaction-cluster.ts";

const PARTITIONER = new Partitioner(16);
/** Their slots are in ascending order. */
const [LOW, MIDDLE, HIGH] = ["b", "c", "a"].map((tag) => keyOf(BUCKET, `{${tag}}`)) as [
  Key,
  Key,
  Key,
];
const GROUPED = keyOf("db0", "a");
const ATTEMPT = { attempt: 2 ** 47, decisionKey: decisionKeyOf(PARTITIONER, 3, 7) };
const TURN = { id: 5, isRerun: true, waitedMs: 6, turnMs: 7 };

test("scopes: a scope is a slot, or the groups of a partition, which come last", () => {
  const scopes = [LOW, MIDDLE, HIGH, GROUPED, keyOf("db3", "a")].map((key) =>
    scopeOf(PARTITIONER, key),
  );
  assert.deepEqual(scopes, [3_300, 7_365, 15_495, SLOT_COUNT, SLOT_COUNT + 3]);
  const beside = keyOf("other", "{b}x");
  const lists = [[], [LOW, LOW], [LOW, beside, LOW], [LOW, beside, HIGH], [LOW, HIGH, HIGH]];
  assert.deepEqual(
    lists.map((keys) => isOneScope(PARTITIONER, keys)),
    [true, true, true, false, false],
  );
});

test("scopes: the rows of every scope and home are distinct, and are in its partition", () => {
  const keys = new Set<Key>();
  for (let scope = 0; scope < SLOT_COUNT + PARTITIONER.count; scope++) {
    const key = intentKeyOf(PARTITIONER, scope);
    const partition = scope < SLOT_COUNT ? scope >> 10 : scope - SLOT_COUNT;
    if (PARTITIONER.of(key) !== partition) assert.fail(`scope ${scope} has the key ${key}`);
    keys.add(key);
  }
  for (let partition = 0; partition < PARTITIONER.count; partition++) {
    for (const index of [0, 1]) {
      const key = decisionKeyOf(PARTITIONER, partition, index);
      assert.equal(PARTITIONER.of(key), partition);
      keys.add(key);
    }
  }
  assert.equal(keys.size, SLOT_COUNT + 3 * PARTITIONER.count);
});

test("batch parts: each scope has its checks and items in their order", () => {
  const checks = [HIGH, LOW, keyOf("other", "{b}")].map(absent);
  const items = [mutate(GROUPED), mutate(LOW, "incr"), mutate(MIDDLE), mutate(LOW, "decr")];
  assert.deepEqual(partsOf(PARTITIONER, { checks, items }), [
    { scope: slotOf(LOW), checks: [checks[1], checks[2]], items: [items[1], items[3]] },
    { scope: slotOf(MIDDLE), checks: [], items: [items[2]] },
    { scope: slotOf(HIGH), checks: [checks[0]], items: [] },
    { scope: SLOT_COUNT, checks: [], items: [items[0]] },
  ]);
  for (const fields of [
    { preview: { key: LOW, query: redisCall("get") } },
    { claim: [LOW] },
    { step: { kind: "decide" } as const },
    { checks: [], items: [items[1]!, items[3]!] },
  ]) {
    assert.equal(partsOf(PARTITIONER, { checks, items, ...fields }), undefined);
  }
});

test("batch parts: the home is the highest scope, unless a part is too large for a participant", () => {
  const homeOf = (bytes: number, partitioner: Partitioner | undefined): Key => {
    const items = [put(MIDDLE, "1"), put(LOW, "x".repeat(bytes))];
    return homeKeyOf(partitioner, { checks: [absent(HIGH)], items });
  };
  const homes = [
    homeOf(1_000, PARTITIONER),
    homeOf(PART_BYTES_MAX, PARTITIONER),
    homeOf(1, undefined),
  ];
  assert.deepEqual(homes, [HIGH, LOW, MIDDLE]);
  assert.equal(new Set([5, turnIdIn(0, 5), turnIdIn(1, 5)]).size, 3);
});

test("codecs: a batch keeps its turn, claim and step", () => {
  const steps = (["prepare", "apply", "drop", "ask"] as const).map((kind) => {
    return { step: { kind, ...ATTEMPT, scope: SLOT_COUNT + 3 } };
  });
  const withTurn = [{}, { claim: [LOW, HIGH] }, { claim: [] }, steps[0]].map((fields) => {
    return { turn: TURN, ...fields };
  });
  for (const fields of [...steps, ...withTurn]) {
    const body = { checks: [absent(LOW)], items: [], ...fields };
    const writer = new ByteWriter();
    writeRequest(writer, clientRequest({ operation: "batch", key: LOW, body }));
    assert.deepEqual(readRequest(new ByteReader(writer.finish()))?.body, body);
  }
});

test("codecs: an entry keeps its holds, and is malformed with two of one scope", () => {
  const buckets = Array.from({ length: 50 }, (_, at) => `${"b".repeat(60)}${at}`);
  const holds = [
    { ...ATTEMPT, scope: 0, buckets },
    { ...ATTEMPT, scope: SLOT_COUNT + 3, buckets: [] },
  ];
  const encode = (list: typeof holds): Uint8Array => {
    return withEncoding({ ...NO_ENTRY, encoded: undefined!, holds: list }).encoded.slice();
  };
  for (const list of [[], holds]) assert.deepEqual(decodeEntry(encode(list))?.holds, list);
  assert.equal(decodeEntry(encode([holds[1]!, holds[1]!])), undefined);
  assert.equal(decodeEntry(encode(holds).subarray(0, -1)), undefined);
});

test("codecs: intents and decisions round-trip, and an empty or cut row has neither", () => {
  const intent = { ...ATTEMPT, rows: [{ key: LOW, delta: Uint8Array.of(1, 2) }] };
  const decision = { attempt: ATTEMPT.attempt, scopes: [0, SLOT_COUNT + 3] };
  assert.deepEqual(decodeIntent(encodeIntent(intent)), intent);
  assert.deepEqual(decodeDecision(encodeDecision(decision)), decision);
  for (const end of [0, -1]) {
    assert.equal(decodeIntent(encodeIntent(intent).subarray(0, end)), undefined);
    assert.equal(decodeDecision(encodeDecision(decision).subarray(0, end)), undefined);
  }
});
