/**
 * The interface to the storage of a simulated host. It holds the node's identity and rows, and
 * outlives the process.
 *
 *     closed ──open──▶ opening ──opened──▶ open ──close──▶ closing ──▶ closed
 *        ▲                │                  │                │
 *        └────────────────┴───── crash ──────┴────────────────┘
 *
 * There are two implementations. `ModelStorage` keeps rows in a map and restarts instantly; it is
 * fast and models the storage contract. `LogEngineStorage` runs the production log engine and
 * identity files on a faulty disk.
 */
import type { BootDecision } from "../../core/cluster/identity/boot.ts";
import type { StoredIdentity } from "../../core/cluster/identity/identity-file.ts";
import type { ActorId } from "../../core/model/causality/actor.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { CoreEvent } from "../../core/node/events.ts";
import type { EpochLease } from "../../core/model/causality/epoch-lease.ts";
import type {
  CombinedWrites,
  DiskWriteResult,
  EngineReader,
  RowEntry,
  RowRead,
  RowWrite,
} from "../../core/storage/engine.ts";
import type { RestartKind } from "./model-identity.ts";

export type StorageKind = "model" | "log";

/** Whether a crash kills only the process, or the machine along with its unsynced data. */
export type CrashScope = "process" | "machine";

/** The identity of the node for this boot. */
export interface OpenedStorage {
  readonly actor: ActorId;
  readonly generation: number;
  readonly epochs: EpochLease;
  /**
   * False if the rows may have been restored, so the node must pass a restore check before
   * starting.
   */
  readonly isVerified: boolean;
  /** The kind of restart, or undefined for the first boot. */
  readonly restart: RestartKind | undefined;
}

export interface StorageEvents {
  /** May be called synchronously from `open`. */
  opened(storage: OpenedStorage): void;
  completed(token: number, answer: DiskWriteResult): void;
  loaded(token: number): void;
  /** The storage has failed, and the process must stop. */
  failed(problem: string): void;
  /** A row that was intact when last seen is now damaged or missing. */
  lost(key: Key): void;
  /** The node has read a row. Model storage does not report reads. */
  read(key: Key, row: RowRead): void;
}

/** How a node boots. `default` keeps all data that survived the last stop. */
export type BootMode = RestartKind | "first" | "default";

export interface SimulatedStorage extends EngineReader, CombinedWrites {
  /** The generation of the current or last boot. */
  readonly generation: number;
  /** True while opening, or if an open is waiting for a close to finish. */
  readonly isStarting: boolean;
  open(boot: BootMode): void;
  /** Returns false, and stores nothing, if the disk is full. */
  write(writes: readonly RowWrite[], token: number): boolean;
  /** Handles the scheduled completion with this number. */
  onDue(number: number): void;
  /** Called after the process has handled an input. */
  endInput(): void;
  onEvent(event: CoreEvent): void;
  /** Records that peers know a newer boot of this node with this generation. */
  onSuperseded(generation: number): void;
  /**
   * Marks the rows as verified. The callback receives false if the disk is too full to record that.
   */
  markVerified(callback: (isDurable: boolean) => void): void;
  crash(crashScope: CrashScope): void;
  /** Closes gracefully. `isClean` is false if the node has state that it failed to persist. */
  close(isClean: boolean): void;
  /**
   * Returns the row as the next read would see it, without side effects, even if the node is down.
   */
  visible(partition: number, key: Key): RowRead;
  /** Returns the row that remains if a crash loses every uncompleted write. */
  durable(partition: number, key: Key): RowRead;
  /** Returns every visible, readable data row. Hints are excluded. */
  rows(): Iterable<RowEntry>;
  /** The identity that would survive a crash, or undefined if the storage has no identity files. */
  readonly storedIdentity: StoredIdentity | undefined;
  readonly faults: StorageFaults;
}

/** The corruptions of log storage. Each applies immediately or to the next eligible operation. */
export const CORRUPTIONS = [
  "sector-rotted",
  "sector-broken",
  "file-truncated",
  "file-lost",
  "write-misdirected",
  "sector-garbled",
  "sync-failed",
  "append-failed",
] as const;

export type Corruption = (typeof CORRUPTIONS)[number];

/** Disk fault injection for both kinds of storage. */
export interface StorageFaults {
  /** Makes every sync take at least `syncMs`, until `resetSpeed`. */
  slow(syncMs: number): void;
  resetSpeed(): void;
  fill(): void;
  free(): void;
  /** Damages storage. Returns true only if this row is known to be unreadable now. */
  damage(partition: number, key: Key): boolean;
  /** Returns false if the storage does not support this corruption or has nothing to corrupt. */
  injectCorruption(corruption: Corruption): boolean;
  /** Saves a copy of the disk for a later `restored` or `copied` restart. */
  backUp(): void;
  /** Makes the disk fast and turns off its random faults. */
  disableFaults(): void;
}

/** The events that the log storage counts. The core does not emit them. */
export type LogEngineEventName =
  | `boot/${BootDecision["reason"]}`
  | "lease-rejected"
  | "log-full"
  | "log-torn"
  | "log-rows-damaged"
  | "log-regions-lost";
