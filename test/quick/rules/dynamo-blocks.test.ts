/** How a replica stores the blocks of hints and refills, and how it collects a row. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_JOURNALS } from "#src/core/journal/no-journals.fixture.ts";
import { createEntry, EMPTY_CONTEXT } from "#src/core/model/causality/context.ts";
import { encodeCount, resetsFor } from "#src/core/model/causality/counter.ts";
import type { Collectable } from "#src/core/model/causality/collectable.ts";
import { EpochLease } from "#src/core/model/causality/epoch-lease.ts";
import { digestOf, encodeRecord } from "#src/core/model/causality/record-codec.ts";
import {
  type CausalRecord,
  COUNT,
  deleteDelta,
  type Dot,
  putDelta,
  REGISTER,
} from "#src/core/model/causality/record.ts";
import { registerPayload } from "#src/core/model/causality/register.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { Completions } from "#src/core/protocol/completions.ts";
import { Replica } from "#src/core/replica/replica.ts";
import {
  DAMAGED,
  type DiskWriteResult,
  type RowRead,
  type RowWrite,
} from "#src/core/storage/engine.ts";
import { decodeRow, encodeRow } from "#src/core/storage/row.ts";
import type { AddressedRecord } from "#src/core/stream/block.ts";

const SELF = { high: 1, low: 1, epoch: 1 };
const PEER = { high: 2, low: 2, epoch: 1 };
const THIRD = { high: 3, low: 3, epoch: 1 };
const [ONE, TWO] = [keyOf("b", "one"), keyOf("b", "two")];
const BARRIER: RowWrite = { partition: 0, key: keyOf("b", "barrier"), row: undefined };

function dotOf(actor: typeof SELF, n: number): Dot {
  const payload = registerPayload({ ms: n, tick: 0 }, Uint8Array.of(actor.high, n));
  return { ...actor, n, kind: REGISTER, path: "", payload };
}

/** Returns a value that replaces the earlier ones of its actor. */
function valueOf(actor: typeof SELF, n: number): CausalRecord {
  return putDelta(n === 1 ? EMPTY_CONTEXT : [createEntry(actor, n - 1)], dotOf(actor, n));
}

function blockOf(...rows: readonly [Key, CausalRecord][]): AddressedRecord[] {
  return rows.map(([key, record]) => ({ partition: 0, key, record: encodeRecord(record) }));
}

/** A replica whose disk rejects the writes of chosen keys, and completes writes on request. */
class Disk {
  readonly rows = new Map<Key, RowRead>();
  readonly rejectedKeys = new Set<Key>();
  /** The keys of each write, in order. */
  readonly writes: Key[][] = [];
  /** The origins of the journal entries, the kinds of the events, and the calls of `onOwnWrite`. */
  readonly calls: string[] = [];
  isJournaled = false;
  readonly replica: Replica;
  readonly #completions = new Completions();
  readonly #pending: [token: number, result: DiskWriteResult][] = [];
  readonly #announced = new Set<Key>();

  constructor(...rows: readonly [Key, CausalRecord, reservedEpoch?: number][]) {
    for (const [key, record, reserved = 0] of rows) this.rows.set(key, encodeRow(reserved, record));
    const persist = (writes: readonly RowWrite[], token: number): boolean => {
      const isStored = !writes.some(({ key }) => this.rejectedKeys.has(key));
      this.writes.push(writes.map(({ key }) => key));
      this.#pending.push([token, isStored ? "durable" : "full"]);
      for (const { key, row } of writes) {
        assert.ok(key === BARRIER.key || this.#announced.has(key), "a write was not announced");
        if (isStored) this.rows.set(key, row);
      }
      return isStored;
    };
    this.replica = new Replica({
      identity: SELF,
      epochs: new EpochLease({ next: 10, end: 100, bootFloor: 0 }),
      rows: { get: (_partition, key) => this.rows.get(key), range: () => [] },
      effects: { persist, emit: ({ kind }) => void this.calls.push(kind) },
      completions: this.#completions,
      journals: {
        ...NO_JOURNALS,
        covers: () => this.isJournaled,
        persist: (_effects, writes, token, { origin }) => {
          this.calls.push(`entry of ${origin}`);
          return persist(writes, token);
        },
      },
      acknowledger: { onStored: () => assert.fail("a block has no waiter") },
      recordBytesMax: 1_000,
      hasLostKeys: () => false,
      onRow: ({ key }, before) => {
        assert.equal(before, this.rows.get(key));
        this.#announced.add(key);
      },
      onWritten: ({ key }, _before, after) => {
        assert.equal(after, this.rows.get(key));
        this.#announced.delete(key);
      },
      onOwnWrite: () => void this.calls.push("own write"),
    });
  }

  /** Returns the result of `storeBlock`, which must come only with the barrier's completion. */
  store(rows: readonly AddressedRecord[], merge = this.#merge, needsMerge = false): boolean {
    const results: boolean[] = [];
    const done = (_now: number, isStored: boolean): void => void results.push(isStored);
    this.replica.storeBlock(rows, { needsMerge: () => needsMerge, merge, barrier: BARRIER, done });
    return this.#resultAfterBarrier(results);
  }

  /** Returns for each row whether `receiveBlock` reports it as stored. */
  receive(rows: readonly AddressedRecord[]): boolean[] {
    const results: boolean[][] = [];
    this.replica.receiveBlock(rows, BARRIER, (_now, isStored) => results.push(rows.map(isStored)));
    return this.#resultAfterBarrier(results);
  }

  collect(record: CausalRecord, kind: Collectable, isConfirmed = true, isLeader?: boolean): void {
    const digest = digestOf(encodeRecord(record));
    this.replica.collect({ partition: 0, key: ONE }, digest, kind, isConfirmed, isLeader);
  }

  assertRow(key: Key, record: CausalRecord | undefined, reservedEpoch = 0): void {
    const decoded = (row: RowRead): unknown => (typeof row === "object" ? decodeRow(row) : row);
    const expected = record && encodeRow(reservedEpoch, record);
    assert.deepEqual(decoded(this.rows.get(key)), decoded(expected));
  }

  readonly #merge = (row: AddressedRecord): boolean => {
    return this.replica.receive(row, row.record, undefined) === undefined;
  };

