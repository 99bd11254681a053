/** What one member sends and reports in a bucket move. The test plays everything else. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { BucketMoveLeader } from "#src/core/cluster/rebalance/bucket-moves/bucket-move-leader.ts";
import {
  BucketMover,
  type BucketMoverDeps,
  CLOSED_MS_MAX,
} from "#src/core/cluster/rebalance/bucket-moves/bucket-mover.ts";
import {
  MisplacedRows,
  type MisplacedRowsDeps,
} from "#src/core/cluster/rebalance/bucket-moves/misplaced-rows.ts";
import { DEFAULT_LAYOUT_CONFIG } from "#src/core/cluster/rebalance/layout-config.ts";
import type { MoveReport } from "#src/core/cluster/rebalance/messages.ts";
import {
  layoutOf,
  movingLayout,
  recordOf,
  SELF,
} from "#src/core/dynamo/handoff/handoff.fixture.ts";
import type { BucketSettingsChange, Catalogue } from "#src/core/model/buckets/catalogue.ts";
import { deleteDelta } from "#src/core/model/causality/record.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { type NodeId, nodeId } from "#src/core/model/node-id.ts";
import {
  targetOf,
  withBucketPlaced,
  withMoveCanceled,
  withMoveStage,
  withMoveStarted,
} from "#src/core/model/ring/changes/bucket-move.ts";
import { TRANSFERRING } from "#src/core/model/ring/changes/layout-change.ts";
import { Layout } from "#src/core/model/ring/layout.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import { MemoryEngine } from "#src/core/storage/memory-engine.ts";
import { decodeRow, encodeRow, recordBytesOf, wrapRecord } from "#src/core/storage/row.ts";
import type { PushSource } from "#src/core/stream/push.ts";
import type { PushSink } from "#src/core/stream/pushes.ts";

const OWNERS = [SELF, "a", "b"];
const { data: BASE, catalogue: NO_BUCKETS } = layoutOf(1, OWNERS);
const FIRST = new Layout({
  ...BASE,
  catalogue: NO_BUCKETS.with("d", { kind: "dynamo" }) as Catalogue,
});
const VALUE = wrapRecord(0, recordOf(1));
const TOMBSTONE = encodeRow(0, deleteDelta(decodeRow(VALUE)!.record.context));
const STAGES = ["copying", "closed", "fenced"] as const;
const TIMER = { start: () => {}, update: () => {} };
const JOB = { readyAt: 0, charge: () => {} };

/** The bucket `b` is linearizable, and `d` is a Dynamo bucket. */
interface MoveOptions {
  readonly bucket?: string;
  readonly change?: BucketSettingsChange;
  readonly ifEmpty?: boolean;
  readonly first?: Layout;
  readonly self?: NodeId;
}

function moving({ bucket = "b", change, ifEmpty = false, first = FIRST }: MoveOptions): Layout {
  const wanted = first.catalogue.with(bucket, change ?? { group: "g" }) as Catalogue;
  return withMoveStarted(first, bucket, wanted, ifEmpty) as Layout;
}

function duringChange({ epoch, catalogue }: Layout): Layout {
  const { data } = movingLayout(epoch + 1, OWNERS, [SELF, "a", "c"], TRANSFERRING);
  return new Layout({ ...data, catalogue });
}

class FakePush {
  readonly keys: Set<Key> = new Set();
  readonly source: PushSource<Key>;
  /** The number of other keys that wait. */
  backlog = 0;
  readonly unsentCount = 0;

  constructor(source: PushSource<Key>) {
    this.source = source;
  }

  get size(): number {
    return this.keys.size + this.backlog;
  }

  add(_now: number, key: Key): void {
    this.keys.add(key);
  }

  close(): void {
    this.keys.clear();
  }
}

