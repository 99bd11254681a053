/**
 * Every rule that judges a run of real processes finds a history that breaks it, and says nothing
 * about the same history without the bug.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { parseSipKey } from "#src/core/base/siphash.ts";
import { utf8Encode } from "#src/core/base/utf8.ts";
import {
  type CausalContext,
  EMPTY_CONTEXT,
  joinContexts,
} from "#src/core/model/causality/context.ts";
import {
  deleteDelta,
  EMPTY_RECORD,
  putDelta,
  REGISTER,
  CausalRecord,
} from "#src/core/model/causality/record.ts";
import { encodeRecord } from "#src/core/model/causality/record-codec.ts";
import { registerPayload } from "#src/core/model/causality/register.ts";
import type { OperationKind } from "#src/core/protocol/requests.ts";
import { keyOf } from "#src/core/model/ring/key.ts";
import { balancedPlacement } from "#src/core/model/ring/balanced-placement.ts";
import { Layout } from "#src/core/model/ring/layout.ts";
import { nodeId } from "#src/core/model/ring/node-id.ts";
import { planLayout } from "#src/core/model/ring/placement.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { FinalView } from "./final-view.ts";
import { type Crash, checkHistory } from "./check-history.ts";

const KEY = keyOf("overwrite", "k");
const OWNERS = ["a", "b", "c"].map(nodeId);
const ALL = 0b111;
const ACTOR = { high: 1, low: 1, epoch: 1 };

/** A history of one key that a test tells, one operation after the other, and its last rows. */
class HistoryBuilder {
  readonly history: HistoryEntry[] = [];
  readonly crashes: Crash[] = [];
  readonly rows: CausalRecord[] = OWNERS.map(() => EMPTY_RECORD);
  #at = 0;
  #dots = 0;

  /** Stored at these owners and answered; `replaces` is what it saw. */
  put(
    value: string,
    replaces: CausalContext,
    changes: Partial<HistoryEntry> = {},
    at = [0, 1, 2],
  ): CausalContext {
    const n = ++this.#dots;
    const payload = registerPayload({ ms: n, tick: 0 }, utf8Encode(value));
    const delta = putDelta(replaces, { ...ACTOR, n, kind: REGISTER, path: "", payload });
    for (const owner of at) this.rows[owner] = this.rows[owner]!.join(delta);
    this.#add("put", { value, context: delta.context, ...changes });
    return delta.context;
  }

  /** As if it had been deleted, and nobody asked for that. */
  forget(seen: CausalContext): void {
    const delta = deleteDelta(seen);
    for (const owner of this.rows.keys()) this.rows[owner] = this.rows[owner]!.join(delta);
  }

  delete(replaces: CausalContext, changes: Partial<HistoryEntry> = {}): void {
    this.forget(replaces);
    this.#add("delete", { context: replaces, ...changes });
  }

  get(
    returned: readonly string[],
    context: CausalContext,
    changes: Partial<HistoryEntry> = {},
  ): void {
    this.#add("get", { returned, context, ...changes });
  }