  #resultAfterBarrier<Result>(results: readonly Result[]): Result {
    assert.deepEqual(this.writes.at(-1), [BARRIER.key]);
    assert.equal(this.#announced.size, 0, "the result of a write was not reported");
    for (const [token, result] of this.#pending.splice(0)) {
      assert.equal(results.length, 0, "the block is reported before its barrier");
      this.#completions.deliver(0, token, result);
    }
    assert.equal(results.length, 1);
    return results[0]!;
  }
}

/** `ONE` is new, so its row is plain. `TWO` has a concurrent value, so its row is merged. */
const MIXED = blockOf([ONE, valueOf(PEER, 1)], [TWO, valueOf(PEER, 1)]);
const BOTH_VALUES = valueOf(THIRD, 1).join(valueOf(PEER, 1));

for (const [kind, key] of [
  ["plain", ONE],
  ["merged", TWO],
] as const) {
  test(`blocks: one is not stored if a full disk rejects its ${kind} rows but not its barrier`, () => {
    for (const method of ["store", "receive"] as const) {
      const disk = new Disk([TWO, valueOf(THIRD, 1)]);
      disk.rejectedKeys.add(key);
      assert.deepEqual(disk[method](MIXED), method === "store" ? false : [false, false]);
      assert.deepEqual(disk.writes, [[ONE], [TWO], [BARRIER.key]]);
      disk.assertRow(ONE, key === ONE ? undefined : valueOf(PEER, 1));
      disk.assertRow(TWO, key === TWO ? valueOf(THIRD, 1) : BOTH_VALUES);

      disk.rejectedKeys.clear();
      assert.deepEqual(disk[method](MIXED), method === "store" ? true : [true, true]);
      disk.assertRow(ONE, valueOf(PEER, 1));
      disk.assertRow(TWO, BOTH_VALUES);
    }
  });
}

test("blocks: one that changes no row is stored only once its barrier is durable", () => {
  const disk = new Disk([ONE, valueOf(PEER, 1)]);
  const block = blockOf([ONE, valueOf(PEER, 1)]);
  assert.equal(disk.store(block), true);
  assert.deepEqual(disk.writes, [[BARRIER.key]]);
  disk.rejectedKeys.add(BARRIER.key);
  assert.deepEqual([disk.store(block), disk.receive(block)], [false, [false]]);
});

test("blocks: one is not stored if any of its rows cannot be merged", () => {
  for (const refused of [ONE, TWO]) {
    const isStored = new Disk().store(MIXED, ({ key }) => key !== refused, true);
    assert.equal(isStored, false);
  }
});

test("blocks: new and overwritten values share one write, and an older value changes nothing", () => {
  const disk = new Disk([TWO, valueOf(PEER, 1)]);
  assert.ok(disk.store(blockOf([ONE, valueOf(PEER, 1)], [TWO, valueOf(PEER, 2)])));
  assert.deepEqual(disk.writes, [[ONE, TWO], [BARRIER.key]]);
  assert.ok(disk.store(blockOf([TWO, valueOf(PEER, 1)])));
  disk.assertRow(TWO, valueOf(PEER, 2));
});

test("blocks: two records of one key are joined", () => {
  const disk = new Disk();
  const block = blockOf([ONE, valueOf(THIRD, 1)], [ONE, valueOf(PEER, 1)]);
  assert.deepEqual(disk.receive(block), [true, true]);
  disk.assertRow(ONE, BOTH_VALUES);
});

