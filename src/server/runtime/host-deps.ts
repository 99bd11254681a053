/** What a host is given: its settings, its storage and its connections to other nodes. */
import type { BackgroundJob } from "../../core/base/background-scheduler.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { Message } from "../../core/node/messages.ts";
import type { NodeDeps } from "../../core/node/node-deps.ts";
import type { Engine, EngineEvents } from "../../core/storage/engine.ts";
import type { Tick } from "../../net/tcp/tick.ts";
import type { NodeLog } from "./node-log.ts";
import type { DiskSpace } from "../../core/node/reports/status.ts";

/** The part of `NodeStorage` that the host needs in order to persist the node's identity. */
export interface IdentityStore {
  /** The format version at the start of this boot. */
  readonly formatVersion: number;
  /** Blocks until the version is durable, and throws if it cannot be stored. */
  storeFormatVersion(version: number): void;
  /** Returns undefined if the file system does not report its size. */
  measureSpace(): DiskSpace | undefined;
  /** Reserves more actor epochs on disk if few remain. Called at the end of every tick. */
  renewLease(): void;
  /** Reports a failure of the engine if its files are no longer in the data directory. */
  checkDirectory(): void;
  /** Stores the address of a member for the next start. */
  storeAddress(member: NodeId, address: string, endpoint?: string): void;
  /**
   * Called after the engine has closed, or after a crash. `isClean` means that no state exists only
   * in this process.
   */
  close(isClean: boolean): Promise<void>;
}

export interface HostDeps extends Omit<
  NodeDeps,
  "isVolatile" | "rows" | "combinedWrites" | "effects"
> {
  /**
   * Creates the storage engine, which may report completions inside `write` or at any later time.
   * `job` returns the job that schedules the engine's background work.
   */
  readonly engine: (events: EngineEvents, job: () => BackgroundJob) => Engine;
  /** Persists the node's identity. Without it, the identity ends with the process. */
  readonly identityStore: IdentityStore | undefined;
  readonly tick: Tick;
  readonly log: NodeLog;
  /** How long `close` waits for open requests. */
  readonly drainMs: number;
  /** The node's memory budget in bytes. */
  readonly maxMemory: number;
}

/** Carries messages to other nodes on a best-effort basis (see `Effects.send`). */
export interface Transport {
  /** See `Effects.send`. */
  send(to: NodeId, message: Message, isLowPriority?: boolean): void;
  /** Probes an address, or connects to `member` at that address. See `Effects.contact`. */
  contact(address: string, member: NodeId | undefined): void;
  /** Updates the connections to match the members of a new layout. */
  updateLayout(layout: Layout): void;
  /** Sends a new format version to the connected peers, ahead of all later messages. */
  announceFormat(version: number): void;
  /** Returns the highest format version of a peer, or undefined if it is not connected. */
  formatMaxOf(peer: NodeId): number | undefined;
  /** Stops accepting connections. Existing connections stay open. */
  stopAccepting(): void;
  /** Flushes pending messages, then closes all connections. */
  close(): Promise<void>;
  /** Closes all connections immediately. */
  abort(): void;
}
