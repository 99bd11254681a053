import assert from "node:assert/strict";
import { test } from "node:test";
import { Completions } from "../protocol/completions.ts";
import { type CausalContext, EMPTY_CONTEXT, createEntry } from "../model/causality/context.ts";
import { digestOf, encodeRecord } from "../model/causality/record-codec.ts";
import {
  type Dot,
  type CausalRecord,
  deleteDelta,
  EMPTY_RECORD,
  putDelta,
  REGISTER,
} from "../model/causality/record.ts";
import { registerPayload } from "../model/causality/register.ts";
import { type Key, keyOf } from "../model/keys/key.ts";
import { nodeId } from "../model/node-id.ts";
import type { CoreEvent } from "../node/events.ts";
import type { Effects } from "../protocol/effects.ts";
import { OverwriteChange } from "../protocol/row-change.ts";
import { type DiskWriteResult, type RowRead, DAMAGED } from "../storage/engine.ts";
import { EpochLease } from "../model/causality/epoch-lease.ts";
import { Replica } from "./replica.ts";
import { type Row, decodeRow, encodeRow } from "../storage/row.ts";
import { UNPERSISTED_MAX } from "./unpersisted-dots.ts";
import { NO_JOURNALS } from "../journal/no-journals.fixture.ts";

const SELF = { high: -9, low: 4 };
const PEER = { high: 1, low: 1, epoch: 1 };
const KEY = keyOf("b", "k");
const ROW_ID = { partition: 3, key: KEY };
const EMPTY_ROW: Row = { reservedEpoch: 0, record: EMPTY_RECORD };
const WAITER = { to: nodeId("asker"), id: 77 };

/** One replica of one key, with a row that the test can modify directly. */
class Fixture {
  row: RowRead = undefined;
  lease: EpochLease;
  replica!: Replica;
  isFull = false;
  rejections = 0;
  isJournaled = false;
  rowsAnnounced = 0;
  damageReports = 0;
  /** The row as the last call of `onWritten` has reported it. */
  lastWritten: RowRead = undefined;
  /** The journal entries, and the calls of `onOwnWrite` and `onRowLost`. */
  readonly calls: string[] = [];
  readonly events: CoreEvent[] = [];
  readonly tokens: number[] = [];
  readonly completions = new Completions();
  readonly acks: [to: string, id: number, answer: DiskWriteResult][] = [];

  constructor(lease = new EpochLease({ next: 1, end: 100, bootFloor: 0 })) {
    this.lease = lease;
    this.boot(lease);
  }

  boot(lease: EpochLease): void {
    this.lease = lease;
    const effects: Effects = {
      send: () => assert.fail("unexpected send"),
      reply: () => assert.fail("unexpected reply"),
      emit: (event) => void this.events.push(event),
      contact: () => assert.fail("unexpected contact"),
      persist: (writes, token) => {
        assert.ok(writes.every(({ canUseReserve }) => canUseReserve !== true));
        assert.equal(writes[0]!.partition, ROW_ID.partition);
        if (!this.isFull) this.row = writes[0]!.row;
        this.tokens.push(token);
        return !this.isFull;
      },
    };
    this.replica = new Replica({
      completions: this.completions,
      onRejected: () => this.rejections++,
      onOwnWrite: () => void this.calls.push("own write"),
      onDamaged: () => {
        this.damageReports++;
      },
      onRowLost: () => void this.calls.push("row lost"),
      journals: {
        ...NO_JOURNALS,
        covers: () => this.isJournaled,
        persist: (_effects, writes, token) => {
          this.calls.push("journal entry");
          return effects.persist(writes, token);
        },
      },
      recordBytesMax: 100,
      hasLostKeys: () => false,
      identity: SELF,
      epochs: lease,
      rows: { get: () => this.row, range: () => [] },
      effects,
      onRow: (_rowId, before) => {
        assert.equal(before, this.row);
        this.rowsAnnounced++;
      },
      onWritten: (_rowId, _before, after) => {
        this.lastWritten = after;
      },
      acknowledger: { onStored: (_now, to, id, result) => void this.acks.push([to, id, result]) },
    });
  }

