import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "../../model/ring/balanced-placement.ts";
import { keyOf } from "../../model/ring/key.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import { planLayout } from "../../model/ring/placement.ts";
import type { RowScanner } from "../../storage/engine.ts";
import { NO_CURSOR } from "../../storage/page-reader.ts";
import { PAGE_ROWS, TransferSender, type TransferSenderDeps } from "./transfer-sender.ts";

const A = nodeId("a");
const LAYOUT = planLayout(balancedPlacement, {
  epoch: 1,
  clusterId: "test",
  replicas: 1,
  partitionCount: 16,
  nodes: [{ id: A, address: "", weight: 1, zone: "" }],
});
const FIRST = {
  kind: "rows-request",
  id: 1,
  partition: 3,
  epoch: 1,
  isDamaged: false,
  cursor: NO_CURSOR,
} as const;
const KEY = keyOf("b", "k");

/** The partition has two pages. The first has one row, and the second is empty. */
function createSender(
  isRowDamaged: boolean,
  changes: Partial<TransferSenderDeps> = {},
): TransferSender {
  assert.ok(LAYOUT instanceof Layout);
  const first = isRowDamaged
    ? { entries: [], damaged: [KEY] }
    : { entries: [{ key: KEY, row: new Uint8Array(100) }] };
  const rows: RowScanner = {
    scan: (_partition, from) =>
      from === undefined ? { ...first, next: 1 } : { entries: [], next: undefined },
  };
  const deps = {
    rows,
    boot: 1,
    config: { blockBytes: 64 },
    gcEpoch: () => 1,
    isRefilling: () => false,
  };
  return new TransferSender({ ...deps, layout: () => LAYOUT, ...changes });
}

test("transfer sender: a partition counts as sent only if no page lacked rows", () => {
  for (const problem of ["none", "damaged", "refilling"]) {
    let isRefilling = problem === "refilling";
    const sender = createSender(problem === "damaged", { isRefilling: () => isRefilling });
    const { next: cursor, isDamaged } = sender.respond(FIRST, PAGE_ROWS)!.response;
    assert.equal(sender.hasSent(3, 1), false);
    isRefilling = false;
    const last = sender.respond({ ...FIRST, cursor, isDamaged }, PAGE_ROWS)!.response;
    assert.deepEqual([last.next, last.isDamaged], [NO_CURSOR, problem !== "none"], problem);
    assert.equal(sender.hasSent(3, 1), problem === "none", problem);
  }
});

test("transfer sender: rejects another epoch, and a cursor from before its restart", () => {
  const sender = createSender(false);
  const cursor = sender.respond(FIRST, PAGE_ROWS)!.response.next;
  assert.equal(sender.respond({ ...FIRST, cursor, epoch: 2 }, PAGE_ROWS), undefined);
  assert.equal(
    createSender(false, { boot: 2 }).respond({ ...FIRST, cursor }, PAGE_ROWS),
    undefined,
  );
});

test("transfer sender: a repeated page is read again, in the current GC epoch", () => {
  let gcEpoch = 6;
  const sender = createSender(false, { gcEpoch: () => gcEpoch });
  assert.equal(sender.respond(FIRST, PAGE_ROWS)?.response.gcEpoch, 6);
  gcEpoch = 8;
  assert.equal(sender.respond(FIRST, PAGE_ROWS)?.response.gcEpoch, 8);
});
