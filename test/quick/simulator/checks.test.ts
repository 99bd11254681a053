import assert from "node:assert/strict";
import { test } from "node:test";
import { parseSipKey } from "#src/core/base/hashes/siphash.ts";
import { utf8Encode } from "#src/core/base/utf8.ts";
import {
  type CausalContext,
  EMPTY_CONTEXT,
  createEntry,
} from "#src/core/model/causality/context.ts";
import { encodeRecord } from "#src/core/model/causality/record-codec.ts";
import {
  type Dot,
  type CausalRecord,
  deleteDelta,
  EMPTY_RECORD,
  EXPIRING,
  putDelta,
} from "#src/core/model/causality/record.ts";
import { expiringPayload, registerPayload } from "#src/core/model/causality/register.ts";
import type { PartitionHolders } from "#src/core/model/ring/changes/layout-change.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { Layout } from "#src/core/model/ring/layout.ts";
import { type NodeId, nodeId } from "#src/core/model/node-id.ts";
import type { CoreEvent } from "#src/core/node/events.ts";
import { DEFAULT_CONFIG, type NodeConfig } from "#src/core/protocol/config.ts";
import * as messages from "#src/core/protocol/messages.ts";
import { encodeHintRow } from "#src/core/dynamo/handoff/hint-row.ts";
import { encodeRow } from "#src/core/storage/row.ts";
import { unavailable } from "#src/core/retry/call-outcome.ts";
import { type RowEntry, type RowRead, DAMAGED } from "#src/core/storage/engine.ts";
import type { Checker, CheckerFactory, Phase, RunView } from "#src/sim/cluster/checker.ts";
import type { HistoryEntry, RequestAttempt } from "#src/sim/cluster/history.ts";
import type { Observer } from "#src/sim/cluster/observer.ts";
import { ackDurability } from "../../support/simulator/checks/storage/ack-durability.ts";
import { requestBounds } from "../../support/simulator/checks/traffic/request-bounds.ts";
import { replayedValues } from "../../support/simulator/checks/replayed-values.ts";
import { convergence } from "../../support/simulator/checks/storage/convergence.ts";
import { dotUniqueness } from "../../support/simulator/checks/storage/dot-uniqueness.ts";
import { expiry } from "../../support/simulator/checks/expiry.ts";
import { retryBudgets } from "../../support/simulator/checks/traffic/retry-budgets.ts";
import { recordGrowth } from "../../support/simulator/checks/storage/record-growth.ts";
import { phantomValues } from "../../support/simulator/checks/phantom-values.ts";
import { requestLeaks } from "../../support/simulator/checks/traffic/request-leaks.ts";
import { lostWrites } from "../../support/simulator/checks/lost-writes.ts";
import { fencing } from "../../support/simulator/checks/commands/fencing.ts";
import { placement } from "../../support/simulator/checks/storage/placement.ts";
import { regularReads } from "../../support/simulator/checks/regular-reads.ts";
import { resurrection } from "../../support/simulator/checks/resurrection.ts";
import { sessions } from "../../support/simulator/checks/sessions.ts";
import { recordOf } from "../../support/simulator/checks/storage/stored-records.ts";

const KEY = keyOf("b", "k");
/** A placeholder. Checkers read the result of an operation from its history entry. */
const UNUSED = unavailable("unused outcome");
const OTHER = keyOf("b", "other");
const [A, B, C, D] = ["a", "b", "c", "d"].map(nodeId) as [NodeId, NodeId, NodeId, NodeId];
const ACTORS = new Map([
  [A, { high: 1, low: 1 }],
  [B, { high: 2, low: 2 }],
  [C, { high: 3, low: 3 }],
]);

/** The replicas of every partition are a, b and c. */
const LAYOUT = new Layout({
  epoch: 1,
  clusterId: "scripted",
  strategy: "by-hand",
  replicas: 3,
  partitionCount: 16,
  nodes: [A, B, C, D].map((id) => ({ id, address: "", weight: 1, zone: "" })),
  ownerIndexes: Uint16Array.from(Array.from({ length: 16 }, () => [0, 1, 2]).flat()),
});

const noLoss = (_run: ScriptedRun): void => {};

/** A run scripted by a test, which sets the rows on each node and the responses to clients. */
class ScriptedRun implements RunView {
  now = 0;
  phase: Phase = "done";
  readonly history: HistoryEntry[] = [];
  readonly commandRequests: readonly HistoryEntry[] = [];
  readonly receivedElements: RunView["receivedElements"] = new Map();
  readonly journalHistory: RunView["journalHistory"] = { feeds: [], archives: [] };
  readonly commandHistory: RunView["commandHistory"] = [];
  readonly nodes: readonly NodeId[] = [A, B, C, D];
  readonly members = this.nodes;
  readonly layout: Layout = LAYOUT;
  readonly config: NodeConfig = { ...DEFAULT_CONFIG, siblingsMax: 3 };
  readonly secret = parseSipKey(new Uint8Array(16));
  readonly keys: readonly Key[] = [KEY];
  readonly open: Map<NodeId, number> = new Map();
  readonly inFlight: Map<NodeId, number> = new Map();
  readonly #rows: Map<NodeId, Map<Key, RowRead>> = new Map();
  readonly #checker: Checker;