  /** Coordinates a put that replaces the local values or those of `context`. Returns its dot. */
  put(context?: CausalContext): { epoch: number; n: number } {
    const row = this.loaded();
    const next = this.replica.nextDot(KEY, row, context);
    assert.ok(next !== undefined);
    const delta = putDelta(context ?? row.record.context, ownDot(next.epoch, next.n));
    const sent = this.replica.storeRows(
      ROW_ID.partition,
      [{ key: KEY, delta, isMinted: true }],
      WAITER,
    );
    assert.deepEqual(sent, [{ key: KEY, delta: encodeRecord(delta) }]);
    return next;
  }

  /** Like `put`, without decoding the row. Returns undefined if that is not possible. */
  overwrite(): { epoch: number; n: number } | undefined {
    const put = { value: Uint8Array.of(7), ttlMs: 0, wallMs: 1 };
    const next = this.replica.planOverwrite(ROW_ID, put);
    if (next === undefined) return undefined;
    assert.ok(this.replica.storeOverwrite(ROW_ID, next, WAITER));
    return dot(next.epoch, next.n);
  }

  putUnder(key: Key): void {
    const next = this.replica.nextDot(key, EMPTY_ROW, undefined);
    assert.ok(next !== undefined);
    const delta = putDelta(EMPTY_CONTEXT, ownDot(next.epoch, next.n));
    this.replica.storeRows(ROW_ID.partition, [{ key, delta, isMinted: true }], WAITER);
  }

  loaded(): Row {
    const row = this.replica.load(ROW_ID.partition, KEY);
    assert.ok(row !== DAMAGED);
    return row;
  }

  get stored(): Row {
    assert.ok(this.row instanceof Uint8Array);
    return decodeRow(this.row)!;
  }

  get reasons(): string[] {
    return this.events.flatMap((event) => (event.kind === "epoch-allocated" ? [event.reason] : []));
  }
}

test("replica: the first put of a key takes an epoch, and later puts reuse it", () => {
  const fixture = new Fixture();
  assert.deepEqual(
    [fixture.put(), fixture.put(), fixture.put()],
    [dot(1, 1), dot(1, 2), dot(1, 3)],
  );
  assert.deepEqual(fixture.reasons, ["first"]);
  assert.deepEqual(fixture.stored.record.context, [createEntry({ ...SELF, epoch: 1 }, 3)]);
});

test("rule D1: a put on a row with only other nodes' dots takes a new epoch", () => {
  const fixture = new Fixture();
  fixture.replica.apply(ROW_ID, peerDelta(1), WAITER);
  assert.equal(fixture.stored.reservedEpoch, 0);
  assert.deepEqual(fixture.put(), dot(1, 1));
  assert.deepEqual(fixture.reasons, ["first"]);
});

test("rule D1: a client context that is ahead of the row forces a new epoch", () => {
  const cases: readonly [seen: CausalContext, expected: { epoch: number; n: number }][] = [
    [[createEntry({ ...SELF, epoch: 1 }, 2)], dot(1, 3)],
    [[createEntry({ ...SELF, epoch: 1 }, 1)], dot(1, 3)],
    [[createEntry(PEER, 50)], dot(1, 3)],
    [EMPTY_CONTEXT, dot(1, 3)],
    [[createEntry({ ...SELF, epoch: 1 }, 3)], dot(2, 1)],
    [[createEntry({ ...SELF, epoch: 1 }, 0, [9, 9])], dot(2, 1)],
  ];
  for (const [seen, expected] of cases) {
    const fixture = new Fixture();
    fixture.put();
    fixture.put();
    assert.deepEqual(fixture.put(seen), expected);
    const isNew = expected.epoch === 2;
    assert.deepEqual(fixture.reasons, isNew ? ["first", "context-ahead"] : ["first"]);
  }
});

