import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "../../core/model/ring/placement/balanced-placement.ts";
import { keyOf } from "../../core/model/keys/key.ts";
import { Layout } from "../../core/model/ring/layout.ts";
import { nodeId } from "../../core/model/node-id.ts";
import { planLayout } from "../../core/model/ring/placement/placement.ts";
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

test("call IDs: only a write to a linearizable bucket takes one, with or without a layout", () => {
  for (const backend of [
    backendOf(3),
    backendOf(1),
    { ...backendOf(3), layout: () => undefined },
  ]) {
    assert.ok(takesId(backend));
    assert.ok(takesId(backend, { operation: "mutate" }));
    assert.ok(!takesId(backend, { operation: "get" }));
    assert.ok(!takesId(backend, { key: keyOf("default", "k") }));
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
