/** For everything that a node can be told in its settings, the test that shows its effect. */
import { byName, type CoveringTest } from "./covering-test.ts";

export const SETTINGS: Readonly<Record<string, CoveringTest>> = byName([
  [
    "test/cluster/admission",
    "admission: pr and pw raise what r and w ask for, and never lower it",
    ["request.r", "request.w", "request.pr", "request.pw"],
  ],
  [
    "test/cluster/admission",
    "admission: a time-out is kept within its bounds",
    ["request.timeoutMs", "request.timeoutMsMax"],
  ],
  [
    "test/cluster/get",
    "get: the others are asked when the first is silent for too long",
    ["request.speculativeReadDelayMs"],
  ],
  [
    "test/cluster/hedge",
    "hedge: without a share it waits for spareAfterMs, as it does when the budget is spent",
    ["request.hedgeRatio"],
  ],
  [
    "test/acceptance/flags",
    "acceptance 13: standInAfterMs is how long a silent owner is waited for",
    ["request.fallbackDelayMs"],
  ],
  [
    "test/cluster/admission",
    "admission: more requests than allowed are refused at once, and only until some are answered",
    ["request.inFlightMax"],
  ],
  [
    "test/cluster/admission",
    "admission: more bytes than allowed are refused, but one request alone never is",
    ["request.inFlightBytesMax"],
  ],
  [
    "test/end-to-end/cli-start",
    "cli: r, w and the other settings of a node have an effect",
    ["request.valueBytesMax"],
  ],
  [
    "test/acceptance/flags",
    "acceptance 13: recordBytesMax bounds all siblings of a key together",
    ["request.recordBytesMax"],
  ],
  [
    "test/cluster/admission",
    "admission: siblings beyond the limit are refused, with a context that mends it",
    ["request.siblingsMax"],
  ],
  [
    "test/cluster/admission",
    "admission: a context with more entries than allowed is refused",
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
    "hints: deliver spares the patience, and says what it waits for",
    ["hints.deliveryDelayMs"],
  ],
  [
    "core/replication/handoff/delivery",
    "hint delivery: keeps to the configured rate after an initial burst",
    ["hints.rowsPerSecond"],
  ],
  [
    "test/end-to-end/cli-tombstones",
    "tombstones: what is deleted is forgotten by all nodes, and does not come back",
    ["tombstones.gcIntervalMs", "tombstones.gcEpochMs"],
  ],
  [
    "test/end-to-end/host-cluster",
    "host: what finds no room on its way to a peer is dropped, and counted",
    ["limits.outboundBytesMax"],
  ],
  [
    "test/end-to-end/host-peer",
    "peer: a message that no frame can hold is dropped, and the connection goes on",
    ["limits.frameBytesMax"],
  ],
  [
    "test/end-to-end/host-untrusted-input",
    "strangers: one client too many is refused by name, and let in when another leaves",
    ["limits.clientConnectionsMax"],
  ],
  [
    "test/end-to-end/host-untrusted-input",
    "strangers: of a client with too many open requests nothing more is read",
    ["limits.clientInFlightMax"],
  ],
  [
    "test/end-to-end/host-untrusted-input",
    "strangers: a client that does not read its answers is not read from either",
    ["limits.clientOutboundBytesMax"],
  ],
  [
    "test/end-to-end/host-untrusted-input",
    "strangers: a client that says nothing for long is disconnected",
    ["limits.clientIdleMs"],
  ],
  [
    "test/end-to-end/host-untrusted-input",
    "strangers: whoever does not greet in time is cut off",
    ["limits.handshakeTimeoutMs"],
  ],
  [
    "test/end-to-end/host-cluster",
    "host: a peer that goes dead without a word is given up, and found again",
    ["limits.peerTimeoutMs"],
  ],
  [
    "test/acceptance/flags",
    "acceptance 13: redialMsMin and redialMsMax are how often a lost peer is dialled",
    ["limits.reconnectDelayMsMin", "limits.reconnectDelayMsMax"],
  ],
  [
    "server/runtime/host",
    "host: closing waits a bounded time for what is open, then says what is known of it",
    ["limits.drainMs"],
  ],
  [
    "test/acceptance/storage",
    "writes, reads and compactions at once keep every key, as a map does",
    ["storage.engine", "storage.segmentBytes"],
  ],
  ["test/end-to-end/durable-full", "durable", ["storage.reserveBytes"]],
  [
    "test/acceptance/storage",
    "acceptance 4: sync always syncs before it answers, interval soon after, never not at all",
    ["storage.sync", "storage.syncIntervalMs"],
  ],
  [
    "test/acceptance/flags",
    "acceptance 13: recentBytes of the log are read without the disk",
    ["storage.tailCacheBytes"],
  ],
  [
    "test/end-to-end/durable-loss",
    "durable: a node that lost its directory comes back by itself, and is filled again",
    ["storage.restored"],
  ],
  [
    "test/end-to-end/durable-restored-disk",
    "put back: a member in a process waits until it is told not to, or that its rows count",
    ["storage.trustRestoredData"],
  ],
  [
    "test/end-to-end/durable-restored-disk",
    "put back: a node that finds too few others waits, says why, and stops when it is told to",
    ["storage.discardRestoredData"],
  ],
]);
