import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "../../model/ring/balanced-placement.ts";
import type { Key } from "../../model/ring/key.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import { planLayout } from "../../model/ring/placement.ts";
import { DAMAGED, type Engine, type RowRead } from "../../storage/engine.ts";
import { MemoryEngine } from "../../storage/memory-engine.ts";
import { RegisterLister } from "./register-lister.ts";
import { ACCEPTOR_PARTITION_BASE, AcceptorStore } from "./acceptor-store.ts";

const LAYOUT = planLayout(balancedPlacement, {
  epoch: 1,
  clusterId: "test",
  replicas: 1,
  partitionCount: 16,
  nodes: [{ id: nodeId("a"), address: "", weight: 1, zone: "" }],
});
const REGISTRY = { isUsed: true, isIntact: () => true };
const INTACT = { hasLost: () => false };

/** Lists a store with one register, in which every other key reads as `others`. */
function reportsIntact(others: RowRead, voterState = INTACT): boolean | undefined {
  assert.ok(LAYOUT instanceof Layout);
  const storedKey = "locks/door" as Key;
  const row = new Uint8Array(1);
  const rows: Pick<Engine, "get" | "scan"> = {
    get: (_, key) => (key === storedKey ? row : others),
    scan: () => ({ entries: [{ key: storedKey, row }], next: undefined }),
  };
  const layout = LAYOUT;
  const lister = new RegisterLister(
    new AcceptorStore(rows, () => {}),
    () => layout,
    REGISTRY,
    voterState,
  );
  const request = {
    kind: "list-registers-request",
    id: 1,
    partition: 0,
    epoch: 1,
    page: 0,
  } as const;
  return lister.nextPage(0, nodeId("b"), request)?.isIntact;
}

test("lister: a node that lost rows with unknown keys does not report itself intact", () => {
  assert.equal(reportsIntact(undefined), true);
  assert.equal(reportsIntact(DAMAGED), false);
});

test("lister: a recovering node does not report itself intact", () => {
  assert.equal(reportsIntact(undefined, { hasLost: () => true }), false);
});

const KEYS = Array.from({ length: 1_000 }, (_, i) => `locks/${i}` as Key);

type PageFetcher = (id: number, page: number) => readonly Key[] | undefined;

/** Creates a lister with 1,000 registers in partition 0. */
function createLargeLister(): { readonly lister: RegisterLister; readonly fetchPage: PageFetcher } {
  assert.ok(LAYOUT instanceof Layout);
  const layout = LAYOUT;
  const engine = new MemoryEngine({ completed() {}, failed() {} }, { high: 1, low: 2 });
  const rows = new AcceptorStore(engine, () => {});
  const row = new Uint8Array(1);
  engine.write(
    KEYS.map((key) => ({ partition: ACCEPTOR_PARTITION_BASE, key, row })),
    1,
  );
  const lister = new RegisterLister(rows, () => layout, REGISTRY, INTACT);
  const fetchPage: PageFetcher = (id, page) => {
    const request = { kind: "list-registers-request", id, partition: 0, epoch: 1, page } as const;
    return lister.nextPage(0, nodeId("b"), request)?.keys;
  };
  return { lister, fetchPage };
}

test("lister: a delayed request does not abort the current listing", () => {
  const { fetchPage } = createLargeLister();
  const listed = new Set<Key>();
  for (let page = 0; listed.size < KEYS.length; page++) {
    const response = fetchPage(2, page);
    assert.ok(response, `page ${page}`);
    for (const key of response) listed.add(key);
    fetchPage(2, 0);
    fetchPage(1, 0);
  }
});

test("lister: drops a listing after too many concurrent writes", () => {
  const { lister, fetchPage } = createLargeLister();
  assert.ok(fetchPage(1, 0));
  for (let i = 0; i < 10_000; i++) lister.onWritten(0, `late/${i}` as Key);
  assert.ok(fetchPage(1, 1));
  for (let i = 0; i < 20_000; i++) lister.onWritten(0, `later/${i}` as Key);
  assert.equal(fetchPage(1, 2), undefined);
  assert.ok(fetchPage(2, 0));
});
