import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter } from "../base/bytes.ts";
import type { PairState } from "../replication/anti-entropy/admin.ts";
import {
  emptyRepairReport,
  PAIR_STATES,
  PAIRS_PER_PAGE_MAX,
} from "../replication/anti-entropy/admin.ts";
import { nodeId } from "../model/ring/node-id.ts";
import type { RepairAdminResponse } from "./admin-repair.ts";
import { decodeRepairResponse, encodeRepairResponse } from "./admin-repair.ts";

const HEAD_BYTES = 5;

function bodyOf(pairStatuses: RepairAdminResponse): Uint8Array {
  const writer = new ByteWriter();
  encodeRepairResponse(writer, pairStatuses);
  return writer.bytes.slice(HEAD_BYTES, writer.length);
}

function responseOf(count: number): RepairAdminResponse {
  const pairStatuses = Array.from({ length: count }, (_, partition) => ({
    partition,
    peer: nodeId(`n${partition % 3}`),
    state: PAIR_STATES[partition % PAIR_STATES.length]!,
    isPending: partition % 2 === 0,
    verifiedMs: partition === 0 ? undefined : partition - 1,
  }));
  return { id: 7, report: { ...emptyRepairReport(3), pairs: count, pairStatuses } };
}

test("repair on the wire: as many pairs as may be told come as they were, and no more", () => {
  const full = responseOf(PAIRS_PER_PAGE_MAX);
  const body = bodyOf(full);
  assert.deepEqual(decodeRepairResponse(body, 0, body.length), full);
  const more = bodyOf(responseOf(PAIRS_PER_PAGE_MAX + 1));
  assert.equal(decodeRepairResponse(more, 0, more.length), undefined);
});

test("repair on the wire: states that do not ascend, or that nobody knows, are malformed", () => {
  const pending = new Map<PairState, number>([
    ["down", 1],
    ["stuck", 2],
  ]);
  const body = bodyOf({ id: 7, report: { ...emptyRepairReport(3), pending } });
  assert.deepEqual(decodeRepairResponse(body, 0, body.length)?.report.pending, pending);
  const firstAt = body.length - 6;
  assert.equal(body[firstAt], PAIR_STATES.indexOf("down"));
  for (const state of [PAIR_STATES.indexOf("stuck"), PAIR_STATES.length]) {
    const wrong = body.slice();
    wrong[firstAt] = state;
    assert.equal(decodeRepairResponse(wrong, 0, wrong.length), undefined, `${state}`);
  }
});
