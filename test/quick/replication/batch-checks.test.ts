import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import { ABSENT_VERSION, addVersions, type KeyVersion } from "#src/core/model/crdt/key-version.ts";
import { rowKeyOf } from "#src/core/model/keys/collection-row.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { tupleKeyOf } from "#src/core/model/keys/tuple.ts";
import {
  type AtomicBatch,
  type AtomicItem,
  type AtomicCheck,
  batchKeysOf,
  decodeAtomicResults,
  decodeConflict,
  decodePreviewResult,
  type PreviewResult,
  commandItem,
} from "#src/core/protocol/atomic-batch.ts";
import type { Outcome } from "#src/core/protocol/outcomes.ts";
import { RANGE_END } from "#src/core/protocol/range.ts";
import {
  clientRequest,
  type ClientRequest,
  type ClientRequestInit,
} from "#src/core/protocol/requests.ts";
import { callOf } from "#src/core/commands/command.ts";
import type { KeySummary } from "#src/core/commands/fields.ts";
import { SUMMARY } from "#src/core/commands/keys.ts";
import { SADD } from "#src/core/commands/sets.ts";
import {
  bytesOf,
  KEY,
  kindOrCode,
  SmallCluster,
  textOf,
} from "../../support/scenarios/small-cluster.ts";

const keyAt = (part: number): Key => tupleKeyOf("orders", ["ada", part]);
const [ONE, TWO] = [keyAt(1), keyAt(2)];
const [OUTSIDE, TAGS] = [keyOf("orders", "{ada}total"), keyOf("orders", "{ada}tags")];
const NO_OPTIONS = { context: EMPTY_BYTES, ttlMs: 0 };

function put(key: Key, text: string): AtomicItem {
  return { operation: "put", key, value: bytesOf(text), ...NO_OPTIONS };
}

function addTags(names: readonly string[]): AtomicItem {
  return commandItem(TAGS, callOf(SADD, names.map(bytesOf)));
}

function rangeIs(...versions: readonly KeyVersion[]): AtomicCheck {
  const version = versions.reduce((sum, each) => addVersions(sum, each), ABSENT_VERSION);
  return { key: tupleKeyOf("orders", ["ada"]), bounds: { from: "", to: RANGE_END }, version };
}

function batch(
  parts: Partial<AtomicBatch>,
  options: Partial<ClientRequestInit> = {},
): ClientRequest {
  const body = { checks: [], items: [], ...parts };
  const key = batchKeysOf(body)[0]!;
  return clientRequest({ operation: "batch", key, body, wallMs: 1000, ...options });
}

function putWithoutA(cluster: SmallCluster, key: Key): void {
  for (const peer of "bc") cluster.disconnect("a", peer);
  const id = cluster.submit("b", { operation: "put", key, value: bytesOf("new") });
  cluster.runFor(500);
  assert.equal(kindOrCode(cluster.reply(id)), "stored");
  for (const peer of "bc") cluster.connect("a", peer);
  cluster.runFor(500);
}

function versionsIn(outcome: Outcome): KeyVersion[] {
  assert.ok(outcome.kind === "result", JSON.stringify(outcome));
  return decodeAtomicResults(outcome.result)!.map(({ version }) => version!);
}

function preview(
  cluster: SmallCluster,
  key: Key,
  items: AtomicItem[] = [],
): PreviewResult<KeySummary> {
  const query = callOf(SUMMARY, undefined);
  const outcome = cluster.do("a", batch({ items, preview: { key, query } }));
  assert.ok(outcome.kind === "result", JSON.stringify(outcome));
  return decodePreviewResult(query, outcome.result)!;
}

test("batch checks: of two batches with the same check, one commits and the other sees its value", () => {
  const cluster = new SmallCluster().start();
  const [version] = versionsIn(cluster.do("a", batch({ items: [put(ONE, "open")] })));
  const checks = [{ key: ONE, version: version! }];
  const ids = ["b", "c"].map((at) => cluster.submit(at, batch({ checks, items: [put(ONE, at)] })));
  cluster.run();
  const outcomes = ids.map((id) => cluster.reply(id));
  const [won, lost] = outcomes[0]!.kind === "failed" ? outcomes.toReversed() : outcomes;
  assert.ok(lost?.kind === "failed" && lost.code === "CONFLICT");
  const [failedCheck] = decodeConflict(lost.context)!;
  const winner = won === outcomes[0] ? "b" : "c";
  assert.deepEqual(failedCheck!.version, versionsIn(won!)[0]);
  assert.deepEqual(failedCheck!.values!.map(textOf), [winner]);
  cluster.runFor(500);
  for (const name of "abc") assert.deepEqual(cluster.at(name).values(ONE), [winner]);
});

