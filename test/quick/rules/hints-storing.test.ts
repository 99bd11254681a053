/** The rules for storing hints, and what a node tells its other subsystems about them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  HandoffFixture,
  joined,
  movingLayout,
  PARTITIONS,
  recordOf,
  SELF,
} from "#src/core/dynamo/handoff/handoff.fixture.ts";
import { HINT_PARTITIONS } from "#src/core/dynamo/handoff/hint-store.ts";
import type { JournalWriter } from "#src/core/journal/appender.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { DRAINING, MOVED } from "#src/core/model/ring/changes/layout-change.ts";
import { hint } from "#src/core/protocol/messages.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";

const [A, B, C] = [nodeId("a"), nodeId("b"), nodeId("c")];
const KEY = keyOf("b", "k");
const [ONE, TWO] = [recordOf(1, 10), recordOf(2, 10)];
const BATCH = [keyOf("b", "{t}1"), keyOf("b", "{t}2")];

/** Passes a hint for node a to the fixture, and leaves its disk write pending. */
function offer(fixture: HandoffFixture, id: number, keys: readonly Key[]): string | undefined {
  const more = keys.slice(1).map((key) => ({ key, delta: TWO }));
  const message = hint(id, 1, 0, 100, A, keys[0]!, ONE, more, 77);
  return fixture.handoff.acceptHint(fixture.now, B, message);
}

test("rule H1: a hint is acknowledged once it is durable, even if it adds nothing", () => {
  const fixture = HandoffFixture.ready();
  for (const id of [1, 2]) assert.equal(offer(fixture, id, [KEY]), undefined);
  assert.deepEqual([...fixture.stored, ...fixture.events], []);
  fixture.complete();
  fixture.disk = "full";
  offer(fixture, 3, [KEY]);
  fixture.complete();
  assert.deepEqual([...fixture.stored.values()], ["durable", "durable", "full"]);
  const event = { kind: "hint-stored", key: KEY, target: A };
  assert.deepEqual(fixture.events, [event, event]);
});

test("rule H2: a hint keeps its earlier writes and its other targets", () => {
  const fixture = HandoffFixture.ready();
  const records = (): unknown[] => [A, B, C].map((each) => fixture.recordFor(KEY, each));
  const both = joined(ONE, TWO);
  fixture.store("k", "a", ONE);
  fixture.store("k", "b", TWO);
  fixture.store("k", "b", ONE);
  assert.deepEqual(records(), [both, both, undefined]);
  fixture.connect("a");
  assert.equal(fixture.serve(300).length, 1);
  assert.deepEqual(records(), [undefined, both, undefined]);
  assert.deepEqual(fixture.handoff.recordOf(KEY), both);
  fixture.connect("b");
  assert.equal(fixture.serve(300).length, 1);
  assert.equal(fixture.engine.stats().keys, 0);
});

test("rule H3: a write whose last row exceeds a limit stores no row, and displaces no hint", () => {
  const bytes = 2 * (BATCH[0]!.length + ONE.length);
  for (const config of [{ hintBytesMax: bytes }, { hintBytesPerTargetMax: bytes }]) {
    const fixture = HandoffFixture.ready({ config });
    const records = (): unknown[] => [KEY, ...BATCH].map((key) => fixture.recordFor(key, A));
    fixture.store("k", "a", ONE);
    assert.equal(offer(fixture, 9, BATCH), "full");
    fixture.complete();
    assert.deepEqual(records(), [ONE, undefined, undefined]);
    assert.deepEqual([fixture.stored.has(9), fixture.hinted], [false, [KEY]]);
    fixture.drop("a");
    fixture.pass(100);
    assert.equal(offer(fixture, 9, BATCH), undefined);
    assert.deepEqual(records(), [undefined, ONE, TWO]);
    assert.deepEqual(fixture.hinted, [KEY, ...BATCH]);
  }
});

