/**
 * The keys at one moment: a base backup merged with the journal up to that moment. `verify` counts
 * them and `restore` writes them. Loading checks every object before the first key is returned.
 */
import { toFullPrefix, type UserKey } from "../../client/request/user-key.ts";
import {
  countMissingNodes,
  incompleteBuckets,
  type MissingEntries,
} from "../../core/feed/incomplete-buckets.ts";
import { isSelected } from "../../core/model/keys/tuple.ts";
import { decodeRecord, isTombstoneRecord } from "../../core/model/causality/record-codec.ts";
import type { CausalRecord } from "../../core/model/causality/record.ts";
import { isDead } from "../../core/model/causality/register.ts";
import { hasMarker } from "../../core/model/crdt/data-type.ts";
import type { CatalogueEntry } from "../../core/model/buckets/catalogue.ts";
import { bucketOf, type Key, kindOf, headerKeyOf } from "../../core/model/keys/key.ts";
import { CONSUMERS_BUCKET, isReserved } from "../../core/model/buckets/catalogue.ts";
import type { KeyRecord } from "../../core/wire/bulk-codec.ts";
import { BackupError } from "../storage/backup-error.ts";
import { type Archive, formatSource } from "./archive.ts";
import {
  findRestorePoint,
  namesOf,
  readManifest,
  type RestorePoint,
  SEGMENT_HEADER,
  type JournalSegmentHeader,
} from "./chains.ts";
import {
  type DamagedRow,
  lostRows,
  type Manifest,
  SCAN_PROGRESS,
  type ScanProgress,
} from "./manifest.ts";
import type { ArchivedRow, DecodedObject } from "./object-codec.ts";
import { malformedTransaction, OpenTransactions } from "./open-transactions.ts";
import { RowMerger } from "./row-merger.ts";

export interface SnapshotOptions {
  readonly bucket?: string | undefined;
  readonly prefix?: UserKey | undefined;
  /** The name that `bucket` has in the snapshot. */
  readonly as?: string | undefined;
  /** The moment, in milliseconds since 1970. The default is the newest one. */
  readonly at?: number | undefined;
  /** Called after each object. */
  readonly onObject?: (name: string, total: number) => void;
  /** Called for each batch of rows in any step, so that a row counts several times. */
  readonly onRows?: (count: number) => void;
}

export interface SavedKey {
  readonly key: Key;
  /** It is empty if the backup does not have the key. */
  readonly record: CausalRecord;
  /** The encoded record. */
  readonly bytes: Uint8Array;
  /** The live chunks of a large collection, in key order. */
  readonly chunks: readonly KeyRecord[];
}

export type SavedState = "live" | "expired" | "tombstone" | "absent";

export const CONCURRENT_READS = 8;

export class Snapshot implements AsyncDisposable {
  readonly archive: Archive;
  readonly manifest: Manifest;
  /** Undefined if the backup is not consistent. */
  readonly momentMs: number | undefined;
  readonly rows: RowMerger;
  /** The number of selected rows that were loaded, apart from chunks. */
  rowCount = 0;
  readonly onRows: SnapshotOptions["onRows"];
  readonly #options: SnapshotOptions;
  /** The prefix without its bucket name. */
  readonly #prefix: string;
  readonly #point: RestorePoint;
  #buckets: readonly CatalogueEntry[];
  /** The lowest number of copies that each bucket with a weak quorum has had up to the moment. */
  readonly #weakQuorums: Map<string, number> = new Map();
  readonly #holes: MissingEntries[] = [];
  #lastHeader: JournalSegmentHeader | undefined = undefined;

  static async load(archive: Archive, options: SnapshotOptions): Promise<Snapshot> {
    const { bucket = archive.source.bucket } = options;
    if (bucket !== (archive.source.bucket ?? bucket)) {
      const problem = `${archive.store.location} holds only ${formatSource(archive.source)}`;
      throw new BackupError("usage", problem, "correct --bucket");
    }
    const point = await findRestorePoint(archive, options.at);
    const snapshot = new Snapshot(archive, point, await readManifest(archive, point.base), options);
    try {
      await snapshot.#load();
      return snapshot;
    } catch (error) {
      await snapshot[Symbol.asyncDispose]();
      throw error;
    }
  }

  private constructor(
    archive: Archive,
    point: RestorePoint,
    manifest: Manifest,
    options: SnapshotOptions,
  ) {
    this.archive = archive;
    this.manifest = manifest;
    this.momentMs = point.momentMs;
    this.#point = point;
    this.#buckets = this.manifest.buckets;
    this.#options = options;
    this.onRows = options.onRows;
    this.rows = new RowMerger(options.onRows);
    this.#prefix = toFullPrefix("b", options.prefix).slice(1);
  }

  /** The bucket of the target cluster that the snapshot describes, or undefined for all. */
  get bucket(): string | undefined {
    return this.#options.as ?? this.#options.bucket ?? this.archive.source.bucket;
  }

  /** Returns the prefix that selects the snapshot's keys in a bucket. */
  prefixIn(bucket: string): string {
    return bucket + this.#prefix;
  }

  /** The settings of the selected buckets. */
  get buckets(): readonly CatalogueEntry[] {
    const { bucket, as } = this.#options;
    return this.#buckets
      .filter(([name]) => name === (bucket ?? name))
      .map(([name, settings]) => [as ?? name, settings]);
  }

