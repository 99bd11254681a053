/** The options, the source and the results of a change feed. */
import type { KeyChange } from "../../core/feed/key-changes.ts";
import type { FeedRead } from "../../core/feed/feed-filter.ts";
import type { CallHolds } from "../request/call-holds.ts";
import type { UserKey } from "../request/user-key.ts";
import type { RowBackend } from "../scan/row-backend.ts";
import type { Change, ValueDecoding } from "./change.ts";
import type { NamedConsumer } from "./named-consumer.ts";
import type { FeedRegistry } from "./open-feeds.ts";
import type { KeyPrefix } from "./type-parameters.ts";

/** Options for {@link Bucket.changes}. */
export interface ChangesOptions<K extends UserKey = UserKey> {
  /** Resumes after the change that had this cursor. The default is to start from now. */
  readonly cursor?: string | undefined;
  /** Without a cursor, begins with a change for every key that the bucket has. */
  readonly snapshot?: boolean | undefined;
  /** Selects some keys. See {@link KeyPrefix}. */
  readonly prefix?: KeyPrefix<K> | undefined;
  /**
   * Keeps the cursor in the cluster under this name. Of all feeds with the name, one delivers, and
   * the others wait to take over. `snapshot` applies only when the name is new.
   */
  readonly consumer?: string | undefined;
  /**
   * By default, a consumer's cursor advances past each change whose loop body has finished. With
   * false, call {@link Bucket.commitCursor} at least every 30 seconds instead.
   */
  readonly autoCommit?: boolean | undefined;
  /**
   * Ends the feed once it has delivered the writes that were acknowledged before its loop began. A
   * standby ends once the owner has committed them.
   */
  readonly untilCaughtUp?: boolean | undefined;
  /** Ends the feed. */
  readonly signal?: AbortSignal | undefined;
}

/** Options for {@link Bucket.watch}. */
export type WatchOptions<K extends UserKey = UserKey> = Pick<
  ChangesOptions<K>,
  "cursor" | "prefix" | "signal"
>;

/** Changes that were read together. A transaction is never split between two batches. */
export interface ChangeBatch<V, K extends UserKey = UserKey> {
  /** It is empty if nothing has changed for a second. */
  readonly changes: readonly Change<V, K>[];
  /** Resumes the feed after this batch. It advances even while no selected key changes. */
  readonly cursor: string;
  /** The unreachable members for which the feed waits, because only they may have some writes. */
  readonly waitsFor: readonly string[];
  /** Identifies the lease of a named consumer. The batches of a standby have none. */
  readonly lease?: string;
}

/** Lets the watches of different tokens share their requests. */
export interface WatchSharing {
  /** These two check no grant. */
  readonly rows: RowBackend;
  readonly feeds: FeedRegistry;
  readonly tokenName: string;
  /** Throws unless the token may still read the keys with this prefix. */
  assertReadable(prefix: string): void;
}

/** What a feed needs of its bucket and its store. */
export interface ChangesSource<V> {
  readonly bucket: string;
  readonly rows: RowBackend;
  readonly rules: ValueDecoding<V>;
  /** Returns what the feed must wait for, such as the declaration of the bucket. */
  readonly ready: () => Promise<void> | undefined;
  /** Throws if the responses so far have shown that the bucket has the other kind. */
  readonly verify: () => void;
  /** See `JournalReaderOptions`. */
  readonly leaseMs: number;
  /** The open feeds of the store, which closes them. */
  readonly feeds: FeedRegistry;
  /** Set in a gateway, whose `rows` and `feeds` check the token of one request. */
  readonly sharing?: WatchSharing;
  readonly holds: CallHolds | undefined;
  readonly consumer: NamedConsumer | undefined;
  /** Yields the selected keys as changes, a few at a time. */
  contents(options: ChangesOptions): AsyncIterable<readonly KeyChange[]>;
  /** Reads a key of a Dynamo bucket from a majority of its replicas. */
  readonly read: (read: FeedRead, signal: AbortSignal) => Promise<KeyChange>;
}
