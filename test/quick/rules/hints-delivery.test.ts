/** The rules for delivering and removing hints, and a random test against a plain model. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";
import {
  type FixtureOptions,
  HandoffFixture,
  joined,
  layoutOf,
  movingLayout,
  PARTITIONS,
  recordOf,
  SELF,
  type Sent,
} from "#src/core/dynamo/handoff/handoff.fixture.ts";
import { encodeHintRow } from "#src/core/dynamo/handoff/hint-row.ts";
import { hintSink } from "#src/core/dynamo/handoff/hint-sink.ts";
import { HINT_PARTITIONS } from "#src/core/dynamo/handoff/hint-store.ts";
import { Catalogue } from "#src/core/model/buckets/catalogue.ts";
import { decodeRecord } from "#src/core/model/causality/record-codec.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { DRAINING, TRANSFERRING } from "#src/core/model/ring/changes/layout-change.ts";
import { Layout } from "#src/core/model/ring/layout.ts";

const A = nodeId("a");
const KEY = keyOf("b", "k");
const [ONE, TWO] = [recordOf(1, 10), recordOf(2, 10)];
const [OLD, NEW] = [
  ["a", "b", "c"],
  ["b", "c", "d"],
];
const EXPIRY_MS = 60_000;
const EXPIRING = { config: { hintExpiryMs: EXPIRY_MS } };
/** This is longer than the delay before a delivery. `RETRY_MS` also includes a backoff. */
const DELAY_MS = 300;
const RETRY_MS = 11_000;

/** Returns a fixture that has a hint of `KEY` for node a, and is connected to these nodes. */
function withHint(connected: readonly string[], options: FixtureOptions = {}): HandoffFixture {
  const fixture = HandoffFixture.ready(options);
  fixture.store("k", "a", ONE);
  for (const node of connected) fixture.connect(node);
  return fixture;
}

function sentWithin(fixture: HandoffFixture, ms: number): Sent[] {
  fixture.pass(ms);
  return fixture.take().toSorted((one, other) => one.to.localeCompare(other.to));
}

function recipientsOf(sent: readonly Sent[]): string[] {
  return sent.map(({ to }) => to);
}

/** Asserts that the hint goes to exactly these nodes, and stays until the last one stores it. */
function assertNeedsAll(fixture: HandoffFixture, ms: number, recipients: readonly string[]): void {
  const sent = sentWithin(fixture, ms);
  assert.deepEqual(recipientsOf(sent), recipients);
  for (const each of sent) {
    assert.deepEqual([each.record, fixture.recordFor(KEY, A)], [ONE, ONE]);
    fixture.accept(each);
  }
  assert.equal(fixture.recordFor(KEY, A), undefined);
}

test("rule H4: a hint stays while it is in flight, and after its target has skipped it", () => {
  const fixture = withHint(OLD);
  const [first] = sentWithin(fixture, 30_000);
  assert.deepEqual(fixture.recordFor(KEY, A), ONE);
  fixture.reject(first!);
  assertNeedsAll(fixture, RETRY_MS, ["a"]);
  assert.deepEqual(fixture.events.slice(1), [{ kind: "hint-delivered", key: KEY, target: A }]);
  fixture.pass(RETRY_MS);
  assert.equal(fixture.deadlines.count, 0, "the delivery has ended");
});

test("rule H5: a majority that has stored an earlier record does not remove a hint", () => {
  const fixture = withHint(["b", "c"]);
  fixture.store("l", "a", ONE);
  fixture.follow(NEW);
  const sent = sentWithin(fixture, DELAY_MS);
  fixture.handoff.storeLocalHint(fixture.now, [{ key: KEY, delta: TWO }], A, fixture.now);
  for (const each of sent) fixture.accept(each);
  assert.equal(fixture.count("a")[0], 1);
  const again = sentWithin(fixture, DELAY_MS).map(({ record }) => record);
  assert.deepEqual(again, [joined(ONE, TWO), joined(ONE, TWO)]);
});

