import assert from "node:assert/strict";
import { test } from "node:test";
import { unavailable, type CallFailure } from "../../core/retry/call-outcome.ts";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import { nodeId, type NodeId } from "../../core/model/ring/node-id.ts";
import type { BulkResponse, BulkRequestBody } from "../../core/wire/bulk-codec.ts";
import { RetryingCalls } from "./retrying-calls.ts";

const N1 = nodeId("n1");
const N2 = nodeId("n2");
const REQUEST: BulkRequestBody = {
  kind: "rows-request",
  epoch: 1,
  partition: 0,
  message: { kind: "stream-close", id: 7 },
};
const RESPONSE: BulkResponse = {
  kind: "rows-response",
  id: 1,
  next: EMPTY_BYTES,
  damaged: [],
  records: [],
};
const BUSY: BulkResponse = { kind: "bulk-rejected", id: 1, reason: "busy", epoch: 1 };
const NO_RESPONSE = unavailable("node is down");

/** Returns these responses in order, and then repeats the last one. */
function calls(...responses: readonly (BulkResponse | CallFailure)[]): {
  readonly calls: RetryingCalls;
  readonly requests: NodeId[];
} {
  const requests: NodeId[] = [];
  const needless = (): never => assert.fail("the layout must not be requested");
  const backend = {
    layout: needless,
    copy: (node: NodeId) => {
      requests.push(node);
      return Promise.resolve(responses[Math.min(requests.length, responses.length) - 1]!);
    },
  };
  return { calls: new RetryingCalls(backend, { timeoutMs: 10, pauseMs: 0 }), requests };
}

test("retrying calls: retries a node that is temporarily unresponsive or busy", async () => {
  const down = calls(NO_RESPONSE, NO_RESPONSE, RESPONSE);
  assert.equal(await down.calls.send(N1, REQUEST), RESPONSE);
  assert.equal(down.calls.problems.size, 0);
  const busy = calls(...new Array<BulkResponse>(20).fill(BUSY), RESPONSE);
  assert.equal(await busy.calls.send(N1, REQUEST), RESPONSE);
});

test("retrying calls: gives up on an unresponsive node and then fails fast", async () => {
  const { calls: unresponsive, requests } = calls(NO_RESPONSE);
  const response = await unresponsive.send(N1, REQUEST);
  assert.deepEqual(response, { kind: "no-response", problem: "node is down" });
  const before = requests.length;
  assert.ok(before > 2);
  assert.equal((await unresponsive.send(N1, REQUEST)).kind, "no-response");
  assert.equal(requests.length, before);
  assert.deepEqual([...unresponsive.problems], [[N1, "node is down"]]);
  await unresponsive.send(N2, REQUEST);
  assert.ok(requests.length > before, "the other node is still queried");
});

test("retrying calls: returns a permanent rejection without retrying", async () => {
  const rejected: BulkResponse = { ...BUSY, reason: "not-owner" };
  const { calls: rejecting, requests } = calls(rejected);
  assert.equal(await rejecting.send(N1, REQUEST), rejected);
  assert.equal(requests.length, 1);
});

test("retrying calls: a failed large request does not mark the node as unreachable", async () => {
  const { calls: long, requests } = calls(BUSY, NO_RESPONSE, NO_RESPONSE, RESPONSE);
  const response = await long.requestLarge(N1, REQUEST, "a long one");
  assert.deepEqual(response, { kind: "no-response", problem: "node is down" });
  assert.deepEqual([...long.problems], [[N1, "a long one: node is down"]]);
  assert.equal(requests.length, 3);
  assert.equal(await long.send(N1, REQUEST), RESPONSE);
});
