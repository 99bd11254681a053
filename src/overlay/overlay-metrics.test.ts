import assert from "node:assert/strict";
import { test } from "node:test";
import { overlayIdOfKey } from "../core/kademlia/overlay-id.ts";
import { keyOf } from "../core/model/ring/key.ts";
import { nodeId } from "../core/model/ring/node-id.ts";
import type { OverlayEvent, OverlayStatus } from "./overlay-host.ts";
import { OverlayMetrics } from "./overlay-metrics.ts";

const keyId = overlayIdOfKey(keyOf("test", "key"));
const node = nodeId("peer");
const EVENTS: readonly OverlayEvent[] = [
  { kind: "request-completed", operation: "put", outcome: "stored", elapsedMs: 1 },
  { kind: "rpc-completed", type: "store", elapsedMs: 1 },
  { kind: "rpc-failed", type: "ping" },
  { kind: "lookup-finished", target: keyId, hops: 2, queries: 3, timeouts: 0, elapsedMs: 1 },
  { kind: "contact-added", node },
  { kind: "contact-stale", node },
  { kind: "record-repaired", keyId, count: 1 },
  { kind: "record-republished", keyId, acks: 2 },
  { kind: "records-transferred", to: node, count: 1 },
  { kind: "record-dropped", keyId, reason: "expired" },
  { kind: "record-rejected", keyId, from: node },
];
const RPCS = { ping: 1, "find-node": 1, "find-value": 1, store: 1 };
const STATUS: OverlayStatus = {
  name: "open",
  id: "self",
  address: "127.0.0.1:7500",
  version: "1.0.0",
  pid: 1,
  contacts: 1,
  records: 1,
  bytes: 1,
  openRequests: 1,
  uptimeMs: 1,
  notReady: [],
  rpcsSent: RPCS,
  rpcsReceived: RPCS,
  storage: {
    dir: "data",
    engine: "log",
    sync: "always",
    findings: "",
    disk: { sizeBytes: 2, freeBytes: 1 },
  },
};

test("overlay metrics: every metric is zero or absent until it has an input", () => {
  const metrics = new OverlayMetrics();
  metrics.stop();
  const before = metrics.text(undefined);
  assert.match(before, /^gramme_overlay_ready 0$/m);
  for (const event of EVENTS) metrics.onEvent(event);
  const after = metrics.text(STATUS);
  for (const { name } of metrics.registry.descriptors) {
    if (!name.startsWith("gramme_overlay_")) continue;
    const positive = new RegExp(`^${name}(_count)?({.*})? (?!0$)`, "m");
    assert.doesNotMatch(before, positive);
    assert.match(after, positive);
  }
});
