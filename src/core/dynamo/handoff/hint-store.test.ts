/** Tests of hint accounting and the size limits. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Completions } from "../../protocol/completions.ts";
import { Random } from "../../base/random.ts";
import { keyOf } from "../../model/keys/key.ts";
import { nodeId } from "../../model/node-id.ts";
import type { DiskWriteResult, RowWrite } from "../../storage/engine.ts";
import { MemoryEngine } from "../../storage/memory-engine.ts";
import { HandoffFixture, joined, PARTITIONS, recordOf } from "./handoff.fixture.ts";
import { decodeHintRow, encodeHintRow, TARGETS_MAX } from "./hint-row.ts";
import { HINT_PARTITIONS, HintStore } from "./hint-store.ts";
import { scaled } from "../../base/sweep-size.fixture.ts";

const KEY_BYTES = keyOf("b", "k").length;
const SMALL = recordOf(1, 10);
const LARGE = recordOf(1, 500);
const OTHER = recordOf(2, 10);
const BOTH = joined(SMALL, OTHER);

function sizes(...records: readonly Uint8Array[]): number {
  return records.reduce((sum, { length }) => sum + KEY_BYTES + length, 0);
}

test("hint store: counts keys and bytes per target", () => {
  const fixture = HandoffFixture.ready();
  assert.equal(fixture.store("k", "a", SMALL), "durable");
  assert.equal(fixture.store("l", "a", LARGE), "durable");
  assert.equal(fixture.store("k", "b", SMALL), "durable");
  assert.deepEqual(fixture.count("a"), [2, sizes(SMALL, LARGE)]);
  assert.deepEqual(fixture.count("b"), [1, sizes(SMALL)]);
  assert.deepEqual(fixture.count("c"), [0, 0]);
});

test("hint store: a merged record counts once for each of its targets", () => {
  const fixture = HandoffFixture.ready();
  for (const target of ["a", "b"]) fixture.store("k", target, SMALL);
  for (let i = 0; i < 100; i++) fixture.store("k", "a", SMALL);
  assert.deepEqual(fixture.count("a"), [1, sizes(SMALL)]);
  fixture.store("k", "a", OTHER);
  assert.deepEqual(fixture.count("a"), [1, sizes(BOTH)]);
  assert.deepEqual(fixture.count("b"), [1, sizes(BOTH)]);
});

test("hint store: enforces the per-target limit, but accepts a write that does not grow the hint", () => {
  const fixture = HandoffFixture.ready({ config: { hintBytesPerTargetMax: sizes(SMALL, SMALL) } });
  assert.equal(fixture.store("k", "a", SMALL), "durable");
  assert.equal(fixture.store("l", "a", SMALL), "durable");
  assert.equal(fixture.store("m", "a", SMALL), "full");
  assert.equal(fixture.store("k", "a", OTHER), "full");
  assert.equal(fixture.store("k", "a", SMALL), "durable");
  assert.equal(fixture.store("m", "b", SMALL), "durable", "each target has its own limit");
  assert.deepEqual(fixture.count("a"), [2, sizes(SMALL, SMALL)]);
});

test("hint store: adding a target to an existing hint counts against that target's limit", () => {
  const config = { hintBytesPerTargetMax: sizes(LARGE) };
  const fixture = HandoffFixture.ready({ config });
  assert.equal(fixture.store("k", "a", LARGE), "durable");
  assert.equal(fixture.store("l", "b", SMALL), "durable");
  assert.equal(fixture.store("k", "b", LARGE), "full");
  assert.deepEqual(fixture.count("b"), [1, sizes(SMALL)]);
});

test("hint store: a growing record must fit the limit of every target", () => {
  const fixture = HandoffFixture.ready({ config: { hintBytesPerTargetMax: sizes(SMALL, SMALL) } });
  for (const target of ["a", "b"]) fixture.store("k", target, SMALL);
  fixture.store("l", "a", SMALL);
  assert.equal(fixture.store("k", "b", OTHER), "full", "target a is at its limit");
  assert.deepEqual(fixture.count("b"), [1, sizes(SMALL)]);
});

test("hint store: enforces the total limit", () => {
  const fixture = HandoffFixture.ready({ config: { hintBytesMax: sizes(SMALL, SMALL) } });
  assert.equal(fixture.store("k", "a", SMALL), "durable");
  assert.equal(fixture.store("k", "b", SMALL), "durable");
  assert.equal(fixture.store("k", "c", SMALL), "full");
  assert.equal(fixture.store("l", "a", SMALL), "full");
  fixture.connect("a");
  fixture.serve(1_000);
  assert.deepEqual(fixture.count("a"), [0, 0]);
  assert.equal(fixture.store("k", "c", SMALL), "durable", "delivery has freed space");
});

test("hint store: a limit of zero disables hints", () => {
  for (const config of [{ hintBytesMax: 0 }, { hintBytesPerTargetMax: 0 }]) {
    assert.equal(HandoffFixture.ready({ config }).store("k", "a", SMALL), "full");
  }
});

test("hint store: rejects more targets than a row can hold", () => {
  const names = Array.from({ length: TARGETS_MAX + 1 }, (_, i) => `n${i}`);
  const { hints, engine } = smallHints();
  for (const name of names.slice(0, TARGETS_MAX)) {
    assert.equal(
      hints.store(0, [{ key: keyOf("b", "k"), delta: SMALL }], nodeId(name), () => {}),
      undefined,
    );
  }
  const rejection = hints.store(
    0,
    [{ key: keyOf("b", "k"), delta: SMALL }],
    nodeId(names.at(-1)!),
    () => {},
  );
  assert.equal(rejection, "full");
  const row = engine.get(HINT_PARTITIONS, keyOf("b", "k"));
  assert.equal(row instanceof Uint8Array && decodeHintRow(row)?.targets.length, TARGETS_MAX);
});

test("hint store: rejects a malformed record", () => {
  const fixture = HandoffFixture.ready();
  assert.equal(fixture.store("k", "a", Uint8Array.of(0xff, 1)), "malformed");
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("hint store: rejects a target that is not a replica of the key", () => {
  const fixture = HandoffFixture.ready();
  assert.equal(fixture.store("k", "z", SMALL), "not-owner");
});

test("hint store: a write rejected by a full disk leaves the counts unchanged", () => {
  const fixture = HandoffFixture.ready();
  fixture.store("k", "a", SMALL);
  fixture.disk = "full";
  assert.equal(fixture.store("k", "a", OTHER), "full");
  assert.equal(fixture.store("k", "b", SMALL), "full");
  assert.equal(fixture.store("l", "b", SMALL), "full");
  assert.deepEqual(fixture.count("a"), [1, sizes(SMALL)]);
  assert.deepEqual(fixture.count("b"), [0, 0]);
});

test("hint store: the startup count finds exactly the hints of the previous boot", () => {
  const before = HandoffFixture.ready();
  for (let i = 0; i < 300; i++) before.store(`k${i}`, i % 3 === 0 ? "a" : "b", SMALL);
  for (let i = 0; i < 20; i++) before.store(`k${i}`, "c", OTHER);
  const after = HandoffFixture.ready({ engine: before.engine });
  assert.equal(after.execute({ kind: "list" }).isCounted, true);
  for (const target of ["a", "b", "c"]) assert.deepEqual(after.count(target), before.count(target));
});

test("hint store: writes, removals and rejections during the startup count are counted once", () => {
  for (let seed = 0; seed < scaled(50); seed++) {
    const random = new Random(seed);
    const { hints: before, engine, world } = smallHints();
    change(random, before, world, 200);
    while (!before.isCounted) before.countNextSlice();
    const { hints, world: again } = smallHints(engine);
    while (!hints.isCounted) {
      again.disk = random.chance(0.2) ? "full" : "durable";
      change(random, hints, again, random.integer(8));
      if (random.chance(0.7)) complete(again);
      hints.countNextSlice();
    }
    complete(again);
    for (const target of TARGETS) {
      assert.deepEqual(hints.countFor(target), counted(engine, target), `seed ${seed} ${target}`);
    }
  }
});

test("hint store: a hint that changes after the startup count has passed it is counted once", () => {
  const { hints: before, engine } = smallHints();
  const [a, rows] = [TARGETS[0]!, KEYS.slice(0, 3).map((key) => ({ key, delta: SMALL }))];
  before.store(0, rows, a, () => {});
  const { hints, world } = smallHints(engine);
  hints.countNextSlice();
  hints.store(0, rows, a, () => {});
  // The count reaches this partition between the write and its rejection.
  world.disk = "full";
  hints.store(1, [{ key: KEYS[3]!, delta: SMALL }], a, () => {});
  while (!hints.isCounted) hints.countNextSlice();
  complete(world);
  assert.deepEqual(hints.countFor(a), counted(engine, a));
});

test("hint store: resetCount ignores the pending writes of other targets and subsystems", () => {
  const { hints, world } = smallHints();
  hints.store(0, [{ key: KEYS[0]!, delta: SMALL }], TARGETS[0]!, () => {});
  complete(world);
  hints.store(0, [{ key: KEYS[1]!, delta: SMALL }], TARGETS[1]!, () => {});
  world.targets.tokenFor({ onCompleted: () => {} });
  assert.equal(hints.resetCount(TARGETS[0]!), true);
});

test("hint store: resetCount has no effect while a write for the target is pending", () => {
  const { hints, engine, world } = smallHints();
  const [a, key] = [TARGETS[0]!, KEYS[0]!];
  world.disk = "full";
  hints.store(0, [{ key, delta: SMALL }], a, () => {});
  hints.resetCount(a);
  complete(world);
  world.disk = "durable";
  hints.store(0, [{ key, delta: SMALL }], a, () => {});
  complete(world);
  assert.deepEqual(hints.countFor(a), counted(engine, a));
});

test("hint store: a row corrupted after counting leaves the count when a scan finds nothing", () => {
  const fixture = HandoffFixture.ready();
  fixture.store("k", "a", SMALL);
  const partition = HINT_PARTITIONS + fixture.layout.partitioner.of(keyOf("b", "k"));
  fixture.engine.write([{ partition, key: keyOf("b", "k"), row: Uint8Array.of(0) }], 0);
  assert.deepEqual(fixture.count("a"), [1, sizes(SMALL)]);
  fixture.connect("a");
  assert.deepEqual(fixture.serve(1_000), []);
  assert.deepEqual(fixture.count("a"), [0, 0]);
});

test("hint store: a row that becomes readable after the count is delivered on the next connect", () => {
  const before = HandoffFixture.ready();
  before.store("k", "a", SMALL);
  const partition = HINT_PARTITIONS + before.layout.partitioner.of(keyOf("b", "k"));
  const row = before.engine.get(partition, keyOf("b", "k"));
  assert.ok(row instanceof Uint8Array);
  before.engine.write([{ partition, key: keyOf("b", "k"), row: Uint8Array.of(0) }], 0);
  const fixture = HandoffFixture.ready({ engine: before.engine });
  fixture.engine.write([{ partition, key: keyOf("b", "k"), row }], 0);
  fixture.store("l", "a", SMALL);
  fixture.connect("a");
  assert.equal(fixture.serve(1_000).length, 2);
  assert.deepEqual(fixture.count("a"), [0, 0]);
  assert.equal(fixture.store("m", "a", SMALL), "durable");
  assert.equal(fixture.serve(1_000).length, 1);
});

test("hint store: a row that becomes readable also reaches a target that has no other hints", () => {
  const before = HandoffFixture.ready();
  for (const target of ["a", "b"]) before.store("k", target, SMALL);
  const key = keyOf("b", "k");
  const partition = HINT_PARTITIONS + before.layout.partitioner.of(key);
  const row = before.engine.get(partition, key);
  assert.ok(row instanceof Uint8Array);
  before.engine.write([{ partition, key, row: Uint8Array.of(0) }], 0);
  const fixture = HandoffFixture.ready({ engine: before.engine });
  fixture.connect("b");
  fixture.pass(1_000);
  fixture.engine.write([{ partition, key, row }], 0);
  fixture.store("l", "a", SMALL);
  fixture.connect("a");
  assert.equal(fixture.serve(2_000).length, 3);
  assert.equal(fixture.engine.get(partition, key), undefined);
});

test("hint store: a reset before a full disk rejects a write does not hide later hints", () => {
  const { hints, world } = smallHints();
  while (!hints.isCounted) hints.countNextSlice();
  const [target] = TARGETS;
  world.disk = "full";
  assert.equal(
    hints.store(0, [{ key: KEYS[0]!, delta: SMALL }], target!, () => {}),
    undefined,
  );
  hints.resetCount(target!);
  for (const { token, answer: result } of world.completions.splice(0)) {
    world.targets.deliver(0, token, result);
  }
  world.disk = "durable";
  hints.store(0, [{ key: KEYS[1]!, delta: SMALL }], target!, () => {});
  assert.equal(hints.countFor(target!).keys, 1, "otherwise the hint would never be delivered");
  for (const { token, answer: result } of world.completions.splice(0)) {
    world.targets.deliver(0, token, result);
  }
  assert.equal(hints.mayHaveHintsFor(target!), true);
});

const TARGETS = ["a", "b", "c"].map(nodeId);
const KEYS = Array.from({ length: 40 }, (_, i) => keyOf("b", `k${i}`));

interface World {
  readonly targets: Completions;
  disk: DiskWriteResult;
  completions: { readonly token: number; readonly answer: DiskWriteResult }[];
}

function smallHints(
  engine: MemoryEngine = new MemoryEngine(
    { completed: () => {}, failed: () => {} },
    { high: 1, low: 2 },
  ),
): { readonly hints: HintStore; readonly engine: MemoryEngine; readonly world: World } {
  const world: World = { disk: "durable", completions: [], targets: new Completions() };
  const hints = new HintStore({
    completions: world.targets,
    rows: engine,
    partitions: PARTITIONS,
    limits: { hintBytesMax: 1e9, hintBytesPerTargetMax: 1e9 },
    effects: {
      send: () => {},
      reply: () => {},
      emit: () => {},
      contact: () => {},
      persist: (writes: readonly RowWrite[], token: number) => {
        if (world.disk === "durable") engine.write(writes, token);
        world.completions.push({ token, answer: world.disk });
        return world.disk === "durable";
      },
    },
  });
  return { hints, engine, world };
}

function change(random: Random, hints: HintStore, world: World, count: number): void {
  for (let i = 0; i < count; i++) {
    const index = random.integer(KEYS.length);
    const [partition, key, target] = [
      index % PARTITIONS,
      KEYS[index]!,
      random.pick(TARGETS),
    ] as const;
    if (random.chance(0.4)) {
      hints.removeTarget(target, [{ partition, key }], () => {});
    } else {
      const delta = recordOf(random.between(1, 3), random.integer(30));
      const other = KEYS[index + PARTITIONS];
      const more = other !== undefined && index % 3 === 0 ? [{ key: other, delta }] : [];
      hints.store(partition, [{ key, delta }, ...more], target, () => {});
    }
    if (random.chance(0.3)) complete(world);
  }
}

function complete(world: World): void {
  for (const { token, answer: result } of world.completions.splice(0)) {
    world.targets.deliver(1, token, result);
  }
}

/** Counts a target's hints with a full scan. */
function counted(engine: MemoryEngine, target: string): { keys: number; bytes: number } {
  let keys = 0;
  let bytes = 0;
  for (let partition = 0; partition < PARTITIONS; partition++) {
    const { entries } = engine.scan(HINT_PARTITIONS + partition, undefined, 1e6);
    for (const { key, row } of entries) {
      const hint = decodeHintRow(row)!;
      assert.deepEqual(encodeHintRow(hint), row);
      if (!hint.targets.some((each) => each === target)) continue;
      keys++;
      bytes += key.length + hint.record.length;
    }
  }
  return { keys, bytes };
}
