/**
 * The events that the server emits about storage, membership, certificates and connections. They
 * share one stream with the core's events, so logs, metrics and tests need only one listener.
 */
import type { BootReason } from "../../core/cluster/identity/boot.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { CoreEvent } from "../../core/node/events.ts";
import type { RequestFinished } from "../../core/protocol/events.ts";
import type { RecoveryProgress } from "../../core/storage/log-engine/recovery.ts";
import type { OperationReport } from "../../net/admin-methods.ts";
import type { AccessEvent, ClientFields } from "../../net/auth/access-events.ts";
import type { ReloadEvent } from "../../net/fs/watched-files.ts";
import type { ProblemCode, ProblemLevel } from "../../core/node/reports/problems.ts";

/** A problem of the cluster, as this node sees it. See `health-monitor.ts`. */
export type ProblemEvent = {
  readonly code: ProblemCode;
  /** The message of the problem. */
  readonly problem: string;
  readonly nodes: readonly string[];
} & (
  | {
      readonly kind: "problem-started";
      readonly severity: ProblemLevel;
      readonly nextStep: string;
      /** Whether all of `nodes` were shut down on purpose. */
      readonly isDeliberate: boolean;
    }
  | { readonly kind: "problem-ended"; readonly elapsedMs: number }
);

export type StorageEvent = {
  readonly kind: "storage-opened";
  readonly reason: BootReason;
  /** Describes anything found on disk that a clean shutdown does not leave. Empty if none. */
  readonly findings: string;
  readonly generation: number;
};

/** Emitted every few seconds while the log engine recovers. */
export type StorageOpeningEvent = { readonly kind: "storage-opening" } & RecoveryProgress;

/** The first exception from a read of the RocksDB, LMDB or custom engine since the node started. */
export type StorageReadEvent = { readonly kind: "storage-read-failed"; readonly problem: string };

/** The progress and result of the check of restored data. See `startup/restore-check.ts`. */
export type RestoreCheckEvent =
  /** The check is waiting. Emitted whenever the reason changes. */
  | { readonly kind: "restore-check-waiting"; readonly gcEpoch: number; readonly reason: string }
  | { readonly kind: "restored-data-accepted"; readonly gcEpoch: number }
  | { readonly kind: "restored-data-quarantined"; readonly gcEpoch: number; readonly path: string };

/** Changes to the membership, according to this node's layout. */
export type ClusterEvent =
  /** The node is waiting to join or bootstrap. Emitted whenever the reason changes. */
  | { readonly kind: "join-waiting"; readonly reason: string }
  /** A joining node has found the nodes closest to its overlay id. */
  | {
      readonly kind: "neighbors-found";
      readonly neighbors: readonly NodeId[];
      readonly queries: number;
    }
  /** A Kademlia node without a data directory hands over its keys, because it is stopping. */
  | { readonly kind: "leave-started"; readonly hasSeeds: boolean }
  | { readonly kind: "leave-failed"; readonly problem: string }
  /** The node has joined again, and has quarantined the rows of the removed member. */
  | { readonly kind: "removed-data-set-aside"; readonly member: string; readonly path: string }
  /** The node has joined again, and has deleted the rows that the removed member handed over. */
  | { readonly kind: "removed-data-deleted"; readonly member: string }
  /** Emitted at startup and whenever the layout changes. */
  | { readonly kind: "members-updated"; readonly layout: Layout }
  /** An upgrade was finalized, and this node now uses the new format version. */
  | { readonly kind: "format-raised"; readonly formatVersion: number }
  /** This node was removed from the cluster, and its data is now on the other nodes. */
  | {
      readonly kind: "removed";
      readonly clusterId: string;
      readonly epoch: number;
      readonly joinsAgain: boolean;
    };

/** A reload has found a changed setting that the running node does not use. */
export type SettingEvent = {
  readonly kind: "setting-not-applied";
  readonly setting: string;
  readonly reason: string;
};

