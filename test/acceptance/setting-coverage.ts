/** Maps every node setting to the test that covers it. */
import { byName, type CoveringTest } from "./covering-test.ts";

export const SETTINGS: Readonly<Record<string, CoveringTest>> = byName([
  ["test/end-to-end/cli-redis", "cli: a setting maps a database to a bucket", ["redis.databases"]],
  ["test/browser/cors", "cors: an origin that no browser sends", ["http.corsOrigins"]],
  ["test/scenarios/hint-expiry", "hint expiry: a write that a fallback", ["hints.expiryMs"]],
  ["test/scenarios/handoff", "handoff: when disabled", ["hints.enabled"]],
  ["test/scenarios/moved-copies", "copies: a busy node", ["background.transferPageRows"]],
  ["test/scenarios/read-repair", "read repair: when disabled", ["request.readRepair"]],
  ["test/scenarios/intervals", "intervals: ", ["gossip.intervalMs", "antiEntropy.intervalMs"]],
  [
    "core/replication/handoff/delivery",
    "hint delivery: keeps to the operator's cap, and reports its rate",
    ["background.percentMax"],
  ],
  [
    "test/cluster/admission",
    "admission: pr and pw can raise r and w, but never lower them",
    ["request.r", "request.w", "request.pr", "request.pw"],
  ],
  [
    "test/cluster/admission",
    "admission: an out-of-range timeout is rejected, and a valid one is honored",
    ["request.timeoutMs", "request.timeoutMsMax"],
  ],
  [
    "test/cluster/get",
    "get: sends a speculative read when the first replica does not respond in time",
    ["request.speculativeReadDelayMs"],
  ],
  [
    "test/cluster/hedge",
    "hedge: waits for speculativeReadDelayMs if hedgeRatio is 0 or the budget is spent",
    ["request.hedgeRatio"],
  ],
  [
    "test/acceptance/flags",
    "settings: fallbackDelayMs sets the wait for an unresponsive replica",
    ["request.fallbackDelayMs"],
  ],
  [
    "test/cluster/admission",
    "admission: requests above the in-flight limit are rejected until others complete",
    ["request.inFlightMax"],
  ],
  [
    "test/cluster/admission",
    "admission: requests above the in-flight byte limit are rejected, but a lone request never is",
    ["request.inFlightBytesMax"],
  ],
  [
    "test/end-to-end/cli-start",
    "cli: settings passed with --set take effect",
    ["request.valueBytesMax"],
  ],
  [
    "test/acceptance/flags",
    "settings: recordBytesMax limits the total size of a key's siblings",
    ["request.recordBytesMax"],
  ],
  [
    "test/cluster/admission",
    "admission: a put above the sibling limit is rejected with a context that resolves the",
    ["request.siblingsMax"],
  ],
  [
    "test/cluster/admission",
    "admission: a context with too many entries is rejected",
    ["request.vectorEntriesMax"],
  ],
  [
    "core/replication/handoff/hint-store",
    "hint store: enforces the per-target limit, but accepts a write that does not grow the hint",
    ["hints.bytesPerTargetMax"],
  ],
  [
    "core/replication/handoff/hint-store",
    "hint store: enforces the total limit",
    ["hints.bytesMax"],
  ],
  [
    "core/replication/handoff/handoff",
    "handoff: stores no new hints once the target has been down for longer than the hint window",
    ["hints.windowMs"],
  ],
  [
    "test/end-to-end/cli-hints",
    "hints: deliver skips the delivery delay and reports unreachable targets",
    ["hints.deliveryDelayMs"],
  ],
  [
    "test/end-to-end/cli-tombstones",
    "tombstones: are collected on all nodes, and deleted keys do not reappear",
    ["tombstones.gcIntervalMs", "tombstones.gcEpochMs"],
  ],
  [
    "test/end-to-end/host-cluster",
    "host: messages beyond a peer's outbound limit are dropped and counted",
    ["limits.outboundBytesMax"],
  ],
  [
    "test/end-to-end/host-peer",
    "peer: a message too large for a frame is dropped, and the connection stays open",
    ["limits.frameBytesMax"],
  ],
  [
    "test/end-to-end/host-untrusted-input",
    "untrusted input: a client over the connection limit is rejected until another leaves",
    ["limits.clientConnectionsMax"],
  ],
  [
    "test/end-to-end/host-untrusted-input",
    "untrusted input: the node stops reading from a client with too many open requests",
    ["limits.clientInFlightMax"],
  ],
  [
    "test/end-to-end/host-untrusted-input",
    "untrusted input: the node stops reading from a client that does not read its responses",
    ["limits.clientOutboundBytesMax"],
  ],
  [
    "test/end-to-end/host-untrusted-input",
    "untrusted input: an idle client is disconnected",
    ["limits.clientIdleMs"],
  ],
  [
    "test/end-to-end/host-untrusted-input",
    "untrusted input: a connection without a timely handshake is closed",
    ["limits.handshakeTimeoutMs"],
  ],
  [
    "test/end-to-end/host-cluster",
    "host: an unresponsive peer is disconnected and later reconnected",
    ["limits.peerTimeoutMs"],
  ],
  [
    "test/acceptance/flags",
    "settings: reconnectDelayMsMin and reconnectDelayMsMax set the reconnect rate",
    ["limits.reconnectDelayMsMin", "limits.reconnectDelayMsMax"],
  ],
  [
    "server/runtime/host",
    "host: close waits a bounded time for open requests, then fails them",
    ["limits.drainMs"],
  ],
  [
    "test/acceptance/storage",
    ": concurrent writes, reads and compaction match a reference map",
    ["storage.engine", "storage.segmentBytes"],
  ],
  ["test/end-to-end/durable-full", "durable", ["storage.reserveBytes"]],
  [
    "test/acceptance/storage",
    "storage: sync always syncs before responding, interval soon after, and never only on close",
    ["storage.sync", "storage.syncIntervalMs"],
  ],
  [
    "test/acceptance/flags",
    "settings: reads within tailCacheBytes do not touch the disk",
    ["storage.tailCacheBytes"],
  ],
  [
    "test/end-to-end/durable-loss",
    "durable: a node that lost its directory rejoins and recovers its data",
    ["storage.restored"],
  ],
  [
    "test/end-to-end/durable-restored-disk",
    "restored disk: an embedded member waits until it is aborted or its data is trusted",
    ["storage.trustRestoredData"],
  ],
  [
    "test/end-to-end/durable-restored-disk",
    "restored disk: a node that reaches too few members waits, reports why, and can be stopped",
    ["storage.discardRestoredData"],
  ],
]);
