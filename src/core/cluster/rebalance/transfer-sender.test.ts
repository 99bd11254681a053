import assert from "node:assert/strict";
import { test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { balancedPlacement } from "../../model/ring/balanced-placement.ts";
import { type Key, keyOf } from "../../model/ring/key.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import { planLayout } from "../../model/ring/placement.ts";
import { DAMAGED, type RowEntry } from "../../storage/engine.ts";
import { TransferSender } from "./transfer-sender.ts";
import type { RowStore } from "./row-store.ts";

const A = nodeId("a");
const B = nodeId("b");
const [LAYOUT, LATER] = [1, 2].map((epoch) =>
  planLayout(balancedPlacement, {
    epoch,
    clusterId: "test",
    replicas: 1,
    partitionCount: 16,
    nodes: [{ id: A, address: "", weight: 1, zone: "" }],
  }),
);

test("transfer sender: buffered rows are read again before they get a later GC epoch", () => {
  assert.ok(LAYOUT instanceof Layout);
  const rows = new Map<Key, Uint8Array>();
  const damaged = keyOf("b", "k2");
  for (let i = 0; i < 4; i++) rows.set(keyOf("b", `k${i}`), new Uint8Array(100));
  const entries = (): RowEntry[] => [...rows].map(([key, row]) => ({ key, row }));
  const store = {
    get: (_partition: number, key: Key) => (key === damaged ? DAMAGED : rows.get(key)),
    scan: () => ({ entries: entries(), next: undefined }),
    recordIn: (row: Uint8Array) => row,
  } as unknown as RowStore;
  let gcEpoch = 6;
  const sender = new TransferSender(
    store,
    100,
    () => LAYOUT,
    () => gcEpoch,
    () => false,
  );
  const request = { kind: "rows-request", id: 1, partition: 3, epoch: 1 } as const;
  assert.equal(sender.respond(B, { ...request, page: 0 })?.gcEpoch, 6);
  // One row is deleted and its tombstone collected, one is damaged, and one is overwritten.
  rows.delete(keyOf("b", "k1"));
  const changed = { key: keyOf("b", "k3"), record: new Uint8Array(7) };
  rows.set(changed.key, changed.record);
  gcEpoch = 8;
  const page = sender.respond(B, { ...request, page: 1 })!;
  const unreadable = { key: damaged, record: new Uint8Array(0) };
  assert.deepEqual([page.gcEpoch, page.rows, page.isDamaged], [8, [unreadable], true]);
  assert.deepEqual(sender.respond(B, { ...request, page: 2 })?.rows, [changed]);
});

test("transfer sender: a scan ID that a later boot reuses gets no rows of another partition", () => {
  assert.ok(LAYOUT instanceof Layout);
  const store = {
    scan: (partition: number) => ({
      entries: [{ key: keyOf("b", `k${partition}`), row: new Uint8Array(1) }],
      next: undefined,
    }),
    recordIn: (row: Uint8Array) => row,
  } as unknown as RowStore;
  const sender = new TransferSender(
    store,
    100,
    () => LAYOUT,
    () => 1,
    () => false,
  );
  const request = { kind: "rows-request", id: 1, epoch: 1, page: 0 } as const;
  assert.equal(sender.respond(B, { ...request, partition: 3 })?.rows.length, 1);
  assert.equal(sender.respond(B, { ...request, partition: 4 }), undefined);
});

test("transfer sender: releases sent rows when the partition's epoch changes", async () => {
  assert.ok(LAYOUT instanceof Layout && LATER instanceof Layout);
  setFlagsFromString("--expose-gc");
  const gc = runInNewContext("gc") as () => void;
  // Buffers are freed asynchronously, so several collections are needed.
  const heldBytes = async (): Promise<number> => {
    for (let i = 0; i < 5; i++) {
      gc();
      await new Promise((resolve) => setTimeout(resolve, 10));
    }
    return process.memoryUsage().arrayBuffers;
  };
  let layout = LAYOUT;
  const store = {
    scan: () => ({
      entries: [{ key: keyOf("b", "k"), row: new Uint8Array(1_000_000) }],
      next: undefined,
    }),
    recordIn: (row: Uint8Array) => row,
  } as unknown as RowStore;
  const sender = new TransferSender(
    store,
    100,
    () => layout,
    () => 1,
    () => false,
  );
  const before = await heldBytes();
  const request = { kind: "rows-request", partition: 3, epoch: 1, page: 0 } as const;
  for (let id = 0; id < 32; id++) assert.equal(sender.respond(B, { ...request, id })?.isLast, true);
  layout = LATER;
  sender.onLayout();
  const grown = (await heldBytes()) - before;
  assert.ok(grown < 8_000_000, `memory grew by ${grown} bytes`);
  assert.equal(sender.layout, LATER);
});