  crash(): void {
    this.crashes.push({ node: OWNERS[0]!, at: ++this.#at });
  }

  /** The rules that found something. */
  broken(): readonly string[] {
    const layout = planLayout(balancedPlacement, {
      epoch: 1,
      clusterId: "judged",
      replicas: OWNERS.length,
      partitionCount: 16,
      nodes: OWNERS.map((id) => ({ id, address: "", weight: 1, zone: "" })),
    });
    assert.ok(layout instanceof Layout);
    const view = new FinalView({
      now: this.#at,
      history: this.history,
      layout,
      secret: parseSipKey(new Uint8Array(16)),
      rows: new Map(
        OWNERS.map((owner, index) => [owner, new Map([[KEY, encodeRecord(this.rows[index]!)]])]),
      ),
      openRequests: new Map(),
    });
    const found = checkHistory(view, this.crashes).filter(({ problems }) => problems.length > 0);
    return found.map(({ rule }) => rule.split(":")[0]!);
  }

  #add(operation: OperationKind, changes: Partial<HistoryEntry>): void {
    const node = OWNERS[0]!;
    const invokedAt = ++this.#at;
    const receipt = { coordinator: node, epoch: 1, needed: 2, answered: ALL, stored: ALL };
    this.history.push({
      client: `c${this.history.length}`,
      sequence: this.history.length,
      node,
      attempts: [{ node, at: invokedAt, failure: undefined }],
      operation,
      key: KEY,
      mode: "overwrite",
      r: 2,
      w: 2,
      session: false,
      ttlMs: 0,
      value: undefined,
      inputContext: undefined,
      invokedAt,
      completedAt: ++this.#at,
      status: "ok",
      code: undefined,
      returned: undefined,
      context: undefined,
      receipt: { ...receipt, hinted: 0, siblings: 1 },
      ...changes,
    });
  }
}

const FAILED = { status: "fail", code: "QUORUM_NOT_MET", context: undefined } as const;
const UNKNOWN = { status: "info", code: "OUTCOME_UNKNOWN", context: undefined } as const;

test("chaos, judge: what is as promised is not found fault with", () => {
  const builder = new HistoryBuilder();
  const first = builder.put("v1", EMPTY_CONTEXT);
  builder.get(["v1"], first);
  const second = builder.put("v2", first);
  builder.put("v3", second, UNKNOWN, []);
  builder.get(["v2"], second);
  builder.delete(second, { inputContext: second });
  builder.get([], second);
  builder.put("v4", EMPTY_CONTEXT, FAILED, []);
  assert.deepEqual(builder.broken(), []);
});

test("chaos, judge S1: a write that no owner knows of is found", () => {
  const builder = new HistoryBuilder();
  builder.put("v1", EMPTY_CONTEXT, {}, []);
  assert.deepEqual(builder.broken(), ["S1"]);
});

test("chaos, judge S1: what was deleted may be forgotten, but not what came after", () => {
  const builder = new HistoryBuilder();
  const seen = builder.put("v1", EMPTY_CONTEXT);
  builder.delete(seen);
  builder.rows.fill(EMPTY_RECORD);
  assert.deepEqual(builder.broken(), []);
  builder.put("v2", seen);
  builder.rows.fill(EMPTY_RECORD);
  assert.deepEqual(builder.broken(), ["S1"]);
});

test("chaos, judge S1: a value that is gone though nobody replaced it is found", () => {
  const builder = new HistoryBuilder();
  const seen = builder.put("v1", EMPTY_CONTEXT);
  builder.forget(seen);
  assert.deepEqual(builder.broken(), ["S1"]);
  // Anybody whose outcome is unknown may have been the one, if he was blind.
  builder.delete(EMPTY_CONTEXT, UNKNOWN);
  assert.deepEqual(builder.broken(), []);
});

test("chaos, judge S1: who had a context that came without the value was not entitled", () => {
  const builder = new HistoryBuilder();
  const first = builder.put("v1", EMPTY_CONTEXT);
  const second = builder.put("v2", EMPTY_CONTEXT, { mode: "siblings" });
  builder.delete(joinContexts(first, second), { inputContext: first });
  assert.deepEqual(builder.broken(), ["S1"]);
});

test("chaos, judge S1: a replaced value that is there at the end is found", () => {
  const builder = new HistoryBuilder();
  const first = builder.put("v1", EMPTY_CONTEXT);
  const kept = builder.rows.slice();
  builder.put("v2", first);
  for (const [owner, row] of kept.entries()) {
    const { context, dots } = builder.rows[owner]!;
    builder.rows[owner] = new CausalRecord(context, [...row.dots, ...dots]);
  }
  assert.ok(builder.broken().includes("S1"));
});

test("chaos, judge S2: a value that nobody put, or whose put failed, is found", () => {
  const builder = new HistoryBuilder();
  const seen = builder.put("v1", EMPTY_CONTEXT);
  builder.get(["v0"], seen);
  assert.ok(builder.broken().includes("S2"));
  const other = new HistoryBuilder();
  other.put("v1", EMPTY_CONTEXT, FAILED);
  assert.deepEqual(other.broken(), ["S2"]);
});

test("chaos, judge S3: what a read saw gone and a later one returns is found", () => {
  const build = (isKilled: boolean, stored = ALL): readonly string[] => {
    const builder = new HistoryBuilder();
    const first = builder.put("v1", EMPTY_CONTEXT);
    const second = builder.put("v2", first, UNKNOWN);
    const receipt = { ...builder.history[0]!.receipt!, stored };
    builder.get(["v2"], joinContexts(first, second), { receipt });
    if (isKilled) builder.crash();
    builder.get(["v1"], first);
    return builder.broken();
  };
  assert.deepEqual(build(false), ["S3"]);
  assert.deepEqual(build(true), [], "what was read was not durable yet");
  assert.deepEqual(
    build(false, 0b001),
    [],
    "the second read need not have asked the one that knew",
  );
});

test("chaos, judge S5: owners that differ at the end are found", () => {
  const builder = new HistoryBuilder();
  builder.put("v1", EMPTY_CONTEXT, {}, [0, 1]);
  assert.deepEqual(builder.broken(), ["S5"]);
});

test("chaos, judge S9: a read that misses an acknowledged write is found, unless others stood in", () => {
  const build = (hinted: number): readonly string[] => {
    const builder = new HistoryBuilder();
    const first = builder.put("v1", EMPTY_CONTEXT);
    builder.put("v2", first);
    const receipt = { ...builder.history[0]!.receipt!, hinted };
    builder.get(["v1"], first, { receipt });
    return builder.broken();
  };
  assert.deepEqual(build(0), ["S9", "S20"]);
  assert.deepEqual(build(0b100), []);
});

test("chaos, judge B3: a question that was never answered is found", () => {
  const builder = new HistoryBuilder();
  builder.put("v1", EMPTY_CONTEXT);
  builder.put(
    "v2",
    EMPTY_CONTEXT,
    { status: "open", completedAt: undefined, context: undefined },
    [],
  );
  assert.deepEqual(builder.broken(), ["B3"]);
});