test("rule D1: epochs from before a crash are not reused", () => {
  const fixture = new Fixture();
  fixture.put();
  fixture.boot(new EpochLease({ next: 100, end: 200, bootFloor: 99 }));
  assert.deepEqual([fixture.put(), fixture.put()], [dot(100, 1), dot(100, 2)]);
  fixture.boot(new EpochLease({ next: 200, end: 300, bootFloor: 99 }));
  assert.deepEqual(
    fixture.put(),
    dot(100, 3),
    "a clean restart keeps using the epochs taken since the crash",
  );
  assert.deepEqual(fixture.reasons, ["first", "boot-floor"]);
});

test("rule D2: a peer record with an unknown dot of this node reserves an epoch immediately", () => {
  for (const path of ["apply", "repair"] as const) {
    const fixture = new Fixture();
    fixture.put();
    const ahead = putDelta(EMPTY_CONTEXT, ownDot(1, 5));
    if (path === "apply") fixture.replica.apply(ROW_ID, ahead, WAITER);
    else fixture.replica.repair(ROW_ID, encoded(ahead));
    assert.deepEqual(fixture.reasons, ["first", "replica-ahead"]);
    assert.equal(fixture.stored.reservedEpoch, 2);
    assert.equal(fixture.stored.record.dots.length, 2, "the record is still merged");
  }
});

test("replica: a reserved epoch survives merges, restarts and further unknown dots", () => {
  const fixture = new Fixture(new EpochLease({ next: 10, end: 20, bootFloor: 0 }));
  fixture.replica.apply(ROW_ID, putDelta(EMPTY_CONTEXT, ownDot(4, 5)), WAITER);
  assert.equal(fixture.stored.reservedEpoch, 10);
  fixture.replica.apply(ROW_ID, peerDelta(1), WAITER);
  fixture.replica.repair(ROW_ID, encoded(peerDelta(2)));
  fixture.replica.apply(ROW_ID, putDelta(EMPTY_CONTEXT, ownDot(4, 6)), WAITER);
  fixture.boot(new EpochLease({ next: 30, end: 40, bootFloor: 0 }));
  fixture.replica.apply(ROW_ID, deleteDelta([createEntry({ ...SELF, epoch: 4 }, 9)]), WAITER);
  assert.equal(fixture.stored.reservedEpoch, 10, "none of these dots is above the reservation");
  assert.deepEqual(fixture.put(), dot(10, 1));
  assert.equal(fixture.stored.reservedEpoch, 0);
  assert.deepEqual([fixture.put(), fixture.put()], [dot(10, 2), dot(10, 3)]);
  assert.deepEqual(fixture.reasons, ["replica-ahead"]);
});

test("replica: a reserved epoch is not reused after the row rolls back", () => {
  const fixture = new Fixture(new EpochLease({ next: 10, end: 20, bootFloor: 0 }));
  fixture.replica.apply(ROW_ID, putDelta(EMPTY_CONTEXT, ownDot(4, 5)), WAITER);
  const before = fixture.row;
  fixture.put();
  const seen = fixture.stored.record;
  fixture.row = before;
  fixture.boot(new EpochLease({ next: 11, end: 20, bootFloor: 0 }));
  fixture.replica.repair(ROW_ID, encoded(seen));
  assert.equal(fixture.stored.reservedEpoch, 11);
  assert.deepEqual(fixture.put(), dot(11, 1));
});

test("replica: an epoch reserved before a crash is not used", () => {
  const fixture = new Fixture(new EpochLease({ next: 10, end: 20, bootFloor: 0 }));
  fixture.replica.apply(ROW_ID, putDelta(EMPTY_CONTEXT, ownDot(4, 5)), WAITER);
  fixture.boot(new EpochLease({ next: 20, end: 30, bootFloor: 19 }));
  assert.deepEqual(fixture.put(), dot(20, 1));
  assert.equal(fixture.stored.reservedEpoch, 0);
});