test("rule H6: half of an even number of replicas is not enough", () => {
  const fixture = withHint(["b", "c"]);
  fixture.follow(["b", "c", "d", "e"]);
  assert.deepEqual(sentWithin(fixture, DELAY_MS), []);
  fixture.connect("d");
  assertNeedsAll(fixture, RETRY_MS, ["b", "c", "d"]);
});

test("rule H7: while a partition moves, every old and new owner must store the hint", () => {
  for (const stage of [TRANSFERRING, DRAINING] as const) {
    const fixture = withHint(OLD);
    fixture.adopt(movingLayout(2, OLD, NEW, stage));
    assert.deepEqual(sentWithin(fixture, DELAY_MS), [], "the new owner is down");
    fixture.connect("d");
    assertNeedsAll(fixture, RETRY_MS, ["a", "b", "c", "d"]);
  }
});

test("rule H8: a hint expires on time, and all other replicas must store it", () => {
  const fixture = withHint(["b", "c", "d"], { ...EXPIRING, owners: ["a", "b", "c", "d"] });
  assert.deepEqual(sentWithin(fixture, EXPIRY_MS - 1), []);
  assertNeedsAll(fixture, DELAY_MS, ["b", "c", "d"]);
  assert.deepEqual(fixture.events.at(-1), { kind: "hint-expired", key: KEY, target: A });
  assert.equal(fixture.store("k", "a", ONE), "full");
  fixture.connect("a");
  assert.equal(fixture.store("k", "a", ONE), "durable");
  assertNeedsAll(fixture, DELAY_MS, ["a"]);
});

test("rule H8: a hint does not expire while its partition moves, or without another replica", () => {
  for (const layout of [movingLayout(2, OLD, NEW, TRANSFERRING), layoutOf(2, ["a"])]) {
    const fixture = withHint(NEW, EXPIRING);
    fixture.adopt(layout);
    assert.deepEqual(sentWithin(fixture, 2 * EXPIRY_MS), []);
    assert.deepEqual([fixture.count("a")[0], fixture.hintsFor("a")?.state], [1, "waiting"]);
  }
});

test("hints: each target's hints expire at its own time, and those of a former replica do not", () => {
  const fixture = withHint(["b", "c"], EXPIRING);
  fixture.pass(10_000);
  fixture.disconnect("b");
  fixture.pass(EXPIRY_MS - 5_000);
  assert.deepEqual(
    ["a", "b"].map((each) => fixture.store("l", each, ONE)),
    ["full", "durable"],
  );
  fixture.pass(5_100);
  assert.equal(fixture.store("l", "b", ONE), "full");
  fixture.drop("b");
  fixture.connect("d");
  fixture.follow(NEW);
  assertNeedsAll(fixture, DELAY_MS, ["c", "d"]);
});

test("rule H9: a confirmation from the old layout does not remove a hint", () => {
  const fixture = withHint(["a", "b", "c", "d"]);
  const [old] = sentWithin(fixture, DELAY_MS);
  fixture.adopt(movingLayout(2, OLD, NEW, TRANSFERRING));
  fixture.accept(old!);
  assertNeedsAll(fixture, DELAY_MS, ["a", "b", "c", "d"]);
});

