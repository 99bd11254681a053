/**
 * Checks that the value of every metric changes. The input is one event of each counted kind, and
 * two status snapshots that differ in every number.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "../../core/model/keys/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { nodeId } from "../../core/model/node-id.ts";
import type { NodeStatus } from "../../core/node/reports/status.ts";
import type { HintReport } from "../../core/dynamo/handoff/admin.ts";
import type { NodeEvent } from "../runtime/events.ts";
import { TrafficStats } from "../runtime/traffic-stats.ts";
import type { MetricDescriptor } from "./metric-family.ts";
import { NodeMetrics } from "./node-metrics.ts";
import type { MetricsSnapshot } from "./status-metrics.ts";
import type { ClusterHealth } from "../../core/node/reports/cluster-health.ts";
import { mapCounters } from "../../core/node/reports/counters.ts";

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
    ended: { reruns: 1, isLastRun: false, callbackMs: 3, contentionMs: 4 },
    traceparent: "",
  },
  { kind: "attempt-ended", result: "conflict", scopes: 3 },
  { kind: "hold-resolved", finish: "drop" },
  { kind: "replica-responded", peer: N2, phase: "read", elapsedMs: 1 },
  { kind: "siblings-seen", key: KEY, count: 2 },
  { kind: "read-repaired", key: KEY, target: N2, late: false },
  { kind: "row-damaged", key: KEY },
  { kind: "hint-stored", key: KEY, target: N2 },
  { kind: "hint-delivered", key: KEY, target: N2 },
  {
    kind: "member-changed",
    member: N2,
    before: undefined,
    state: "suspect",
    generation: 1,
    incarnation: 1,
    by: "gossip",
  },
  {
    kind: "anti-entropy-finished",
    partition: 1,
    peer: N2,
    result: "repaired",
    elapsedMs: 3,
    ...ANTI_ENTROPY_ROUND,
  },
  { kind: "anti-entropy-declined", peer: N2, partition: 1, reason: "busy" },
  { kind: "tombstone-collected", key: KEY, context: new Map() as never },
  { kind: "key-evicted", key: KEY, context: undefined },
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
    ...mapCounters(() => n),
    clockOffsetMs: n,
    load,
    repair: { pairs: 3 * n, verified: n, oldestVerifiedMs: n },
    tombstones: {
      tombstones: n,
      lagMs: n,
    },
    grouped: [],
    journals: ["*", "orders"].map((name) => ({
      name,
      bytes: n,
      consumers: [{ name: "backup", lagMs: n }],
    })),
    buckets: [{ bucket: "cache", keys: n, bytes: n, evictedKeys: n }],
    regionLag: [{ region: "us", lagMs: n }],
    certificateExpiresAt: new Date(n * 1_000).toISOString(),
    refill: { remaining: n, completed: n, waitsFor: isUp ? [] : [N2], damagedAt: [] },
    notReady: isUp ? [] : ["refilling"],
    memory: {
      limitBytes: n,
      rowBytes: n,
      rowBytesMax: n,
      bufferBytes: n,
      bufferBytesMax: n,
      evictedConnections: n,
    },
    log: {
      memoryReads: n,
      diskReads: n,
      compactions: n,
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
  const counts = { sent: n, received: n, elapsedMs: n };
  const rpcs = { ping: counts, "find-node": counts, "find-value": counts, store: counts };
  const queues = new Map([["mails", { counts: { ready: n }, oldestDue: { ageMs: n } }]]);
  return {
    status,
    layout,
    health,
    hints,
    holdAgesMs: Array.from({ length: n }, (_, at) => 1_000 * (at + 1)),
    traffic,
    queues,
    overlay: { contacts: n, records: n, rpcs },
  };
}

/** Returns the sample lines of one metric. */
function numbers(text: string, { name }: MetricDescriptor): string {
  const own = new RegExp(`^${name}(_bucket|_sum|_count)?[ {].*$`, "gm");
  return (text.match(own) ?? []).join("\n");
}

test("metrics: every metric is exported and changes with its input", (t) => {
  t.mock.timers.enable({ apis: ["setInterval"] });
  const metrics = new NodeMetrics();
  const before = metrics.text(report(1));
  for (const event of EVENTS) metrics.onEvent(event);
  metrics.onHttpResponse("/v1/status", "200");
  // The event loop delay is sampled by a timer.
  t.mock.timers.tick(100);
  const after = metrics.text(report(2));
  metrics.stop();
  for (const described of metrics.registry.descriptors) {
    assert.match(after, new RegExp(`^# TYPE ${described.name} ${described.type}$`, "m"));
    assert.notEqual(numbers(before, described), numbers(after, described), described.name);
  }
});

test("metrics: transactions across partitions have their results, scopes and holds", () => {
  const metrics = new NodeMetrics();
  metrics.stop();
  for (const event of EVENTS) metrics.onEvent(event);
  const lines = metrics.text(report(2)).match(/^gramme_\w*(cross_partition|hold|held)_.*$/gm);
  const resolved = /^gramme_holds_resolved_total\{finish="drop"\} 1$/m;
  assert.deepEqual(lines?.toSorted(), [
    'gramme_cross_partition_attempts_total{result="aborted"} 0',
    'gramme_cross_partition_attempts_total{result="committed"} 0',
    'gramme_cross_partition_attempts_total{result="conflict"} 1',
    'gramme_cross_partition_attempts_total{result="unknown"} 0',
    "gramme_cross_partition_scopes_total 3",
    "gramme_held_scopes 2",
    "gramme_oldest_hold_age_seconds 2",
  ]);
  assert.match(metrics.text(undefined), resolved);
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