test("rule D9: a damaged row is never treated as absent", () => {
  const fixture = new Fixture();
  for (const damage of [DAMAGED, Uint8Array.of(0, 9, 9)] as const) {
    fixture.row = damage;
    assert.equal(fixture.replica.load(ROW_ID.partition, KEY), DAMAGED);
    assert.equal(fixture.replica.apply(ROW_ID, peerDelta(1), WAITER), "damaged");
    assert.equal(fixture.row, damage, "the row was not overwritten");
  }
  fixture.row = DAMAGED;
  assert.equal(fixture.replica.recordBytes(ROW_ID.partition, KEY), DAMAGED);
  assert.equal(fixture.replica.digest(ROW_ID.partition, KEY), DAMAGED);
  assert.ok(fixture.events.every(({ kind }) => kind === "row-damaged"));
  assert.ok(fixture.events.length >= 4);
});

test("rule D2: a repair replaces a damaged row and takes a new epoch", () => {
  const fixture = new Fixture(new EpochLease({ next: 10, end: 20, bootFloor: 0 }));
  fixture.row = DAMAGED;
  fixture.replica.repair(ROW_ID, encoded(peerDelta(1)));
  assert.deepEqual(fixture.stored, { reservedEpoch: 10, record: peerDelta(1) });
  assert.deepEqual(fixture.reasons, ["damaged"]);
  assert.deepEqual(fixture.put(), dot(11, 1), "the peer's record has no dot of this identity");
});

test("replica: an epoch reserved under a previous identity is ignored", () => {
  const fixture = new Fixture(new EpochLease({ next: 10, end: 20, bootFloor: 0 }));
  fixture.row = encodeRow(12, peerDelta(1));
  assert.deepEqual(fixture.put(), dot(10, 1));
  assert.equal(fixture.stored.reservedEpoch, 0);
});

test("replica: without a leased epoch, dots and merges that need one are rejected", () => {
  const lease = new EpochLease({ next: 1, end: 1, bootFloor: 0 });
  const fixture = new Fixture(lease);
  const ahead = encoded(putDelta(EMPTY_CONTEXT, ownDot(4, 5)));
  assert.equal(fixture.replica.nextDot(KEY, fixture.loaded(), undefined), undefined);
  assert.equal(fixture.replica.apply(ROW_ID, ahead.record, WAITER), "epochs-exhausted");
  assert.equal(fixture.replica.repair(ROW_ID, ahead), false);
  assert.equal(fixture.row, undefined);
  assert.equal(fixture.replica.apply(ROW_ID, peerDelta(1), WAITER), undefined);
  lease.extend(10);
  assert.deepEqual(fixture.put(), dot(1, 1));
});

test("rule D7: every apply is persisted and acknowledged when durable, even if it changes nothing", () => {
  const fixture = new Fixture();
  fixture.replica.apply(ROW_ID, peerDelta(1), { to: nodeId("x"), id: 1 });
  fixture.replica.apply(ROW_ID, peerDelta(1), { to: nodeId("y"), id: 2 });
  assert.equal(fixture.tokens.length, 2);
  assert.deepEqual([fixture.acks, fixture.completions.pending().length], [[], 2]);
  fixture.completions.deliver(0, fixture.tokens[1]!, "full");
  fixture.completions.deliver(0, fixture.tokens[0]!, "durable");
  fixture.completions.deliver(0, fixture.tokens[0]!, "durable");
  assert.deepEqual(fixture.acks, [
    ["y", 2, "full"],
    ["x", 1, "durable"],
  ]);
  assert.equal(fixture.completions.pending().length, 0);
});

test("replica: a repair is written only if it changes the row, and is never acknowledged", () => {
  const fixture = new Fixture();
  fixture.replica.repair(ROW_ID, encoded(peerDelta(1)));
  fixture.replica.repair(ROW_ID, encoded(peerDelta(1)));
  fixture.replica.repair(ROW_ID, encoded(EMPTY_RECORD));
  assert.equal(fixture.tokens.length, 1);
  fixture.completions.deliver(0, fixture.tokens[0]!, "durable");
  assert.deepEqual([fixture.acks, fixture.completions.pending().length], [[], 0]);
});