test("rule H10: a recipient confirms only the durable rows that it holds in the sender's epoch", () => {
  const keys = ["k", "l", "m"].map((name) => keyOf("b", name));
  const base = layoutOf(5, [SELF, "a"]);
  const epochs = new Float64Array(PARTITIONS).fill(4);
  epochs[base.partitioner.of(keys[1]!)] = 5;
  let layout = new Layout({ ...base.data, epochs });
  const reconciled: number[] = [];
  /** Returns the rows that reach the disk, which rejects the last key, and the skipped ones. */
  const deliver = (epoch: number, afterOffer = layout, from = A): unknown => {
    const result: unknown[] = [];
    const deps: Parameters<typeof hintSink>[1] = {
      self: SELF,
      job: { readyAt: 0, charge: () => {} },
      layout: () => layout,
      reconcileLayouts: () => reconciled.push(epoch),
      receiveBlock: (rows, done) => {
        for (const { key, partition } of rows) assert.equal(partition, layout.partitioner.of(key));
        result.push(rows.map(({ key }) => keys.indexOf(key)));
        done(0, ({ key }) => key !== keys[2]);
      },
    };
    const sink = hintSink(0, deps, from, epoch);
    layout = afterOffer;
    const block = keys.map((key) => ({ key, record: ONE }));
    sink?.store(0, block, (_now, isDurable, skipped) => result.push(isDurable && skipped));
    return result;
  };
  assert.deepEqual(deliver(6), []);
  assert.deepEqual(deliver(5), [[0, 1, 2], [2]]);
  assert.deepEqual(deliver(4), [
    [0, 2],
    [1, 2],
  ]);
  assert.deepEqual(deliver(3, layout, SELF), [[], [0, 1, 2]]);
  assert.deepEqual(reconciled, [6, 4]);
  assert.deepEqual(deliver(5, layoutOf(6, [SELF, "a"])), [[], [0, 1, 2]]);
  assert.deepEqual(deliver(6, layoutOf(6, ["a", "b"])), [[], [0, 1, 2]]);
  assert.deepEqual(deliver(6, movingLayout(6, ["a"], [SELF], TRANSFERRING)), [[0, 1, 2], [2]]);
});

/** Returns a fixture in which a pass takes several slices, because node b has many hints. */
function withSlowPasses(hintExpiryMs = 0): HandoffFixture {
  const fixture = HandoffFixture.ready({ config: { backgroundPercentMax: 1, hintExpiryMs } });
  for (let n = 0; n < 600; n++) fixture.store(`other ${n}`, "b", ONE);
  return fixture;
}

/** Returns after the first slice of a pass that ends beyond the partition of `KEY`. */
function scanPastKey(fixture: HandoffFixture): void {
  const { engine, layout } = fixture;
  const scan = engine.scan.bind(engine);
  let reached = 0;
  engine.scan = (...args) => {
    reached = args[0] - HINT_PARTITIONS;
    return scan(...args);
  };
  const isPast = (): boolean => reached > layout.partitioner.of(KEY);
  while (!isPast()) fixture.pass(1);
  assert.ok(reached < PARTITIONS - 1, "the pass has ended");
}

test("rule H11: a hint that is stored behind the scan of an otherwise empty pass is delivered", () => {
  const fixture = withSlowPasses();
  fixture.store("k", "a", ONE);
  fixture.connect("a");
  fixture.accept(sentWithin(fixture, 2_000)[0]!);
  scanPastKey(fixture);
  fixture.store("k", "a", ONE);
  assertNeedsAll(fixture, 2_000, ["a"]);
});

test("hints: a pass that has skipped the partitions of its target starts again when that returns", () => {
  const fixture = withSlowPasses();
  fixture.store("k", "a", ONE);
  const { data } = layoutOf(2, ["b"], OLD);
  data.ownerIndexes[fixture.layout.partitioner.of(KEY)] = 0;
  fixture.adopt(new Layout(data));
  scanPastKey(fixture);
  fixture.connect("a");
  assertNeedsAll(fixture, 2_000, ["a"]);
});

test("hints: a pass that has skipped the partitions of its target starts again when its hints expire", () => {
  const skipKey = (expiryMs: number): HandoffFixture => {
    const fixture = withSlowPasses(expiryMs);
    fixture.connected.add("c");
    fixture.store("k", "a", ONE);
    const { data } = layoutOf(2, ["b", "c"], OLD);
    data.ownerIndexes[2 * fixture.layout.partitioner.of(KEY)] = 0;
    fixture.adopt(new Layout(data));
    scanPastKey(fixture);
    return fixture;
  };
  const elapsedMs = skipKey(0).now - HandoffFixture.ready().now;
  const sent = sentWithin(skipKey(elapsedMs + 1), RETRY_MS);
  assert.deepEqual(recipientsOf(sent.filter(({ key }) => key === KEY)), ["c"]);
});

