import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { type Key, keyOf } from "../model/keys/key.ts";
import { type Ballot, NO_BALLOT } from "../protocol/ballot.ts";
import { Completions } from "../protocol/completions.ts";
import { DAMAGED, type RowRead, type RowWrite } from "../storage/engine.ts";
import { decodeEntry } from "./entry-codec.ts";
import { LogStore, type PartitionLog } from "./log-store.ts";
import type { LogEntry, LogTail } from "./messages.ts";

const PARTITION = 12;
const ACTOR = { high: 1, low: 2 };

/** A disk on which a write is visible at once, and completes in `sync`. */
class Disk {
  readonly rows: Map<Key, RowRead> = new Map();
  /** The keys of each write. */
  readonly writes: string[] = [];
  space: "free" | "reserve" | "none" = "free";
  readonly #completions: Completions = new Completions();
  readonly #unsynced: { readonly token: number; readonly fits: boolean }[] = [];

  /** Returns the store of a new boot. */
  open(actor = ACTOR, partitionCount = 20): LogStore {
    const rows = { get: (_: number, key: Key) => this.rows.get(key) };
    const effects = { persist: this.#persist.bind(this) };
    return new LogStore(rows, effects, this.#completions, actor, partitionCount);
  }

  sync(): void {
    for (const { token, fits } of this.#unsynced.splice(0)) {
      this.#completions.deliver(0, token, fits ? "durable" : "full");
    }
  }

  #persist(writes: readonly RowWrite[], token: number): boolean {
    const mayUseReserve = writes.every(({ row, canUseReserve }) => !row || canUseReserve);
    const fits = this.space === "free" || (this.space === "reserve" && mayUseReserve);
    this.#unsynced.push({ token, fits });
    if (!fits) return false;
    for (const { key, row } of writes) this.rows.set(key, row?.slice());
    this.writes.push(writes.map(({ key }) => key).join());
    return true;
  }
}

function ballot(counter: number): Ballot {
  return { counter, proposer: 100 - counter };
}

/** Only the entries with an even number have a stamp, and with it results. */
function entryOf(number: number): LogEntry {
  const stamp = number % 2 === 0 ? 1_000 + number : 0;
  const rows = [1, 2, 3].map((at) => {
    const result = stamp > 0 ? Uint8Array.of(at, number, 0) : EMPTY_BYTES;
    return { key: keyOf("bucket", `k${at}`), delta: Uint8Array.of(number, at), result };
  });
  const replies = Uint8Array.of(number);
  return {
    token: 10 * number,
    groupSizes: [2, 1],
    rows,
    stamp,
    fenceMs: 77 + number,
    replies,
    holds: [],
  };
}

function tailOf(counter: number, sequence: number, number = sequence): LogTail {
  const [entry, previous] = [entryOf(number), entryOf(number - 1)];
  return { ballot: ballot(counter), sequence, entry, previous };
}

/** Compares bytes by their content, whichever kind of array holds them. */
function assertLog(log: PartitionLog, promised: Ballot, tail: LogTail | undefined): void {
  const plain = (value: unknown): unknown => {
    if (value instanceof Uint8Array) return [...value];
    if (typeof value !== "object" || value === null) return value;
    const fields = Object.entries(value).filter(([name]) => name !== "encoded");
    return Object.fromEntries(fields.map(([name, each]) => [name, plain(each)]));
  };
  assert.deepEqual(plain([log.promised, log.tail, log.isDamaged]), plain([promised, tail, false]));
}

function ignore(): void {}

test("log store: a log is the same in memory and after a restart", () => {
  const disk = new Disk();
  const store = disk.open();
  const check = (promised: Ballot, tail?: LogTail): void => {
    for (const each of [store, disk.open()]) assertLog(each.log(PARTITION), promised, tail);
    assertLog(disk.open().log(1), NO_BALLOT, undefined);
  };
  assert.ok(!store.hasLogs);
  store.promise(PARTITION, ballot(1), ignore);
  assert.ok(store.hasLogs);
  check(ballot(1));
  // The tails skip entries, go back under a higher ballot, and replace the previous entry.
  for (const tail of [tailOf(1, 5), tailOf(1, 8), tailOf(2, 7), tailOf(3, 8, 20), tailOf(4, 8)]) {
    store.log(PARTITION).isMerged = true;
    assert.ok(store.accept(PARTITION, tail, false, ignore));
    assert.ok(!store.log(PARTITION).isMerged);
    check(tail.ballot, tail);
  }
  store.promise(PARTITION, ballot(9), ignore);
  check(ballot(9), tailOf(4, 8));
  store.erase(PARTITION);
  check(NO_BALLOT);
});

test("log store: an entry is written once, unless it gets another sequence", () => {
  const disk = new Disk();
  const store = disk.open();
  store.erase(PARTITION);
  store.accept(PARTITION, tailOf(1, 5), false, ignore);
  for (const sequence of [6, 8]) {
    const tail = { ...tailOf(1, sequence), previous: store.log(PARTITION).tail!.entry };
    store.accept(PARTITION, tail, false, ignore);
    assertLog(disk.open().log(PARTITION), ballot(1), tail);
  }
  assert.deepEqual(disk.writes, ["log/12-1,log/12-0,log/used", "log/12-0", "log/12-0,log/12-1"]);
});

test("log store: a log keeps no view of a row that it has read", () => {
  const disk = new Disk();
  disk.open().accept(PARTITION, tailOf(1, 5), false, ignore);
  const loaded = disk.open().log(PARTITION);
  for (const row of disk.rows.values()) (row as Uint8Array).fill(0);
  assertLog(loaded, ballot(1), tailOf(1, 5));
});

test("rule L2: a write that the disk refuses changes nothing, and is never reported", () => {
  const disk = new Disk();
  const store = disk.open();
  let reports = 0;
  const report = (): void => {
    reports++;
  };
  disk.space = "none";
  assert.ok(!store.promise(PARTITION, ballot(1), report));
  assert.ok(!store.accept(PARTITION, tailOf(2, 5), true, report));
  assert.ok(!store.restore(PARTITION, ballot(3), tailOf(2, 5)));
  store.markIntact([PARTITION]);
  disk.space = "reserve";
  assert.ok(!store.accept(PARTITION, tailOf(2, 5), false, report));
  disk.sync();
  assert.ok(reports === 0 && !store.hasLogs && !store.isMarking);
  assertLog(store.log(PARTITION), NO_BALLOT, undefined);

  assert.ok(store.promise(PARTITION, ballot(1), report));
  assert.ok(store.accept(PARTITION, tailOf(2, 5), true, report));
  assert.ok(store.restore(PARTITION, ballot(3), tailOf(2, 6)));
  store.markIntact([0]);
  assert.ok(reports === 0 && store.isMarking);
  disk.sync();
  assert.deepEqual([reports, store.isMarking], [2, false]);
  assertLog(disk.open().log(PARTITION), ballot(3), tailOf(2, 6));
});

test("rule L26: a log with an unreadable row is damaged until it is restored or erased", () => {
  const corruptions = [
    (): RowRead => DAMAGED,
    (row: Uint8Array) => row.subarray(0, 5),
    (row: Uint8Array) => Uint8Array.of(...row, 1, 1),
  ];
  for (const keys of [["log/12"], ["log/12-0"], ["log/12-1"], ["log/12-0", "log/12-1"]]) {
    for (const [at, corrupt] of corruptions.entries()) {
      const disk = new Disk();
      disk.open().restore(PARTITION, ballot(2), tailOf(1, 5));
      for (const key of keys as Key[]) disk.rows.set(key, corrupt(disk.rows.get(key) as never));
      const store = disk.open();
      assert.ok(store.log(PARTITION).isDamaged);
      assert.equal(store.log(PARTITION).tail === undefined, keys[0] !== "log/12");
      const tail = at === 0 ? tailOf(2, 9) : store.log(PARTITION).tail;
      store.restore(PARTITION, ballot(3), tail);
      for (const each of [store, disk.open()]) assertLog(each.log(PARTITION), ballot(3), tail);
    }
  }
  const disk = new Disk();
  disk.open().promise(PARTITION, ballot(1), ignore);
  disk.rows.set("log/12" as Key, DAMAGED);
  disk.open().erase(PARTITION);
  assertLog(disk.open().log(PARTITION), NO_BALLOT, undefined);
});

test("rule L26: a log does not use the readable part of a malformed row", () => {
  const disk = new Disk();
  disk.open().promise(PARTITION, { counter: 1, proposer: 1 }, () => {});
  const key = "log/12" as Key;
  disk.rows.set(key, Uint8Array.of(...(disk.rows.get(key) as Uint8Array), 0));
  const { isDamaged, promised } = disk.open().log(PARTITION);
  assert.deepEqual([isDamaged, promised], [true, NO_BALLOT]);
});

test("log store: the logs are read although the row that marks their use is damaged", () => {
  const disk = new Disk();
  disk.open().promise(PARTITION, ballot(1), ignore);
  disk.rows.set("log/used" as Key, DAMAGED);
  assertLog(disk.open().log(PARTITION), ballot(1), undefined);
});

test("rule L26: a log is damaged if an entry is missing", () => {
  for (const key of ["log/12-0", "log/12-1"] as Key[]) {
    const disk = new Disk();
    disk.open().accept(PARTITION, tailOf(1, 5), false, ignore);
    disk.rows.delete(key);
    assert.ok(disk.open().log(PARTITION).isDamaged);
  }
});

test("log store: a write that the disk refuses does not hide the logs of other partitions", () => {
  const disk = new Disk();
  disk.open().accept(PARTITION, tailOf(1, 5), false, ignore);
  const store = disk.open();
  disk.space = "none";
  assert.ok(!store.promise(0, ballot(1), ignore));
  assertLog(store.log(PARTITION), ballot(1), tailOf(1, 5));
});

test("rule L26: a log is damaged if its entries are not consecutive", () => {
  const disk = new Disk();
  const store = disk.open();
  store.accept(PARTITION, tailOf(1, 5), false, ignore);
  const old = disk.rows.get("log/12-0" as Key);
  store.accept(PARTITION, tailOf(1, 7), false, ignore);
  disk.rows.set("log/12-0" as Key, old);
  const { isDamaged, tail } = disk.open().log(PARTITION);
  assert.deepEqual([isDamaged, tail], [true, undefined]);
});

test("rule L26: the marks of intact logs count only for the actor that has stored them", () => {
  const disk = new Disk();
  const store = disk.open();
  const intactIn = (each: LogStore) => [...Array(20).keys()].filter((at) => each.isIntact(at));
  store.markIntact([0, 7, 12]);
  store.markIntact([7, 13, 19]);
  store.markIntact([0, 19]);
  store.markLost(12);
  assert.equal(disk.writes.length, 3);
  for (const each of [store, disk.open()]) assert.deepEqual(intactIn(each), [0, 7, 13, 19]);
  assert.ok(!disk.open().hasLogs);
  const others = [
    { ...ACTOR, high: 3 },
    { ...ACTOR, low: 3 },
  ].map((actor) => disk.open(actor));
  for (const each of [...others, disk.open(ACTOR, 32)]) assert.deepEqual(intactIn(each), []);
  disk.rows.set("log/intact" as Key, DAMAGED);
  assert.deepEqual(intactIn(disk.open()), []);
});

test("log entry: an empty group or a count beyond the bytes is malformed", () => {
  assert.deepEqual(decodeEntry(Uint8Array.of(1, 0, 0, 0, 0))?.rows, []);
  const huge = [0xff, 0xff, 0xff, 0xff, 0x7f];
  for (const groups of [[1, 0], huge, [1, ...huge]]) {
    assert.equal(decodeEntry(Uint8Array.of(1, ...groups, 0, 0, 0)), undefined);
  }
});
