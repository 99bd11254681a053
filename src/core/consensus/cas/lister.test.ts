import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "../../model/ring/balanced-placement.ts";
import type { Key } from "../../model/ring/key.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import { planLayout } from "../../model/ring/placement.ts";
import { DAMAGED, type Engine, type RowRead } from "../../storage/engine.ts";
import { MemoryEngine } from "../../storage/memory-engine.ts";
import { Lister } from "./lister.ts";
import { VOTE_PARTITIONS, VoteRows } from "./vote-rows.ts";

const LAYOUT = planLayout(balancedPlacement, {
  epoch: 1,
  clusterId: "test",
  replicas: 1,
  partitionCount: 16,
  nodes: [{ id: nodeId("a"), address: "", weight: 1, zone: "" }],
});
const ROLL = { isUsed: true, isWhole: () => true };
const WHOLE = { hasLost: () => false };

/** One register is known; of all others the disk says this. */
function tellsAll(others: RowRead, standing = WHOLE): boolean | undefined {
  assert.ok(LAYOUT instanceof Layout);
  const known = "locks/door" as Key;
  const row = new Uint8Array(1);
  const rows: Pick<Engine, "get" | "scan"> = {
    get: (_, key) => (key === known ? row : others),
    scan: () => ({ entries: [{ key: known, row }], next: undefined }),
  };
  const layout = LAYOUT;
  const lister = new Lister(new VoteRows(rows, () => {}), () => layout, ROLL, standing);
  const question = { kind: "registers-ask", id: 1, partition: 0, epoch: 1, page: 0 } as const;
  return lister.answer(0, nodeId("b"), question)?.isWhole;
}

test("lister: who has lost rows of unknown keys does not say that it has named all", () => {
  assert.equal(tellsAll(undefined), true);
  assert.equal(tellsAll(DAMAGED), false);
});

test("lister: who is learning its votes again does not say so either", () => {
  assert.equal(tellsAll(undefined, { hasLost: () => true }), false);
});

const KEYS = Array.from({ length: 1_000 }, (_, i) => `locks/${i}` as Key);

type AskPage = (id: number, page: number) => readonly Key[] | undefined;

/** Knows some registers of partition 0. */
function listerOfMany(): { readonly lister: Lister; readonly ask: AskPage } {
  assert.ok(LAYOUT instanceof Layout);
  const layout = LAYOUT;
  const engine = new MemoryEngine({ completed() {}, failed() {} });
  const rows = new VoteRows(engine, () => {});
  const row = new Uint8Array(1);
  engine.write(
    KEYS.map((key) => ({ partition: VOTE_PARTITIONS, key, row })),
    1,
  );
  const lister = new Lister(rows, () => layout, ROLL, WHOLE);
  const ask: AskPage = (id, page) => {
    const question = { kind: "registers-ask", id, partition: 0, epoch: 1, page } as const;
    return lister.answer(0, nodeId("b"), question)?.keys;
  };
  return { lister, ask };
}

test("lister: a question that comes late does not end what is told since", () => {
  const { ask } = listerOfMany();
  const told = new Set<Key>();
  for (let page = 0; told.size < KEYS.length; page++) {
    const answer = ask(2, page);
    assert.ok(answer, `page ${page}`);
    for (const key of answer) told.add(key);
    ask(2, 0);
    ask(1, 0);
  }
});

test("lister: of what is written meanwhile it remembers so much, then it has to be asked anew", () => {
  const { lister, ask } = listerOfMany();
  assert.ok(ask(1, 0));
  for (let i = 0; i < 10_000; i++) lister.onWritten(0, `late/${i}` as Key);
  assert.ok(ask(1, 1));
  for (let i = 0; i < 20_000; i++) lister.onWritten(0, `later/${i}` as Key);
  assert.equal(ask(1, 2), undefined);
  assert.ok(ask(2, 0));
});