test("rule H13: a hint that was removed after the scan has found it is not sent", () => {
  const fixture = withHint(["a"]);
  fixture.store("l", "a", TWO);
  fixture.deaf.add("a");
  fixture.pass(DELAY_MS);
  const partition = HINT_PARTITIONS + fixture.layout.partitioner.of(KEY);
  fixture.engine.write([{ partition, key: KEY, row: undefined }], 0);
  fixture.deaf.clear();
  assert.deepEqual(
    fixture.serve(1_100).map(({ record }) => record),
    [TWO],
  );
  assert.equal(fixture.handoff.hintCount, 0);
});

test("hints: a hint stays if it has changed between its transmissions to two recipients", () => {
  const fixture = withHint(["b", "c"]);
  fixture.deaf.add("c");
  fixture.follow(NEW);
  fixture.accept(sentWithin(fixture, DELAY_MS)[0]!);
  fixture.handoff.storeLocalHint(fixture.now, [{ key: KEY, delta: TWO }], A, fixture.now);
  fixture.deaf.clear();
  const sent = fixture.serve(1_100).filter(({ to }) => to === "b");
  assert.deepEqual(
    [sent.map(({ record }) => record), fixture.count("a")[0]],
    [[joined(ONE, TWO)], 0],
  );
});

test("hints: a hint that one recipient stores and another skips is sent to both again", () => {
  const fixture = withHint(["b", "c"]);
  fixture.follow(NEW);
  const [first, second] = sentWithin(fixture, DELAY_MS);
  fixture.accept(first!);
  fixture.reject(second!);
  assertNeedsAll(fixture, RETRY_MS, ["b", "c"]);
});

test("hints: the count stays while the target is down, and its return starts the delivery", () => {
  const fixture = withHint(["a"]);
  fixture.disconnect("a");
  fixture.pass(RETRY_MS);
  assert.equal(fixture.handoff.hintCount, 1);
  fixture.connect("a");
  assertNeedsAll(fixture, DELAY_MS, ["a"]);
});

test("hints: a hint for a former replica is delivered although that node is down", () => {
  const fixture = HandoffFixture.ready();
  for (const node of ["b", "c"]) fixture.connect(node);
  fixture.follow(NEW);
  fixture.handoff.storeLocalHint(fixture.now, [{ key: KEY, delta: ONE }], A, fixture.now);
  assertNeedsAll(fixture, DELAY_MS, ["b", "c"]);
  fixture.connect("a");
  fixture.handoff.storeLocalHint(fixture.now, [{ key: KEY, delta: ONE }], A, fixture.now);
  fixture.disconnect("a");
  assertNeedsAll(fixture, DELAY_MS, ["b", "c"]);
});

test("hints: a recipient that disconnects without a response is replaced in a later pass", () => {
  const fixture = withHint(["b", "c"]);
  fixture.follow(NEW);
  fixture.accept(sentWithin(fixture, DELAY_MS)[0]!);
  fixture.disconnect("c");
  fixture.connect("d");
  assertNeedsAll(fixture, 2 * RETRY_MS, ["b", "d"]);
});

test("hints: a hint that a bucket move has left in another partition is removed unsent", () => {
  const fixture = withHint(["a"]);
  const { data, partitioner } = fixture.layout;
  const partition = (partitioner.of(KEY) + 1) % PARTITIONS;
  const past = { movedAt: 2, endedAt: 2, logFenceMs: 0, former: [], isIsolated: false };
  const placement = { ...past, partition, move: undefined, failure: undefined };
  const catalogue = new Catalogue([["b", { group: "g" }]], "", [["b", placement]]);
  fixture.adopt(new Layout({ ...data, epoch: 2, catalogue }));
  assert.deepEqual(sentWithin(fixture, DELAY_MS), []);
  assert.equal(fixture.engine.stats().keys, 0);
});

test("rule H12: a hint is counted although its key also has a misplaced hint", () => {
  const { engine, layout } = withHint([]);
  const partition = HINT_PARTITIONS + ((layout.partitioner.of(KEY) + 1) % PARTITIONS);
  const row = encodeHintRow({ targets: [nodeId("b")], record: TWO });
  engine.write([{ partition, key: KEY, row }], 0);
  assert.equal(HandoffFixture.ready({ engine }).handoff.hintCount, 2);
});