test("rule D9: a hint for a damaged row is not stored, but the rest of its block is", () => {
  const disk = new Disk([TWO, valueOf(THIRD, 1)]);
  disk.rows.set(ONE, DAMAGED);
  assert.deepEqual(disk.receive(MIXED), [false, true]);
  assert.equal(disk.rows.get(ONE), DAMAGED);
  disk.assertRow(TWO, BOTH_VALUES);
});

test("rule D2: a block reserves an epoch for an unknown dot of this node, and keeps a reservation", () => {
  const disk = new Disk([TWO, valueOf(SELF, 1), 7]);
  const overwrite = putDelta(valueOf(SELF, 1).context, dotOf(PEER, 1));
  assert.ok(disk.store(blockOf([ONE, valueOf(SELF, 1)], [TWO, overwrite])));
  disk.assertRow(ONE, valueOf(SELF, 1), 10);
  disk.assertRow(TWO, overwrite, 7);
});

test("blocks: a journal gets each hint, and each row that replaces another", () => {
  const disk = new Disk();
  disk.isJournaled = true;
  disk.store(blockOf([ONE, valueOf(PEER, 1)]));
  assert.deepEqual(disk.calls, []);
  disk.store(blockOf([ONE, valueOf(PEER, 2)]));
  disk.receive(blockOf([TWO, valueOf(PEER, 1)]));
  assert.deepEqual(disk.calls, ["entry of rows", "entry of rows"]);
});

const TOMBSTONE = deleteDelta(valueOf(PEER, 1).context);

test("rule G15: a row is collected only if both halves of its digest are those of the round", () => {
  const disk = new Disk([ONE, TOMBSTONE]);
  const { high, low } = digestOf(encodeRecord(TOMBSTONE));
  for (const digest of [
    { high: high ^ 1, low },
    { high, low: low ^ 1 },
  ]) {
    disk.replica.collect({ partition: 0, key: ONE }, digest, "tombstone", true);
  }
  disk.assertRow(ONE, TOMBSTONE);
  disk.collect(TOMBSTONE, "tombstone");
  disk.collect(TOMBSTONE, "tombstone");
  disk.assertRow(ONE, undefined);
  assert.deepEqual([disk.writes, disk.calls], [[[ONE]], ["tombstone-collected"]]);
});

test("rule G15: an unreadable row is removed only as a tombstone that the replica has confirmed", () => {
  const disk = new Disk();
  disk.rows.set(ONE, DAMAGED);
  const digest = digestOf(encodeRecord(TOMBSTONE));
  assert.equal(disk.replica.rowWithDigest({ partition: 0, key: ONE }, digest), undefined);
  disk.collect(TOMBSTONE, "tombstone", false);
  disk.collect(TOMBSTONE, "expired");
  disk.collect(TOMBSTONE, "prunable");
  assert.deepEqual(disk.writes, []);
  disk.collect(TOMBSTONE, "tombstone");
  disk.assertRow(ONE, undefined);
});

test("collect: a row of another kind than that of the round stays", () => {
  for (const [record, kind] of [
    [valueOf(PEER, 1), "tombstone"],
    [TOMBSTONE, "expired"],
    [valueOf(PEER, 1), "prunable"],
  ] as const) {
    const disk = new Disk([ONE, record]);
    disk.collect(record, kind);
    assert.deepEqual([disk.writes, disk.calls], [[], []], kind);
  }
});

test("collect: an expired row becomes a tombstone that keeps its reservation and resets its counter", () => {
  const count = { ...dotOf(PEER, 1), kind: COUNT, payload: encodeCount({ since: 1, sum: 4 }) };
  const record = valueOf(SELF, 1).join(putDelta(EMPTY_CONTEXT, count));
  const disk = new Disk([ONE, record, 7]);
  disk.collect(record, "expired");
  disk.assertRow(ONE, deleteDelta(record.context, resetsFor([count])), 7);
  assert.deepEqual(disk.calls, []);
});

test("collect: an expiry has a journal entry, and the leader reports it once it is stored", () => {
  const disk = new Disk([ONE, valueOf(PEER, 1)]);
  disk.isJournaled = true;
  disk.rejectedKeys.add(ONE);
  disk.collect(valueOf(PEER, 1), "expired", true, true);
  disk.rejectedKeys.clear();
  disk.collect(valueOf(PEER, 1), "expired", true, true);
  assert.deepEqual(disk.calls, ["entry of expiry", "entry of expiry", "own write"]);
});

test("collect: pruning keeps the live values, and a reservation only beside a dot of this node", () => {
  for (const [live, dead, reservedEpoch] of [
    [SELF, PEER, 7],
    [PEER, SELF, 0],
  ] as const) {
    const record = putDelta(valueOf(dead, 1).context, dotOf(live, 1));
    const disk = new Disk([ONE, record, 7]);
    disk.collect(record, "prunable");
    disk.assertRow(ONE, valueOf(live, 1), reservedEpoch);
    assert.deepEqual(disk.calls, ["vector-pruned"]);
  }
});