  /** The rows of the selected buckets that were unreadable during the backup. */
  get lostRows(): readonly DamagedRow[] {
    const { bucket, as } = this.#options;
    return lostRows(this.manifest)
      .filter((row) => row.bucket === (bucket ?? row.bucket))
      .map((row) => ({ ...row, bucket: as ?? row.bucket }));
  }

  /** The selected Dynamo buckets that may lack writes which were acknowledged before the moment. */
  get incompleteBuckets(): readonly string[] {
    if (this.momentMs === undefined) return [];
    const { bucket, as } = this.#options;
    const missing = [...this.#holes, ...(this.#lastHeader?.unread ?? [])];
    const count = countMissingNodes(missing, this.#point.time);
    const names = incompleteBuckets([...this.#weakQuorums], count);
    return [...new Set([...this.manifest.incompleteBuckets, ...names])]
      .filter((name) => name === (bucket ?? name))
      .map((name) => as ?? name);
  }

  /** Chunks whose header has no marker belong to no collection, and are left out. */
  async *keys(): AsyncGenerator<SavedKey> {
    for await (const table of this.rows.tables()) {
      const chunksOf = groupChunks(table);
      for (const [key, bytes] of table) {
        if (kindOf(key) === "chunk") continue;
        const record = decodeRecord(bytes)!;
        const chunks = hasMarker(record) ? (chunksOf.get(key) ?? []) : [];
        chunks.sort((left, right) => (left.key < right.key ? -1 : 1));
        yield { key, record, bytes, chunks };
      }
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.rows[Symbol.asyncDispose]();
  }

  async #load(): Promise<void> {
    const { base, lastSegment } = this.#point;
    const names = namesOf(this.archive, base, lastSegment);
    await using transactions = new OpenTransactions();
    const read = (
      name: string,
      at: number,
    ): Promise<DecodedObject<JournalSegmentHeader | ScanProgress>> =>
      at < base.packs
        ? this.archive.read(name, SCAN_PROGRESS)
        : this.archive.read(name, SEGMENT_HEADER);
    for (let first = 0; first < names.length; first += CONCURRENT_READS) {
      const some = names.slice(first, first + CONCURRENT_READS);
      const contents = await Promise.all(some.map((name, at) => read(name, first + at)));
      for (const [at, { header, batches }] of contents.entries()) {
        if ("time" in header) this.#addHeader(header);
        for await (const rows of batches) await this.#add(some[at]!, rows, transactions);
        this.#options.onObject?.(some[at]!, names.length);
      }
    }
    // Rule X13: The snapshot has the home's part of these transactions, and perhaps other parts.
    for await (const rows of transactions.committedDeltas()) {
      if (!rows.every((row) => !isReserved(row.key) && this.#select(row))) {
        throw malformedTransaction();
      }
      await this.rows.spillIfFull();
    }
  }

  #addHeader(header: JournalSegmentHeader): void {
    const { base, time } = this.#point;
    const previous = this.#lastHeader;
    this.#lastHeader = header;
    if (header.time >= (base.end?.time ?? 0) && header.time <= time) this.#buckets = header.buckets;
    // The holes of the first segment had ended before the scan began.
    for (const hole of previous === undefined ? [] : header.holes) this.#holes.push(hole);
    for (const [bucket, copies] of (previous?.time ?? 0) < time ? header.weakQuorums : []) {
      this.#weakQuorums.set(bucket, Math.min(copies, this.#weakQuorums.get(bucket) ?? copies));
    }
  }

  /** The rows of a journal entry have the same time, so they are added or left out together. */
  async #add(name: string, rows: readonly ArchivedRow[], open: OpenTransactions): Promise<void> {
    for (const row of rows) {
      if ((row.time ?? 0) > this.#point.time) continue;
      const isValid = isReserved(row.key) ? open.add(row) : this.#select(row);
      if (!isValid) throw this.archive.damaged(name, "has a malformed record");
    }
    this.onRows?.(rows.length);
    await this.rows.spillIfFull();
    await open.spillIfFull();
  }

  /** Adds the row if the options select it. Returns false if it is malformed. */
  #select({ key, record }: KeyRecord): boolean {
    const { bucket, as } = this.#options;
    // A consumer whose cursor was restored would skip or repeat changes.
    if (bucket === undefined && bucketOf(key) === CONSUMERS_BUCKET) return true;
    if (bucket !== undefined && bucketOf(key) !== bucket) return true;
    if (!isSelected(key, this.prefixIn(bucketOf(key)))) return true;
    if (kindOf(key) !== "chunk") this.rowCount++;
    const renamed = as === undefined ? key : ((as + key.slice(bucketOf(key).length)) as Key);
    return this.rows.add({ key: renamed, record });
  }
}

export function stateOf({ record }: SavedKey, wallMs: number): SavedState {
  if (record.context.length === 0) return "absent";
  if (record.isTombstone) return "tombstone";
  return isDead(record, wallMs) ? "expired" : "live";
}

function groupChunks(table: ReadonlyMap<Key, Uint8Array>): ReadonlyMap<Key, KeyRecord[]> {
  const chunksOf = new Map<Key, KeyRecord[]>();
  for (const [key, record] of table) {
    if (kindOf(key) !== "chunk" || isTombstoneRecord(record)) continue;
    const chunks = chunksOf.get(headerKeyOf(key));
    if (chunks === undefined) chunksOf.set(headerKeyOf(key), [{ key, record }]);
    else chunks.push({ key, record });
  }
  return chunksOf;
}
