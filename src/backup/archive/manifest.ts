/**
 * The manifest of a base backup, which describes the source cluster and the rows that were read. It
 * is written last, so a base backup without a manifest is unfinished.
 */
import * as v from "valibot";
import { fromBinary, toBinary } from "../../core/base/utf8.ts";
import { bucketOf, isOrdered, type Key, userKeyOf } from "../../core/model/keys/key.ts";
import {
  type CatalogueEntry,
  changedSettings,
  checkCatalogue,
  TRANSACTIONS_BUCKET,
} from "../../core/model/buckets/catalogue.ts";
import { CURSOR_BYTES_MAX } from "../../core/storage/page-limits.ts";
import { BUCKET_SETTINGS_CHANGE } from "../../net/admin-rules.ts";
import { formatUserKey } from "../../core/model/keys/tuple.ts";

/** The maximum number of unreadable rows that a manifest lists. */
export const DAMAGED_LISTED_MAX = 1_000;

export interface BackedUpNode {
  readonly id: string;
  readonly address: string;
  /** Absent in a cluster without regions. */
  readonly region?: string;
  /** False if any request to the node got no response. */
  readonly reached: boolean;
  /**
   * Storage problems that the node found at startup. Empty if there were none or they are unknown.
   */
  readonly findings: string;
}

export interface BackedUpCluster {
  readonly epoch: number;
  readonly strategy: string;
  /** The number of replicas of a key, in all regions together. */
  readonly replicas: number;
  readonly partitions: number;
  readonly nodes: readonly BackedUpNode[];
}

export interface BackedUpPartition {
  readonly partition: number;
  /** The layout epoch at which its read began. */
  readonly epoch: number;
  /** The lower bound of the keys that the scan has yet to copy. It is absent once it has all. */
  readonly next?: string;
  /** The replicas that were read for the section with the fewest. Empty if a section is missing. */
  readonly read: readonly string[];
  /** Whether the nodes that were read overlap every write quorum, in each section. */
  readonly hasQuorum: boolean;
  /** The number of nodes that were not read, and may have the only copies of a write. */
  readonly unreadNodes: number;
  /** The keys that are not tombstones. A collection is one key. */
  readonly keys: number;
  readonly bytes: number;
  /** The number of rows that a replica could not read. */
  readonly damaged: number;
}

/** A row that a replica could not read. */
export interface DamagedRow {
  readonly node: string;
  readonly partition: number;
  readonly bucket: string;
  readonly key: string;
  readonly encoding: "utf8" | "base64";
  /** True if the backup has another replica's record for the key. */
  readonly isSaved: boolean;
}

/** The header of each pack of a base backup, from which an interrupted backup resumes. */
export interface ScanProgress {
  readonly startedAt: string;
  /** The partitions whose rows up to `next` are all in this pack and in earlier ones. */
  readonly partitions: readonly BackedUpPartition[];
  readonly damagedRows: readonly DamagedRow[];
}

export interface JournalTime {
  /** A cluster time, in microseconds. */
  readonly time: number;
  /** How far the cluster time was ahead of the clock of the process that took the backup. */
  readonly aheadUs: number;
}

export interface Manifest extends ScanProgress {
  readonly program: string;
  readonly finishedAt: string;
  readonly cluster: BackedUpCluster;
  /** The settings of the declared buckets. */
  readonly buckets: readonly CatalogueEntry[];
  readonly owners: "all" | "one";
  /** The number of objects that hold the rows. */
  readonly packs: number;
  /** The last segment of the journal that the base needs. */
  readonly lastSegment: number;
  /** The first time that the base can restore. It is absent if the base is not consistent. */
  readonly end?: JournalTime;
  /** The Dynamo buckets of which a consistent base may lack acknowledged writes. */
  readonly incompleteBuckets: readonly string[];
}

