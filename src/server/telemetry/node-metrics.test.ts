/**
 * Every metric, in the words of docs/metrics.md, and seen to move: by one scripted fact of each
 * kind, and by two reports of which the second has other numbers throughout.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { HintReport } from "../../core/replication/handoff/admin.ts";
import { nodeId } from "../../core/model/ring/node-id.ts";
import { keyOf } from "../../core/model/ring/key.ts";
import type { HostFact } from "../runtime/host-fact.ts";
import type { NodeStatus } from "../../core/node/status.ts";
import { Traffic } from "../runtime/traffic.ts";
import { HttpMetrics } from "../../gateway/http/http-metrics.ts";
import type { Described } from "./family.ts";
import { NodeMetrics } from "./node-metrics.ts";
import type { NodeReport } from "./status-metrics.ts";

const KEY = keyOf("test", "a");
const N2 = nodeId("n2");
const EXCHANGE = { keysCompared: 5, keysMoved: 1, keysUnchanged: 1, keysRecent: 1, keysStuck: 1 };

const FACTS: readonly HostFact[] = [
  {
    kind: "request-finished",
    operation: "get",
    outcome: "found",
    elapsedMs: 2,
    needed: 2,
    owners: 3,
    key: KEY,
    isSentOn: false,
    traceparent: "",
  },
  { kind: "request-forwarded", key: KEY, to: N2 },
  { kind: "owner-answered", peer: N2, part: "read", elapsedMs: 1 },
  { kind: "siblings-seen", key: KEY, count: 2 },
  { kind: "digest-differed", key: KEY, peer: N2 },
  { kind: "read-repaired", key: KEY, target: N2, late: false },
  { kind: "read-written-back", key: KEY, target: N2 },
  { kind: "hedge-asked", key: KEY, peer: N2 },
  { kind: "hedge-won", key: KEY, peer: N2 },
  { kind: "row-damaged", key: KEY },
  { kind: "epoch-taken", key: KEY, epoch: 1, reason: "first" },
  { kind: "hint-kept", key: KEY, target: N2 },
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
  { kind: "stall-noticed", lateMs: 2_000 },
  {
    kind: "exchange-finished",
    partition: 1,
    peer: N2,
    result: "repaired",
    elapsedMs: 3,
    ...EXCHANGE,
  },
  { kind: "exchange-declined", peer: N2, partition: 1, reason: "busy" },
  { kind: "tree-built", partition: 1, damaged: 0, passes: 1 },
  { kind: "tree-differed", partition: 1, leaves: 2 },
  { kind: "tombstone-purged", key: KEY, context: new Map() as never },
  {
    kind: "purge-finished",
    result: "purged",
    asked: 1,
    purged: 1,
    waitedFor: undefined,
    elapsedMs: 4,
  },
  { kind: "layout-adopted", epoch: 2 },
  {
    kind: "partition-filled",
    partition: 1,
    from: [N2],
    without: [],
    rows: 3,
    bytes: 90,
    elapsedMs: 5,
  },
  { kind: "leftovers-erased", partition: 1, rows: 3 },
  { kind: "peer-linked", peer: N2, generation: 1 },
  { kind: "peer-lost", peer: N2 },
  { kind: "greeting-failed", remote: "127.0.0.1:1", reason: "silent" },
  { kind: "client-closed", remote: "127.0.0.1:1", reason: "done" },
  { kind: "message-dropped", from: N2, reason: "late" },
];

/** All numbers are `n`, and every flag is up when that is odd. */
function report(n: number): NodeReport {
  const isUp = n % 2 === 1;
  const load = {
    inFlight: n,
    inFlightLimit: n,
    latencyMs: n,
    strain: n,
    shares: [{ kind: "hints", share: n }],
    repairsLeftOut: n,
    disk: { latencyMs: n, isDegraded: isUp, degraded: [] },
  };
  const peer = { id: "n2", address: "", state: isUp ? "linked" : "down", problem: "", waiting: {} };
  const status = {
    id: `n${n}`,
    version: "1.0.0",
    state: isUp ? "running" : "stopping",
    uptimeMs: n,
    layoutEpoch: n,
    keys: n,
    bytes: n,
    openRequests: n,
    load,
    repair: { pairs: 3 * n, proven: n, oldestProofMs: n },
    tombstones: { tombstones: n, waitsFor: Array.from({ length: n }, () => N2) },
    hasLostVotes: isUp,
    clients: n,
    log: {
      rowsWritten: n,
      writesRefused: n,
      bytesChanged: n,
      memoryReads: n,
      diskReads: n,
      compactions: n,
      compactionsFailed: n,
      segments: n,
      isFull: isUp,
    },
    storage: { scrub: { segments: n, bytes: n, damagedRows: n } },
    peers: [{ ...peer, droppedCount: n, expiredCount: n, outboundBytes: n }],
  } as unknown as NodeStatus;
  const state = isUp ? "resting" : "waiting";
  const target = { target: N2, keys: n, bytes: n, state, awayMs: n, rowsPerSecond: n } as const;
  const hints: HintReport = { isCounted: true, targets: [target] };
  const traffic = new Traffic();
  for (let each = 0; each < n; each++) {
    traffic.onSent("write", 10);
    traffic.onReceived("written", 10);
  }
  return { status, hints, traffic };
}

/** The lines of each metric that have a number. */
function numbers(text: string, { name }: Described): string {
  const own = new RegExp(`^${name}(_bucket|_sum|_count)?[ {].*$`, "gm");
  return (text.match(own) ?? []).join("\n");
}

test("metrics: each of them is in the text, and moves", async () => {
  const metrics = new NodeMetrics();
  const http = new HttpMetrics(metrics.registry);
  const before = metrics.text(report(1));
  for (const fact of FACTS) metrics.onFact(fact);
  http.onConnection(1);
  http.onAnswered("/v1/status", "200", 1);
  // The event loop is looked at by a clock.
  await sleep(150);
  const after = metrics.text(report(2));
  metrics.stop();
  for (const described of metrics.registry.described) {
    assert.match(after, new RegExp(`^# TYPE ${described.name} ${described.type}$`, "m"));
    assert.notEqual(numbers(before, described), numbers(after, described), described.name);
  }
});

test("metrics: no label holds a key", () => {
  const metrics = new NodeMetrics();
  for (const fact of FACTS) metrics.onFact(fact);
  assert.ok(!metrics.text(report(1)).includes(KEY));
  metrics.stop();
});

test("metrics: docs/metrics.md says of each what it is, and names no other", () => {
  const metrics = new NodeMetrics();
  metrics.stop();
  new HttpMetrics(metrics.registry);
  const rows = metrics.registry.described.map(({ name, type, labels, meaning }) => {
    return `| \`${name}\` | ${type} | ${labels.map((label) => `\`${label}\``).join(", ")} | ${meaning} |`;
  });
  const doc = readFileSync("docs/metrics.md", "utf8");
  const told = doc.split("\n").filter((line) => line.startsWith("| `gramme_"));
  assert.deepEqual(told.map(squeezed).sort(), rows.map(squeezed).sort());
});

/** The formatter makes the columns of a table even. */
function squeezed(row: string): string {
  return row.replace(/ +/g, " ");
}
