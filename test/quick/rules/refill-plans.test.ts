/** The rules of a refill. The test plays the peers, the transfers and the disk of node `me`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DeadlineWheel } from "#src/core/base/deadlines.ts";
import { WorkTimer } from "#src/core/base/work-timer.ts";
import type { LayoutEvent } from "#src/core/cluster/rebalance/events.ts";
import { DEFAULT_LAYOUT_CONFIG } from "#src/core/cluster/rebalance/layout-config.ts";
import type { LayoutMessage, RefillResponse } from "#src/core/cluster/rebalance/messages.ts";
import { DowntimeTracker } from "#src/core/cluster/rebalance/replacement/downtime-tracker.ts";
import type { RowStore } from "#src/core/cluster/rebalance/row-store.ts";
import { SystemRows } from "#src/core/cluster/rebalance/system-rows.ts";
import {
  Refill,
  refillMarkOf,
  type RefillPlan,
} from "#src/core/cluster/rebalance/transfers/refill.ts";
import {
  layoutOf,
  movingLayout,
  PARTITIONS,
  SELF,
} from "#src/core/dynamo/handoff/handoff.fixture.ts";
import type { Catalogue } from "#src/core/model/buckets/catalogue.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { withMoveStage, withMoveStarted } from "#src/core/model/ring/changes/bucket-move.ts";
import { MOVED, TRANSFERRING } from "#src/core/model/ring/changes/layout-change.ts";
import { Layout } from "#src/core/model/ring/layout.ts";
import type { RefillResult } from "#src/core/protocol/refill-result.ts";
import { MemoryEngine } from "#src/core/storage/memory-engine.ts";

const ALL = Array.from({ length: PARTITIONS }, (_, partition) => partition);
const OWNERS = [SELF, "a", "b"];
const REQUEST_ID = 7;
const KEY = keyOf("b", "k");
/** This is longer than the time after which a replica that is down is skipped. */
const LONG_MS = 12_000;

interface BootOptions {
  readonly layout?: Layout;
  /** The disk of an earlier boot. Another `actor` makes it a restored disk. */
  readonly engine?: MemoryEngine;
  readonly actor?: number;
  readonly isTrusted?: boolean;
  readonly waitsForDamagedRows?: boolean;
}

class Boot {
  now = 1_000;
  layout: Layout;
  isBehind = false;
  readonly engine: MemoryEngine;
  readonly refill: Refill;
  readonly up: Set<string> = new Set([SELF]);
  readonly sent: (readonly [to: string, message: LayoutMessage])[] = [];
  readonly events: LayoutEvent[] = [];
  readonly results: RefillResult[] = [];
  /** The plans that the node has handed to its transfers. */
  readonly plans: Map<number, RefillPlan> = new Map();
  takesPlans = true;
  /** When anti-entropy has verified each peer, and the peers that it was asked to compare. */
  readonly verifiedAt: Map<string, number> = new Map();
  readonly compared: string[] = [];
  readonly #deadlines = new DeadlineWheel();
  readonly #downtime = new DowntimeTracker(10_000, (id) => this.up.has(id));
  readonly #writes: (() => void)[] = [];

