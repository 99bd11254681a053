/**
 * Hooks for watching a run, as used by checkers and the transcript.
 *
 * Every hook is optional and is called after the event. An observer must not act on the cluster or
 * modify its arguments, so that a seed gives the same trace with or without it.
 *
 * Model storage is the in-memory substitute for the log engine (`storage: "model"`).
 */
import type { Instant } from "../../core/base/instant.ts";
import type { NodeIdentity } from "../../core/cluster/identity/identity.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { CoreEvent } from "../../core/node/events.ts";
import type { Message } from "../../core/node/messages.ts";
import type { Outcome } from "../../core/protocol/outcomes.ts";
import type { RangeResult } from "../../core/protocol/range.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import type { CallOutcome } from "../../core/retry/call-outcome.ts";
import type { RowRead, RowWrite } from "../../core/storage/engine.ts";
import type { RestartKind } from "../storage/model-identity.ts";
import type { CommandEntry } from "./commands.ts";
import type { FaultKind } from "./faults.ts";
import type { HistoryEntry } from "./history.ts";
import type { IndexQueryRecord } from "./index-history.ts";

/** A set of optional hooks. Register it with `Simulation.observe`. `at` is the virtual time. */
export interface Observer {
  /** A client operation has started and is in the history. */
  onInvoke?(entry: HistoryEntry, at: Instant): void;
  /** An operation has ended, possibly after retries, and its entry is filled in. */
  onReply?(entry: HistoryEntry, outcome: CallOutcome, at: Instant): void;
  /** A client has requested a page of a range. Ranges are not in the history. */
  onRangeInvoke?(entry: HistoryEntry): void;
  /** A request for a page has ended. The result is undefined if it failed. */
  onRange?(entry: HistoryEntry, result: RangeResult | undefined): void;
  /** A command on a group of keys has ended. */
  onCommand?(entry: CommandEntry): void;
  /** A query of a secondary index has read its last page. */
  onIndexQuery?(query: IndexQueryRecord): void;
  /** A node has emitted an event. */
  onEvent?(node: NodeId, event: CoreEvent, at: Instant): void;
  /**
   * A node has written rows. They are visible now and durable at `onDurable`. Rows that a full disk
   * rejects are reported to `onRejected` instead.
   */
  onPersist?(node: NodeId, writes: readonly RowWrite[], token: number, at: Instant): void;
  /** A full disk has rejected a row. This also counts as a `write-rejected` fault. */
  onRejected?(node: NodeId, write: RowWrite): void;
  /** The rows that were written with this token are durable. */
  onDurable?(node: NodeId, token: number, at: Instant): void;
  /** A node has changed its hint for a key. An undefined row means that the hint was removed. */
  onHint?(node: NodeId, write: RowWrite, at: Instant): void;
  /** A node has written its acceptor state or other metadata. The rows are visible now. */
  onMetadata?(node: NodeId, writes: readonly RowWrite[], at: Instant): void;
  /** A client's request has reached a node. Each attempt of an operation is a request. */
  onRequest?(node: NodeId, request: ClientRequest, at: Instant): void;
  /** A node has responded to the client's request with this ID. */
  onResponse?(node: NodeId, id: number, outcome: Outcome, at: Instant): void;
  /** A node has read a row from its disk. Not called for model storage. */
  onRead?(node: NodeId, key: Key, row: RowRead, at: Instant): void;
  /** A booting node has made its identity durable. Not called for model storage. */
  onBoot?(node: NodeId, identity: NodeIdentity, at: Instant): void;
  /** A node is stopping because of a disk error or invalid data on its disk. */
  onFailed?(node: NodeId, problem: string, at: Instant): void;
  /** A node has sent a message, which may still be lost. */
  onSend?(from: NodeId, to: NodeId, message: Message, at: Instant): void;
  /** A node is about to handle a message. */
  onReceive?(from: NodeId, to: NodeId, message: Message, at: Instant): void;
  /** A node has crashed. Its lost uncompleted writes have already been rolled back. */
  onCrash?(node: NodeId, at: Instant): void;
  /** A node has restarted. */
  onRestart?(node: NodeId, kind: RestartKind, at: Instant): void;
  /**
   * A fault was injected. `node` is set for faults of one node, and `key` for faults of one row.
   */
  onFault?(kind: FaultKind, node: NodeId | undefined, key: Key | undefined, at: Instant): void;
}
