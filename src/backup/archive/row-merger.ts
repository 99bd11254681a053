/**
 * Merges any number of records by key, in bounded memory.
 *
 *     add ─▶ table ── full ─▶ temporary file, in 64 groups by hash ─▶ one RowMerger per group
 *
 * The header and the chunks of a collection have the same hash, so they come out together. The
 * file has no name and its blocks are encrypted with a random key, so no data outlives the process.
 */
import { randomBytes, randomInt, randomUUID } from "node:crypto";
import { type FileHandle, open, rm } from "node:fs/promises";
import { tmpdir, totalmem } from "node:os";
import { join } from "node:path";
import { getHeapStatistics } from "node:v8";
import { bytesEqual, EMPTY_BYTES } from "../../core/base/bytes.ts";
import { hash32OfString } from "../../core/base/hashes/hash.ts";
import { countItems, decodeRecord, encodeRecord } from "../../core/model/causality/record-codec.ts";
import { COUNT, type Dot, REGISTER } from "../../core/model/causality/record.ts";
import { isCollectionPart } from "../../core/model/crdt/collection.ts";
import { type Key, headerKeyOf } from "../../core/model/keys/key.ts";
import type { KeyRecord } from "../../core/wire/bulk-codec.ts";
import { BackupError, withFileErrors } from "../storage/backup-error.ts";
import { decodeObject, encodeObject, ENCRYPTION_KEY_BYTES } from "./object-codec.ts";

const TABLE_BYTES_MAX: number = 32 * 1024 * 1024;
/** The memory that a row takes in addition to its key and record. */
const ROW_OVERHEAD_BYTES = 256;
const GROUPS = 64;
/** A group that is still too large after this many splits is one collection, so it stays whole. */
const SPLITS_MAX = 4;
/** A decoded record takes far more memory than its bytes. Nodes store none with so many items. */
const RECORD_ITEMS_MAX: number = 2 ** 21;

/** Called for each batch of rows that is written to the temporary file, or read from it. */
type OnRows = (count: number) => void;

export class RowMerger implements AsyncDisposable {
  readonly #onRows: OnRows | undefined;
  readonly #bytesMax: number;
  readonly #splits: number;
  #table: Map<Key, Uint8Array> = new Map();
  #bytes = 0;
  #file: Promise<SpillFile> | undefined = undefined;

  constructor(onRows?: OnRows, bytesMax: number = TABLE_BYTES_MAX, splits = 0) {
    this.#onRows = onRows;
    this.#bytesMax = bytesMax;
    this.#splits = splits;
  }

  /** Returns false, and ignores the record, if it is malformed. */
  add({ key, record }: KeyRecord): boolean {
    const stored = this.#table.get(key);
    if (stored !== undefined && bytesEqual(stored, record)) return true;
    const size = record.length + (stored?.length ?? 0);
    const isLarge = size > RECORD_ITEMS_MAX;
    if (isLarge && countItems(record) + countItems(stored ?? EMPTY_BYTES) > RECORD_ITEMS_MAX) {
      return false;
    }
    const incoming = decodeRecord(record);
    if (incoming === undefined || incoming.dots.some(isInvalidPart)) return false;
    // The record is copied, because it is a view of a much larger buffer.
    const merged = stored
      ? encodeRecord(decodeRecord(stored)!.join(incoming))
      : new Uint8Array(record);
    this.#bytes += merged.length + (stored ? -stored.length : key.length + ROW_OVERHEAD_BYTES);
    this.#table.set(key, merged);
    return true;
  }

  /** Call this after each batch of rows. */
  async spillIfFull(): Promise<void> {
    if (this.#bytes <= this.#bytesMax) return;
    if (this.#splits < SPLITS_MAX) return this.#spill();
    const memory = Math.min(totalmem(), process.constrainedMemory() || Infinity);
    const heapBytes = this.#table.size * ROW_OVERHEAD_BYTES;
    if (this.#bytes < 0.75 * memory && heapBytes < getHeapStatistics().heap_size_limit / 2) return;
    const problem = "a collection of the backup does not fit into the memory of this process";
    throw new BackupError("storage", problem, "run the command on a machine with more memory");
  }

  /** Yields every key in exactly one table. Call it once, after the last row. */
  async *tables(): AsyncGenerator<ReadonlyMap<Key, Uint8Array>> {
    if (this.#file === undefined) return yield this.#table;
    await this.#spill();
    const file = await this.#file;
    for (let group = 0; group < GROUPS; group++) {
      await using merger = new RowMerger(this.#onRows, this.#bytesMax, this.#splits + 1);
      for await (const rows of file.read(group)) {
        this.#onRows?.(rows.length);
        await merger.spillIfFull();
        if (rows.every((row) => merger.add(row))) continue;
        throw new BackupError("damaged", "the records of one key are too large to be merged");
      }
      yield* merger.tables();
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await (await this.#file?.catch(() => undefined))?.close();
  }

  async #spill(): Promise<void> {
    const table = this.#table;
    this.#table = new Map();
    this.#bytes = 0;
    await (await (this.#file ??= SpillFile.create())).write(table, this.#onRows);
  }
}

/** Such a part has no value. Nodes never write one, and assume that they hold none. */
function isInvalidPart(dot: Dot): boolean {
  return dot.kind !== REGISTER && dot.kind !== COUNT && isCollectionPart(dot);
}

class SpillFile {
  readonly #handle: FileHandle;
  readonly #key: Uint8Array = randomBytes(ENCRYPTION_KEY_BYTES);
  readonly #seed: number = randomInt(2 ** 31);
  readonly #blocks: [offset: number, length: number][][] = Array.from({ length: GROUPS }, () => []);
  #length = 0;

  static create(): Promise<SpillFile> {
    return withFileErrors(spillLocation(), async () => {
      const path = join(tmpdir(), `gramme-rows-${randomUUID()}`);
      const handle = await open(path, "wx+", 0o600);
      await rm(path);
      return new SpillFile(handle);
    });
  }

  private constructor(handle: FileHandle) {
    this.#handle = handle;
  }

  /** Calls may overlap. */
  async write(table: ReadonlyMap<Key, Uint8Array>, onRows: OnRows | undefined): Promise<void> {
    const groups = Array.from({ length: GROUPS }, (): KeyRecord[] => []);
    for (const [key, record] of table) {
      const hash = hash32OfString(headerKeyOf(key), this.#seed) >>> 0;
      groups[hash % GROUPS]!.push({ key, record });
    }
    for (const [group, rows] of groups.entries()) {
      if (rows.length === 0) continue;
      onRows?.(rows.length);
      const block = await encodeObject("", { header: null, rows }, this.#key);
      const offset = this.#length;
      this.#length += block.length;
      this.#blocks[group]!.push([offset, block.length]);
      await withFileErrors(spillLocation(), async () => {
        for (let at = 0; at < block.length;) {
          at += (await this.#handle.write(block, at, block.length - at, offset + at)).bytesWritten;
        }
      });
    }
  }

  async *read(group: number): AsyncGenerator<readonly KeyRecord[]> {
    for (const [offset, length] of this.#blocks[group]!) {
      const block = new Uint8Array(length);
      await withFileErrors(spillLocation(), () => this.#handle.read(block, 0, length, offset));
      const { batches } = await decodeObject("", block, this.#key, () => {
        return new BackupError("storage", `${spillLocation()}: a temporary file is corrupt`);
      });
      yield* batches;
    }
  }

  close(): Promise<void> {
    return this.#handle.close();
  }
}

function spillLocation(): string {
  return `the temporary directory ${tmpdir()} (TMPDIR)`;
}