  constructor({ layout, engine, actor = 1, isTrusted = false, ...config }: BootOptions = {}) {
    this.layout = layout ?? layoutOf(1, OWNERS);
    this.engine =
      engine ?? new MemoryEngine({ completed: () => {}, failed: () => {} }, { high: 1, low: 2 });
    const rows: Pick<RowStore, "get" | "scan" | "persist"> = {
      get: (partition, key) => this.engine.get(partition, key),
      scan: (partition, from, limit) => this.engine.scan(partition, from, limit),
      persist: (write, done) => {
        this.engine.write([write], 0);
        this.#writes.push(() => done(this.now, "durable"));
      },
    };
    this.refill = new Refill({
      self: SELF,
      config: { ...DEFAULT_LAYOUT_CONFIG, ...config },
      rows: rows as RowStore,
      systemRows: new SystemRows(rows, { high: 0, low: actor }),
      effects: { emit: (event) => this.events.push(event) },
      send: (to, message) => this.sent.push([to, message]),
      isUp: (id) => this.up.has(id),
      downtime: this.#downtime,
      createTimer: (part) =>
        new WorkTimer(this.#deadlines, {
          dueAt: () => part.nextDeadline,
          run: (now) => part.advance(now),
        }),
      layout: () => this.layout,
      isBehind: () => this.isBehind,
      isTrusted,
      isNewActor: engine === undefined || actor !== 1,
      requestId: REQUEST_ID,
      hasLogs: () => false,
      verifiedAt: (id) => this.verifiedAt.get(id) ?? -Infinity,
      compareSoon: (_now, id) => this.compared.push(id),
      onPlanned: () => {
        while (this.takesPlans) {
          const plan = this.refill.take();
          if (plan === undefined) return;
          this.plans.set(plan.partition, plan);
        }
      },
      onRefilled: (_now, _partitions, result) => this.results.push(result),
    });
    this.refill.start(this.now);
  }

  get incomplete(): number[] {
    return ALL.filter((partition) => this.refill.isRefilling(partition));
  }

  /** Returns the next boot after a crash. */
  restart(options: BootOptions = {}): Boot {
    return new Boot({ layout: this.layout, engine: this.engine, ...options });
  }

  pass(ms: number): this {
    const until = this.now + ms;
    for (;;) {
      while (this.#writes.length > 0) this.#writes.shift()!();
      const next = this.#deadlines.earliest ?? Infinity;
      if (next > until) break;
      this.now = Math.max(this.now, next);
      this.#deadlines.advance(this.now);
    }
    this.now = until;
    return this;
  }

  connect(name: string, generation = 1): this {
    this.up.add(name);
    this.#downtime.onUp(nodeId(name));
    this.refill.onConnected(this.now, nodeId(name), generation);
    return this.pass(0);
  }

  disconnect(name: string): this {
    this.up.delete(name);
    this.plans.clear();
    this.refill.onPeerLost(this.now, nodeId(name));
    return this.pass(0);
  }

  /** Connects a peer, which responds that it has rows of these partitions. */
  respond(name: string, partitions: readonly number[], more: Partial<RefillResponse> = {}): this {
    if (!this.up.has(name)) this.connect(name);
    const inventory = { isNewCluster: false, hasLogs: false, complete: ALL, partitions };
    const header = { kind: "refill-response", id: REQUEST_ID, epoch: this.layout.epoch } as const;
    this.refill.onResponse(this.now, nodeId(name), { ...header, ...inventory, ...more });
    return this.pass(0);
  }

  /** Ends the transfer of a partition, which may have found a damaged row on node a. */
  transfer(partition: number, isDamaged = false): this {
    const plan = this.plans.get(partition)!;
    this.plans.delete(partition);
    const damagedAt = new Set(isDamaged ? [nodeId("a")] : []);
    const damagedKeys = new Set(isDamaged ? [KEY] : []);
    this.refill.onTransferred(this.now, plan, { rows: 1, damagedAt, damagedKeys });
    return this.pass(0);
  }

  adopt(layout: Layout): this {
    this.layout = layout;
    this.refill.plan(this.now);
    return this.pass(0);
  }

  /** Returns the inventory that this node gives to a peer. */
  inventory(to = "a"): RefillResponse {
    this.refill.onRequest(nodeId(to), { kind: "refill-request", id: 3 });
    return this.sent.pop()![1] as RefillResponse;
  }

  /** Removes the sent messages, and returns the recipients of the requests for an inventory. */
  asked(): string[] {
    return this.sent.splice(0).flatMap(([to, { kind }]) => (kind === "refill-request" ? to : []));
  }

  get lostCount(): number {
    return this.events.reduce(
      (sum, each) => sum + (each.kind === "partitions-lost" ? each.count : 0),
      0,
    );
  }
}

/** Returns a node whose refill has ended, and that has no timer left. */
function refilled(): Boot {
  return new Boot().respond("a", []).respond("b", []).pass(2_000);
}

/** Returns a layout in which the cluster replaces node b, whose partitions have moved. */
function replacingB(from: readonly string[] = OWNERS, to = [SELF, "a", "c"]): Layout {
  const layout = movingLayout(2, from, to, MOVED, ["b"]);
  const replacement = { isSuspended: false, replaced: [layout.node(nodeId("b"))!] };
  return new Layout({ ...layout.data, replacement });
}

