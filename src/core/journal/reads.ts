/** What a reader asks of one member's journal, and what it gets. */
import type { DeclaredLevel } from "../model/buckets/catalogue.ts";
import type { NodeId } from "../model/node-id.ts";
import type { JournalSlice } from "./journal.ts";
import type { UnconfirmedTimes } from "./unconfirmed-period.ts";

/** The name of the journal that covers every bucket. That of a feed is named after its bucket. */
export const ALL_BUCKETS = "*";

/** Returns the name of the journal for the backups of one bucket, or of all. */
export function backupJournalOf(bucket = ""): string {
  return ALL_BUCKETS + bucket;
}

/** Only these journals have the rows of transactions across partitions. */
export function isBackupJournal(journal: string): boolean {
  return journal.startsWith(ALL_BUCKETS);
}

/** Returns undefined for the journal of all buckets. */
export function bucketOfJournal(journal: string): string | undefined {
  return isBackupJournal(journal) ? journal.slice(ALL_BUCKETS.length) || undefined : journal;
}

/** As `after`, this asks only for the member's time and the progress of its commit logs. */
export const FROM_NOW = 0;

/** The lease of a watch. A longer one needs the `admin` grant. */
export const WATCH_LEASE_MS = 60_000;

/** The continuous backup reports under this name how far it has archived its journal. */
export const BACKUP_CONSUMER = "backup";

/** As `consumerTime`, this starts the lag of an unknown consumer, and leaves a known one alone. */
export const REGISTER_CONSUMER = 1;

export interface JournalQuery {
  readonly journal: string;
  /** Selects the journal that the member has inherited from this one. It is empty for its own. */
  readonly author: NodeId | "";
  readonly after: number;
  /** The approximate limit on the entries. With 0, the query only renews the lease. */
  readonly bytesMax: number;
  /** Selects the rows whose key starts with this. A chunk has the key of its collection. */
  readonly prefix: string;
  /** Turns the journal on until this long after the query, with at least this retention. */
  readonly leaseMs: number;
  /** Records that the consumer with this name is done up to `consumerTime`. 0 removes it. */
  readonly consumer: string;
  readonly consumerTime: number;
  /** Asks for the member's copyset history, unless its last step has this time. */
  readonly knownStep?: number | undefined;
}

export interface InheritedJournal {
  readonly author: NodeId;
  /** The time of its last entry. */
  readonly end: number;
}

/** How far one member knows the commit log of a partition to be chosen. */
export interface LogProgress {
  readonly partition: number;
  /** Every commit up to this fencing token is chosen, and the member has merged no later entry. */
  readonly sequence: number;
  /** Whether the log still has rows of the bucket in question. */
  readonly isActive: boolean;
}

export interface JournalResult extends JournalSlice {
  /** False if the member does not keep this journal. The slice is then empty. */
  readonly isKept: boolean;
  /** The member's cluster time. */
  readonly time: number;
  /** The member's default W, which applies to the Dynamo buckets that set none. */
  readonly w: DeclaredLevel;
  /** The encoded copyset history, if the query has asked for it. Otherwise it is empty. */
  readonly history: Uint8Array;
  /** The journals of the same name that the member has inherited. */
  readonly inherited: readonly InheritedJournal[];
  /** It is empty unless the query has `FROM_NOW`, and is for a bucket that can have commits. */
  readonly logs: readonly LogProgress[];
  /** Whether `logs` is incomplete, because the member has yet to recover some of them. */
  readonly hasLostLogs: boolean;
  /** Set if the member may have dated entries of this read without an agreed time. */
  readonly unconfirmed?: UnconfirmedTimes | undefined;
}

/** The size of a journal, and the progress of its readers. */
export interface JournalReport {
  /** The name of a bucket for its feeds, `*BUCKET` for its backups, or `*` for those of all. */
  readonly name: string;
  /** The size of the own and the inherited entries. */
  readonly bytes: number;
  /** How far each named consumer is behind. */
  readonly consumers: readonly { readonly name: string; readonly lagMs: number }[];
}
