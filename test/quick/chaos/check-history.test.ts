/** Each chaos checker must detect a history that violates its rule and accept a correct history. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { parseSipKey } from "#src/core/base/hashes/siphash.ts";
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
import { keyOf } from "#src/core/model/keys/key.ts";
import { balancedPlacement } from "#src/core/model/ring/placement/balanced-placement.ts";
import { Layout } from "#src/core/model/ring/layout.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { planLayout } from "#src/core/model/ring/placement/placement.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { FinalView } from "../../support/chaos/final-view.ts";
import { EventLog, type EventLogEntry } from "../../support/chaos/event-log.ts";
import { type Crash, checkHistory } from "../../support/chaos/check-history.ts";

const KEY = keyOf("default", "k");
const REPLICAS = ["a", "b", "c"].map(nodeId);
const ALL = 0b111;
const ACTOR = { high: 1, low: 1, epoch: 1 };

/** Builds a sequential history of one key, together with the final rows of its replicas. */
class HistoryBuilder {
  readonly history: HistoryEntry[] = [];
  readonly crashes: Crash[] = [];
  readonly events: EventLogEntry[] = [];
  /** The actor of the following puts. */
  #actor = ACTOR;
  readonly rows: CausalRecord[] = REPLICAS.map(() => EMPTY_RECORD);
  #at = 0;
  #dots = 0;

