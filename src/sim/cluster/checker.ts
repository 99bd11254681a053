/**
 * The interface between a run and its checkers. Each checker verifies one invariant.
 *
 * A checker is created with a view of the run when the run starts. It may watch events through
 * observer hooks, and it returns its violations at the end, after the cluster has healed and become
 * idle. An empty list is a pass. The view exposes all internal state; a black-box checker reads
 * only `history`.
 */
import type { Instant } from "../../core/base/instant.ts";
import type { SipKey } from "../../core/base/hashes/siphash.ts";
import type { StoredIdentity } from "../../core/cluster/identity/identity-file.ts";
import type { PartitionHolders } from "../../core/model/ring/changes/layout-change.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { CoreEvent } from "../../core/node/events.ts";
import type { NodeConfig } from "../../core/protocol/config.ts";
import type { RowEntry, RowRead } from "../../core/storage/engine.ts";
import type { StorageKind } from "../storage/simulated-storage.ts";
import type { CommandEntry } from "./commands.ts";
import type { FaultKind } from "./faults.ts";
import type { HistoryEntry } from "./history.ts";
import type { JournalHistory } from "./journal-history.ts";
import type { Observer } from "./observer.ts";
import type { NodeClocks } from "./wall-clock.ts";

/** The phases of a run, in order. `runner/run.ts` describes them. */
export type Phase = "safety" | "subset" | "liveness" | "done";

/** A read-only view of a run for checkers. */
export interface RunView {
  /** The virtual time in milliseconds. */
  readonly now: Instant;
  /** The current phase of the run. */
  readonly phase: Phase;
  /** Client operations in invocation order. Each entry is filled in when its operation ends. */
  readonly history: readonly HistoryEntry[];
  /** Mutations and the requests for the keys of commands, which are not in `history`. */
  readonly commandRequests: readonly HistoryEntry[];
  /** The elements that blocked workers have received from each list. */
  readonly receivedElements: ReadonlyMap<Key, readonly string[]>;
  /** The commands that have ended, in that order. */
  readonly commandHistory: readonly CommandEntry[];
  /** What the readers of the journals have received. */
  readonly journalHistory: JournalHistory;
  /** All nodes, up or down, in creation order. */
  readonly nodes: readonly NodeId[];
  /** The nodes that are currently members of the cluster. */
  readonly members: readonly NodeId[];
  /** The latest layout that any node has adopted. */
  readonly layout: Layout;
  /** The configuration that all nodes share. */
  readonly config: NodeConfig;
  /** The key that seals and opens client contexts. */
  readonly secret: SipKey;
  /** Every key that a client has used, in order of first use. */
  readonly keys: readonly Key[];
  /** The kind of storage that the nodes use. */
  readonly storage: StorageKind;
  /** Returns the region of a node, even if it is no longer a member. */
  regionOf(node: NodeId): string;
  /** Returns true if the node is running, even if it is paused. */
  isUp(node: NodeId): boolean;
  /** Returns `Node.openRequests`, or 0 if the node is down. */
  openRequests(node: NodeId): number;
  /** Returns how many of those are steps of transactions across partitions. */
  openSteps(node: NodeId): number;
  /** Returns the number of open requests that have no response yet. */
  requestsInFlight(node: NodeId): number;
  /** Returns the wall time by which the node judges expiry. */
  wallMs(node: NodeId): number;
  /** Returns the latest wall time that the node has seen since it booted. */
  latestWallMs(node: NodeId): number;
  /** Returns the node's confirmed time, and a bound on its machine's clock. */
  clocks(node: NodeId): NodeClocks;
  /** Returns the replicas of the key in preference order. */
  replicas(key: Key): readonly NodeId[];
  /**
   * Returns the replicas of the key and any other nodes that must store its writes during a move.
   */
  holders(key: Key): PartitionHolders;
  /** Returns all rows of a node as its next read would see them, even if the node is down. */
  contents(node: NodeId): readonly RowEntry[];
  /** Returns the row as the node's next read would see it. */
  row(node: NodeId, key: Key): RowRead;
  /** Returns the row that remains if the node crashes now and loses all uncompleted writes. */
  durableRow(node: NodeId, key: Key): RowRead;
  /** Like `row`, for a row of any partition, including those for acceptor state. */
  storedRow(node: NodeId, partition: number, key: Key): RowRead;
  /** Like `durableRow`, for a row of any partition. */
  durableStoredRow(node: NodeId, partition: number, key: Key): RowRead;
  /** Returns the layout that the node uses, or the first layout if it is down. */
  layoutOf(node: NodeId): Layout;
  /** Returns the node's hint row for the key. */
  hint(node: NodeId, key: Key): RowRead;
  /** Returns the hint row that would survive a crash. */
  durableHint(node: NodeId, key: Key): RowRead;
  /** Returns the node's durable identity, or undefined if its storage has no identity files. */
  storedIdentity(node: NodeId): StoredIdentity | undefined;
  /** Returns the number of events of this kind so far. */
  eventCount(kind: CoreEvent["kind"]): number;
  /** Returns the number of faults of this kind so far. */
  faultCount(kind: FaultKind): number;
}

/** Verifies one invariant over a run. */
export interface Checker {
  /** A short name such as `lost-writes`. */
  readonly id: string;
  /** The invariant in one sentence. */
  readonly rule: string;
  /** The hooks with which the checker watches the run. */
  readonly observer?: Observer;
  /** The number of operations or rows checked so far. A pass with a count of 0 proves nothing. */
  readonly checked: number;
  /** The number of cases that the invariant covers, but that the checker could not decide. */
  readonly skipped: number;
  /** Called once at the end. Returns one message per violation, naming the key, node and values. */
  finish(run: RunView): readonly string[];
}

/** Creates a checker at the start of a run. */
export type CheckerFactory = (run: RunView) => Checker;
