import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "../../../model/ring/placement/balanced-placement.ts";
import { keyOf } from "../../../model/keys/key.ts";
import { Layout } from "../../../model/ring/layout.ts";
import { nodeId } from "../../../model/node-id.ts";
import { planLayout } from "../../../model/ring/placement/placement.ts";
import { keyHash, MerkleTree } from "../../../storage/merkle-tree.ts";
import { NO_CURSOR } from "../../../storage/page-reader.ts";
import { type BlockSource, limitsOf, type SourceBlock } from "../../../stream/stream-sender.ts";
import { summarize, wantedHashOf } from "./partition-subject.ts";
import { TransferSender, type TransferSenderDeps } from "./transfer-sender.ts";

const A = nodeId("a");
const LAYOUT = planLayout(balancedPlacement, {
  epoch: 1,
  clusterId: "test",
  replicas: 1,
  partitionCount: 16,
  nodes: [{ id: A, address: "", weight: 1, zone: "" }],
});
const ALL = { partition: 3, epoch: 1, part: "all", numbers: [] } as const;
const KEY = keyOf("b", "k");
const NEXT = "b/l";
const ROW = new Uint8Array(100);
const TREE = new MerkleTree();
TREE.update(keyHash(KEY), { high: 0, low: 0 }, { high: 1, low: 2 });

type Rows = TransferSenderDeps["rows"];
const DAMAGED_ROWS: Partial<Rows> = {
  hasDamagedRows: () => true,
  scanner: () => (from) =>
    from ? { entries: [], next: undefined } : { entries: [], damaged: [KEY], next: NEXT },
};

/** The partition has two blocks. The first has one row, and the second is empty. */
function createSender(
  changedRows: Partial<Rows> = {},
  changes: Partial<TransferSenderDeps> = {},
): TransferSender {
  assert.ok(LAYOUT instanceof Layout);
  const rows: Rows = {
    scanner: () => (from) =>
      from ? { entries: [], next: undefined } : { entries: [{ key: KEY, row: ROW }], next: NEXT },
    get: () => ROW,
    scanLeaves: () => ({ entries: [{ key: KEY, digest: { high: 1, low: 2 } }], next: undefined }),
    loadScan: () => ({ isDone: true }),
    keyspaces: () => new Map(),
    tree: () => TREE,
    hasDamagedRows: () => false,
    ...changedRows,
  };
  const deps = { rows, boot: 1, job: { readyAt: 0, charge: () => {} }, isRefilling: () => false };
  return new TransferSender({
    ...deps,
    onDamagedRow: () => {},
    self: A,
    onBacklog: () => {},
    layout: () => LAYOUT,
    ...changes,
  });
}

function read(source: BlockSource): SourceBlock {
  const block = source.read(0, limitsOf(64));
  assert.ok(typeof block === "object");
  return block;
}

test("transfer sender: a partition counts as sent only if no block lacked rows", () => {
  for (const problem of ["none", "damaged", "refilling"]) {
    let isRefilling = problem === "refilling";
    const rows = problem === "damaged" ? DAMAGED_ROWS : {};
    const sender = createSender(rows, { isRefilling: () => isRefilling });
    const source = sender.open(ALL, NO_CURSOR);
    isRefilling = false;
    read(source);
    assert.equal(sender.hasSent(3, 1), false);
    assert.equal(sender.sentBytes > 0, problem !== "damaged");
    const { isLast, isIncomplete } = read(source);
    assert.deepEqual([isLast, isIncomplete], [true, problem !== "none"], problem);
    assert.equal(sender.hasSent(3, 1), problem === "none", problem);
  }
});

test("transfer sender: rejects another epoch, and continues at a cursor after its restart", () => {
  const sender = createSender();
  const { next } = read(sender.open(ALL, NO_CURSOR));
  assert.equal(sender.open({ ...ALL, epoch: 2 }, next).read(0, limitsOf(64)), "rejected");
  assert.equal(read(sender.open(ALL, next)).rows.length, 0);
  assert.equal(read(createSender({}, { boot: 2 }).open(ALL, next)).rows.length, 0);
});

test("transfer sender: a listing of leaves continues only at a cursor of its own boot", () => {
  const subject = { ...ALL, part: "differences", numbers: [0, 0] } as const;
  const positions: unknown[] = [];
  const scanLeaves: Rows["scanLeaves"] = (_partition, _leaves, from) => {
    positions.push(from);
    return { entries: [{ key: KEY, digest: { high: 1, low: 2 } }], next: 7 };
  };
  const readAt = (boot: number, cursor: string): string =>
    read(createSender({ scanLeaves }, { boot }).open(subject, cursor)).next;
  const cursor = readAt(1, NEXT);
  assert.ok(cursor < keyOf("-", "\0"), "a scan in key order starts again at this cursor");
  readAt(1, cursor);
  readAt(2, cursor);
  assert.deepEqual(positions, [undefined, 7, undefined]);
});

test("transfer sender: sends only the wanted keys, and counts the others as read", () => {
  const blockFor = (hash: number): SourceBlock =>
    read(createSender().open({ ...ALL, part: "keys", numbers: [hash] }, NO_CURSOR));
  assert.equal(blockFor(wantedHashOf(KEY)).rows.length, 1);
  const { rows, readRows } = blockFor(wantedHashOf(KEY) + 1);
  assert.deepEqual([rows.length, readRows], [0, 1]);
});

test("transfer sender: reads nothing where the trees agree, unless a row is damaged", () => {
  const keysFor = (tree: MerkleTree, rows: Partial<Rows>): string[] => {
    const subject = { ...ALL, part: "differences", numbers: summarize(tree, 3) } as const;
    return read(createSender(rows).open(subject, NO_CURSOR)).rows.map(({ key }) => key);
  };
  const never = (): never => assert.fail("the sender reads rows");
  assert.deepEqual(keysFor(TREE, { scanner: never, scanLeaves: never }), []);
  assert.deepEqual(keysFor(new MerkleTree(), { scanner: never }), [KEY]);
  assert.deepEqual(keysFor(TREE, DAMAGED_ROWS), [KEY]);
});

test("transfer sender: waits until a slow disk has loaded the block", () => {
  const loading = { isDone: false };
  const source = createSender({ loadScan: () => loading }).open(ALL, NO_CURSOR);
  assert.deepEqual([source.read(5, limitsOf(64)), source.readyAt()], ["later", 6]);
  loading.isDone = true;
  assert.equal(read(source).rows.length, 1);
});

test("transfer sender: the backlog grows while writers keep a scan from ending", () => {
  const sender = createSender({
    scanner: () => () => ({ entries: [{ key: KEY, row: ROW }], next: NEXT }),
  });
  const source = sender.open(ALL, NO_CURSOR);
  for (let i = 0; i <= 20_000; i++) read(source);
  assert.equal(sender.backlog, 1);
  source.onClosed?.(0);
  assert.equal(sender.backlog, 0);
});