test("replica: reports a rejected write, even if no request waits for it", () => {
  const fixture = new Fixture();
  fixture.isFull = true;
  fixture.replica.repair(ROW_ID, encoded(peerDelta(1)));
  fixture.replica.apply(ROW_ID, peerDelta(1), WAITER);
  for (const token of fixture.tokens) fixture.completions.deliver(0, token, "full");
  assert.equal(fixture.rejections, 2);
});

test("replica: a dot that a full disk rejected and a peer returns needs no new epoch", () => {
  const fixture = new Fixture();
  fixture.put();
  fixture.isFull = true;
  const { epoch, n } = fixture.put();
  const rejected = putDelta(fixture.stored.record.context, ownDot(epoch, n));
  fixture.isFull = false;
  fixture.completions.deliver(0, fixture.tokens.at(-1)!, "full");
  fixture.replica.apply(ROW_ID, rejected, WAITER);
  assert.deepEqual(fixture.put(), dot(epoch, n + 1));
  assert.deepEqual(fixture.reasons, ["first"]);
});

test("replica: at the limit of unpersisted dots, other keys get no dot until one is durable", () => {
  const fixture = new Fixture(new EpochLease({ next: 1, end: 2 * UNPERSISTED_MAX, bootFloor: 0 }));
  const other = keyOf("b", "other");
  fixture.isFull = true;
  for (let i = 0; i < UNPERSISTED_MAX; i++) {
    fixture.putUnder(keyOf("b", `${i}`));
    fixture.completions.deliver(0, fixture.tokens.at(-1)!, "full");
  }
  assert.equal(fixture.replica.nextDot(other, EMPTY_ROW, undefined), undefined);
  assert.ok(fixture.replica.nextDot(keyOf("b", "0"), EMPTY_ROW, undefined) !== undefined);
  const acks = fixture.acks.length;
  fixture.isFull = false;
  const first = encoded(putDelta(EMPTY_CONTEXT, ownDot(1, 1)));
  fixture.replica.repair({ ...ROW_ID, key: keyOf("b", "0") }, first);
  assert.equal(fixture.replica.nextDot(other, EMPTY_ROW, undefined), undefined);
  fixture.completions.deliver(0, fixture.tokens.at(-1)!, "durable");
  assert.ok(fixture.replica.nextDot(other, EMPTY_ROW, undefined) !== undefined);
  assert.equal(fixture.acks.length, acks, "the repair is not acknowledged");
});

test("replica: the stored row does not alias the incoming bytes", () => {
  const fixture = new Fixture();
  const incoming = encoded(peerDelta(1));
  fixture.replica.apply(ROW_ID, incoming.record, WAITER);
  incoming.bytes.fill(0);
  assert.deepEqual(fixture.stored.record, peerDelta(1));
});

test("replica: digest returns the record's digest, or the absent digest for a missing row", () => {
  const fixture = new Fixture();
  assert.deepEqual(fixture.replica.digest(ROW_ID.partition, KEY), { high: 0, low: 0 });
  assert.equal(fixture.replica.recordBytes(ROW_ID.partition, KEY), undefined);
  fixture.replica.apply(ROW_ID, putDelta(EMPTY_CONTEXT, ownDot(4, 5)), WAITER);
  const bytes = encodeRecord(fixture.stored.record);
  assert.deepEqual(fixture.replica.digest(ROW_ID.partition, KEY), digestOf(bytes));
  assert.deepEqual(fixture.replica.recordBytes(ROW_ID.partition, KEY), bytes);
});

test("rule D1: an overwrite without decoding continues only an epoch that is safe to continue", () => {
  const fixture = new Fixture();
  assert.equal(fixture.overwrite(), undefined);
  fixture.put();
  assert.deepEqual([fixture.overwrite(), fixture.overwrite()], [dot(1, 2), dot(1, 3)]);
  fixture.boot(new EpochLease({ next: 2, end: 9, bootFloor: 1 }));
  assert.equal(fixture.overwrite(), undefined);
  assert.deepEqual([fixture.put(), fixture.overwrite()], [dot(2, 1), dot(2, 2)]);
  fixture.row = encodeRow(5, fixture.stored.record);
  assert.equal(fixture.overwrite(), undefined, "the row has a reserved epoch");
  fixture.row = DAMAGED;
  assert.equal(fixture.overwrite(), undefined);
});