test("rule A14: a partition stays complete after a restart, but not on a restored disk", () => {
  const boot = new Boot();
  assert.deepEqual([boot.incomplete, boot.refill.startedEmpty], [ALL, true]);
  boot.respond("a", [1, 9, 15]).respond("b", []);
  assert.deepEqual(boot.restart().incomplete, [1, 9, 15]);
  // The second completion arrives while the first one is being written.
  for (const partition of [1, 15]) {
    const transfer = { rows: 1, damagedAt: new Set([]), damagedKeys: new Set([]) };
    boot.refill.onTransferred(boot.now, boot.plans.get(partition)!, transfer);
  }
  assert.deepEqual([boot.pass(0).incomplete, boot.restart().incomplete], [[9], [9]]);
  const restored = boot.restart({ actor: 2 });
  assert.deepEqual([restored.incomplete, restored.refill.startedEmpty], [ALL, false]);
});

test("refill: a partition that a later layout gives to this node is refilled, unless it was received", () => {
  const boot = new Boot({ layout: layoutOf(1, ["a", "b"]) }).respond("a", []).respond("b", []);
  assert.deepEqual([boot.incomplete, boot.asked()], [[], []]);
  boot.refill.onReceived(0);
  boot.adopt(layoutOf(2, OWNERS));
  assert.deepEqual([boot.incomplete, boot.asked()], [ALL.slice(1), ["a", "b"]]);
});

test("refill: a sole owner serves, and its rows are complete once other nodes copy them", () => {
  const alone = (): Boot => new Boot({ layout: layoutOf(1, [SELF]) });
  assert.deepEqual(alone().incomplete, []);
  assert.deepEqual(alone().adopt(layoutOf(2, OWNERS)).incomplete, ALL);
  const afterMove = (from: readonly string[], to: readonly string[]): number[] =>
    new Boot({ layout: movingLayout(2, from, to, TRANSFERRING) }).adopt(layoutOf(3, OWNERS))
      .incomplete;
  assert.deepEqual(afterMove([SELF], OWNERS), []);
  assert.deepEqual([afterMove(["a"], OWNERS), afterMove([SELF, "a"], OWNERS)], [ALL, ALL]);
});

test("rule A15: a refill waits for every replica that is up, and reads all that have rows", () => {
  const boot = new Boot().respond("a", [1, 2]).connect("b");
  boot.asked();
  assert.deepEqual(boot.pass(1_000).asked().at(-1), "b");
  assert.deepEqual([boot.pass(LONG_MS).incomplete, boot.plans.size], [ALL, 0]);
  assert.deepEqual([...new Set(boot.asked())], ["b"]);
  assert.deepEqual(boot.refill.report([]).waitsFor, ["b"]);
  boot.respond("b", [1, 2, 3], { hasLogs: true });
  const sources = [...boot.plans].map(([partition, plan]) => [partition, ...plan.sources]);
  assert.deepEqual(sources, [
    [1, "b", "a"],
    [2, "a", "b"],
    [3, "b"],
  ]);
  assert.deepEqual(boot.transfer(2).incomplete, [1, 3]);
  assert.equal(boot.events.at(-1)?.kind, "partitions-refilled");
  boot.transfer(1).transfer(3);
  const { remaining, completed, rows } = boot.refill.report([]);
  assert.deepEqual([remaining, completed, rows, boot.refill.skipped], [0, PARTITIONS, 3, []]);
  assert.equal(boot.events.at(-1)?.kind, "refill-completed");
  const running = boot.refill.report([{ rows: 10, checkedRows: 200 }]);
  assert.deepEqual(
    [running.rows, running.checkedRows, refillMarkOf(running)],
    [13, 200, 213 + PARTITIONS],
  );
  const result = { without: [], isNewCluster: false, isEmpty: false, hasLogs: true };
  assert.deepEqual(boot.results, [result, result, result, result]);
});

test("refill: the result reports the commit logs of any replica, not only of the last one", () => {
  const boot = new Boot().respond("a", [], { hasLogs: true }).respond("b", []);
  assert.deepEqual([...new Set(boot.results.map(({ hasLogs }) => hasLogs))], [true]);
});

test("refill: the replicas of other regions are read too, after the near ones", () => {
  const boot = new Boot({ layout: layoutOf(1, [SELF, "a", "b", "c"]) });
  boot.layout.regionOf = (id) => (id === "a" || id === "b" ? "us" : "eu");
  boot.respond("a", [0, 1]).respond("b", [0, 1]).respond("c", [0]);
  assert.deepEqual(
    [0, 1].map((partition) => boot.plans.get(partition)!.sources.join()),
    ["c,a,b", "b,a"],
  );
});