class Member {
  now = 0;
  layout: Layout;
  report: MoveReport | undefined = undefined;
  readonly key: Key;
  readonly mover: BucketMover;
  readonly engine = new MemoryEngine({ completed() {}, failed() {} }, { high: 1, low: 2 });
  readonly pushes: Map<string, FakePush> = new Map();
  readonly conditions: Set<string> = new Set();
  readonly down: Set<string> = new Set();
  readonly completed: Set<number> = new Set();
  merged: "stored" | "full" | "later" = "stored";
  sinkFor!: (now: number, from: NodeId, tag: number) => PushSink | undefined;
  readonly #bucket: string;

  /** The member has these rows when the move starts. */
  constructor(options: MoveOptions = {}, rows: readonly Uint8Array[] = [VALUE]) {
    const has = (condition: string) => (): boolean => this.conditions.has(condition);
    this.#bucket = options.bucket ?? "b";
    this.layout = moving(options);
    const keys = Array.from({ length: 2 * rows.length + 9 }, (_, at) =>
      keyOf(this.#bucket, `${at}`),
    );
    const moved = keys.filter((key) => {
      return options.change || this.layout.partitioner.of(key) !== targetOf(this.layout, key);
    });
    this.key = moved[0]!;
    for (const [at, row] of rows.entries()) this.store(moved[at]!, row);
    this.mover = new BucketMover({
      self: options.self ?? SELF,
      config: DEFAULT_LAYOUT_CONFIG,
      rows: Object.assign(this.engine, {
        storeCopies: (_: unknown, done: (now: number, isStored: boolean) => void) => {
          done(this.now, !this.conditions.has("rejects"));
          return true;
        },
      }),
      layout: () => this.layout,
      wallMs: () => 1_000,
      generation: () => 1,
      job: JOB,
      pushes: {
        register: (_: string, accept: Member["sinkFor"]) => (this.sinkFor = accept),
        open: (_now: number, { to }: { to: string }, source: PushSource<Key>) =>
          this.pushes.set(to, new FakePush(source)).get(to),
      },
      send: (_to: NodeId, report: MoveReport) => (this.report = report),
      isUp: (id: NodeId) => !this.down.has(id),
      createTimer: () => TIMER,
      hasStaleRows: has("stale rows"),
      writes: {
        hasHints: has("hints"),
        hasOpenWrites: has("open writes"),
        hasLostKeys: has("lost keys"),
        isRecovering: has("recovery"),
        hasFeed: has("feed"),
        callFences: () => ({ logFenceMs: 0 }),
        canMoveWithout: () => !this.conditions.has("needs all"),
        merge: () => this.merged,
        probe: () => false,
        endProbe: () => {},
        completeLog: (_now: number, partition: number) => this.completed.has(partition),
        ensureTail: (_now: number, partition: number) =>
          !this.conditions.has(`no tail ${partition}`),
      },
    } as unknown as BucketMoverDeps);
    this.mover.start(this.now);
  }

  /** The state in the next report. */
  get state(): string {
    this.mover.advance((this.now += 20));
    return this.report!.state;
  }

  get recipients(): readonly string[] {
    return [...this.pushes].flatMap(([to, { keys }]) => (keys.size > 0 ? to : [])).toSorted();
  }

  store(key: Key, row: Uint8Array): void {
    this.engine.write([{ partition: this.layout.partitioner.of(key), key, row }], 0);
  }

  write(row: Uint8Array): this {
    this.store(this.key, row);
    this.mover.onWritten(this.now, {
      partition: this.layout.partitioner.of(this.key),
      key: this.key,
    });
    return this;
  }

  /** Runs a slice of the walk, and has the recipients other than `except` store their rows. */
  send(except?: string): this {
    this.mover.advance(this.now);
    for (const [to, { keys, source }] of this.pushes) {
      if (to === except) continue;
      for (const key of keys) source.read(this.now, key);
      keys.clear();
    }
    return this;
  }

  adopt(layout: Layout): this {
    this.layout = layout;
    this.mover.onLayout(this.now);
    return this;
  }

  enter(stage: (typeof STAGES)[number]): this {
    return stage === "copying"
      ? this
      : this.adopt(withMoveStage(this.layout, [this.#bucket], stage));
  }

  /** Returns whether the member acknowledges a block with the key. */
  receive(sink: PushSink | undefined = this.sinkFor(0, SELF, FIRST.epoch + 1)): boolean {
    let isStored = false;
    sink!.store(0, [{ key: this.key, record: recordOf(1) }], (_now, is) => (isStored = is));
    return isStored;
  }
}

/** The group's partition has the owners `future`, and all others have `OWNERS`. */
function withFutureOwners(future: readonly string[]): Layout {
  const names = [...OWNERS, "c", "d", "e", "z"];
  const { data, partitionCount } = layoutOf(1, OWNERS, names);
  const started = moving({ first: new Layout(data) });
  const target = started.catalogue.moves.get("b")!.partition!;
  assert.ok(target < partitionCount);
  const ownerIndexes = data.ownerIndexes.slice();
  ownerIndexes.set(layoutOf(1, future, names).data.ownerIndexes.subarray(0, 3), 3 * target);
  return new Layout({ ...started.data, ownerIndexes });
}

function leaderOf(layout: Layout): BucketMoveLeader {
  const deps = { isUp: () => true, isSilent: () => false, downtime: { isLongDown: () => false } };
  const leader = new BucketMoveLeader(deps as never);
  leader.onLayout(0, layout);
  return leader;
}

/** All members have reported that they are ready for the next step of these buckets. */
function readyLeaderOf(layout: Layout, buckets: readonly string[]): BucketMoveLeader {
  const leader = leaderOf(layout);
  for (const { startedAt, stageAt } of buckets.map((each) => layout.catalogue.moves.get(each)!)) {
    const report = { startedAt, stageAt, logFenceMs: 0, absent: [], boots: [] };
    for (const { id } of layout.nodes) {
      leader.onReport(id, { kind: "move-report", state: "ready", ...report });
    }
  }
  return leader;
}

test("rule M4: the owners have different partners, whichever of them stay", () => {
  for (const future of ["e d c", "a c z", "z b c", "b a z", "c me a"].map((all) =>
    all.split(" "),
  )) {
    const partners = OWNERS.flatMap((self) => {
      const member = new Member({ self: nodeId(self) }, []).adopt(withFutureOwners(future));
      return member.write(VALUE).recipients;
    });
    assert.deepEqual(partners.toSorted(), future.toSorted());
  }
});

test("rule M3: any other move sends to all future owners, and that of a Dynamo key to the present ones", () => {
  assert.deepEqual(new Member().write(VALUE).recipients, [SELF]);
  assert.equal(new Member({ ifEmpty: true }).write(VALUE).recipients.length, 3);
  const member = new Member({ bucket: "d" }, []);
  const { data } = withFutureOwners(["c", "d", "e"]);
  member.adopt(new Layout({ ...data, catalogue: member.layout.catalogue }));
  assert.deepEqual(member.write(VALUE).recipients, ["a", "b", "c", "d", "e", SELF]);
});

test("rule M8: after the first stage, a member is ready only once each recipient has each row", () => {
  for (const slow of OWNERS) {
    const member = new Member({ bucket: "d" }).enter("fenced").send(slow);
    assert.equal(member.state, "working");
    assert.equal(member.send().state, "ready");
  }
  const member = new Member(
    {},
    Array.from({ length: 300 }, () => VALUE),
  ).enter("fenced");
  const push = (): FakePush => member.pushes.get(SELF)!;
  member.send();
  Object.assign(push(), { unsentCount: 2_000 });
  assert.equal(member.state, "working");
  Object.assign(push(), { unsentCount: 0 });
  assert.equal(member.send().send().send().state, "ready");
});

test("bucket move: a walk lists every row of a large partition, and does not pass a gap", (t) => {
  const member = new Member(
    {},
    Array.from({ length: 1_000 }, () => VALUE),
  ).enter("fenced");
  const scan = t.mock.method(member.engine, "scan", () => ({ entries: [], hasGap: true }));
  assert.equal(member.send().state, "working");
  scan.mock.restore();
  for (let slice = 0; slice < 20; slice++) assert.equal(member.state, "working");
  assert.equal(member.pushes.get(SELF)!.size, 1_000);
});

test("rule M5: a row stays damaged although its key has a copy", (t) => {
  for (const ifEmpty of [false, true]) {
    const member = new Member({ ifEmpty });
    const { key, layout } = member;
    t.mock.method(member.engine, "get", () => DAMAGED);
    t.mock.method(member.engine, "scan", () => ({ entries: [], damaged: [key], next: undefined }));
    member.send().mover.onWritten(0, { partition: targetOf(layout, key)!, key });
    assert.deepEqual([member.recipients, member.state], [[], "working"]);
  }
});

test("rule M12: a member sends its rows again for a new boot, and not for a new connection", () => {
  const member = new Member({ bucket: "d" }).send().enter("closed");
  const states = [1, 1, 2].map((generation) => {
    member.send().mover.onConnected(member.now, nodeId("a"), generation);
    return member.state;
  });
  assert.deepEqual(states, ["working", "ready", "working"]);
});

test("rule M8: no member is left out of a linearizable bucket's move while it is up", () => {
  const layout = moving({});
  assert.equal(leaderOf(layout).next(0, layout), undefined);
});

test("rule M1: a member sends the row of a write, and not the one that its walk has read before", () => {
  const member = new Member({}, [VALUE]);
  member.mover.advance(member.now);
  const { source } = member.write(TOMBSTONE).pushes.get(SELF)!;
  assert.deepEqual(source.read(member.now, member.key)!.record, recordBytesOf(TOMBSTONE));
});

test("rule M1: a member that has dropped a write for lack of memory is never ready", () => {
  const member = new Member().enter("closed").send();
  member.pushes.get(SELF)!.backlog = 262_144;
  assert.deepEqual(member.write(VALUE).pushes.get(SELF)!.keys.size, 0);
  member.pushes.get(SELF)!.backlog = 0;
  assert.equal(member.write(VALUE).send().state, "working");
});

test("rule M1: a member sends all rows again in a new move, and after each step of a layout change", () => {
  const member = new Member({ ifEmpty: true }, [TOMBSTONE]).send();
  const { data } = member.layout;
  const steps = [
    duringChange(member.layout),
    new Layout({ ...data, epoch: 4 }),
    moving({ ifEmpty: true, first: new Layout({ ...data, epoch: 5 }) }),
  ];
  for (const layout of steps) {
    assert.equal(member.adopt(layout).state, "working");
    assert.equal(member.send().state, "ready");
  }
});

test("rule M8: a member is not ready while a write may be outside of its rows", () => {
  for (const condition of ["hints", "open writes", "lost keys", "stale rows", "recovery"]) {
    for (const stage of STAGES) {
      const member = new Member().send().enter(stage);
      member.conditions.add(condition);
      const isHarmless = condition === "open writes" && stage === "copying";
      assert.equal(member.state, isHarmless ? "ready" : "working", `${condition} in ${stage}`);
    }
  }
});

test("rule M9: a member that was not drained at the fence asks for another, under any later layout", () => {
  for (const condition of ["hints", "open writes"]) {
    const member = new Member().send().enter("closed");
    member.conditions.add(condition);
    member.enter("fenced").conditions.clear();
    const { data, epoch } = member.layout;
    assert.equal(member.adopt(new Layout({ ...data, epoch: epoch + 1 })).state, "needs-fence");
    assert.equal(member.enter("fenced").state, "ready");
  }
});

test("rule M7: a member waits for the tail of each log that will have keys of the bucket", () => {
  const grouped = moving({});
  const { partition } = grouped.catalogue.moves.get("b")!;
  const member = new Member().send();
  member.conditions.add(`no tail ${partition! + 1}`);
  assert.equal(member.state, "ready");
  const placement = { move: { ...grouped.catalogue.moves.get("b")!, partition: undefined } };
  const catalogue = grouped.catalogue.withPlacement("b", placement);
  assert.equal(member.adopt(new Layout({ ...grouped.data, catalogue })).state, "working");
});

test("rule M2: a block is acknowledged only if its rows are stored for this move", () => {
  const member = new Member({ bucket: "d" }).send();
  const sink = member.sinkFor(0, SELF, FIRST.epoch + 1);
  assert.equal(member.sinkFor(0, SELF, FIRST.epoch), undefined);
  assert.equal(member.receive(), true);
  member.merged = "later";
  assert.equal(member.receive(), false);
  member.merged = "stored";
  member.conditions.add("rejects");
  assert.equal(member.receive(), false);
  member.conditions.clear();
  member.layout = moving({ bucket: "d", first: member.layout });
  assert.equal(member.receive(sink), false);
  member.adopt(member.layout);
  assert.equal(member.receive(sink), false);
});

test("rule M2: a full member cancels the move if a feed or a new kind needs its present row", () => {
  const cases = [{ condition: "feed" }, { change: { kind: "linearizable" } }] as const;
  for (const each of cases) {
    const member = new Member({ bucket: "d", ...each }).send();
    if ("condition" in each) member.conditions.add(each.condition);
    assert.equal(member.receive(), true);
    member.merged = "full";
    assert.equal(member.receive(), false);
    member.merged = "stored";
    assert.deepEqual([member.receive(), member.enter("closed").state], [false, "full"]);
  }
});

test("bucket move: any rejected write cancels only a move that makes a bucket linearizable", () => {
  const states = [{}, { change: { kind: "linearizable" } } as const].map((options) => {
    const member = new Member({ bucket: "d", ...options }).send();
    member.mover.onWriteRejected();
    return member.state;
  });
  assert.deepEqual(states, ["ready", "full"]);
});

test("rule M18: a live key cancels a declaration, unless its tombstone follows soon", () => {
  const member = new Member({ ifEmpty: true }).send();
  assert.equal(member.state, "working");
  assert.equal(member.write(TOMBSTONE).send().state, "ready");
  member.now += 1_000;
  assert.equal(member.write(VALUE).state, "working");
  assert.equal(member.send().state, "working");
  member.now += 500;
  assert.equal(member.state, "has-keys");
});

test("rule M16: a member names the absent ones only if none of them can have a chosen write", () => {
  const absentOf = (
    options: MoveOptions,
    rows: Uint8Array[],
    condition = "",
  ): readonly string[] => {
    const member = new Member(options, rows).send();
    member.down.add("a");
    member.conditions.add(condition);
    assert.ok(member.state);
    return member.report!.absent;
  };
  assert.deepEqual(absentOf({}, []), ["a"]);
  assert.deepEqual(absentOf({}, [TOMBSTONE]), []);
  assert.deepEqual(absentOf({ bucket: "d" }, []), []);
  for (const condition of ["hints", "needs all"]) assert.deepEqual(absentOf({}, [], condition), []);
});

test("rule M17: each fence waits for a term in every log that an absent member shares", () => {
  const member = new Member({ first: layoutOf(1, OWNERS, [...OWNERS, "z"]) }, []);
  member.down.add("a").add("z");
  assert.equal(member.enter("closed").state, "ready");
  for (let fence = 0; fence < 2; fence++) {
    member.enter("fenced").completed.clear();
    for (const partition of member.layout.epochs.keys()) {
      assert.equal(member.state, "working");
      member.completed.add(partition);
    }
    assert.equal(member.state, "ready");
  }
});

test("bucket move: a layout change cancels it, except a declaration of a linearizable bucket", () => {
  const isCanceled = (options: MoveOptions): boolean => {
    const layout = duringChange(moving(options));
    return leaderOf(layout).next(0, layout)?.catalogue.moves.size === 0;
  };
  const all = [{}, { bucket: "d", ifEmpty: true }, { ifEmpty: true }];
  assert.deepEqual(all.map(isCanceled), [true, true, false]);
});

test("rule M20: a member blocks tombstone GC until it has erased its misplaced rows, and only those", () => {
  const { engine, key, layout: started } = new Member();
  const [present, target] = [started.partitioner.of(key), targetOf(started, key)!];
  engine.write([{ partition: target, key, row: VALUE }], 0);
  const system = new Map<string, Uint8Array>();
  let [layout, isFull] = [started, true];
  const boot = (): MisplacedRows =>
    new MisplacedRows({
      config: DEFAULT_LAYOUT_CONFIG,
      rows: Object.assign(engine, {
        erase: (partition: number, each: Key) =>
          !isFull && engine.write([{ partition, key: each, row: undefined }], 0),
      }),
      systemRows: { get: system.get.bind(system), putVital: system.set.bind(system) },
      createTimer: () => TIMER,
      layout: () => layout,
      job: JOB,
      onErased: () => {},
    } as unknown as MisplacedRowsDeps);
  let [now, misplaced] = [0, boot()];
  const run = (next: Layout = layout): readonly boolean[] => {
    layout = next;
    misplaced.onLayout(now);
    for (let slice = 0; slice < 10; slice++) misplaced.advance((now += 2_000));
    const stored = [present, target].map((each) => engine.get(each, key) !== undefined);
    return [misplaced.mayHave("b"), ...stored];
  };
  assert.deepEqual(run(), [true, true, true]);
  assert.deepEqual(run(withMoveCanceled(layout, "b")), [true, true, true]);
  misplaced = boot();
  assert.ok(misplaced.mayHave("b"));
  isFull = false;
  // The copy belongs to the next move now.
  assert.deepEqual(run(moving({ first: layout })), [true, true, true]);
  assert.deepEqual(run(withMoveCanceled(layout, "b")), [false, true, false]);
  assert.ok(!boot().mayHave("b"));
});

test("bucket move: a closed group waits a bounded time for a bucket that has begun to join it", () => {
  const grouped = withBucketPlaced(FIRST, "b", { group: "g" }) as Layout;
  const closed = withMoveStage(
    moving({ first: grouped, change: { sharded: true } }),
    ["b"],
    "closed",
  );
  const layout = moving({ first: closed, bucket: "late" });
  const leader = readyLeaderOf(layout, ["b"]);
  assert.equal(leader.next(CLOSED_MS_MAX - 1, layout), undefined);
  assert.deepEqual([...leader.next(CLOSED_MS_MAX, layout)!.catalogue.moves.keys()], ["late"]);
});

test("bucket move: a group takes no step of its sharding together with a bucket that joins it", () => {
  const grouped = withBucketPlaced(FIRST, "b", { group: "g" }) as Layout;
  const sharding = moving({ first: grouped, change: { sharded: true } });
  const layout = moving({ first: sharding, bucket: "late" });
  const { moves } = readyLeaderOf(layout, ["b", "late"]).next(0, layout)!.catalogue;
  assert.deepEqual([moves.get("b")!.stage, moves.get("late")!.stage], ["copying", "closed"]);
});

test("bucket move: a sharding is canceled if a further bucket of its group cannot follow", () => {
  const first = withBucketPlaced(FIRST, "b", { group: "g" }) as Layout;
  const sharding = moving({ first, change: { sharded: true } });
  const indexes = { byName: { paths: ["name"], unique: true } };
  const layout = withBucketPlaced(sharding, "c", { group: "g", indexes }) as Layout;
  assert.equal(leaderOf(layout).next(0, layout)!.catalogue.moves.size, 0);
});