test("rule D2: every way to merge a record reserves an epoch, and keeps an earlier reservation", () => {
  const merges = {
    receive: (replica: Replica, record: CausalRecord) =>
      replica.receive(ROW_ID, encodeRecord(record), WAITER),
    receiveRows: (replica: Replica, record: CausalRecord) =>
      replica.receiveRows(ROW_ID.partition, [{ key: KEY, delta: encodeRecord(record) }], WAITER),
    repair: (replica: Replica, record: CausalRecord) =>
      replica.storeIfNew(ROW_ID, encodeRecord(record)) || replica.repair(ROW_ID, encoded(record)),
  };
  for (const [name, merge] of Object.entries(merges)) {
    for (const hasRow of [false, true]) {
      const fixture = new Fixture(new EpochLease({ next: 10, end: 20, bootFloor: 0 }));
      const own = hasRow ? fixture.put() : dot(4, 0);
      const ahead = putDelta(fixture.loaded().record.context, ownDot(own.epoch, own.n + 1));
      merge(fixture.replica, ahead);
      const reservedEpoch = hasRow ? 11 : 10;
      assert.deepEqual(fixture.stored, { reservedEpoch, record: ahead }, name);
      const later = putDelta(ahead.context, { ...ownDot(1, 1), ...PEER });
      merge(fixture.replica, later);
      assert.deepEqual(fixture.stored, { reservedEpoch, record: later }, name);
      assert.deepEqual(fixture.put(), dot(reservedEpoch, 1));
    }
  }
});

test("rule D3: each dot that a full disk rejects is followed by a later one", () => {
  const fixture = new Fixture();
  fixture.put();
  const before = fixture.row;
  fixture.isFull = true;
  assert.deepEqual([fixture.overwrite(), fixture.replica.wasRejected], [dot(1, 2), true]);
  fixture.completions.deliver(0, fixture.tokens.at(-1)!, "full");
  assert.equal(fixture.overwrite(), undefined);
  assert.deepEqual(fixture.put(), dot(1, 3));
  fixture.completions.deliver(0, fixture.tokens.at(-1)!, "full");
  // This write of a peer has not seen the rejected dots.
  const delta = putDelta(decodeRow(before as Uint8Array)!.record.context, peerDelta(1).dots[0]!);
  fixture.replica.receiveRows(3, [{ key: KEY, delta: encodeRecord(delta) }], WAITER);
  fixture.isFull = false;
  fixture.replica.receive(ROW_ID, encodeRecord(delta), WAITER);
  fixture.completions.deliver(0, fixture.tokens.at(-1)!, "durable");
  assert.deepEqual([fixture.put(), fixture.replica.wasRejected], [dot(1, 4), false]);
  fixture.completions.deliver(0, fixture.tokens.at(-1)!, "durable");
  assert.deepEqual(fixture.reasons, ["first"]);
});

test("rule D3: a rejected first dot is followed by a later one, although there is no row", () => {
  const fixture = new Fixture();
  fixture.isFull = true;
  assert.deepEqual([fixture.put(), fixture.put()], [dot(1, 1), dot(1, 2)]);
  fixture.isFull = false;
  fixture.replica.receive(ROW_ID, encodeRecord(putDelta(EMPTY_CONTEXT, ownDot(1, 7))), WAITER);
  assert.deepEqual(fixture.put(), dot(2, 1), "a reserved epoch comes after the rejected dots");
});