  /** Records a put stored on the replicas in `at`. `replaces` is the context that it observed. */
  put(
    value: string,
    replaces: CausalContext,
    changes: Partial<HistoryEntry> = {},
    at = [0, 1, 2],
  ): CausalContext {
    const n = ++this.#dots;
    const payload = registerPayload({ ms: n, tick: 0 }, utf8Encode(value));
    const delta = putDelta(replaces, { ...this.#actor, n, kind: REGISTER, path: "", payload });
    for (const owner of at) this.rows[owner] = this.rows[owner]!.join(delta);
    this.#add("put", { value, context: delta.context, ...changes });
    return delta.context;
  }

  /** Removes values from all replicas without recording a delete operation. */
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

  /** Gives the following puts a new context entry, as after an unclean restart. */
  startEpoch(): void {
    this.#actor = { ...ACTOR, epoch: this.#actor.epoch + 1 };
    this.#dots = 0;
  }

  /** Removes the row from all replicas, and logs that as a collection. */
  collect(): void {
    this.#logGc("tombstone-collected", this.rows[0]!.context);
    this.rows.fill(EMPTY_RECORD);
  }

  /** Removes the entries and values of earlier epochs. Returns the remaining context. */
  prune(): CausalContext {
    const { context, dots } = this.rows[0]!;
    const isCurrent = ({ epoch }: { epoch: number }): boolean => epoch === this.#actor.epoch;
    this.#logGc(
      "vector-pruned",
      context.filter((entry) => !isCurrent(entry)),
    );
    this.rows.fill(new CausalRecord(context.filter(isCurrent), dots.filter(isCurrent)));
    return this.rows[0]!.context;
  }

  /** Stores the value of the last put under a second dot, and returns the context of that. */
  repeat(first: CausalContext): CausalContext {
    const dot = this.rows[0]!.dots.at(-1)!;
    const second = { ...dot, n: ++this.#dots };
    const delta = putDelta(first, second);
    for (const owner of this.rows.keys()) this.rows[owner] = this.rows[owner]!.join(delta);
    return delta.context;
  }

  crash(): void {
    this.crashes.push({ node: REPLICAS[0]!, at: ++this.#at });
  }

  /** Returns the IDs of the violated rules. */
  violatedRules(): readonly string[] {
    const layout = planLayout(balancedPlacement, {
      epoch: 1,
      clusterId: "judged",
      replicas: REPLICAS.length,
      partitionCount: 16,
      nodes: REPLICAS.map((id) => ({ id, address: "", weight: 1, zone: "" })),
    });
    assert.ok(layout instanceof Layout);
    const view = new FinalView({
      now: this.#at,
      history: this.history,
      layout,
      secret: parseSipKey(new Uint8Array(16)),
      rows: new Map(
        REPLICAS.map((owner, index) => [owner, new Map([[KEY, encodeRecord(this.rows[index]!)]])]),
      ),
      openRequests: new Map(),
    });
    const found = checkHistory(view, this.crashes, new EventLog(this.events)).filter(
      ({ problems }) => problems.length > 0,
    );
    return found.map(({ rule }) => rule.split(":")[0]!);
  }

  #logGc(kind: "tombstone-collected" | "vector-pruned", context: CausalContext): void {
    this.events.push({ node: REPLICAS[0]!, at: ++this.#at, event: { kind, key: KEY, context } });
  }

  #add(operation: OperationKind, changes: Partial<HistoryEntry>): void {
    const node = REPLICAS[0]!;
    const invokedAt = ++this.#at;
    const receipt = { coordinator: node, epoch: 1, needed: 2, answered: ALL, stored: ALL };
    this.history.push({
      client: `c${this.history.length}`,
      sequence: this.history.length,
      node,
      attempts: [{ node, at: invokedAt, failure: undefined }],
      operation,
      key: KEY,
      bucket: "default",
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

test("chaos checkers: accept a correct history", () => {
  const builder = new HistoryBuilder();
  const first = builder.put("v1", EMPTY_CONTEXT);
  builder.get(["v1"], first);
  const second = builder.put("v2", first);
  builder.put("v3", second, UNKNOWN, []);
  builder.get(["v2"], second);
  builder.delete(second, { inputContext: second });
  builder.get([], second);
  builder.put("v4", EMPTY_CONTEXT, FAILED, []);
  assert.deepEqual(builder.violatedRules(), []);
});

test("chaos checker replayed-values: detects a value that returns under a second dot", () => {
  const builder = new HistoryBuilder();
  const first = builder.put("v1", EMPTY_CONTEXT, UNKNOWN);
  builder.get(["v1"], first);
  const second = builder.repeat(first);
  builder.delete(first, { inputContext: first });
  builder.get(["v1"], second);
  assert.ok(builder.violatedRules().includes("replayed-values"));
});

test("chaos checker lost-writes: detects an acknowledged write that no replica has", () => {
  const builder = new HistoryBuilder();
  builder.put("v1", EMPTY_CONTEXT, {}, []);
  assert.deepEqual(builder.violatedRules(), ["lost-writes"]);
});

test("chaos checker lost-writes: allows a deleted key to be collected, but not a later write", () => {
  const builder = new HistoryBuilder();
  const seen = builder.put("v1", EMPTY_CONTEXT);
  builder.delete(seen);
  builder.collect();
  assert.deepEqual(builder.violatedRules(), []);
  builder.put("v2", seen);
  builder.rows.fill(EMPTY_RECORD);
  assert.deepEqual(builder.violatedRules(), ["lost-writes"]);
});

test("chaos checkers: accept a key that is written again after it was collected", () => {
  const builder = new HistoryBuilder();
  builder.delete(builder.put("v1", EMPTY_CONTEXT), { client: "c" });
  builder.collect();
  builder.get([], EMPTY_CONTEXT, { client: "c" });
  builder.startEpoch();
  builder.get(["v2"], builder.put("v2", EMPTY_CONTEXT), { client: "c" });
  assert.deepEqual(builder.violatedRules(), []);
});

test("chaos checkers: accept a context that shrinks only if a node logged the pruning", () => {
  const builder = new HistoryBuilder();
  const first = builder.put("v1", EMPTY_CONTEXT);
  builder.startEpoch();
  builder.put("v2", first, { client: "c" });
  const pruned = builder.prune();
  builder.get(["v2"], pruned, { client: "c" });
  // This overwrite replaces v2, although its context lacks an entry that the put of v2 returned.
  builder.put("v3", pruned);
  assert.deepEqual(builder.violatedRules(), []);
  builder.events.length = 0;
  assert.deepEqual(builder.violatedRules(), ["lost-writes", "sessions", "regular-reads"]);
});

test("chaos checker lost-writes: detects a live value that GC removed, even if a write follows", () => {
  for (const removal of ["collect", "prune"] as const) {
    const builder = new HistoryBuilder();
    builder.put("v1", EMPTY_CONTEXT);
    builder.startEpoch();
    builder[removal]();
    assert.deepEqual(builder.violatedRules(), ["lost-writes"], removal);
    builder.put("v2", EMPTY_CONTEXT);
    assert.deepEqual(builder.violatedRules(), ["lost-writes"], removal);
  }
});

test("chaos checker resurrection: detects a value that returns after its tombstone was collected", () => {
  for (const place of ["read", "row"]) {
    const builder = new HistoryBuilder();
    const seen = builder.put("v1", EMPTY_CONTEXT);
    const [live] = builder.rows;
    builder.delete(seen, UNKNOWN);
    builder.collect();
    builder.crash();
    if (place === "read") builder.get(["v1"], seen);
    else builder.rows.fill(live!);
    assert.deepEqual(builder.violatedRules(), ["resurrection"], place);
  }
});

test("chaos checker resurrection: compares reads whose contexts were pruned", () => {
  const builder = new HistoryBuilder();
  const first = builder.put("v1", EMPTY_CONTEXT);
  builder.startEpoch();
  const second = builder.put("v2", first);
  const pruned = builder.prune();
  builder.get(["v3"], builder.put("v3", pruned, UNKNOWN));
  builder.get(["v2"], second);
  assert.deepEqual(builder.violatedRules(), ["resurrection"]);
});

test("chaos checker lost-writes: detects a value that disappeared without being replaced", () => {
  const builder = new HistoryBuilder();
  const seen = builder.put("v1", EMPTY_CONTEXT);
  builder.forget(seen);
  assert.deepEqual(builder.violatedRules(), ["lost-writes"]);
  // A blind delete with an unknown outcome may have removed the value.
  builder.delete(EMPTY_CONTEXT, UNKNOWN);
  assert.deepEqual(builder.violatedRules(), []);
});

test("chaos checker lost-writes: a write may not replace a value that was not returned with its context", () => {
  const builder = new HistoryBuilder();
  const first = builder.put("v1", EMPTY_CONTEXT);
  const second = builder.put("v2", EMPTY_CONTEXT, { bucket: "siblings" });
  builder.delete(joinContexts(first, second), { inputContext: first });
  assert.deepEqual(builder.violatedRules(), ["lost-writes"]);
});

test("chaos checker lost-writes: detects a replaced value in the final state", () => {
  const builder = new HistoryBuilder();
  const first = builder.put("v1", EMPTY_CONTEXT);
  const kept = builder.rows.slice();
  builder.put("v2", first);
  for (const [owner, row] of kept.entries()) {
    const { context, dots } = builder.rows[owner]!;
    builder.rows[owner] = new CausalRecord(context, [...row.dots, ...dots]);
  }
  assert.ok(builder.violatedRules().includes("lost-writes"));
});

test("chaos checker phantom-values: detects a value that was never put or whose put failed", () => {
  const builder = new HistoryBuilder();
  const seen = builder.put("v1", EMPTY_CONTEXT);
  builder.get(["v0"], seen);
  assert.ok(builder.violatedRules().includes("phantom-values"));
  const other = new HistoryBuilder();
  other.put("v1", EMPTY_CONTEXT, FAILED);
  assert.deepEqual(other.violatedRules(), ["phantom-values"]);
});

test("chaos checker resurrection: detects a value returned after an earlier read saw it removed", () => {
  const build = (isKilled: boolean, stored = ALL): readonly string[] => {
    const builder = new HistoryBuilder();
    const first = builder.put("v1", EMPTY_CONTEXT);
    const second = builder.put("v2", first, UNKNOWN);
    const receipt = { ...builder.history[0]!.receipt!, stored };
    builder.get(["v2"], joinContexts(first, second), { receipt });
    if (isKilled) builder.crash();
    builder.get(["v1"], first);
    return builder.violatedRules();
  };
  assert.deepEqual(build(false), ["resurrection"]);
  assert.deepEqual(
    build(true),
    [],
    "the first read may have returned data that was not durable yet",
  );
  assert.deepEqual(
    build(false, 0b001),
    [],
    "the second read may have missed the only replica with the new value",
  );
});

test("chaos checker convergence: detects replicas that differ at the end", () => {
  const builder = new HistoryBuilder();
  builder.put("v1", EMPTY_CONTEXT, {}, [0, 1]);
  assert.deepEqual(builder.violatedRules(), ["convergence"]);
});

test("chaos checker regular-reads: detects a read that misses an acknowledged write, unless it used fallbacks", () => {
  const build = (hinted: number): readonly string[] => {
    const builder = new HistoryBuilder();
    const first = builder.put("v1", EMPTY_CONTEXT);
    builder.put("v2", first);
    const receipt = { ...builder.history[0]!.receipt!, hinted };
    builder.get(["v1"], first, { receipt });
    return builder.violatedRules();
  };
  assert.deepEqual(build(0), ["regular-reads", "replayed-values"]);
  assert.deepEqual(build(0b100), []);
});

test("chaos checker leaks: detects a request that never completed", () => {
  const builder = new HistoryBuilder();
  builder.put("v1", EMPTY_CONTEXT);
  builder.put(
    "v2",
    EMPTY_CONTEXT,
    { status: "open", completedAt: undefined, context: undefined },
    [],
  );
  assert.deepEqual(builder.violatedRules(), ["leaks"]);
});
