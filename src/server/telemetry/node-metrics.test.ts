/**
 * Checks that every metric matches docs/reference/metrics.md and that its value changes. The input
 * is one event of each kind and two status snapshots that differ in every number.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { keyOf } from "../../core/model/ring/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { nodeId } from "../../core/model/ring/node-id.ts";
import type { NodeStatus } from "../../core/node/reports/status.ts";
import type { HintReport } from "../../core/replication/handoff/admin.ts";
import { HttpMetrics } from "../../gateway/http/http-gateway.ts";
import type { NodeEvent } from "../runtime/events.ts";
import { TrafficStats } from "../runtime/traffic-stats.ts";
import type { MetricDescriptor } from "./metric-family.ts";
import { NodeMetrics } from "./node-metrics.ts";
import type { MetricsSnapshot } from "./status-metrics.ts";
import type { ClusterHealth } from "../../core/node/reports/cluster-health.ts";

const KEY = keyOf("test", "a");
const N2 = nodeId("n2");
const ANTI_ENTROPY_ROUND = {
  keysCompared: 5,
  keysMoved: 1,
  keysUnchanged: 1,
  keysRecent: 1,
  keysStuck: 1,
};

const EVENTS: readonly NodeEvent[] = [
  {
    kind: "request-finished",
    operation: "get",
    outcome: "found",
    elapsedMs: 2,
    needed: 2,
    replicaCount: 3,
    key: KEY,
    isForwarded: false,
    traceparent: "",
  },
  { kind: "request-forwarded", key: KEY, to: N2 },
  { kind: "replica-responded", peer: N2, phase: "read", elapsedMs: 1 },
  { kind: "siblings-overwritten", key: KEY },
  { kind: "siblings-seen", key: KEY, count: 2 },
  { kind: "digest-mismatch", key: KEY, peer: N2 },
  { kind: "read-repaired", key: KEY, target: N2, late: false },
  { kind: "read-written-back", key: KEY, target: N2 },
  { kind: "hedge-sent", key: KEY, peer: N2 },
  { kind: "peer-silent", peer: N2 },
  { kind: "hedge-won", key: KEY, peer: N2 },
  { kind: "row-damaged", key: KEY },
  { kind: "epoch-allocated", key: KEY, epoch: 1, reason: "first" },
  { kind: "hint-stored", key: KEY, target: N2 },
  { kind: "hint-expired", key: KEY, target: N2 },
  { kind: "hint-delivered", key: KEY, target: N2 },
  {
    kind: "member-changed",
    member: N2,
    before: undefined,
    state: "alive",
    generation: 1,
    incarnation: 1,
    by: "gossip",
  },
  { kind: "accusation-refuted", incarnation: 2 },
  { kind: "awareness-changed", score: 1 },
  { kind: "stall-detected", lateMs: 2_000 },
  {
    kind: "anti-entropy-finished",
    partition: 1,
    peer: N2,
    result: "repaired",
    elapsedMs: 3,
    ...ANTI_ENTROPY_ROUND,
  },
  { kind: "anti-entropy-declined", peer: N2, partition: 1, reason: "busy" },
  { kind: "vector-pruned", key: KEY, context: [{ high: 1, low: 2, epoch: 3, n: 1, ahead: [] }] },
  { kind: "tombstone-collected", key: KEY, context: new Map() as never },
  { kind: "key-evicted", key: KEY, context: undefined },
  { kind: "watched-key-changed", key: KEY, isRecheck: false },
  {
    kind: "gc-round-finished",
    result: "collected",
    candidates: 1,
    collected: 1,
    waitedFor: undefined,
    elapsedMs: 4,
  },
  { kind: "layout-adopted", epoch: 2 },
  { kind: "log-reset", partition: 1 },
  {
    kind: "partition-received",
    partition: 1,
    from: [N2],
    without: [],
    rows: 3,
    bytes: 90,
    elapsedMs: 5,
  },
  { kind: "stale-partition-erased", partition: 1, rows: 3 },
  { kind: "peer-connected", peer: N2, generation: 1 },
  { kind: "peer-lost", peer: N2 },
  { kind: "handshake-failed", remote: "127.0.0.1:1", reason: "silent" },
  { kind: "client-closed", remote: "127.0.0.1:1", reason: "done" },
  { kind: "message-dropped", from: N2, reason: "late" },
];

/** Returns a snapshot in which all numbers are `n`, and all flags are true if `n` is odd. */
function report(n: number): MetricsSnapshot {
  const isUp = n % 2 === 1;
  const load = {
    inFlight: n,
    inFlightLimit: n,
    latencyMs: n,
    pressure: n,
    shares: [{ kind: "hints", share: n, backlog: n, writeStall: n }],
    readRepairsSkipped: n,
    disk: { latencyMs: n, isDegraded: isUp, degraded: [] },
  };
  const peer = {
    id: "n2",
    address: "",
    state: isUp ? "connected" : "down",
    problem: "",
    queuedBytes: {},
  };
  const status = {
    id: `node-${n}`,
    version: "1.0.0",
    state: isUp ? "running" : "stopping",
    uptimeMs: n,
    layoutEpoch: n,
    keys: n,
    bytes: n,
    openRequests: n,
    clockOffsetMs: n,
    load,
    repair: { pairs: 3 * n, verified: n, oldestVerifiedMs: n },
    tombstones: {
      tombstones: n,
      blocked: n,
      lagMs: n,
      waitingFor: Array.from({ length: n }, () => N2),
    },
    unsharded: [],
    journals: ["*", "orders"].map((name) => ({
      name,
      bytes: n,
      consumers: [{ name: "backup", lagMs: n }],
    })),
    buckets: [{ bucket: "cache", keys: n, bytes: n, evictedKeys: n }],
    condition: { usesLogs: isUp, recoveringLogs: [0] },
    regionLag: [{ region: "us", lagMs: n }],
    certificateExpiresAt: new Date(n * 1_000).toISOString(),
    refill: { remaining: n, completed: n, waitsFor: isUp ? [] : [N2], damagedAt: [] },
    notReady: isUp ? [] : ["refilling"],
    clients: n,
    memory: {
      limitBytes: n,
      rowBytes: n,
      rowBytesMax: n,
      bufferBytes: n,
      bufferBytesMax: n,
      evictedConnections: n,
    },
    log: {
      rowsWritten: n,
      writesRejected: n,
      memoryReads: n,
      diskReads: n,
      compactions: n,
      compactionsFailed: n,
      segments: n,
      isFull: isUp,
    },
    storage: {
      scrub: { segments: n, bytes: n, damagedRows: n },
      disk: { sizeBytes: n, freeBytes: n },
    },
    peers: [{ ...peer, droppedCount: n, expiredCount: n, outboundBytes: n }],
  } as unknown as NodeStatus;
  const state = isUp ? "backing-off" : "waiting";
  const target = { target: N2, keys: n, bytes: n, state, downMs: n, rowsPerSecond: n } as const;
  const hints: HintReport = { isCounted: true, targets: [target] };
  const traffic = new TrafficStats();
  for (let each = 0; each < n; each++) {
    traffic.onSent("write", 10);
    traffic.onReceived("write-ack", 10);
  }
  const layout = { change: isUp ? {} : undefined } as Layout;
  const health = {
    verdict: { level: isUp ? "healthy" : "degraded" },
    unavailablePartitions: isUp ? [] : [0],
    problems: isUp ? [] : [{ code: "node-down", share: 1 }],
  } as unknown as ClusterHealth;
  const counts = { sent: n, failed: n, received: n, elapsedMs: n };
  const rpcs = { ping: counts, "find-node": counts, "find-value": counts, store: counts };
  return { status, layout, health, hints, traffic, overlay: { contacts: n, records: n, rpcs } };
}