test("rule D9: a write of a peer does not replace a damaged row, even if it could replace any", () => {
  const fixture = new Fixture();
  fixture.row = DAMAGED;
  const delta = encodeRecord(peerDelta(1));
  assert.equal(fixture.replica.receive(ROW_ID, delta, WAITER), "damaged");
  assert.equal(fixture.replica.receiveRows(3, [{ key: KEY, delta }], WAITER), "damaged");
  assert.equal(fixture.replica.storeIfNew(ROW_ID, delta), false);
  assert.deepEqual([fixture.row, fixture.tokens], [DAMAGED, []]);
});

test("rule D3: a rejected write of several rows keeps the dot of each, until they are durable", () => {
  const fixture = new Fixture();
  const keys = [KEY, keyOf("b", "other")];
  const store = (n: number, result: DiskWriteResult): unknown[] => {
    const changes = keys.map((key, at) => {
      return { key, delta: putDelta(EMPTY_CONTEXT, ownDot(50 + at, n)), isMinted: true };
    });
    fixture.isFull = result === "full";
    fixture.replica.storeRows(ROW_ID.partition, changes, WAITER);
    fixture.completions.deliver(0, fixture.tokens.at(-1)!, result);
    return keys.map((key) => fixture.replica.nextDot(key, EMPTY_ROW, undefined));
  };
  assert.deepEqual(store(1, "full"), [dot(50, 2), dot(51, 2)]);
  assert.deepEqual(fixture.calls, []);
  assert.deepEqual(store(2, "durable"), [dot(1, 1), dot(2, 1)]);
  assert.deepEqual(fixture.calls, ["own write", "own write"]);
});

test("rule D6: an overwrite is not stored if its row has changed since it was planned", () => {
  const fixture = new Fixture();
  fixture.put();
  const put = { value: Uint8Array.of(7), ttlMs: 0, wallMs: 1 };
  const overwrite = fixture.replica.planOverwrite(ROW_ID, put)!;
  fixture.replica.receive(ROW_ID, encodeRecord(peerDelta(1)), WAITER);
  assert.equal(fixture.replica.storeOverwrite(ROW_ID, overwrite, WAITER), false);
  assert.equal(fixture.stored.record.dots.length, 2);
});

test("replica: the delta for the other replicas includes the base of its change", () => {
  const fixture = new Fixture();
  const [base, delta] = [peerDelta(1), putDelta(EMPTY_CONTEXT, ownDot(1, 1))];
  const sent = fixture.replica.storeRows(3, [{ key: KEY, delta, base, isMinted: true }], WAITER);
  assert.deepEqual(sent, [{ key: KEY, delta: encodeRecord(base.join(delta)) }]);
  const rows = [{ key: KEY, delta: Uint8Array.of(9) }];
  assert.equal(fixture.replica.receiveRows(3, rows, WAITER), "malformed");
});

test("replica: a record that the caller knows hides neither a reservation nor damage", () => {
  const fixture = new Fixture();
  const record = putDelta(EMPTY_CONTEXT, ownDot(1, 1));
  fixture.row = encodeRow(5, record);
  assert.deepEqual(fixture.replica.load(3, KEY, record), { reservedEpoch: 5, record });
  fixture.row = DAMAGED;
  assert.equal(fixture.replica.load(3, KEY, record), DAMAGED);
  assert.deepEqual(
    [fixture.damageReports, fixture.replica.damagedRows.list(() => true)],
    [1, [ROW_ID]],
  );
});

test("replica: a direct waiter is called only for a durable write", () => {
  for (const result of ["durable", "full"] as const) {
    const fixture = new Fixture();
    let calls = 0;
    fixture.replica.apply(ROW_ID, peerDelta(1), {
      onDurable: () => {
        calls++;
      },
    });
    fixture.completions.deliver(0, fixture.tokens[0]!, result);
    assert.deepEqual([calls, fixture.acks], [result === "durable" ? 1 : 0, []]);
  }
});