export const COUNT = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
/** The name of an object has room for twelve digits. */
const OBJECT_NUMBER = v.pipe(COUNT, v.maxValue(1e12 - 1));
/** Text that is safe to print to a terminal unescaped. */
export const PRINTABLE: v.GenericSchema<string> = v.pipe(v.string(), v.regex(/^[\x20-\x7e]*$/));
const NODE = v.object({
  id: PRINTABLE,
  address: PRINTABLE,
  region: v.exactOptional(PRINTABLE),
  reached: v.boolean(),
  findings: v.string(),
});
const PARTITION = v.object({
  partition: COUNT,
  epoch: COUNT,
  next: v.exactOptional(v.pipe(v.string(), v.maxLength(CURSOR_BYTES_MAX), v.regex(/^[\0-\xff]+$/))),
  read: v.array(PRINTABLE),
  hasQuorum: v.boolean(),
  unreadNodes: COUNT,
  keys: COUNT,
  bytes: COUNT,
  damaged: COUNT,
});
const ROW = v.object({
  node: PRINTABLE,
  partition: COUNT,
  bucket: PRINTABLE,
  key: v.string(),
  encoding: v.picklist(["utf8", "base64"]),
  isSaved: v.boolean(),
});
const SETTINGS = v.pipe(
  BUCKET_SETTINGS_CHANGE,
  v.transform((fields) => changedSettings({}, fields)),
);
export const JOURNAL_TIME: v.GenericSchema<JournalTime> = v.pipe(
  v.object({ time: COUNT, aheadUs: v.number() }),
  v.check(({ time, aheadUs }) => Math.abs(time - aheadUs) <= Number.MAX_SAFE_INTEGER),
);
export const BUCKETS: v.GenericSchema<unknown, readonly CatalogueEntry[]> = v.pipe(
  v.array(v.tuple([PRINTABLE, SETTINGS])),
  v.check((entries) => checkCatalogue(entries) === undefined),
);
const PROGRESS_FIELDS = {
  startedAt: PRINTABLE,
  partitions: v.array(PARTITION),
  damagedRows: v.array(ROW),
};
export const SCAN_PROGRESS: v.GenericSchema<unknown, ScanProgress> = v.object(PROGRESS_FIELDS);
/** Without encryption, anyone can write a valid object, so a manifest is untrusted input. */
export const MANIFEST: v.GenericSchema<unknown, Manifest> = v.object({
  ...PROGRESS_FIELDS,
  program: PRINTABLE,
  finishedAt: PRINTABLE,
  cluster: v.object({
    epoch: COUNT,
    strategy: PRINTABLE,
    replicas: COUNT,
    partitions: COUNT,
    nodes: v.array(NODE),
  }),
  buckets: BUCKETS,
  owners: v.picklist(["all", "one"]),
  packs: OBJECT_NUMBER,
  lastSegment: OBJECT_NUMBER,
  end: v.exactOptional(JOURNAL_TIME),
  incompleteBuckets: v.array(PRINTABLE),
});

/** Splits a key for display. The user key is text if it is valid UTF-8, and base64 otherwise. */
export function printableKey(key: Key): Pick<DamagedRow, "bucket" | "key" | "encoding"> {
  const bucket = bucketOf(key);
  if (isOrdered(key)) return { bucket, key: formatUserKey(key), encoding: "utf8" };
  const binary = userKeyOf(key);
  const text = fromBinary(binary);
  if (toBinary(text) === binary) return { bucket, key: text, encoding: "utf8" };
  return { bucket, key: Buffer.from(binary, "latin1").toString("base64"), encoding: "base64" };
}

/** Returns the partitions of which no replica was read. */
export function missingPartitions({ partitions }: Manifest): number[] {
  return partitions.filter(({ read }) => read.length === 0).map(({ partition }) => partition);
}

/** Returns the number of partitions that were read, but from less than a quorum of replicas. */
export function countBelowQuorum({ partitions }: Manifest): number {
  return partitions.filter(({ read, hasQuorum }) => read.length > 0 && !hasQuorum).length;
}

/** Returns true if the backup may lack acknowledged writes, or a part of a transaction. */
export function isIncomplete(manifest: Manifest): boolean {
  const isInconsistent = manifest.owners === "all" && manifest.end === undefined;
  return isInconsistent || missingPartitions(manifest).length > 0 || lacksTransactionRows(manifest);
}

/** Returns true if the backup could not read an intent or a decision. */
export function lacksTransactionRows(manifest: Manifest): boolean {
  return lostRows(manifest).some(({ bucket }) => bucket === TRANSACTIONS_BUCKET);
}

/** Returns the listed unreadable rows that no other replica supplied. */
export function lostRows({ damagedRows }: Manifest): readonly DamagedRow[] {
  return damagedRows.filter(({ isSaved }) => !isSaved);
}

export function sumOf({ partitions }: Manifest, field: "keys" | "bytes" | "damaged"): number {
  return partitions.reduce((sum, partition) => sum + partition[field], 0);
}
