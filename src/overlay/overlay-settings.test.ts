import assert from "node:assert/strict";
import { test } from "node:test";
import { resolveOverlaySettings } from "./overlay-settings.ts";

test("overlay settings: a non-loopback address requires allowInsecure", () => {
  const settings = { listen: "0.0.0.0:7500", advertise: "db1:7500" };
  assert.throws(() => resolveOverlaySettings(settings), {
    field: "listen",
    hint: /--allow-insecure/,
  });
  assert.ok(resolveOverlaySettings({ ...settings, allowInsecure: true }).endpoint);
});

test("overlay settings: every kademlia setting reaches the protocol", () => {
  const shared = {
    rpcTimeoutMs: 11,
    refreshIntervalMs: 1_001,
    neighborIntervalMs: 1_002,
    pingIntervalMs: 12,
    lookupQueriesMax: 13,
    lookupTimeoutMs: 14,
    requestsMax: 15,
    replicas: 2,
    republishIntervalMs: 1_003,
    recordTtlMs: 1_004,
    recordsMax: 16,
    recordBytesMax: 100,
  };
  const resolve = (kademlia: object): object =>
    resolveOverlaySettings({ listen: "127.0.0.1:0", kademlia }).config;
  const expected = { ...shared, bucketSize: 30, lookupConcurrency: 5, subnetContactsMax: 30 };
  assert.deepEqual(resolve({ ...shared, k: 30, alpha: 5 }), expected);
  const limited = { subnetContactsMax: 2 };
  assert.deepEqual(resolve({ ...shared, k: 30, alpha: 5, ...limited }), {
    ...expected,
    ...limited,
  });
});

test("overlay settings: the default republish interval follows a short TTL", () => {
  const intervals = [1_000, 3_600_000, 86_400_000].map((recordTtlMs) => {
    const settings = { listen: "127.0.0.1:0", kademlia: { recordTtlMs } };
    return resolveOverlaySettings(settings).config.republishIntervalMs;
  });
  assert.deepEqual(intervals, [250, 900_000, 3_600_000]);
});