  constructor(factory: CheckerFactory) {
    this.#checker = factory(this);
  }

  get hooks(): Observer {
    return this.#checker.observer ?? {};
  }

  regionOf(node: NodeId): string {
    return this.layout.regionOf(node);
  }

  isUp(): boolean {
    return true;
  }

  openSteps(): number {
    return 0;
  }

  openRequests(node: NodeId): number {
    return this.open.get(node) ?? 0;
  }

  requestsInFlight(node: NodeId): number {
    return this.inFlight.get(node) ?? 0;
  }

  replicas(): readonly NodeId[] {
    return [A, B, C];
  }

  holders(): PartitionHolders {
    return this.layout.holders(0);
  }

  contents(node: NodeId): readonly RowEntry[] {
    return [...(this.#rows.get(node) ?? [])].flatMap(([key, row]) =>
      row === undefined || row === DAMAGED ? [] : [{ key, row }],
    );
  }

  row(node: NodeId, key: Key): RowRead {
    return this.#rows.get(node)?.get(key);
  }

  durableRow(node: NodeId, key: Key): RowRead {
    return this.row(node, key);
  }

  storedRow(): RowRead {
    return undefined;
  }

  durableStoredRow(): RowRead {
    return undefined;
  }

  layoutOf(): RunView["layout"] {
    return this.layout;
  }

  wallMs(): number {
    return 0;
  }

  clocks(): ReturnType<RunView["clocks"]> {
    return { confirmedMs: 0, highestMs: 0 };
  }

  latestWallMs(): number {
    return 0;
  }

  /** The hint row that each node stores. */
  readonly hints: Map<NodeId, RowRead> = new Map();

  hint(node: NodeId): RowRead {
    return this.hints.get(node);
  }

  durableHint(): RowRead {
    return undefined;
  }

  readonly storage = "model";

  storedIdentity(): undefined {
    return undefined;
  }

  readonly eventCounts: Map<CoreEvent["kind"], number> = new Map();

  eventCount(kind: CoreEvent["kind"]): number {
    return this.eventCounts.get(kind) ?? 0;
  }

  faultCount(): number {
    return 0;
  }

  /** Returns the violations and the number of checks performed. */
  findings(): { violations: readonly string[]; checked: number } {
    const violations = this.#checker.finish(this);
    return { violations, checked: this.#checker.checked };
  }

  store(nodes: readonly NodeId[], record: CausalRecord): void {
    for (const node of nodes) this.persist(node, encodeRow(0, record));
  }

  loseData(node: NodeId, row: RowRead): void {
    this.#rows.set(node, new Map([[KEY, row]]));
  }

  persist(node: NodeId, row: Uint8Array): void {
    this.loseData(node, row);
    this.hooks.onPersist?.(node, [{ partition: 0, key: KEY, row }], 1, this.now);
  }

  /**
   * Applies a put, or a delete if there is no dot, at the coordinator and sends the delta to `to`.
   */
  coordinate(at: NodeId, to: readonly NodeId[], covered: CausalContext, dot?: Dot): CausalRecord {
    const delta = dot === undefined ? deleteDelta(covered) : putDelta(covered, dot);
    if (dot !== undefined) {
      const { high, low, epoch, n } = dot;
      this.hooks.onEvent?.(at, { kind: "dot-minted", key: KEY, high, low, epoch, n }, this.now);
    }
    this.store([at], this.recordAt(at).join(delta));
    const message = messages.write(1, 1, 0, 100, KEY, encodeRecord(delta));
    for (const target of to) {
      this.hooks.onSend?.(at, target, message, this.now);
      this.store([target], this.recordAt(target).join(delta));
    }
    return delta;
  }

  begin(fields: Partial<HistoryEntry> & Pick<HistoryEntry, "operation">): HistoryEntry {
    this.now += 1;
    const entry: HistoryEntry = {
      client: "client-1",
      sequence: this.history.length,
      node: A,
      attempts: [{ node: A, at: this.now, failure: undefined }],
      key: KEY,
      bucket: "strict",
      r: "quorum",
      w: "quorum",
      session: false,
      ttlMs: 0,
      value: undefined,
      inputContext: undefined,
      invokedAt: this.now,
      completedAt: undefined,
      status: "open",
      code: undefined,
      returned: undefined,
      context: undefined,
      receipt: undefined,
      ...fields,
    };
    this.history.push(entry);
    this.hooks.onInvoke?.(entry, this.now);
    return entry;
  }

  end(entry: HistoryEntry, answer: Partial<HistoryEntry>, stored = 0b011): void {
    this.now += 1;
    const receipt = {
      coordinator: A,
      epoch: 1,
      needed: 2,
      answered: 3,
      stored,
      hinted: 0,
      siblings: 1,
    };
    Object.assign(entry, { status: "ok", completedAt: this.now, receipt }, answer);
    this.hooks.onReply?.(entry, UNUSED, this.now);
  }

  recordAt(node: NodeId): CausalRecord {
    return recordOf(this.row(node, KEY)) ?? EMPTY_RECORD;
  }

  /** Performs a successful put that is coordinated by `at` and stored by `at` and `to`. */
  put(value: string, at: NodeId, to: readonly NodeId[], covered: CausalContext, n: number): Dot {
    const entry = this.begin({ operation: "put", value, node: at });
    const dot = dotOf(at, n, value);
    this.end(entry, { context: this.coordinate(at, to, covered, dot).context }, 0);
    return dot;
  }

  delete(at: NodeId, to: readonly NodeId[], covered: CausalContext): void {
    const entry = this.begin({ operation: "delete", node: at });
    this.end(entry, { context: this.coordinate(at, to, covered).context }, 0);
  }

  get(record: CausalRecord, returned: readonly string[], stored = 0b011): void {
    const entry = this.begin({ operation: "get" });
    this.end(entry, { context: record.context, returned }, stored);
  }
}

function dotOf(node: NodeId, n: number, value: string, epoch = 1): Dot {
  const payload = registerPayload({ ms: n, tick: 0 }, utf8Encode(value));
  return { ...ACTORS.get(node)!, epoch, n, kind: 1, path: "", payload };
}

function seen(node: NodeId, n: number): CausalContext {
  return [createEntry({ ...ACTORS.get(node)!, epoch: 1 }, n)];
}

function passes(run: ScriptedRun, checked: number): void {
  const found = run.findings();
  assert.deepEqual(found.violations, []);
  assert.equal(found.checked, checked);
}

function fails(run: ScriptedRun, pattern: RegExp): void {
  const { violations } = run.findings();
  assert.equal(violations.length, 1, violations.join("\n"));
  assert.match(violations[0]!, pattern);
}

test("lost-writes: accepts a missing put that a later put replaced", () => {
  const run = new ScriptedRun(lostWrites);
  run.put("one", A, [B, C], EMPTY_CONTEXT, 1);
  run.put("two", A, [B, C], seen(A, 1), 2);
  passes(run, 2);
});

test("lost-writes: reports a put that no replica stores and no write replaced", () => {
  const run = new ScriptedRun(lostWrites);
  run.put("one", A, [B, C], EMPTY_CONTEXT, 1);
  for (const node of [A, B, C]) run.loseData(node, undefined);
  fails(
    run,
    /put 0 of one was acknowledged to client-1 as .*#1 and is missing, but no write that observed it/,
  );
});

test("lost-writes: a write that covers a dot does not excuse losing a second value with that dot", () => {
  const run = new ScriptedRun(lostWrites);
  run.put("one", A, [B, C], EMPTY_CONTEXT, 1);
  run.put("two", A, [B, C], seen(A, 1), 2);
  run.put("again", A, [B], EMPTY_CONTEXT, 1);
  fails(run, /put 2 of again was acknowledged to client-1 as .*#1/);
});

test("lost-writes: reports a put that was never stored because its coordinator reused a dot", () => {
  const run = new ScriptedRun(lostWrites);
  run.put("one", A, [B, C], EMPTY_CONTEXT, 1);
  run.put("two", A, [B, C], seen(A, 1), 2);
  run.put("again", A, [], EMPTY_CONTEXT, 1);
  fails(run, /put 2 of again was acknowledged to client-1 but never stored/);
});

test("expiry: uses the later expiry of a retried put, even if no disk stores it", () => {
  const run = new ScriptedRun(expiry);
  const until = (n: number, end: number): Dot => {
    const payload = expiringPayload({ ms: n, tick: 0 }, end, utf8Encode("one"));
    return { ...dotOf(A, n, ""), kind: EXPIRING, payload };
  };
  const isShown = (): void => {
    const entry = run.begin({ operation: "get" });
    run.end(entry, { context: EMPTY_CONTEXT, returned: ["one"] });
  };
  const delta = encodeRecord(putDelta(EMPTY_CONTEXT, until(2, 1)));
  run.store([A], putDelta(EMPTY_CONTEXT, until(1, 0)));
  isShown();
  assert.equal(run.findings().violations.length, 1);
  run.hooks.onSend?.(A, B, messages.write(1, 1, 0, 100, KEY, delta), run.now);
  isShown();
  assert.deepEqual(run.findings(), {
    violations: run.findings().violations.slice(0, 1),
    checked: 2,
  });
});

test("lost-writes: tracks a put that its coordinator stores only as a hint before sending it", () => {
  const run = new ScriptedRun(lostWrites);
  const entry = run.begin({ operation: "put", value: "one" });
  const dot = dotOf(A, 1, "one");
  const delta = putDelta(EMPTY_CONTEXT, dot);
  const { high, low, epoch, n } = dot;
  run.hooks.onEvent?.(A, { kind: "dot-minted", key: KEY, high, low, epoch, n }, run.now);
  run.hints.set(A, encodeHintRow({ targets: [B], record: encodeRecord(delta) }));
  run.hooks.onSend?.(A, B, messages.write(1, 1, 0, 100, KEY, encodeRecord(delta)), run.now);
  run.store([B, C], delta);
  run.end(entry, { context: delta.context });
  passes(run, 1);
});

test("lost-writes: reports a value that a coordinator replaces beyond the client's context", () => {
  const run = new ScriptedRun(lostWrites);
  run.put("one", A, [B, C], EMPTY_CONTEXT, 1);
  const entry = run.begin({ operation: "put", value: "two", node: B, inputContext: EMPTY_CONTEXT });
  const delta = run.coordinate(B, [A, C], seen(A, 1), dotOf(B, 1, "two"));
  run.end(entry, { context: delta.context });
  fails(run, /put 0 of one/);
});

test("lost-writes: a failed put cannot replace a value, but a put with an unknown outcome can", () => {
  for (const status of ["fail", "info"] as const) {
    const run = new ScriptedRun(lostWrites);
    run.put("one", A, [B, C], EMPTY_CONTEXT, 1);
    const entry = run.begin({ operation: "put", value: "two", node: B });
    run.coordinate(B, [A, C], seen(A, 1), dotOf(B, 1, "two"));
    run.end(entry, { status });
    assert.equal(run.findings().violations.length, status === "fail" ? 2 : 0);
  }
});

test("lost-writes: tracks a put that reached no peer through its coordinator's row", () => {
  const run = new ScriptedRun(lostWrites);
  run.put("one", A, [B, C], EMPTY_CONTEXT, 1);
  const entry = run.begin({ operation: "put", value: "two", node: B });
  run.coordinate(B, [], seen(A, 1), dotOf(B, 1, "two"));
  run.end(entry, { status: "info" });
  run.store([A, C], run.recordAt(B));
  passes(run, 1);
});

test("lost-writes: tracks a delete that reached no peer through its coordinator's row", () => {
  const run = new ScriptedRun(lostWrites);
  run.put("one", A, [B, C], EMPTY_CONTEXT, 1);
  const entry = run.begin({ operation: "delete", node: B });
  run.coordinate(B, [], seen(A, 1));
  run.end(entry, { status: "info" });
  run.store([A, C], run.recordAt(B));
  passes(run, 1);
});

test("lost-writes: tracks a delete whose coordinator also stores a hint for the recipient", () => {
  const run = new ScriptedRun(lostWrites);
  run.put("one", A, [B, C], EMPTY_CONTEXT, 1);
  const priorValues = run.begin({ operation: "put", value: "two", node: B, bucket: "siblings" });
  const two = run.coordinate(B, [A, C], EMPTY_CONTEXT, dotOf(B, 1, "two"));
  run.end(priorValues, { context: two.context });
  const entry = run.begin({ operation: "delete", node: A });
  const stored = encodeRecord(run.recordAt(A).join(deleteDelta(seen(A, 1))));
  run.hints.set(A, encodeHintRow({ targets: [B], record: stored }));
  run.coordinate(A, [B], seen(A, 1));
  run.end(entry, { status: "info" });
  run.store([C], run.recordAt(A));
  passes(run, 2);
});

test("lost-writes: reports a value that reappears after an acknowledged delete", () => {
  const run = new ScriptedRun(lostWrites);
  run.put("one", A, [B, C], EMPTY_CONTEXT, 1);
  const before = run.recordAt(A);
  run.delete(A, [B], seen(A, 1));
  run.loseData(A, undefined);
  run.loseData(B, undefined);
  run.store([A, B, C], before);
  fails(run, /one as .* is stored, though delete 1 replaced it/);
});

test("lost-writes: excuses a lost put only if no surviving replica stored it", () => {
  for (const others of [[], [B]]) {
    const run = new ScriptedRun(lostWrites);
    run.put("one", A, others, EMPTY_CONTEXT, 1);
    run.loseData(A, undefined);
    run.hooks.onRestart?.(A, "lost", run.now);
    run.loseData(B, undefined);
    assert.equal(run.findings().violations.length, others.length);
  }
});

test("lost-writes: reports a stored value that no client wrote", () => {
  const run = new ScriptedRun(lostWrites);
  run.store([A, B, C], putDelta(EMPTY_CONTEXT, dotOf(A, 1, "made up")));
  fails(run, /made up as .* is stored, but no successful put wrote it/);
});

test("lost-writes: a damaged row excuses the loss of its only copy, but not of another key", () => {
  for (const [damaged, violations] of [
    [KEY, 0],
    [OTHER, 1],
  ] as const) {
    const run = new ScriptedRun(lostWrites);
    run.put("one", A, [], EMPTY_CONTEXT, 1);
    run.loseData(A, DAMAGED);
    run.hooks.onFault?.("row-damaged", A, damaged, run.now);
    assert.equal(run.findings().violations.length, violations, damaged);
  }
});

test("phantom-values: reports a read of an unwritten, failed or duplicated value", () => {
  const run = new ScriptedRun(phantomValues);
  run.put("one", A, [B, C], EMPTY_CONTEXT, 1);
  run.get(run.recordAt(A), ["one"]);
  passes(run, 4);

  const phantom = new ScriptedRun(phantomValues);
  phantom.get(EMPTY_RECORD, ["made up"]);
  fails(phantom, /get 0 returned made up, which no client put/);

  const rejected = new ScriptedRun(phantomValues);
  const entry = rejected.begin({ operation: "put", value: "one" });
  rejected.end(entry, { status: "fail", code: "QUORUM_NOT_MET" });
  rejected.get(EMPTY_RECORD, ["one"]);
  fails(rejected, /whose put failed with QUORUM_NOT_MET/);

  const twice = new ScriptedRun(phantomValues);
  twice.put("one", A, [B, C], EMPTY_CONTEXT, 1);
  twice.get(twice.recordAt(A), ["one", "one"]);
  fails(twice, /returned a value twice/);
});

test("resurrection: reports a removed dot that reappears on a node, unless the node crashed", () => {
  const run = new ScriptedRun(resurrection);
  run.put("one", A, [B, C], EMPTY_CONTEXT, 1);
  const before = run.recordAt(C);
  run.delete(A, [B, C], seen(A, 1));
  run.store([C], before);
  fails(run, /one was removed at c and is live there again/);

  const crashed = new ScriptedRun(resurrection);
  crashed.put("one", A, [B, C], EMPTY_CONTEXT, 1);
  crashed.delete(A, [B, C], seen(A, 1));
  crashed.loseData(C, undefined);
  crashed.hooks.onCrash?.(C, crashed.now);
  crashed.store([C], before);
  passes(crashed, 3);
});

test("resurrection: reports a record whose context shrinks", () => {
  const run = new ScriptedRun(resurrection);
  run.put("one", A, [B, C], EMPTY_CONTEXT, 1);
  run.store([C], EMPTY_RECORD);
  fails(run, /c stored a record whose context does not cover/);
});

test("resurrection: reports a value that is read after enough replicas showed it as removed", () => {
  for (const [stored, violations] of [
    [0b011, 1],
    [0b001, 0],
  ] as const) {
    const run = new ScriptedRun(resurrection);
    run.put("one", A, [B, C], EMPTY_CONTEXT, 1);
    const before = run.recordAt(C);
    run.delete(A, [B, C], seen(A, 1));
    run.get(run.recordAt(A), [], stored);
    run.get(before, ["one"]);
    assert.equal(run.findings().violations.length, violations);
  }
});

test("resurrection: reports a value in the final state that a read showed as removed", () => {
  const run = new ScriptedRun(resurrection);
  run.put("one", A, [B, C], EMPTY_CONTEXT, 1);
  run.get(deleteDelta(seen(A, 1)), []);
  fails(run, /one is stored at the end, though get 1 showed it as removed/);
});

test("dot-uniqueness: requires one value per dot and one dot per attempt", () => {
  const run = new ScriptedRun(dotUniqueness);
  run.put("one", A, [B], EMPTY_CONTEXT, 1);
  run.put("two", A, [B], seen(A, 1), 2);
  assert.deepEqual(run.findings().violations, []);

  const reused = new ScriptedRun(dotUniqueness);
  reused.put("one", A, [B], EMPTY_CONTEXT, 1);
  reused.put("two", A, [B], EMPTY_CONTEXT, 1);
  const { violations } = reused.findings();
  assert.match(violations[0]!, /a minted .*#1, which a had already minted/);
  assert.match(violations[1]!, /identifies both one of b\/k and two of b\/k/);

  const retries = new ScriptedRun(dotUniqueness);
  retries.put("one", A, [B], EMPTY_CONTEXT, 1);
  retries.coordinate(B, [A], EMPTY_CONTEXT, dotOf(B, 1, "one"));
  fails(retries, /one was put once but has dots \S+ and \S+/);
});

test("convergence: requires replicas to hold the same context, dots and bytes", () => {
  const one = putDelta(EMPTY_CONTEXT, dotOf(A, 1, "one"));
  const run = new ScriptedRun(convergence);
  run.store([A, B, C], one);
  passes(run, 2);

  const behind = new ScriptedRun(convergence);
  behind.store([A, B], one);
  fails(behind, /row at c has a different context/);

  const stored = new ScriptedRun(convergence);
  stored.store([A, B], one);
  stored.store([C], deleteDelta(one.context));
  fails(stored, /row at c has the same context but holds , not one/);

  const bytes = new ScriptedRun(convergence);
  bytes.store([A, B], one);
  bytes.store([C], putDelta(EMPTY_CONTEXT, dotOf(A, 1, "uno")));
  fails(bytes, /row at c has different bytes for one/);

  const damaged = new ScriptedRun(convergence);
  damaged.store([A, B], one);
  damaged.loseData(C, DAMAGED);
  fails(damaged, /row at c is still damaged/);
});

test("ack-durability: requires W holders for an acknowledged write and an accurate receipt", () => {
  const run = new ScriptedRun(ackDurability);
  run.put("one", A, [B], EMPTY_CONTEXT, 1);
  passes(run, 1);

  const early = new ScriptedRun(ackDurability);
  early.put("one", A, [], EMPTY_CONTEXT, 1);
  fails(early, /put 0 needed 2 nodes, but only 1 hold it/);

  const overclaiming = new ScriptedRun(ackDurability);
  const entry = overclaiming.begin({ operation: "put", value: "one" });
  const delta = overclaiming.coordinate(A, [B], EMPTY_CONTEXT, dotOf(A, 1, "one"));
  overclaiming.end(entry, { context: delta.context }, 0b111);
  fails(overclaiming, /its receipt names c, which does not hold it/);

  const lost = new ScriptedRun(ackDurability);
  const invokedCount = lost.begin({ operation: "put", value: "one" });
  lost.hooks.onFault?.("row-damaged", B, KEY, lost.now);
  lost.end(invokedCount, { context: seen(A, 1) });
  passes(lost, 0);
});

test("sessions: requires a read to cover the client's earlier writes and reads", () => {
  const run = new ScriptedRun(sessions);
  run.put("one", A, [B], EMPTY_CONTEXT, 1);
  run.get(run.recordAt(A), ["one"]);
  run.get(run.recordAt(A), ["one"]);
  passes(run, 3);

  const unread = new ScriptedRun(sessions);
  unread.put("one", A, [B], EMPTY_CONTEXT, 1);
  unread.get(EMPTY_RECORD, []);
  fails(unread, /get 1 of client-1 at a misses the client's own write/);

  const back = new ScriptedRun(sessions);
  back.get(putDelta(EMPTY_CONTEXT, dotOf(A, 1, "one")), ["one"]);
  back.get(EMPTY_RECORD, []);
  fails(back, /misses the result of the client's earlier read/);
});

test("sessions: a read backed by one replica does not constrain later reads", () => {
  const run = new ScriptedRun(sessions);
  run.get(putDelta(EMPTY_CONTEXT, dotOf(A, 1, "one")), ["one"], 0b001);
  run.get(EMPTY_RECORD, []);
  passes(run, 0);
});

test("sessions: requires a session read to cover every earlier session read", () => {
  const record = putDelta(EMPTY_CONTEXT, dotOf(A, 1, "one"));
  const emit = (
    second: Partial<HistoryEntry>,
    found: CausalRecord,
    between = noLoss,
  ): ScriptedRun => {
    const run = new ScriptedRun(sessions);
    const first = run.begin({ operation: "get", session: true });
    run.end(first, { context: record.context, returned: ["one"] }, 0b001);
    between(run);
    const entry = run.begin({ operation: "get", client: "client-2", session: true, ...second });
    run.end(entry, { context: found.context, returned: [] });
    return run;
  };
  fails(
    emit({}, EMPTY_RECORD),
    /get 1 of client-2 at a misses the result of an earlier session read/,
  );
  passes(emit({}, record), 1);
  passes(emit({ session: false }, EMPTY_RECORD), 0);
  passes(
    emit({}, EMPTY_RECORD, (run) => run.hooks.onCrash?.(B, run.now)),
    0,
  );
});

test("sessions: concurrent session reads do not constrain each other", () => {
  const run = new ScriptedRun(sessions);
  const first = run.begin({ operation: "get", session: true });
  const second = run.begin({ operation: "get", client: "client-2", session: true });
  run.end(first, { context: seen(A, 1), returned: ["one"] });
  run.end(second, { context: EMPTY_CONTEXT, returned: [] });
  passes(run, 0);
});

test("regular-reads: treats a session read as a majority read at any level", () => {
  const run = new ScriptedRun(regularReads);
  run.put("one", A, [B], EMPTY_CONTEXT, 1);
  const stale = run.begin({ operation: "get", r: "one", session: true });
  run.end(stale, { context: EMPTY_CONTEXT, returned: [] });
  fails(run, /misses a write that was acknowledged/);
});

test("regular-reads: requires a read to cover every write acknowledged before it started", () => {
  const run = new ScriptedRun(regularReads);
  run.put("one", A, [B], EMPTY_CONTEXT, 1);
  const stale = run.begin({ operation: "get", client: "client-2" });
  run.end(stale, { context: EMPTY_CONTEXT, returned: [] });
  fails(run, /get 1 at a with r quorum misses a write that was acknowledged/);
});

test("regular-reads: exempts a read that started earlier, has a small R, or follows two disk losses", () => {
  const early = new ScriptedRun(regularReads);
  const read = early.begin({ operation: "get" });
  early.put("one", A, [B], EMPTY_CONTEXT, 1);
  early.end(read, { context: EMPTY_CONTEXT, returned: [] });
  passes(early, 0);

  const few = new ScriptedRun(regularReads);
  few.put("one", A, [B], EMPTY_CONTEXT, 1);
  const one = few.begin({ operation: "get", r: "one" });
  few.end(one, { context: EMPTY_CONTEXT, returned: [] });
  passes(few, 0);

  const lost = new ScriptedRun(regularReads);
  lost.put("one", A, [B], EMPTY_CONTEXT, 1);
  lost.hooks.onRestart?.(B, "lost", lost.now);
  lost.hooks.onRestart?.(A, "lost", lost.now);
  lost.get(EMPTY_RECORD, []);
  passes(lost, 0);
});

test("regular-reads: one lost disk excuses a read only if its refill skipped a replica", () => {
  for (const without of [[], [A]]) {
    const run = new ScriptedRun(regularReads);
    run.put("one", A, [B], EMPTY_CONTEXT, 1);
    run.hooks.onRestart?.(B, "lost", run.now);
    const partitions = Array.from({ length: 256 }, (_, partition) => partition);
    run.hooks.onEvent?.(B, { kind: "partitions-refilled", partitions, without }, run.now);
    run.get(EMPTY_RECORD, []);
    assert.equal(run.findings().violations.length, 1 - without.length);
  }
});

test("regular-reads: a damaged row on a replica excuses only writes to its own key", () => {
  for (const [damaged, node, violations] of [
    [KEY, B, 0],
    [OTHER, B, 1],
    [KEY, D, 1],
  ] as const) {
    const run = new ScriptedRun(regularReads);
    run.put("one", A, [B], EMPTY_CONTEXT, 1);
    run.hooks.onFault?.("row-damaged", node, damaged, run.now);
    run.get(EMPTY_RECORD, []);
    assert.equal(run.findings().violations.length, violations, `${damaged} at ${node}`);
  }
});

test("placement: reports a key that is stored on a non-replica", () => {
  const run = new ScriptedRun(placement);
  run.store([A, B, C], putDelta(EMPTY_CONTEXT, dotOf(A, 1, "one")));
  passes(run, 3);

  const misplaced = new ScriptedRun(placement);
  misplaced.store([D], putDelta(EMPTY_CONTEXT, dotOf(A, 1, "one")));
  fails(misplaced, /stored at d, but its replicas are a, b, c/);
});

/** Puts `one` with an unknown outcome, reads and deletes it, then stores it again by a retry. */
function putTwice(run: ScriptedRun, fields: Partial<HistoryEntry>): void {
  const put = run.begin({ operation: "put", value: "one", ...fields });
  run.coordinate(A, [B, C], EMPTY_CONTEXT, dotOf(A, 1, "one"));
  run.get(run.recordAt(A), ["one"]);
  put.attempts[0]!.failure = "OUTCOME_UNKNOWN";
  run.delete(A, [B, C], seen(A, 1));
  (put.attempts as RequestAttempt[]).push({ node: A, at: run.now, failure: undefined });
  run.now += 1;
  const again = run.coordinate(A, [B, C], EMPTY_CONTEXT, dotOf(A, 2, "one"));
  run.end(put, { context: again.context });
  run.get(run.recordAt(A), ["one"]);
}

test("replayed-values: reports a replayed put of any kind", () => {
  for (const fields of [
    { inputContext: EMPTY_CONTEXT },
    { bucket: "siblings" },
    { bucket: "strict" },
  ] as const) {
    const run = new ScriptedRun(replayedValues);
    putTwice(run, fields);
    const { violations } = run.findings();
    assert.equal(violations.length, 2);
    assert.match(violations[0]!, /get 3 returned one, which write 2 had replaced on 2 replicas/);
    assert.match(violations[1]!, /one is stored at the end, though write 2 had replaced it/);
  }
});

test("replayed-values: ignores a replacement that was lost or not acknowledged", () => {
  const afterLoss = new ScriptedRun(replayedValues);
  afterLoss.put("one", A, [B, C], EMPTY_CONTEXT, 1);
  const record = afterLoss.recordAt(A);
  afterLoss.delete(A, [B], seen(A, 1));
  afterLoss.hooks.onRestart?.(A, "lost", afterLoss.now);
  afterLoss.now += 1;
  afterLoss.get(record, ["one"]);
  passes(afterLoss, 1);

  const unanswered = new ScriptedRun(replayedValues);
  unanswered.put("one", A, [B, C], EMPTY_CONTEXT, 1);
  const deletion = unanswered.begin({ operation: "delete" });
  unanswered.end(deletion, { status: "info", context: seen(A, 1) });
  unanswered.get(unanswered.recordAt(A), ["one"]);
  passes(unanswered, 0);
});

test("record-growth: reports a coordinator that exceeds the sibling limit", () => {
  const run = new ScriptedRun(recordGrowth);
  for (let n = 1; n <= 4; n++) run.coordinate(A, [], EMPTY_CONTEXT, dotOf(A, n, `value ${n}`));
  fails(run, /a put at a resulted in 4 siblings, but the limit is 3/);
});

test("record-growth: bounds a context by replicas, restarts, data losses and tombstone GC", () => {
  const context = [1, 2, 3, 4].map((epoch) => createEntry({ high: 1, low: 1, epoch }, 1));
  const run = new ScriptedRun(recordGrowth);
  run.store([B], deleteDelta(context));
  fails(run, /context at b has 4 entries, but replicas, restarts, losses and GC explain 3/);

  const crashed = new ScriptedRun(recordGrowth);
  crashed.hooks.onRestart?.(A, "unclean", crashed.now);
  crashed.store([B], deleteDelta(context));
  passes(crashed, 1);
});

test("record-growth: does not attribute the next row to a put that a full disk rejected", () => {
  const run = new ScriptedRun(recordGrowth);
  for (let n = 1; n <= 3; n++) run.coordinate(A, [], EMPTY_CONTEXT, dotOf(A, n, `value ${n}`));
  const { high, low } = ACTORS.get(A)!;
  run.hooks.onEvent?.(A, { kind: "dot-minted", key: KEY, high, low, epoch: 1, n: 4 }, run.now);
  run.hooks.onFault?.("write-rejected", A, KEY, run.now);
  run.coordinate(B, [A], EMPTY_CONTEXT, dotOf(B, 1, "beside"));
  assert.equal(run.recordAt(A).dots.length, 4);
  assert.deepEqual(run.findings().violations, []);
});

test("retry-budgets: allows retries for 10% of a client's requests plus a burst of 100", () => {
  for (const [retries, exceedsBudget] of [
    [110, false],
    [111, true],
  ] as const) {
    const run = new ScriptedRun(retryBudgets);
    for (let count = 0; count < 100; count++) {
      const lost: RequestAttempt[] = [{ node: A, at: 0, failure: "UNAVAILABLE" }];
      const last: RequestAttempt = { node: A, at: 1, failure: undefined };
      const again = count < retries % 100 ? lost : [];
      const attempts = [...lost, ...again, last];
      run.end(run.begin({ operation: "get", attempts }), { context: EMPTY_CONTEXT });
    }
    if (exceedsBudget) {
      fails(run, /client-1: 111 retries for 100 requests exceed the budget of 110/);
    } else passes(run, 110);
  }
});

test("retry-budgets: allows one extra retry per call after a connection loss", () => {
  for (const [retries, exceedsBudget] of [
    [1, false],
    [2, true],
  ] as const) {
    const run = new ScriptedRun(retryBudgets);
    for (let count = 0; count < 200; count++) {
      const lost: RequestAttempt = {
        node: A,
        at: 0,
        failure: "UNAVAILABLE",
        wasDisconnected: true,
      };
      const last: RequestAttempt = { node: A, at: 1, failure: undefined };
      const attempts = [...Array.from({ length: retries }, () => lost), last];
      run.end(run.begin({ operation: "get", attempts }), { context: EMPTY_CONTEXT });
    }
    if (exceedsBudget) {
      fails(run, /client-1: 200 retries for 200 requests exceed the budget of 120/);
    } else passes(run, 0);
  }
});

test("retry-budgets: allows hedges for 5% of reads plus a burst of 20 per boot", () => {
  const withHedges = (hedges: number): ScriptedRun => {
    const run = new ScriptedRun(retryBudgets);
    for (let count = 0; count < 100; count++) {
      run.end(run.begin({ operation: "get" }), { context: EMPTY_CONTEXT });
    }
    run.eventCounts.set("hedge-sent", hedges);
    return run;
  };
  passes(withHedges(85), 85);
  fails(withHedges(86), /86 hedges for 100 reads exceed the budget of 85/);
  const restarted = withHedges(86);
  restarted.hooks.onRestart?.(A, "unclean", restarted.now);
  passes(restarted, 86);
});

test("request-bounds: bounds requests in flight by inFlightMax and open requests by three times that", () => {
  const { inFlightMax } = DEFAULT_CONFIG;
  const request = messages.read(1, 1, 100, KEY, { high: 0, low: 0 });
  const run = new ScriptedRun(requestBounds);
  run.inFlight.set(A, inFlightMax);
  run.open.set(A, 3 * inFlightMax);
  run.open.set(B, 3 * inFlightMax + 1);
  run.hooks.onSend?.(A, B, request, run.now);
  passes(run, 1);
  run.hooks.onSend?.(B, A, request, run.now);
  fails(run, /b has 0 requests in flight and 12289 open, but the limits are 4096 and 12288/);
  const taken = new ScriptedRun(requestBounds);
  taken.inFlight.set(A, inFlightMax + 1);
  taken.hooks.onSend?.(A, B, request, taken.now);
  fails(taken, /a has 4097 requests in flight/);
});

test("leaks: reports requests that are still open at the end", () => {
  const run = new ScriptedRun(requestLeaks);
  run.put("one", A, [B], EMPTY_CONTEXT, 1);
  passes(run, 1);

  const waiting = new ScriptedRun(requestLeaks);
  waiting.open.set(B, 2);
  fails(waiting, /b still has 2 requests open/);

  const unanswered = new ScriptedRun(requestLeaks);
  unanswered.begin({ operation: "put", value: "one" });
  fails(unanswered, /put 0 of client-1 at a never completed/);
});

test("fencing: reports a connection to an older boot of a peer, unless the node restarted", () => {
  const run = new ScriptedRun(fencing);
  const connected = (generation: number): void =>
    run.hooks.onEvent?.(A, { kind: "peer-connected", peer: B, generation }, run.now);
  connected(3);
  connected(3);
  connected(5);
  assert.deepEqual(run.findings().violations, []);
  connected(4);
  assert.equal(run.findings().violations.length, 1);
  run.hooks.onRestart?.(A, "unclean", run.now);
  connected(4);
  assert.equal(run.findings().violations.length, 1);
});

test("fencing: reports a return to an older layout", () => {
  const run = new ScriptedRun(fencing);
  const adopts = (epoch: number): void =>
    run.hooks.onEvent?.(A, { kind: "layout-adopted", epoch }, run.now);
  const sendsHello = (layoutEpoch: number): void =>
    run.hooks.onReceive?.(A, B, messages.hello(1, layoutEpoch, 0), run.now);
  adopts(2);
  sendsHello(2);
  adopts(3);
  sendsHello(3);
  assert.deepEqual(run.findings().violations, []);
  adopts(3);
  sendsHello(2);
  assert.equal(run.findings().violations.length, 2);
});
