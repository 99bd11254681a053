/** The interfaces through which large collections use the rest of the node. */
import type { BackgroundJob } from "../../base/background-scheduler.ts";
import type { DeadlineWheel } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { CausalRecord } from "../../model/causality/record.ts";
import type { Key } from "../../model/keys/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { RowRead } from "../../storage/engine.ts";
import type { CollectionsConfig } from "./config.ts";
import type { CollectionMessage } from "./messages.ts";

/** All rows are passed as encoded records, without the local header of a stored row. */
export interface CollectionStore {
  record(partition: number, key: Key): RowRead;
  range(
    partition: number,
    from: string,
    to: string,
    limit: number,
  ): readonly { readonly key: Key; readonly record: RowRead }[];
  /** Returns the names of the keyspaces that have rows in a partition. */
  keyspaces(partition: number): Iterable<string>;
  /** Whether the engine has lost rows whose keys are unknown, so that a range may omit some. */
  hasLostKeys(partition: number): boolean;
  /** Returns false if the record is malformed, or if the row cannot be written now. */
  merge(partition: number, key: Key, record: Uint8Array): boolean;
}

export interface CollectionsEnv {
  readonly self: NodeId;
  /** The changes that wait in the commit logs of this node. See `PendingRows`. */
  readonly pending: {
    readonly isMerging: boolean;
    rowsOf(key: Key): Iterable<Key>;
    joinedWith(key: Key, stored: CausalRecord): CausalRecord;
  };
  readonly config: CollectionsConfig;
  readonly store: CollectionStore;
  readonly deadlines: DeadlineWheel;
  /** Paces the search for collections. */
  readonly job: BackgroundJob;
  readonly send: (to: NodeId, message: CollectionMessage) => void;
  readonly layout: () => Layout;
  readonly isConnected: (peer: NodeId) => boolean;
  readonly isRefilling: (partition: number) => boolean;
  /** Reports a layout epoch that a peer has used, so that a newer layout is fetched. */
  readonly onPeerEpoch: (now: Instant, peer: NodeId, epoch: number) => void;
  readonly gcEpoch: () => number;
  readonly isGcEpochExpired: (from: NodeId, gcEpoch: number) => boolean;
  readonly wallMs: () => number;
  /** The time before which an expired key may be collected. */
  readonly expiryCutoffMs: () => number;
  /** Whether an expired key can be removed while these members are down. */
  readonly canExpireWithout: (key: Key, absent: readonly NodeId[]) => boolean;
  /** Runs a mutation without steps on this node as of `wallMs`, with a read of `r` replicas. */
  readonly normalize: (
    now: Instant,
    key: Key,
    wallMs: number,
    r: number,
    done: (now: Instant) => void,
  ) => void;
}