test("hints: a write that does not grow its hint is accepted after the limits were lowered", () => {
  const before = HandoffFixture.ready();
  before.store("k", "a", ONE);
  const config = { hintBytesMax: 1, hintBytesPerTargetMax: 1 };
  const fixture = HandoffFixture.ready({ engine: before.engine, config });
  assert.deepEqual(
    [ONE, TWO].map((each) => fixture.store("k", "a", each)),
    ["durable", "full"],
  );
});

test("rule H12: a node that has not counted its hints does not report that it has none", () => {
  const before = HandoffFixture.ready();
  assert.equal(before.handoff.hintCount, 0);
  for (const target of ["a", "b"]) before.store("k", target, ONE);
  before.store("l", "a", ONE);
  const fixture = new HandoffFixture({ engine: before.engine });
  assert.ok(fixture.handoff.hintCount > 0);
  fixture.pass(100);
  assert.equal(fixture.handoff.hintCount, 3);
});

test("rule H12: a leaving node accepts hints until the last partition has moved", () => {
  const fixture = HandoffFixture.ready();
  const [from, to] = [
    ["a", "b", "c"],
    ["a", "b", "d"],
  ];
  fixture.adopt(movingLayout(2, from, to, MOVED, ["c"]));
  assert.equal(fixture.store("k", "a", ONE), "durable", "another node is leaving");
  const almost = movingLayout(3, from, to, MOVED, [SELF]);
  almost.change!.stages[PARTITIONS - 1] = DRAINING;
  fixture.adopt(almost);
  assert.equal(fixture.store("k", "a", ONE), "durable");
  fixture.adopt(movingLayout(4, from, to, MOVED, [SELF]));
  assert.equal(fixture.store("k", "a", ONE), "not-owner");
});

test("hints: a hint is accepted for an old or a new owner of a moving partition", () => {
  const fixture = HandoffFixture.ready();
  fixture.adopt(movingLayout(2, ["a", "b"], ["b", "c"], DRAINING));
  const results = ["a", "b", "c", "d"].map((target) => fixture.store("k", target, ONE));
  assert.deepEqual(results, ["durable", "durable", "durable", "not-owner"]);
});

test("hints: a node with hinted handoff disabled stores none, but delivers those that it has", () => {
  const before = HandoffFixture.ready();
  before.store("k", "a", ONE);
  const fixture = HandoffFixture.ready({ engine: before.engine, config: { hintedHandoff: false } });
  assert.equal(fixture.store("l", "a", ONE), "full");
  fixture.connect("a");
  assert.equal(fixture.serve(300).length, 1);
});

test("hints: the hint of a fallback is journaled with its stamp, if the bucket has a journal", () => {
  const entries: unknown[] = [];
  const journals: JournalWriter = {
    covers: (key) => key !== KEY,
    persist: (effects, writes, token, { rows, stamp }) => {
      entries.push([rows.length, writes.length, stamp]);
      return effects.persist(writes, token);
    },
    append: () => assert.fail("the entry is stored with the hints"),
  };
  const fixture = HandoffFixture.ready({ journals });
  for (const keys of [[KEY], BATCH.slice(1), BATCH]) offer(fixture, 1, keys);
  assert.deepEqual(entries, [
    [1, 1, 77],
    [2, 2, 77],
  ]);
});

test("hints: tombstone GC and bucket moves see a hint until its last target is removed", () => {
  const fixture = HandoffFixture.ready();
  const { handoff, layout } = fixture;
  const hasHint = (...ignored: string[]): boolean =>
    handoff.hasHint(layout.partitioner.of(KEY), KEY, ignored.map(nodeId));
  assert.deepEqual([hasHint(), handoff.hasHintsOf("b")], [false, false]);
  for (const target of ["a", "b"]) fixture.store("k", target, ONE);
  assert.deepEqual([hasHint(), hasHint("a"), hasHint("a", "b")], [true, true, false]);
  assert.deepEqual([handoff.hasHintsOf("b"), handoff.hasHintsOf("other")], [true, false]);
  assert.deepEqual([handoff.hasHintsFor(A), handoff.hasHintsFor(C)], [true, false]);
});

