import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../base/random.ts";
import { parseSipKey } from "../../base/siphash.ts";
import type { RecordDigest } from "../../model/causality/record-codec.ts";
import { ABSENT_DIGEST } from "../../model/causality/record-codec.ts";
import type { AntiEntropyEvent } from "./events.ts";
import type { Key } from "../../model/ring/key.ts";
import { keyOf } from "../../model/ring/key.ts";
import type { RowEntry, ScanPosition, ScanSlice } from "../../storage/engine.ts";
import { DAMAGED } from "../../storage/engine.ts";
import { KeyHasher } from "./key-hasher.ts";
import { MerkleTree } from "./merkle-tree.ts";
import { PartitionTrees } from "./partition-trees.ts";
import type { DigestRead, RowScan } from "./store.ts";

const secret = parseSipKey(new Uint8Array(16).fill(3));
const hasher = new KeyHasher(secret);
const PARTITION = 5;
const KEYS = 40;

function key(n: number): Key {
  return keyOf("b", `k${n}`);
}

function rowOf({ high, low }: RecordDigest): Uint8Array {
  const row = new Uint8Array(8);
  const view = new DataView(row.buffer);
  view.setUint32(0, high);
  view.setUint32(4, low);
  return row;
}

/**
 * Rows whose scan provides only the minimum guarantee of the engine interface. A row that is
 * written or removed during the scan is returned zero or more times, in a current or an old
 * version.
 */
class AdversarialRows implements RowScan {
  readonly data: Map<Key, DigestRead> = new Map();
  readonly #random: Random;
  readonly #old: Map<Key, RecordDigest> = new Map();
  #waiting: Key[] = [];
  readonly #written: Set<Key> = new Set();

  constructor(random: Random) {
    this.#random = random;
  }

  write(k: Key, after: DigestRead): DigestRead {
    const before = this.data.get(k) ?? ABSENT_DIGEST;
    if (before !== DAMAGED) this.#old.set(k, before);
    if (after === ABSENT_DIGEST) this.data.delete(k);
    else this.data.set(k, after);
    this.#written.add(k);
    return before;
  }

  rowDigest(row: Uint8Array): RecordDigest {
    const view = new DataView(row.buffer, row.byteOffset);
    return { high: view.getUint32(0), low: view.getUint32(4) };
  }