/** Returns the sample lines of one metric. */
function numbers(text: string, { name }: MetricDescriptor): string {
  const own = new RegExp(`^${name}(_bucket|_sum|_count)?[ {].*$`, "gm");
  return (text.match(own) ?? []).join("\n");
}

test("metrics: every metric is exported and changes with its input", (t) => {
  let usage = 1;
  t.mock.method(process, "cpuUsage", () => ({ user: usage, system: usage }));
  t.mock.method(process, "memoryUsage", () => ({ rss: usage, heapUsed: usage }));
  t.mock.timers.enable({ apis: ["setInterval"] });
  const metrics = new NodeMetrics();
  const http = new HttpMetrics(metrics.registry);
  const before = metrics.text(report(1));
  for (const event of EVENTS) metrics.onEvent(event);
  http.onConnection(1);
  http.onResponse("/v1/status", "200", 1);
  // The event loop delay is sampled by a timer.
  t.mock.timers.tick(100);
  usage = 2;
  const after = metrics.text(report(2));
  metrics.stop();
  for (const described of metrics.registry.descriptors) {
    assert.match(after, new RegExp(`^# TYPE ${described.name} ${described.type}$`, "m"));
    assert.notEqual(numbers(before, described), numbers(after, described), described.name);
  }
});

test("metrics: a node that has not started reports that it is not ready", () => {
  const metrics = new NodeMetrics();
  metrics.stop();
  assert.match(metrics.text(undefined), /^gramme_node_running 0$[^]*^gramme_ready 0$/m);
});

test("metrics: no label contains a key", () => {
  const metrics = new NodeMetrics();
  for (const event of EVENTS) metrics.onEvent(event);
  assert.ok(!metrics.text(report(1)).includes(KEY));
  metrics.stop();
});

test("metrics: docs/reference/metrics.md lists exactly the registered metrics", () => {
  const metrics = new NodeMetrics();
  metrics.stop();
  new HttpMetrics(metrics.registry);
  const all = metrics.registry.descriptors;
  const rows = all.map(({ name, type, labels, help }) => {
    return `| \`${name}\` | ${type} | ${labels.map((label) => `\`${label}\``).join(", ")} | ${help} |`;
  });
  const doc = readFileSync("docs/reference/metrics.md", "utf8");
  const documented = doc.split("\n").filter((line) => /^\| `(gramme|process|nodejs)_/.test(line));
  assert.deepEqual(documented.map(squeezed).sort(), [...new Set(rows)].map(squeezed).sort());
});

/** Removes the padding that the formatter adds to table columns. */
function squeezed(row: string): string {
  return row.replace(/ +/g, " ");
}
