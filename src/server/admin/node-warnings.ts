/** The conditions of one node that an operator should know, for `gramme status` and the console. */
import { formatCount } from "../../core/base/format-count.ts";
import { nodeName } from "../../core/model/ring/node-id.ts";
import type { NodeStatus } from "../../core/node/status.ts";
import type { LoadReport } from "../../core/replication/admission/load-monitor.ts";
import type { TombstoneGcReport } from "../../core/replication/tombstone-gc/tombstone-gc.ts";

/** Warn about an expiring certificate early enough to notice and renew it. */
const RENEW_BEFORE_MS = 30 * 24 * 60 * 60 * 1_000;
const GC_LAG_SHOWN_MS = 30_000;

/** The load pressure, from 0 to 1, at which throttled background work is reported. */
const PRESSURE_WARNING_MIN = 0.5;

/** Each warning starts with the name of the node. */
export function nodeWarnings(node: NodeStatus, wallMs: number): readonly string[] {
  return [...warningsOf(node, wallMs)].map((warning) => `${nodeName(node.id)} ${warning}`);
}

function* warningsOf(node: NodeStatus, wallMs: number): Iterable<string> {
  const { restoreCheck, load, tombstones, isRecoveringLogs, certificateExpiresAt } = node;
  if (restoreCheck !== null) yield `is waiting: ${restoreCheck}`;
  for (const reason of node.notReady) yield `is not ready: ${reason}`;
  for (const key of node.refill.damagedKeys) {
    yield `waits for the damaged key ${JSON.stringify(key)}`;
  }
  if (node.memory.rowBytes >= node.memory.rowBytesMax) {
    yield "has no memory for more rows and rejects writes: delete keys, or raise --max-memory";
  }
  const busy = formatThrottling(load);
  if (busy !== "") yield `has slowed its background work because it is under load: ${busy}`;
  for (const { kind, writeStall } of load.shares) {
    if (writeStall === 0) continue;
    yield `is slowing down writes as its ${kind} backlog keeps growing: write less, or add nodes`;
  }
  if (load.disk.isDegraded) yield `has a slow disk: ${formatSlowDisk(load)}`;
  const blockedGc = formatBlockedGc(tombstones);
  if (blockedGc !== "") yield blockedGc;
  if (isRecoveringLogs) {
    yield "is recovering the logs of linearizable buckets: see gramme log-recovery status";
  }
  if (
    certificateExpiresAt !== null &&
    Date.parse(certificateExpiresAt) < wallMs + RENEW_BEFORE_MS
  ) {
    yield `has a certificate that expires at ${certificateExpiresAt}: renew it`;
  }
}

/** Describes why tombstone GC is behind. Empty if it is not. */
function formatBlockedGc(report: TombstoneGcReport): string {
  const { state, tombstones, isScanned, lagMs, collectedPerSecond, waitingFor } = report;
  const count = `${isScanned ? "" : "at least "}${formatCount(tombstones, "tombstone")}`;
  if (state === "waiting-for-members") {
    return `keeps ${count} until it can reach ${waitingFor.map(nodeName).join(", ")}`;
  }
  if (state === "blocked") return `keeps ${count} until the replicas agree and no hints remain`;
  if (state === "idle" || lagMs < GC_LAG_SHOWN_MS) return "";
  const seconds = Math.round(lagMs / 1_000);
  return `is ${seconds} s behind with ${count}, and collects ${collectedPerSecond} per second`;
}

function formatSlowDisk({ disk }: LoadReport): string {
  const ms = Math.round(disk.latencyMs);
  return `a write takes ${ms} ms; it coordinates requests only when no other replica can`;
}

/** Describes the background work that is throttled in favor of clients. Empty if there is none. */
function formatThrottling({ pressure, shares }: LoadReport): string {
  const waiting = shares.filter(({ share }) => share < 1);
  // Background work always runs slower while a node serves clients, which needs no warning.
  if (pressure < PRESSURE_WARNING_MIN || waiting.length === 0) return "";
  const slowed = waiting.map(({ kind, share }) => `${kind} at ${Math.round(share * 100)} %`);
  return `${slowed.join(", ")} of its time; no action is needed unless this persists`;
}
