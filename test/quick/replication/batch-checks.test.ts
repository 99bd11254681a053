import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import { ABSENT_VERSION, addVersions, type KeyVersion } from "#src/core/model/crdt/key-version.ts";
import { rowKeyOf } from "#src/core/model/ring/collection-row.ts";
import { type Key, keyOf } from "#src/core/model/ring/key.ts";
import { tupleKeyOf } from "#src/core/model/ring/tuple.ts";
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
  kindOrCode,
  SmallCluster,
  textOf,
} from "../../support/scenarios/small-cluster.ts";
import { keepFullCoordinator } from "../../support/scenarios/full-coordinator.ts";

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
  const cluster = new SmallCluster();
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
  for (const name of "abc") assert.deepEqual(cluster.at(name).values(ONE), [winner]);
  cluster.finish();
});

test("batch checks: an acknowledged put that the coordinator has missed fails a check", () => {
  for (const check of [{ key: ONE, version: ABSENT_VERSION }, rangeIs()]) {
    for (const disk of ["durable", "full"] as const) {
      const cluster = new SmallCluster();
      cluster.putWithoutA("new", ONE);
      cluster.at("a").disk = disk;
      const outcome = cluster.do("a", batch({ checks: [check], items: [put(OUTSIDE, "0")] }));
      assert.equal(kindOrCode(outcome), "CONFLICT");
      assert.deepEqual(cluster.at("b").values(OUTSIDE), []);
      cluster.finish();
    }
  }
});

test("batch checks: of two inserts into an empty range, one commits, even on a full disk", (t) => {
  keepFullCoordinator(t);
  for (const disk of ["durable", "full"] as const) {
    const cluster = new SmallCluster();
    cluster.at("a").disk = disk;
    const inserts = [ONE, TWO].map((key) => batch({ checks: [rangeIs()], items: [put(key, "x")] }));
    const ids = cluster.submitAll("a", inserts);
    cluster.run();
    assert.deepEqual(
      ids.map((id) => kindOrCode(cluster.reply(id))),
      ["result", "CONFLICT"],
    );
    cluster.finish();
  }
});

test("batch checks: a range of several pages is checked up to its last key, within a limit", () => {
  const cluster = new SmallCluster();
  const fill = (from: number): KeyVersion[] => {
    const items = Array.from({ length: 1_000 }, (_, part) => put(keyAt(from + part), "x"));
    return versionsIn(cluster.do("a", batch({ items }, { mode: "siblings" })));
  };
  const checks = [rangeIs(...fill(0), ...fill(1_000), ...fill(2_000))];
  assert.equal(kindOrCode(cluster.do("a", batch({ checks }))), "result");
  const twice = [...checks, ...checks];
  assert.equal(kindOrCode(cluster.do("a", batch({ checks: twice }))), "result");
  const fourTimes = [...twice, ...twice].map((check) => ({ ...check }));
  assert.equal(kindOrCode(cluster.do("a", batch({ checks: fourTimes }))), "VALUE_TOO_LARGE");
  cluster.putWithoutA("new", keyAt(3_000));
  assert.equal(kindOrCode(cluster.do("a", batch({ checks }))), "CONFLICT");
  cluster.finish();
});

test("batch checks: a damaged row in a range is read from the other replicas", () => {
  const cluster = new SmallCluster();
  cluster.do("a", batch({ items: [put(ONE, "old")] }));
  const id = cluster.submit("a", batch({ items: [put(ONE, "new")] }));
  cluster.runFor(500, "b");
  const checks = [rangeIs(...versionsIn(cluster.reply(id)))];
  cluster.at("a").scramble(ONE);
  assert.equal(kindOrCode(cluster.do("a", batch({ checks }))), "result");
  cluster.finish();
});

test("batch checks: a key that is deleted and created again has a new version", () => {
  const cluster = new SmallCluster();
  const [first] = versionsIn(cluster.do("a", batch({ items: [put(ONE, "same")] })));
  cluster.delete("b", { key: ONE });
  assert.deepEqual(preview(cluster, ONE).version, ABSENT_VERSION);
  cluster.do("a", batch({ items: [put(ONE, "same")] }));
  const checks = [{ key: ONE, version: first! }];
  assert.equal(kindOrCode(cluster.do("a", batch({ checks }))), "CONFLICT");
  cluster.finish();
});

test("batch checks: a put replaces all siblings of a key that the batch has checked", () => {
  const cluster = new SmallCluster();
  for (const name of "bc") cluster.put(name, name, { key: ONE, mode: "siblings" });
  const checks = [{ key: ONE, version: preview(cluster, ONE).version }];
  cluster.do("a", batch({ checks, items: [put(ONE, "merged")] }, { mode: "siblings" }));
  assert.deepEqual(cluster.at("c").values(ONE), ["merged"]);
  cluster.finish();
});

test("batch checks: a preview answers as if its items were written, and writes nothing", () => {
  const cluster = new SmallCluster();
  cluster.do("a", batch({ items: [addTags(["a"])] }));
  const before = preview(cluster, TAGS);
  const changed = preview(cluster, TAGS, [addTags(["b"]), addTags(["a", "c"])]);
  assert.deepEqual([changed.reply.size, changed.version], [3, before.version]);
  assert.deepEqual(preview(cluster, TAGS), before);
  cluster.finish();
});

test("batch checks: a failing mutation discards the whole batch", () => {
  const cluster = new SmallCluster();
  cluster.put("a", "text", { key: TAGS });
  const outcome = cluster.do("a", batch({ items: [put(ONE, "x"), addTags(["a"])] }));
  assert.equal(kindOrCode(outcome), "WRONG_TYPE");
  assert.deepEqual(cluster.at("a").values(ONE), []);
  cluster.finish();
});

test("batch checks: a put in a batch clears the chunks of a large collection", () => {
  const cluster = new SmallCluster();
  cluster.do("a", batch({ items: [addTags(Array.from({ length: 200 }, (_, at) => `${at}`))] }));
  cluster.do("b", batch({ items: [put(ONE, "x"), put(TAGS, "text")] }));
  assert.deepEqual(cluster.at("c").values(TAGS), ["text"]);
  assert.ok(cluster.at("c").record(rowKeyOf(TAGS, 1)).isTombstone);
});

test("batch checks: a batch that writes nothing needs only a read quorum", () => {
  const cluster = new SmallCluster({ config: { sloppyQuorums: true } });
  cluster.disconnect("a", "c");
  assert.equal(kindOrCode(cluster.do("a", batch({ checks: [rangeIs()] }, { w: "all" }))), "result");
  const unread = batch({ checks: [rangeIs()] }, { r: "all" });
  assert.equal(kindOrCode(cluster.do("a", unread)), "QUORUM_NOT_MET");
});

test("batch checks: the update that replaces the results of two coordinators reports the conflict", () => {
  const cluster = new SmallCluster();
  const update = (text: string, version: KeyVersion): ClientRequest =>
    batch({ checks: [{ key: ONE, version }], items: [put(ONE, text)] }, { forwarded: true });
  cluster.failOver(ONE);
  for (const at of "ab") cluster.submit(at, update(at, ABSENT_VERSION));
  cluster.run();
  cluster.connect("a", "b");
  cluster.get("a", { key: ONE });
  cluster.run();
  assert.equal(cluster.at("a").values(ONE).length, 2);
  for (const text of ["next", "last"]) {
    cluster.do("a", update(text, preview(cluster, ONE).version));
    assert.deepEqual(cluster.at("a").values(ONE), [text]);
    const { events } = cluster.at("a");
    assert.equal(events.filter(({ kind }) => kind === "siblings-overwritten").length, 1);
  }
});
