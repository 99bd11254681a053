import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "../../core/model/ring/placement/balanced-placement.ts";
import { keyOf } from "../../core/model/ring/key.ts";
import { Layout } from "../../core/model/ring/layout.ts";
import { nodeId } from "../../core/model/ring/node-id.ts";
import { planLayout } from "../../core/model/ring/placement/placement.ts";
import { LOW_DEFAULT, SLOPPY_DEFAULT } from "../../core/protocol/call-id.ts";
import { failed } from "../../core/protocol/outcomes.ts";
import { type ClientRequestInit, clientRequest } from "../../core/protocol/requests.ts";
import type { RequestBackend } from "./backend.ts";
import { callTimeOf, onStaleCall } from "./call-ids.ts";

const NOW_MS = 5_000;
const PUT = clientRequest({ operation: "put", key: keyOf("b", "k") });

function backendOf(replicas: number): RequestBackend {
  const nodes = ["a", "b", "c"].map((id) => ({ id: nodeId(id), address: "", weight: 1, zone: "" }));
  const layout = planLayout(balancedPlacement, {
    epoch: 1,
    clusterId: "c",
    replicas,
    partitionCount: 16,
    nodes,
  });
  assert.ok(layout instanceof Layout);
  return {
    layout: () => layout,
    wallMs: () => NOW_MS,
    submit: () => assert.fail("unexpected submit"),
    cancel: () => {},
    close: () => Promise.resolve(),
  };
}

function takesId(backend: RequestBackend, changes: Partial<ClientRequestInit> = {}): boolean {
  return callTimeOf(backend, clientRequest({ ...PUT, ...changes })) !== undefined;
}

test("call IDs: an ordered write with a strict quorum of several replicas takes one", () => {
  const cases: Partial<ClientRequestInit>[] = [
    {},
    { mode: "lww" },
    { operation: "mutate" },
    { w: 2 },
    { w: "all" },
    { w: "each-quorum" },
  ];
  for (const each of cases) assert.ok(takesId(backendOf(3), each), JSON.stringify(each));
});

test("call IDs: reads, other modes and weaker quorums take none", () => {
  const cases: Partial<ClientRequestInit>[] = [
    { operation: "get" },
    { mode: "siblings" },
    { mode: "merge" },
    { w: 1 },
    { w: "one" },
    { w: "local-quorum" },
    { pw: 1 },
  ];
  for (const each of cases) assert.ok(!takesId(backendOf(3), each), JSON.stringify(each));
});

test("call IDs: with one replica or no layout, only a linearizable write takes one", () => {
  for (const backend of [backendOf(1), { ...backendOf(3), layout: () => undefined }]) {
    assert.ok(!takesId(backend));
    assert.ok(takesId(backend, { mode: "linearizable" }));
  }
});

test("call IDs: a refusal corrects the time of all backends with the same layout", () => {
  const backend = backendOf(3);
  for (const got of [9_000, 2_000]) {
    onStaleCall(backend, failed("STALE_CALL", "wrong time", { needed: got + 1, got }));
    assert.equal(callTimeOf(backend, PUT), got);
    assert.equal(callTimeOf({ ...backend, wallMs: () => NOW_MS + 7 }, PUT), got + 7);
  }
  assert.equal(callTimeOf(backendOf(3), PUT), NOW_MS);
});

test("call IDs: a client learns that the default W allows none, or that quorums are sloppy", () => {
  for (const isSloppy of [false, true]) {
    const backend = backendOf(3);
    onStaleCall(
      backend,
      failed("STALE_CALL", "wrong quorum", {
        needed: 0,
        got: isSloppy ? SLOPPY_DEFAULT : LOW_DEFAULT,
      }),
    );
    assert.ok(!takesId(backend));
    assert.equal(takesId(backend, { w: "quorum" }), !isSloppy);
    assert.ok(takesId(backend, { mode: "linearizable" }));
  }
});