const NODES = ["a", "b", "c", "d"];
const NAMES = ["k", "l", "m", "{k}2"];
const LAYOUTS = [
  (epoch: number) => layoutOf(epoch, OLD, NODES),
  (epoch: number) => layoutOf(epoch, NEW, NODES),
  (epoch: number) => movingLayout(epoch, OLD, NEW, TRANSFERRING),
  (epoch: number) => movingLayout(epoch, OLD, NEW, DRAINING),
];

/** A write whose hint the node has acknowledged, and the nodes that have stored it since. */
interface Owed {
  readonly key: Key;
  readonly target: string;
  readonly delta: Uint8Array;
  readonly storedAt: Set<string>;
}

function includesWrite(record: Uint8Array | undefined, { delta }: Owed): boolean {
  return record !== undefined && decodeRecord(record)!.absorbs(decodeRecord(delta)!);
}

function isDelivered({ target, storedAt }: Owed, layout: Layout): boolean {
  const { owners, coOwners, all } = layout.holders(0);
  if (coOwners.length > 0) return all.every((node) => storedAt.has(node));
  if (owners.includes(nodeId(target))) return storedAt.has(target);
  return owners.filter((node) => storedAt.has(node)).length >= 2;
}

function runRandomly(seed: number): void {
  const random = new Random(seed);
  let fixture = HandoffFixture.ready();
  let owed: Owed[] = [];
  const accept = (sent: Sent): void => {
    for (const write of owed) {
      if (write.key === sent.key && includesWrite(sent.record, write)) write.storedAt.add(sent.to);
    }
    fixture.accept(sent);
  };
  const check = (): void => {
    owed = owed.filter((write) => {
      const { layout } = fixture;
      if (includesWrite(fixture.recordFor(write.key, nodeId(write.target)), write)) return true;
      assert.ok(isDelivered(write, layout), `seed ${seed}: a hint was removed too early`);
      return false;
    });
    const hints = new Set(owed.map(({ key, target }) => `${key} ${target}`));
    if (!fixture.execute({ kind: "list" }).isCounted) return;
    assert.equal(fixture.handoff.hintCount, hints.size, `seed ${seed}`);
  };
  for (let step = 1; step <= 120; step++) {
    const [draw, node] = [random.integer(40), random.pick(NODES)];
    const sent = draw < 14 ? fixture.sent.splice(random.integer(4), 1)[0] : undefined;
    if (sent !== undefined) (draw < 12 ? accept : fixture.reject.bind(fixture))(sent);
    else if (draw < 22) fixture.pass(draw === 21 ? RETRY_MS : 150);
    else if (draw < 31) {
      const [name, delta] = [random.pick(NAMES), recordOf(step)];
      const write = { key: keyOf("b", name), target: node, delta, storedAt: new Set<string>() };
      if (fixture.store(name, node, delta) === "durable") owed.push(write);
    } else if (draw < 35) fixture.connect(node);
    else if (draw === 35) fixture.disconnect(node);
    else if (draw === 36) fixture.adopt(random.pick(LAYOUTS)(fixture.layout.epoch + 1));
    else if (draw < 39) fixture.disk = random.chance(0.3) ? "full" : "durable";
    else {
      const { engine, layout } = fixture;
      fixture = Object.assign(new HandoffFixture({ engine }), { layout });
    }
    check();
  }
  fixture.disk = "durable";
  for (const node of NODES) if (!fixture.connected.has(node)) fixture.connect(node);
  for (let turn = 0; turn < 6 && owed.length > 0; turn++) {
    fixture.pass(RETRY_MS);
    while (fixture.sent.length > 0) accept(fixture.sent.shift()!);
    check();
  }
  assert.equal(fixture.engine.stats().keys, 0, `seed ${seed}: a hint was never delivered`);
}

test("hints: under random faults, each acknowledged write stays until it is delivered", () => {
  for (let seed = 0; seed < scaled(60); seed++) runRandomly(seed);
});