test("rule A15: a replica is skipped after ten seconds, and only if another one responds", () => {
  const boot = new Boot().respond("a", [1]);
  assert.deepEqual(boot.pass(9_999).incomplete, ALL);
  assert.deepEqual(boot.pass(1_001).incomplete, [1]);
  assert.deepEqual(boot.transfer(1).results.length, PARTITIONS);
  for (const { without } of boot.results) assert.deepEqual(without, ["b"]);
  assert.deepEqual(new Boot().pass(LONG_MS).incomplete, ALL);
  const layout = layoutOf(1, OWNERS, [...OWNERS, "x"]);
  assert.deepEqual(new Boot({ layout }).respond("x", []).pass(LONG_MS).incomplete, ALL);
});

test("rule A16: an inventory of another boot, connection or epoch completes no partition", () => {
  const boot = new Boot().respond("a", []).respond("b", [], { id: REQUEST_ID + 1 });
  assert.deepEqual(boot.incomplete, ALL);
  boot.disconnect("a").connect("a").respond("b", []);
  assert.deepEqual(boot.incomplete, ALL);
  boot.adopt(layoutOf(2, OWNERS)).respond("a", []);
  assert.deepEqual([boot.incomplete, boot.plans.get(0)?.sources], [ALL, ["b"]]);
});

test("rule M14: no refill completes while a move is fenced, except that of a declaration", () => {
  const incompleteIn = (stage: "closed" | "fenced", ifEmpty: boolean): readonly number[] => {
    const first = layoutOf(1, OWNERS);
    const wanted = first.catalogue.with("b", { group: "b" }) as Catalogue;
    const started = withMoveStarted(first, "b", wanted, ifEmpty) as Layout;
    const boot = new Boot({ layout: withMoveStage(started, ["b"], stage) });
    return boot.respond("a", []).respond("b", []).incomplete;
  };
  assert.deepEqual(incompleteIn("fenced", false), ALL);
  assert.deepEqual([incompleteIn("closed", false), incompleteIn("fenced", true)], [[], []]);
});

test("refill: a node that knows of a later layout plans nothing", () => {
  const boot = Object.assign(new Boot(), { isBehind: true }).respond("a", [1]).respond("b", []);
  assert.deepEqual([boot.pass(2_000).incomplete, boot.plans.size], [ALL, 0]);
  boot.isBehind = false;
  assert.deepEqual(boot.pass(1_000).incomplete, [1]);
});

test("refill: plans that have not started are dropped when their basis changes", () => {
  const causes: readonly ((boot: Boot) => void)[] = [
    ({ refill, now }) => refill.onPeerLost(now, nodeId("b")),
    ({ refill, now }) => refill.retryLater(now),
    ({ refill, now }) => refill.repeat(now, 2),
    ({ refill }) => refill.onReceived(1),
    (boot) => Object.assign(boot, { isBehind: true }).refill.plan(boot.now),
  ];
  for (const cause of causes) {
    const boot = Object.assign(new Boot(), { takesPlans: false });
    cause(boot.respond("a", [1]).respond("b", []));
    assert.equal(boot.refill.take(), undefined);
  }
});

test("refill: a transfer completes nothing once this node has lost the partition", () => {
  const boot = new Boot().respond("a", [1]).respond("b", []);
  boot.adopt(layoutOf(2, ["a", "b"])).transfer(1);
  assert.deepEqual([boot.results.length, boot.adopt(layoutOf(3, OWNERS)).incomplete], [1, [1]]);
});

test("rule A17: a damaged only row blocks its partition, which is read again until it is whole", () => {
  const boot = new Boot().respond("a", [1]).respond("b", []);
  assert.deepEqual(boot.transfer(1, true).incomplete, [1]);
  boot.pass(1_000).transfer(1, true);
  const { damagedAt, damagedKeys } = boot.refill.report([]);
  assert.deepEqual([damagedAt, damagedKeys], [["a"], ["b/k"]]);
  for (let retry = 0; retry < 7; retry++) boot.pass(31_000).transfer(1, true);
  assert.deepEqual([boot.pass(20_000).plans.size, boot.restart().incomplete], [0, [1]]);
  assert.deepEqual(boot.pass(11_000).transfer(1).incomplete, []);
  assert.deepEqual(boot.refill.report([]).damagedAt, []);
  for (const options of [{ isTrusted: true }, { waitsForDamagedRows: false }]) {
    const other = new Boot(options).respond("a", [1]).respond("b", []);
    assert.deepEqual(other.transfer(1, true).incomplete, []);
  }
});