test("replica: a repair gets a journal entry, unless it is the transfer of a new row", () => {
  for (const isTransfer of [undefined, true]) {
    const [decoded, undecoded] = [new Fixture(), new Fixture()];
    decoded.isJournaled = undecoded.isJournaled = true;
    assert.ok(decoded.replica.repair(ROW_ID, encoded(peerDelta(1)), isTransfer));
    assert.ok(undecoded.replica.storeIfNew(ROW_ID, encodeRecord(peerDelta(1)), isTransfer));
    const expected = isTransfer === true ? [] : ["journal entry"];
    assert.deepEqual([decoded.calls, undecoded.calls], [expected, expected]);
    decoded.replica.repair(ROW_ID, encoded(peerDelta(2)), isTransfer);
    assert.deepEqual(decoded.calls, [...expected, "journal entry"]);
  }
});

test("replica: only the repair of a damaged row that lacks a log entry is reported as a loss", () => {
  const fixture = new Fixture();
  const repairDamaged = (): void => {
    fixture.row = DAMAGED;
    fixture.replica.repair(ROW_ID, encoded(peerDelta(1)));
  };
  repairDamaged();
  fixture.row = DAMAGED;
  fixture.replica.mergeChosen(3, [{ key: KEY, delta: encodeRecord(peerDelta(2)) }], false);
  fixture.row = undefined;
  fixture.replica.repair(ROW_ID, encoded(peerDelta(1)));
  assert.deepEqual(fixture.calls, []);
  repairDamaged();
  assert.deepEqual(fixture.calls, ["row lost"]);
});

test("replica: after each write, it reports the row that the disk has", () => {
  const fixture = new Fixture();
  const writes = [
    () => fixture.put(),
    () => fixture.replica.apply(ROW_ID, peerDelta(fixture.tokens.length), WAITER),
  ];
  for (const isFull of [false, true]) {
    for (const write of writes) {
      fixture.isFull = isFull;
      write();
      assert.equal(fixture.lastWritten, fixture.row);
    }
  }
  fixture.replica.erase(ROW_ID);
  assert.deepEqual([fixture.rowsAnnounced, fixture.replica.rejectedCount], [5, 3]);
});

test("rule D1: a dot of a later epoch is ahead of the row, whatever its number is", () => {
  const fixture = new Fixture();
  const row = { reservedEpoch: 0, record: putDelta(EMPTY_CONTEXT, ownDot(7, 5)) };
  const next = [6, 8].map((epoch) => {
    return fixture.replica.nextDot(KEY, row, [
      createEntry({ ...SELF, epoch }, epoch === 6 ? 9 : 1),
    ]);
  });
  assert.deepEqual(next, [dot(7, 6), dot(1, 1)]);
});

function dot(epoch: number, n: number): { epoch: number; n: number } {
  return { epoch, n };
}

function ownDot(epoch: number, n: number): Dot {
  const payload = registerPayload({ ms: 0, tick: 0 }, Uint8Array.of(epoch, n));
  return { ...SELF, epoch, n, kind: REGISTER, path: "", payload };
}

function peerDelta(n: number): CausalRecord {
  return putDelta(EMPTY_CONTEXT, { ...ownDot(1, n), ...PEER });
}

function encoded(record: CausalRecord): { record: CausalRecord; bytes: Uint8Array } {
  return { record, bytes: encodeRecord(record) };
}

test("replica: a planned overwrite keeps a write that has reached the row since its plan", () => {
  const peerWrite = putDelta(EMPTY_CONTEXT, { ...ownDot(1, 1), ...PEER });
  for (const isChanged of [false, true]) {
    const node = new Fixture();
    node.put();
    const put = { value: Uint8Array.of(7), ttlMs: 0, wallMs: 1 };
    const change = new OverwriteChange(KEY, node.replica.planOverwrite(ROW_ID, put)!);
    if (isChanged) node.row = encodeRow(0, node.stored.record.join(peerWrite));
    node.events.length = 0;
    node.replica.storeRows(ROW_ID.partition, [change], WAITER);
    assert.equal(node.stored.record.dots.length, isChanged ? 2 : 1);
    assert.deepEqual(node.events, [{ kind: "dot-minted", key: KEY, ...SELF, epoch: 1, n: 2 }]);
  }
});
