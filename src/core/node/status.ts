/**
 * How a node is, for people and scripts: what `status-ask` is answered with. A JSON document that
 * gains fields with releases and loses none.
 */
import type { BootReason } from "../cluster/identity/boot.ts";
import type { LoadReport } from "../replication/admission/load-monitor.ts";
import type { TombstoneGcReport } from "../replication/tombstone-gc/tombstone-gc.ts";
import type { EngineKind, SyncKind } from "../storage/engine.ts";
import type { LogActivity } from "../storage/log/log-engine.ts";
import type { ScrubResult } from "../storage/log/scrub.ts";

export interface RequestsStatus {
  readonly reads: number;
  readonly writes: number;
  /** Of both. */
  readonly failed: number;
  /** How many took less than 1/8 ms, less than 1/4 ms, and so on; the last are all others. */
  readonly durations: readonly number[];
}

export interface TransferStatus {
  readonly partitions: number;
  readonly bytes: number;
  /** In which any of them was on its way. */
  readonly elapsedMs: number;
}

export type PeerState = "down" | "connecting" | "connected";

/** In the order of going out. */
export const LANES = ["membership", "requests", "read-repair", "hints", "anti-entropy"] as const;
export type LaneName = (typeof LANES)[number];

export interface PeerStatus {
  readonly id: string;
  /** Empty while nobody has told it. */
  readonly address: string;
  readonly state: PeerState;
  /** Why it is not connected, as far as this node knows; empty when it is. */
  readonly problem: string;
  /** Messages that found no connection or no room, since the start. */
  readonly droppedCount: number;
  /** Requests that were not sent, since their time passed while they waited. */
  readonly expiredCount: number;
  /** Bytes that wait for it now. */
  readonly outboundBytes: number;
  /** Of those, by class, what waits for its turn since the peer takes less than it is sent. */
  readonly queuedBytes: Readonly<Partial<Record<LaneName, number>>>;
}

export interface StorageStatus {
  readonly dir: string;
  readonly engine: EngineKind;
  readonly sync: SyncKind;
  /** What this boot made of what it found: see `core/identity/boot.ts`. */
  readonly boot: BootReason;
  /** What a clean stop does not leave, in words; empty when nothing. */
  readonly findings: string;
  /** What the last look at everything on the disk found; nothing before its end. */
  readonly scrub: ScrubResult | null;
  /** Where rows lie that were put back and were too old; nothing here touches them again. */
  readonly quarantined: readonly string[];
}

/** Of anti-entropy: a pair is a partition that the node owns and another owner of it. */
export interface AntiEntropyStatus {
  readonly pairs: number;
  /** Pairs that were proven in sync since the node started. */
  readonly verified: number;
  /** How long ago the oldest of their last proofs was; null when there is none. */
  readonly oldestVerifiedMs: number | null;
}

export interface NodeStatus {
  readonly id: string;
  readonly address: string;
  readonly clusterId: string;
  readonly version: string;
  readonly pid: number;
  readonly state: "waiting" | "running" | "stopping" | "stopped";
  /** Why it does not take part yet, in words: its rows were put back. Nothing when it does. */
  readonly restoreCheck: string | null;
  readonly generation: number;
  readonly layoutEpoch: number;
  readonly peers: readonly PeerStatus[];
  readonly keys: number;
  /** Of keys and rows together, without the engine's own structures. */
  readonly bytes: number;
  readonly openRequests: number;
  readonly requests: RequestsStatus;
  /** Of its process. */
  readonly cpuMs: number;
  readonly residentBytes: number;
  /** What is kept for owners that could not be reached: one for each key and owner. */
  readonly hints: number;
  readonly repair: AntiEntropyStatus;
  /** How busy it is, and what gives way to that. */
  readonly load: LoadReport;
  /** Deletions that are not forgotten yet, of the keys whose home this node is. */
  readonly tombstones: TombstoneGcReport;
  /** It lost its disk, and does not vote on the registers of `cas` buckets any more. */
  readonly casRecovering: boolean;
  /** The last partitions that it was brought as a new owner; nothing when there were none. */
  readonly lastTransfer: TransferStatus | null;
  /** When its certificate expires, as ISO 8601; nothing for a node that speaks plain TCP. */
  readonly certificateExpiresAt: string | null;
  /** Where it serves those who speak other protocols, by the names of these. */
  readonly listeners: Readonly<Record<string, string>>;
  /** Connections of native clients. */
  readonly clients: number;
  /** Nothing with another engine than `log`. */
  readonly log: LogActivity | null;
  readonly uptimeMs: number;
  /** Nothing for a node that keeps its rows in memory. */
  readonly storage: StorageStatus | null;
}