test("rule A18: a skipped replica is remembered until a comparison after its return", () => {
  const first = new Boot().respond("a", []).pass(LONG_MS);
  assert.deepEqual(first.refill.skipped, ["b"]);
  const boot = first.restart().connect("a");
  boot.verifiedAt.set("b", Infinity);
  assert.deepEqual([boot.pass(LONG_MS).refill.skipped, boot.compared], [["b"], []]);
  boot.verifiedAt.set("b", boot.now);
  boot.connect("b").pass(LONG_MS);
  assert.deepEqual([boot.refill.skipped, boot.compared], [["b"], ["b"]]);
  // The replica is skipped once more after that comparison, so it needs another one.
  boot.verifiedAt.set("b", boot.now);
  boot.disconnect("b").refill.onRowReplaced(boot.now, 0);
  assert.deepEqual(boot.pass(1).connect("b").pass(LONG_MS).refill.skipped, ["b"]);
  boot.verifiedAt.set("b", boot.now);
  assert.deepEqual([boot.pass(5_000).refill.skipped, boot.restart().refill.skipped], [[], []]);
});

test("rule A18: the replicas that the repair of a row skips are stored before that row", () => {
  const boot = refilled().disconnect("b");
  boot.refill.onRowReplaced(boot.now, 0);
  assert.deepEqual(boot.restart().refill.skipped, ["b"]);
  const { data } = layoutOf(2, [SELF, "a"]);
  boot.layout = new Layout({ ...data, removed: [nodeId("b")] });
  assert.deepEqual(boot.pass(5_000).refill.skipped, []);
});

test("rule A18: a skipped replica is stored at once, although an earlier write is not durable yet", () => {
  const boot = refilled().disconnect("b");
  boot.refill.onRowReplaced(boot.now, 0);
  boot.up.delete("a");
  boot.refill.onRowReplaced(boot.now, 0);
  assert.deepEqual(boot.restart().refill.skipped, ["b", "a"]);
});

test("refill: a node that has lost rows skips a member that is being replaced, until its removal", () => {
  assert.deepEqual(refilled().adopt(replacingB()).refill.skipped, []);
  const partial = new Boot().respond("a", [1]).respond("b", []);
  assert.deepEqual(partial.adopt(replacingB()).refill.skipped, ["b"]);
  const damaged = refilled().adopt(replacingB());
  damaged.refill.onRowReplaced(damaged.now, 0);
  assert.deepEqual(damaged.refill.skipped, ["c", "b"]);
  const [other, third] = [
    ["a", "b", "c"],
    ["a", "c", "d"],
  ];
  assert.deepEqual(new Boot({ layout: replacingB(other, third) }).refill.skipped, []);
  for (const layout of [replacingB(), replacingB(other), replacingB(OWNERS, third)]) {
    const boot = new Boot({ layout }).connect("b");
    boot.verifiedAt.set("b", Infinity);
    assert.deepEqual(boot.pass(6_000).refill.skipped, ["b"]);
  }
});

test("rule A19: only a majority of new nodes, or the operator, ends the wait after half a second", () => {
  const isNew = { isNewCluster: true };
  const boot = new Boot().respond("a", [], isNew);
  assert.deepEqual(boot.pass(499).incomplete, ALL);
  assert.deepEqual([boot.pass(1).incomplete, boot.refill.skipped], [[], []]);
  const result = { without: ["b"], isNewCluster: true, isEmpty: false, hasLogs: false };
  assert.deepEqual(boot.results.slice(-2), [result, { ...result, isEmpty: true }]);
  const withMembers = (...more: string[]): Boot =>
    new Boot({ layout: layoutOf(1, OWNERS, [...OWNERS, ...more]) }).respond("a", [], isNew);
  const waiting = {
    "a peer is not new": new Boot().respond("a", []),
    "one of two peers is not new": withMembers("x").respond("x", []),
    "only half of the nodes respond": withMembers("x"),
    "it has met all members": new Boot().connect("b").disconnect("b").respond("a", [], isNew),
    "its disk is restored": refilled().restart({ actor: 2 }).respond("a", [], isNew),
    "it is alone": new Boot(),
    "the replica is up": new Boot({ isTrusted: true }).connect("b"),
  };
  for (const [reason, each] of Object.entries(waiting)) {
    assert.deepEqual(each.pass(2_000).incomplete, ALL, reason);
  }
  assert.deepEqual(new Boot({ isTrusted: true }).pass(500).incomplete, []);
});