/** Events about the listener and the connections to peers and clients. */
export type TransportEvent =
  | { readonly kind: "listening"; readonly address: string }
  /** This node or the remote side rejected the handshake. No messages were exchanged. */
  | {
      readonly kind: "connection-rejected";
      readonly by: "us" | "them";
      readonly remote: string;
      readonly code: string;
      readonly message: string;
      /** When an older boot is rejected: the newer generation that the rejecting side knows. */
      readonly knownGeneration?: number;
      /** For how long it has known that generation. */
      readonly knownForMs?: number;
    }
  /** A connection ended before its handshake was complete. */
  | { readonly kind: "handshake-failed"; readonly remote: string; readonly reason: string }
  /**
   * The result of probing a seed. Emitted for the first probe and whenever `problem` changes.
   * `problem` is empty on success.
   */
  | {
      readonly kind: "seed-probed";
      readonly seed: string;
      readonly found: readonly NodeId[];
      readonly problem: string;
    }
  | { readonly kind: "peer-connection-closed"; readonly peer: NodeId; readonly reason: string }
  /**
   * Messages to a peer are being dropped because they do not fit in its send queue. Only the first
   * drop of a series is reported; the status counts all of them.
   */
  | { readonly kind: "sends-dropped"; readonly peer: NodeId; readonly outboundBytes: number }
  | { readonly kind: "client-closed"; readonly remote: string; readonly reason: string };

/** The events of `gramme start`. An embedded node has none of them. */
export type ProcessEvent =
  | { readonly kind: "default-directory-used"; readonly path: string }
  /** Other machines can send tokens to these addresses without TLS. */
  | { readonly kind: "tokens-unencrypted"; readonly addresses: string; readonly isAllowed: boolean }
  | { readonly kind: "gateway-listening"; readonly gateway: string; readonly address: string }
  /** Emitted when the reason has changed. `refilled` counts the partitions and rows so far. */
  | { readonly kind: "not-ready"; readonly reason: string; readonly refilled?: number }
  /** `peers` is a clause about the other nodes. */
  | {
      readonly kind: "ready";
      readonly address: string;
      readonly peers: string;
    }
  /** The node has taken a step toward the replica count of its StatefulSet, or cannot. */
  | {
      readonly kind: "statefulset-reported";
      readonly level: "info" | "warn";
      readonly message: string;
    }
  | { readonly kind: "stopping" }
  | { readonly kind: "hints-undelivered"; readonly hints: number }
  | { readonly kind: "stopped" }
  | { readonly kind: "notification-failed"; readonly state: string; readonly problem: string }
  /** A gateway has thrown an unexpected exception, and has failed that request. */
  | { readonly kind: "gateway-failed"; readonly gateway: string; readonly stack: string }
  /** The process exits with an error. */
  | {
      readonly kind: "node-failed";
      readonly problem: string;
      readonly remedy: string;
      readonly stack?: string;
    };

/** A request has taken at least `log.slowMs`. See `slow-requests.ts`. */
export type SlowRequestEvent = Pick<
  RequestFinished,
  "operation" | "key" | "scopes" | "outcome" | "elapsedMs" | "traceparent"
> & {
  readonly kind: "slow-request";
  readonly reruns: number;
  /** These two are texts for people. */
  readonly client: string;
  readonly spent: string;
};

/** Who has done what, from where and with what result. See docs/reference/logs.md. */
export type AuditEvent =
  | AccessEvent
  /** A call of an admin method has ended. `parameters` is JSON, or empty if there are none. */
  | (ClientFields & {
      readonly kind: "admin-command";
      readonly action: string;
      readonly parameters: string;
      readonly result: "succeeded" | "failed" | "unknown";
      readonly problem: string;
    })
  | (ClientFields & OperationReport & { readonly kind: "admin-operation" })
  /** A request for raw rows, which bypass the quorums. Backups and restores consist of these. */
  | (ClientFields & { readonly kind: "rows-requested"; readonly action: "read" | "write" });

/** Any event that a node emits. Use `kind` to distinguish them. */
export type NodeEvent =
  | CoreEvent
  | SlowRequestEvent
  | StorageEvent
  | ProblemEvent
  | StorageOpeningEvent
  | StorageReadEvent
  | RestoreCheckEvent
  | ClusterEvent
  | ReloadEvent
  | SettingEvent
  | ProcessEvent
  | AuditEvent
  | TransportEvent;
