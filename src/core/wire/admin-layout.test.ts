import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter } from "../base/bytes.ts";
import type { LayoutCommandResult } from "../cluster/rebalance/admin.ts";
import { nodeId } from "../model/ring/node-id.ts";
import { VIRTUAL_NODES_MAX } from "../model/ring/desired-layout.ts";
import {
  decodeLayoutAdminRequest,
  decodeLayoutAdminResponse,
  encodeLayoutAdminRequest,
  encodeLayoutAdminResponse,
  WAITS_MAX,
} from "./admin-layout.ts";

const HEAD_BYTES = 5;

function bodyOf(encode: (writer: ByteWriter) => void): Uint8Array {
  const writer = new ByteWriter();
  encode(writer);
  return writer.bytes.slice(HEAD_BYTES, writer.length);
}

function flaggedReplicas(answer: LayoutCommandResult): LayoutCommandResult | undefined {
  const body = bodyOf((writer) => encodeLayoutAdminResponse(writer, { id: 7, answer }));
  return decodeLayoutAdminResponse(body, 0, body.length)?.answer;
}

test("layout on the wire: an order that names no strategy, or too many points, is malformed", () => {
  const goalOf = (virtualNodes: number) =>
    ({ replicas: 3, strategy: "ring", virtualNodes, nodes: [], isForced: true }) as const;
  const asked = (virtualNodes: number, change: (body: Uint8Array) => void = () => {}): unknown => {
    const order = { kind: "change", baseEpoch: 7, goal: goalOf(virtualNodes) } as const;
    const body = bodyOf((writer) => encodeLayoutAdminRequest(writer, { id: 7, order }));
    change(body);
    return decodeLayoutAdminRequest(body, 0, body.length)?.order;
  };
  assert.deepEqual(asked(5), { kind: "change", baseEpoch: 7, goal: goalOf(5) });
  assert.equal(asked(VIRTUAL_NODES_MAX + 1), undefined);
  const [orderAt, strategyAt] = [8, 11];
  assert.equal(
    asked(5, (body) => void (body[strategyAt] = 3)),
    undefined,
  );
  assert.equal(
    asked(5, (body) => void (body[orderAt] = 0)),
    undefined,
    "a look with more",
  );
});

test("layout on the wire: a reason that is too long is cut, and more waits than fit are left out", () => {
  const problem = "é".repeat(1_000);
  const refused = flaggedReplicas({ kind: "refused", problem });
  assert.deepEqual(refused, { kind: "refused", problem: "é".repeat(512) });
  const wait = { node: nodeId("n1"), reason: "down", partitions: 1 } as const;
  const waits = Array.from({ length: WAITS_MAX + 1 }, () => wait);
  const report = { epoch: 7, isChanging: true, stages: [1, 2, 3, 4], waits, transfers: [] };
  const answer = flaggedReplicas({ kind: "report", report });
  assert.ok(answer?.kind === "report");
  assert.deepEqual(answer.report, { ...report, waits: waits.slice(1) });
});