test("refill: the result is empty only if neither this node nor any replica can have had rows", () => {
  const isEmpty = ({ results }: Boot): boolean => results.some((result) => result.isEmpty);
  assert.equal(isEmpty(refilled()), true);
  assert.equal(isEmpty(new Boot().respond("a", [1]).respond("b", []).transfer(1)), false);
  assert.equal(isEmpty(refilled().restart({ actor: 2 }).respond("a", []).respond("b", [])), false);
  assert.equal(isEmpty(new Boot().respond("a", []).pass(LONG_MS)), false);
});

test("refill: an inventory names the requester's partitions that have rows or are complete", () => {
  const boot = new Boot({ layout: layoutOf(1, OWNERS, [...OWNERS, "x"]) });
  const rows = [0, 15].map((partition) => ({ partition, key: KEY, row: Uint8Array.of(0) }));
  boot.engine.write(rows, 0);
  const header = { kind: "refill-response", id: 3, epoch: 1, hasLogs: false, partitions: [0, 15] };
  assert.deepEqual(boot.inventory(), { ...header, isNewCluster: true, complete: [] });
  boot.respond("a", [0]).respond("b", []).connect("x");
  assert.deepEqual(boot.inventory(), { ...header, isNewCluster: false, complete: ALL.slice(1) });
  assert.deepEqual([boot.inventory("x").partitions, boot.inventory("x").complete], [[], []]);
});

test("refill: a repetition asks all replicas again, and does not count as a loss of rows", () => {
  const boot = refilled().disconnect("b");
  boot.asked();
  boot.refill.repeat(boot.now, 9);
  assert.deepEqual([boot.pass(LONG_MS).incomplete, boot.inventory().complete], [[9], ALL]);
  assert.equal(boot.asked()[0], "a");
  boot.respond("a", [9], { complete: [] }).transfer(9);
  assert.deepEqual([boot.incomplete, boot.refill.skipped, boot.lostCount], [[], [], 0]);
  assert.deepEqual(boot.results.at(-1)?.without, ["b"]);
  const incomplete = new Boot();
  incomplete.refill.repeat(incomplete.now, 9);
  assert.deepEqual(incomplete.inventory().complete, []);
});

test("refill: partitions without a complete replica are reported as lost, given a proof", () => {
  const none = { complete: [] };
  const unproven = new Boot().respond("a", [], none).respond("b", [], { complete: [0] });
  assert.equal(unproven.lostCount, 0);
  unproven.refill.onRestartSeen(unproven.now);
  assert.equal(unproven.lostCount, PARTITIONS - 1);
  const inTurn = new Boot().respond("a", [], { complete: [3] }).disconnect("a");
  assert.equal(inTurn.respond("a", [], none).respond("b", [], none).lostCount, 1);
  const counts = [[SELF], ["a"], OWNERS].map((owners) => {
    const boot = Object.assign(new Boot({ layout: layoutOf(1, owners) }), { isBehind: true });
    boot.refill.onRestartSeen(boot.now);
    assert.equal(boot.lostCount, 0);
    boot.isBehind = false;
    boot.refill.onRestartSeen(boot.now);
    return boot.lostCount;
  });
  assert.deepEqual(counts, [PARTITIONS, 0, 0]);
  const withRow = new Boot({ layout: layoutOf(1, [SELF]) });
  const sameDisk = withRow.restart();
  sameDisk.refill.onRestartSeen(sameDisk.now);
  withRow.engine.write([{ partition: 0, key: KEY, row: Uint8Array.of(0) }], 0);
  const restored = withRow.restart({ actor: 2 });
  restored.refill.onRestartSeen(restored.now);
  assert.deepEqual([sameDisk.lostCount, restored.lostCount], [0, 0]);
  const reported = [new Boot().connect("a"), refilled().restart().connect("a")].map((boot) =>
    boot.connect("a", 2).sent.some(([, { kind }]) => kind === "restart-seen"),
  );
  assert.deepEqual(reported, [false, true]);
});
