/**
 * The keys that a backup holds. `verify` counts them and `restore` writes them, so both see the
 * same keys. Loading reads and checks every object once, before the first key is returned.
 */
import { toBinary } from "../../../core/base/utf8.ts";
import { decodeRecord, isTombstoneRecord } from "../../../core/model/causality/record-codec.ts";
import type { CausalRecord } from "../../../core/model/causality/record.ts";
import { isDead } from "../../../core/model/causality/register.ts";
import { hasMarker } from "../../../core/model/crdt/data-type.ts";
import type { CatalogueEntry } from "../../../core/model/ring/catalogue.ts";
import {
  bucketOf,
  type Key,
  kindOf,
  partitionKeyOf,
  plainKeyOf,
} from "../../../core/model/ring/key.ts";
import type { KeyRecord } from "../../../core/wire/bulk-codec.ts";
import { BackupError } from "../storage/backup-error.ts";
import { type Archive, DamagedObjectError, formatSource } from "./archive.ts";
import {
  type DamagedRow,
  lostRows,
  type Manifest,
  MANIFEST,
  MANIFEST_NAME,
  partName,
  SCAN_PROGRESS,
} from "./manifest.ts";
import { RowMerger } from "./row-merger.ts";

export interface SnapshotOptions {
  readonly bucket?: string | undefined;
  readonly prefix?: string | undefined;
  /** The name that `bucket` has in the snapshot. */
  readonly as?: string | undefined;
  /** Makes loading continue after a damaged object, instead of rejecting. */
  readonly onDamage?: (error: DamagedObjectError) => void;
  /** Called after each object. */
  readonly onObject?: (total: number) => void;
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

const CONCURRENT_READS = 8;

export class Snapshot implements AsyncDisposable {
  readonly archive: Archive;
  readonly manifest: Manifest;
  readonly rows: RowMerger = new RowMerger();
  /** The number of selected rows that were loaded, apart from chunks. */
  rowCount = 0;
  readonly #options: SnapshotOptions;
  readonly #prefix: string;

  static async load(archive: Archive, options: SnapshotOptions): Promise<Snapshot> {
    const { bucket = archive.source.bucket } = options;
    if (bucket !== (archive.source.bucket ?? bucket)) {
      const problem = `${archive.store.location} holds only ${formatSource(archive.source)}`;
      throw new BackupError("usage", problem, "correct --bucket");
    }
    const snapshot = new Snapshot(archive, await readManifest(archive), options);
    try {
      await snapshot.#load();
      return snapshot;
    } catch (error) {
      await snapshot[Symbol.asyncDispose]();
      throw error;
    }
  }

  private constructor(archive: Archive, manifest: Manifest, options: SnapshotOptions) {
    this.archive = archive;
    this.manifest = manifest;
    this.#options = options;
    this.#prefix = toBinary(options.prefix ?? "");
  }

  /** The part of the target cluster that the snapshot describes. */
  get scope(): { readonly bucket: string | undefined; readonly prefix: string } {
    const { as, bucket, prefix = "" } = this.#options;
    return { bucket: as ?? bucket ?? this.archive.source.bucket, prefix };
  }

  /** The settings of the selected buckets. */
  get buckets(): readonly CatalogueEntry[] {
    const { bucket, as } = this.#options;
    return this.manifest.buckets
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
    const { parts } = this.manifest;
    const { onDamage, onObject } = this.#options;
    for (let first = 1; first <= parts; first += CONCURRENT_READS) {
      const length = Math.min(CONCURRENT_READS, parts - first + 1);
      const names = Array.from({ length }, (_, at) => partName(first + at));
      const reads = names.map((name) => this.archive.read(name, SCAN_PROGRESS));
      for (const [at, read] of (await Promise.allSettled(reads)).entries()) {
        try {
          if (read.status === "rejected") throw read.reason;
          await this.#add(names[at]!, read.value.rows);
        } catch (error) {
          if (onDamage === undefined || !(error instanceof DamagedObjectError)) throw error;
          onDamage(error);
        }
        onObject?.(parts);
      }
    }
  }

  async #add(name: string, rows: readonly KeyRecord[]): Promise<void> {
    const { bucket, as } = this.#options;
    for (const { key, record } of rows) {
      if (bucket !== undefined && bucketOf(key) !== bucket) continue;
      if (!partitionKeyOf(key).startsWith(this.#prefix)) continue;
      const renamed = as === undefined ? key : ((as + key.slice(bucketOf(key).length)) as Key);
      if (!this.rows.add({ key: renamed, record })) {
        throw this.archive.damaged(name, "has a malformed record");
      }
      if (kindOf(key) !== "chunk") this.rowCount++;
    }
    await this.rows.spillIfFull();
  }
}

export function stateOf({ record }: SavedKey, wallMs: number): SavedState {
  if (record.context.length === 0) return "absent";
  if (record.isTombstone) return "tombstone";
  return isDead(record, wallMs) ? "expired" : "live";
}

async function readManifest(archive: Archive): Promise<Manifest> {
  if (!(await archive.store.list()).includes(MANIFEST_NAME)) {
    const problem = `${archive.store.location}: the backup is unfinished`;
    throw new BackupError("damaged", problem, "run gramme backup again to resume it");
  }
  return (await archive.read(MANIFEST_NAME, MANIFEST)).header;
}

function groupChunks(table: ReadonlyMap<Key, Uint8Array>): ReadonlyMap<Key, KeyRecord[]> {
  const chunksOf = new Map<Key, KeyRecord[]>();
  for (const [key, record] of table) {
    if (kindOf(key) !== "chunk" || isTombstoneRecord(record)) continue;
    const chunks = chunksOf.get(plainKeyOf(key));
    if (chunks === undefined) chunksOf.set(plainKeyOf(key), [{ key, record }]);
    else chunks.push({ key, record });
  }
  return chunksOf;
}