test("hints: a bucket move sees the hints of every partition", () => {
  const unseen = new Set(Array.from({ length: PARTITIONS }, (_, partition) => partition));
  const { handoff, layout, now } = HandoffFixture.ready();
  for (let n = 0; unseen.size > 0; n++) {
    const key = keyOf(`b${n}`, `${n}`);
    if (!unseen.delete(layout.partitioner.of(key))) continue;
    handoff.storeLocalHint(now, [{ key, delta: ONE }], A, now);
    assert.equal(handoff.hasHintsOf(`b${n}`), true);
  }
});

test("hints: an unreadable hint blocks tombstone GC until it is erased", () => {
  const { handoff, layout, engine } = HandoffFixture.ready();
  const partition = layout.partitioner.of(KEY);
  engine.write([{ partition: HINT_PARTITIONS + partition, key: KEY, row: Uint8Array.of(0) }], 0);
  assert.equal(handoff.hasHint(partition, KEY, [A, B, C]), true);
  assert.equal(engine.stats().keys, 0);
  assert.equal(handoff.hasHint(partition, KEY, []), false);
  engine.get = () => DAMAGED;
  assert.deepEqual([handoff.hasHint(partition, KEY, []), handoff.recordOf(KEY)], [true, undefined]);
});

test("hints: a hint that the disk could not read at startup is delivered once it is readable", () => {
  const before = HandoffFixture.ready();
  before.store("k", "a", ONE);
  const { engine } = before;
  engine.scan = () => ({ entries: [], damaged: [KEY], next: undefined });
  const fixture = HandoffFixture.ready({ engine });
  Reflect.deleteProperty(engine, "scan");
  fixture.connect("a");
  assert.equal(fixture.serve(300).length, 1);
});

/** Returns a fixture in another region than the connected owners, which are up to date. */
function inOtherRegion(): HandoffFixture {
  const fixture = new HandoffFixture({ config: { hintBytesMax: 1_000 } });
  fixture.layout.regionOf = (id) => (id === SELF ? "eu" : "us");
  for (const node of ["a", "b", "c"]) fixture.connect(node);
  fixture.pass(1_000);
  return fixture;
}

test("hints: a peer is behind since the oldest write for which this node has a hint", () => {
  const fixture = inOtherRegion();
  const { handoff, now: start } = fixture;
  assert.equal(handoff.behindSince(start, A), start);
  handoff.storeLocalHint(start, [{ key: KEY, delta: ONE }], A, start - 500);
  fixture.pass(50);
  handoff.storeLocalHint(fixture.now, [{ key: KEY, delta: TWO }], A, fixture.now);
  fixture.store("l", "b", ONE);
  fixture.disconnect("c");
  fixture.pass(10);
  const since = (): number[] => [A, B, C].map((peer) => handoff.behindSince(fixture.now, peer));
  assert.deepEqual(since(), [start - 500, start + 50, start + 50]);
  fixture.serve(300);
  assert.deepEqual(since(), [fixture.now, fixture.now, start + 50]);
  assert.deepEqual(fixture.missed, []);
});

for (const cause of ["a limit", "a full disk"]) {
  test(`hints: a peer whose hint ${cause} has rejected is behind until a later comparison`, () => {
    const fixture = inOtherRegion();
    const { handoff, now: start } = fixture;
    if (cause === "a full disk") fixture.disk = "full";
    const rows = [{ key: KEY, delta: cause === "a limit" ? recordOf(1, 1_000) : ONE }];
    const miss = (): void => {
      handoff.storeLocalHint(fixture.now, rows, A, fixture.now - 5);
      fixture.complete();
    };
    miss();
    assert.deepEqual(fixture.missed, [A]);
    fixture.pass(2_000);
    fixture.repairedAt = start;
    miss();
    fixture.repairedAt = fixture.now;
    assert.equal(handoff.behindSince(fixture.now, A), start - 5);
    fixture.pass(2_000);
    fixture.repairedAt = fixture.now - 1_000;
    miss();
    assert.equal(handoff.behindSince(fixture.now, A), fixture.now - 5);
    fixture.pass(1);
    fixture.repairedAt = fixture.now;
    assert.equal(handoff.behindSince(fixture.now, A), fixture.now);
  });
}