test("batch checks: a put that the next leader has missed fails a check", () => {
  for (const check of [{ key: ONE, version: ABSENT_VERSION }, rangeIs()]) {
    const cluster = new SmallCluster().start();
    putWithoutA(cluster, ONE);
    const outcome = cluster.do("a", batch({ checks: [check], items: [put(OUTSIDE, "0")] }));
    assert.equal(kindOrCode(outcome), "CONFLICT");
    assert.deepEqual(cluster.at("b").values(OUTSIDE), []);
  }
});

test("batch checks: of two inserts into an empty range, one commits", () => {
  const cluster = new SmallCluster().start();
  const inserts = [ONE, TWO].map((key) => batch({ checks: [rangeIs()], items: [put(key, "x")] }));
  const ids = cluster.submitAll("a", inserts);
  cluster.run();
  assert.deepEqual(
    ids.map((id) => kindOrCode(cluster.reply(id))),
    ["result", "CONFLICT"],
  );
});

test("batch checks: a range of several pages is checked up to its last key, within a limit", () => {
  const cluster = new SmallCluster().start();
  const fill = (from: number): KeyVersion[] => {
    const items = Array.from({ length: 1_000 }, (_, part) => put(keyAt(from + part), "x"));
    return versionsIn(cluster.do("a", batch({ items })));
  };
  const checks = [rangeIs(...fill(0), ...fill(1_000), ...fill(2_000))];
  assert.equal(kindOrCode(cluster.do("a", batch({ checks }))), "result");
  const twice = [...checks, ...checks];
  assert.equal(kindOrCode(cluster.do("a", batch({ checks: twice }))), "result");
  const fourTimes = [...twice, ...twice].map((check) => ({ ...check }));
  assert.equal(kindOrCode(cluster.do("a", batch({ checks: fourTimes }))), "VALUE_TOO_LARGE");
  putWithoutA(cluster, keyAt(3_000));
  assert.equal(kindOrCode(cluster.do("a", batch({ checks }))), "CONFLICT");
});

test("batch checks: a damaged row in a range is read from the other replicas", () => {
  const cluster = new SmallCluster().start();
  cluster.do("a", batch({ items: [put(ONE, "old")] }));
  const id = cluster.submit("a", batch({ items: [put(ONE, "new")] }));
  cluster.runFor(500, "b");
  const checks = [rangeIs(...versionsIn(cluster.reply(id)))];
  cluster.at("a").scramble(ONE);
  assert.equal(kindOrCode(cluster.do("a", batch({ checks }))), "result");
});

test("batch checks: a key that is deleted and created again has a new version", () => {
  const cluster = new SmallCluster().start();
  const [first] = versionsIn(cluster.do("a", batch({ items: [put(ONE, "same")] })));
  cluster.delete("b", { key: ONE });
  assert.deepEqual(preview(cluster, ONE).version, ABSENT_VERSION);
  cluster.do("a", batch({ items: [put(ONE, "same")] }));
  const checks = [{ key: ONE, version: first! }];
  assert.equal(kindOrCode(cluster.do("a", batch({ checks }))), "CONFLICT");
});

test("batch checks: a preview answers as if its items were written, and writes nothing", () => {
  const cluster = new SmallCluster().start();
  cluster.do("a", batch({ items: [addTags(["a"])] }));
  const before = preview(cluster, TAGS);
  const changed = preview(cluster, TAGS, [addTags(["b"]), addTags(["a", "c"])]);
  assert.deepEqual([changed.reply.size, changed.version], [3, before.version]);
  assert.deepEqual(preview(cluster, TAGS), before);
});

test("batch checks: a failing mutation discards the whole batch", () => {
  const cluster = new SmallCluster().start();
  cluster.put("a", "text", { key: TAGS });
  const outcome = cluster.do("a", batch({ items: [put(ONE, "x"), addTags(["a"])] }));
  assert.equal(kindOrCode(outcome), "WRONG_TYPE");
  assert.deepEqual(cluster.at("a").values(ONE), []);
});

test("batch checks: a put in a batch clears the chunks of a large collection", () => {
  const cluster = new SmallCluster().start();
  cluster.do("a", batch({ items: [addTags(Array.from({ length: 200 }, (_, at) => `${at}`))] }));
  cluster.do("b", batch({ items: [put(ONE, "x"), put(TAGS, "text")] }));
  cluster.runFor(500);
  assert.deepEqual(cluster.at("c").values(TAGS), ["text"]);
  assert.ok(cluster.at("c").record(rowKeyOf(TAGS, 1)).isTombstone);
});

test("batch checks: a Dynamo bucket refuses them with the remedy", () => {
  const checks = [{ key: KEY, version: ABSENT_VERSION }];
  const outcome = new SmallCluster().do("a", batch({ checks, items: [put(KEY, "x")] }));
  assert.ok(outcome.kind === "failed" && outcome.code === "KIND_MISMATCH");
  assert.match(outcome.detail, /Use a bucket with another name/);
});