  scan(_partition: number, from: ScanPosition | undefined, limit: number): ScanSlice {
    const random = this.#random;
    if (from === undefined) {
      this.#waiting = [...this.data.keys()];
      random.shuffle(this.#waiting);
      this.#written.clear();
    }
    const entries: RowEntry[] = [];
    const damaged: Key[] = [];
    const show = (k: Key): void => {
      const stale = random.integer(3) === 0 ? this.#old.get(k) : undefined;
      const state = this.#written.has(k) && stale !== undefined ? stale : this.data.get(k);
      if (state === DAMAGED) damaged.push(k);
      else if (state !== undefined) entries.push({ key: k, row: rowOf(state) });
    };
    for (const k of this.#waiting.splice(0, limit)) {
      if (!this.#written.has(k) || random.integer(2) === 0) show(k);
    }
    for (const k of this.#written) if (random.integer(4) === 0) show(k);
    return { entries, damaged, next: this.#waiting.length === 0 ? undefined : 1 };
  }

  tree(): MerkleTree {
    const tree = new MerkleTree(hasher);
    for (const [k, state] of this.data) {
      if (state !== DAMAGED) tree.update(k, ABSENT_DIGEST, state);
    }
    return tree;
  }
}

interface Fixture {
  readonly random: Random;
  readonly rows: AdversarialRows;
  readonly trees: PartitionTrees;
  readonly events: AntiEntropyEvent[];
}

function bench(seed: number | string, seenMax = 1000, sliceRows = 7): Fixture {
  const random = new Random(seed);
  const rows = new AdversarialRows(random);
  const events: AntiEntropyEvent[] = [];
  const trees = new PartitionTrees({
    hasher,
    rows,
    random,
    limits: { sliceRows, seenMax },
    rebuildMs: 1000,
    suspectRebuildMs: 50,
    recentMs: 100,
    emit: (event) => events.push(event),
  });
  return { random, rows, trees, events };
}

function write({ random, rows, trees }: Fixture, now: number, n: number): void {
  const held = rows.data.get(key(n)) ?? ABSENT_DIGEST;
  const draw = random.integer(10);
  const changed = draw === 1 ? ABSENT_DIGEST : { high: random.next(), low: random.next() };
  const after = draw === 0 ? held : changed;
  const before = rows.write(key(n), after);
  trees.onWrite(now, PARTITION, key(n), before, after);
}

test("partition trees: a tree built during concurrent writes matches the rows exactly", () => {
  let passesMax = 0;
  for (let seed = 0; seed < 2000; seed++) {
    const b = bench(seed, [3, 10, 1000][seed % 3], 1 + (seed % 9));
    const { random, rows, trees } = b;
    for (let n = random.integer(KEYS); n > 0; n--) {
      const state = { high: random.next(), low: random.next() };
      rows.data.set(key(random.integer(KEYS)), random.integer(20) === 0 ? DAMAGED : state);
    }
    trees.setPartitions(0, [PARTITION]);
    const writes = random.integer(6);
    let slices = 0;
    while (trees.get(PARTITION) === undefined) {
      assert.ok(++slices < 4000, `seed ${seed}: the build does not finish`);
      for (let left = random.integer(writes + 1); left > 0; left--) {
        write(b, 0, random.integer(KEYS));
      }
      trees.work(0);
    }
    assert.equal(trees.get(PARTITION)!.differingLeaves(rows.tree()), 0, `seed ${seed}`);
    for (let left = 10; left > 0; left--) write(b, 0, random.integer(KEYS));
    assert.equal(trees.get(PARTITION)!.differingLeaves(rows.tree()), 0, `seed ${seed}`);
    for (const event of b.events) {
      if (event.kind === "tree-built") passesMax = Math.max(passesMax, event.passes);
      assert.notEqual(event.kind, "tree-mismatch", `seed ${seed}`);
    }
    // A rebuild during further writes must agree with the tree in use.
    trees.rebuild(1, PARTITION);
    for (let slice = 0; slice < 2000 && trees.nextDue <= 1; slice++) {
      if (random.integer(3) === 0) write(b, 1, random.integer(KEYS));
      trees.work(1);
    }
    assert.equal(b.events.at(-1)?.kind, "tree-built", `seed ${seed}`);
    assert.equal(trees.get(PARTITION)!.differingLeaves(rows.tree()), 0, `seed ${seed}`);
  }
  assert.ok(passesMax > 10, `${passesMax} passes`);
});

test("partition trees: the same check detects a build that trusts the scan alone", () => {
  // These writes bypass the build, which models a build that ignores concurrent writes.
  let wrong = 0;
  for (let seed = 0; seed < 50; seed++) {
    const b = bench(seed);
    for (let n = 0; n < KEYS; n++) b.rows.data.set(key(n), { high: n, low: 1 });
    b.trees.setPartitions(0, [PARTITION]);
    while (b.trees.get(PARTITION) === undefined) {
      b.trees.work(0);
      b.rows.write(key(b.random.integer(KEYS)), { high: b.random.next(), low: 2 });
    }
    if (!b.trees.get(PARTITION)!.equals(b.rows.tree())) wrong++;
  }
  assert.ok(wrong > 40, `${wrong} of 50`);
});

test("partition trees: a partition that is no longer owned loses its tree, even during a build", () => {
  const b = bench("lost");
  for (let n = 0; n < KEYS; n++) b.rows.data.set(key(n), { high: n, low: 1 });
  b.trees.setPartitions(0, [PARTITION]);
  b.trees.work(0);
  b.trees.setPartitions(0, []);
  assert.equal(b.trees.nextDue, Infinity);
  b.trees.setPartitions(0, [PARTITION]);
  while (b.trees.nextDue <= 0) b.trees.work(0);
  assert.ok(b.trees.get(PARTITION)!.equals(b.rows.tree()));
  b.trees.setPartitions(0, []);
  assert.equal(b.trees.get(PARTITION), undefined);
});

test("partition trees: a rebuild detects and reports corrupted rows, and leaves them out", () => {
  const b = bench("rot");
  for (let n = 0; n < KEYS; n++) b.rows.data.set(key(n), { high: n, low: 1 });
  b.trees.setPartitions(0, [PARTITION]);
  while (b.trees.nextDue <= 0) b.trees.work(0);
  assert.ok(b.trees.isFullyReadable(PARTITION));
  b.rows.data.set(key(4), DAMAGED);
  b.rows.data.set(key(9), { high: 99, low: 99 });
  const due = b.trees.nextDue;
  assert.ok(due >= 500 && due <= 1000, `${due}`);
  while (b.trees.nextDue <= due) b.trees.work(due);
  assert.deepEqual(b.events, [
    { kind: "tree-built", partition: PARTITION, damaged: 0, passes: 1 },
    { kind: "tree-built", partition: PARTITION, damaged: 1, passes: 1 },
    { kind: "tree-mismatch", partition: PARTITION, leaves: 2 },
  ]);
  assert.ok(!b.trees.isFullyReadable(PARTITION));
  // The row counts again once a peer's copy replaces it.
  const before = b.rows.write(key(4), { high: 4, low: 1 });
  b.trees.onWrite(due, PARTITION, key(4), before, { high: 4, low: 1 });
  assert.ok(b.trees.get(PARTITION)!.equals(b.rows.tree()));
  assert.ok(b.trees.isFullyReadable(PARTITION));
});

test("partition trees: replacing a row with undetected corruption triggers a rebuild", () => {
  const b = bench("doubt");
  for (let n = 0; n < KEYS; n++) b.rows.data.set(key(n), { high: n, low: 1 });
  b.trees.setPartitions(0, [PARTITION]);
  while (b.trees.nextDue <= 0) b.trees.work(0);
  b.rows.data.set(key(4), DAMAGED);
  const before = b.rows.write(key(4), { high: 5, low: 5 });
  b.trees.onWrite(10, PARTITION, key(4), before, { high: 5, low: 5 });
  assert.ok(!b.trees.isFullyReadable(PARTITION));
  assert.equal(b.trees.get(PARTITION)!.differingLeaves(b.rows.tree()), 1);
  assert.equal(b.trees.nextDue, 60);
  while (b.trees.nextDue <= 60) b.trees.work(60);
  assert.ok(b.trees.isFullyReadable(PARTITION));
  assert.ok(b.trees.get(PARTITION)!.equals(b.rows.tree()));
});

test("partition trees: a temporarily unreadable row is counted correctly when it is written", () => {
  const b = bench("for a while");
  for (let n = 0; n < KEYS; n++) b.rows.data.set(key(n), { high: n, low: 1 });
  b.rows.data.set(key(4), DAMAGED);
  b.trees.setPartitions(0, [PARTITION]);
  while (b.trees.nextDue <= 0) b.trees.work(0);
  b.rows.data.set(key(4), { high: 4, low: 1 });
  const before = b.rows.write(key(4), { high: 5, low: 5 });
  b.trees.onWrite(10, PARTITION, key(4), before, { high: 5, low: 5 });
  assert.ok(b.trees.get(PARTITION)!.equals(b.rows.tree()));
  assert.ok(b.trees.isFullyReadable(PARTITION));
});

test("partition trees: a snapshot restores the trees, and an invalid snapshot is rejected", () => {
  const b = bench("kept");
  for (let n = 0; n < KEYS; n++) b.rows.data.set(key(n), { high: n, low: 1 });
  b.trees.setPartitions(0, [PARTITION, 6, 7]);
  while (b.trees.nextDue <= 0) b.trees.work(0);
  const snapshot = b.trees.snapshot()!;
  const next = bench("next");
  assert.ok(next.trees.restore(snapshot));
  next.trees.setPartitions(0, [PARTITION, 6]);
  assert.ok(next.trees.get(PARTITION)!.equals(b.trees.get(PARTITION)!));
  assert.equal(next.trees.get(7), undefined, "no longer owned");
  const { nextDue } = next.trees;
  assert.ok(
    nextDue > 0 && nextDue <= 1_000,
    "a restored tree is rebuilt later within the interval",
  );
  for (let at = 0; at < snapshot.length; at++) {
    const damaged = snapshot.with(at, snapshot[at]! ^ 1);
    assert.ok(!bench("x").trees.restore(damaged), `byte ${at}`);
    assert.ok(!bench("x").trees.restore(snapshot.subarray(0, at)), `truncated at ${at}`);
  }
  const otherCluster = new PartitionTrees({
    hasher: new KeyHasher(parseSipKey(new Uint8Array(16))),
    rows: b.rows,
    random: b.random,
    limits: { sliceRows: 1, seenMax: 1 },
    rebuildMs: 1,
    suspectRebuildMs: 1,
    recentMs: 1,
    emit: () => {},
  });
  assert.ok(!otherCluster.restore(snapshot), "the snapshot was made with another secret");
});

test("partition trees: a snapshot omits a tree with unreadable rows", () => {
  const b = bench("damaged");
  b.rows.data.set(key(1), DAMAGED);
  b.trees.setPartitions(0, [PARTITION]);
  while (b.trees.nextDue <= 0) b.trees.work(0);
  assert.notEqual(b.trees.get(PARTITION), undefined);
  assert.equal(b.trees.snapshot(), undefined);
});

test("partition trees: a write is recent for one to two windows", () => {
  const { trees } = bench("recent");
  const after = { high: 1, low: 1 };
  assert.ok(!trees.isRecent(1000, key(1)));
  trees.onWrite(1000, PARTITION, key(1), ABSENT_DIGEST, after);
  trees.onWrite(1000, PARTITION, key(2), after, after);
  assert.ok(trees.isRecent(1000, key(1)));
  assert.ok(!trees.isRecent(1000, key(2)), "the write changed nothing");
  assert.ok(trees.isRecent(1099, key(1)));
  assert.ok(!trees.isRecent(1300, key(1)));
  for (let now = 2000; now < 3000; now += 7) {
    trees.onWrite(now, PARTITION, key(now), ABSENT_DIGEST, after);
    assert.ok(trees.isRecent(now + 99, key(now)));
    assert.ok(!trees.isRecent(now + 99, key(now - 301)));
  }
});
