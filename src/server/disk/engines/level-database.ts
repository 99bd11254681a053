/**
 * Adapts the `classic-level` package to `NativeDatabase`. Each commit is one LevelDB batch and one
 * promise. Iterators are used only at startup and to repair a damaged list entry.
 */
import type { ClassicLevel } from "classic-level";
import { decodeBinaryString } from "../../../core/base/bytes.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { DAMAGED, type EngineStats } from "../../../core/storage/engine.ts";
import {
  indexUpperBound,
  listUpperBound,
  decodeIndex,
  parseListEntryKey,
  isRowKey,
  parseIndexEntryKey,
} from "./level-keys.ts";
import { partitionPrefix } from "./partition-prefix.ts";
import { type NativeDatabase, type CommitBatch, REMOVED } from "./group-committer.ts";
import type { EngineDirectory } from "./engine-directory.ts";
import { rowLength, verifyChecksum } from "./row-checksum.ts";
import { newMark, type EngineTotals, TOTALS_KEY, decodeTotals } from "./engine-totals.ts";

/** Sorts after every database key. */
const KEY_UPPER_BOUND = "\xff\xff\xff";

export class LevelDatabase implements NativeDatabase {
  readonly #database: ClassicLevel<Uint8Array, Uint8Array>;
  readonly #directory: EngineDirectory;
  /** Whether a commit syncs both its data and the directory. */
  readonly #isSynced: boolean;
  #closing: Promise<void> | undefined = undefined;

  constructor(
    database: ClassicLevel<Uint8Array, Uint8Array>,
    directory: EngineDirectory,
    isSynced: boolean,
  ) {
    this.#database = database;
    this.#directory = directory;
    this.#isSynced = isSynced;
  }

  read(dbKey: string): Uint8Array | undefined {
    return this.#database.getSync(bytesOf(dbKey));
  }

  async commit(batch: CommitBatch): Promise<void> {
    const rows = Array.from(batch, ([dbKey, value]) => {
      const key = bytesOf(dbKey);
      return value === REMOVED
        ? { type: "del" as const, key }
        : { type: "put" as const, key, value };
    });
    await this.#database.batch(rows, { sync: this.#isSynced });
    if (this.#isSynced) await this.#directory.sync();
  }

  /** Returns the length of each partition's key list, by seeking to the end of each list. */
  async listLengths(): Promise<number[]> {
    const listLengths: number[] = [];
    for (let before = await this.#lastBefore(KEY_UPPER_BOUND); before !== undefined;) {
      const partition = before.charCodeAt(0) * 0x100 + before.charCodeAt(1);
      // Only the totals key is shorter than two bytes.
      if (before.length < 2) break;
      const last = await this.#lastBefore(listUpperBound(partition));
      const index = last === undefined ? undefined : parseListEntryKey(last);
      if (index !== undefined) listLengths[partition] = index + 1;
      before = await this.#lastBefore(partitionPrefix(partition));
    }
    return listLengths;
  }

  /** Finds the key that has this index by scanning the index entries of the partition. */
  async keyAt(partition: number, index: number): Promise<Key | undefined> {
    const range = {
      gt: bytesOf(listUpperBound(partition)),
      lt: bytesOf(indexUpperBound(partition)),
    };
    for await (const [dbKey, stored] of this.#database.iterator(range)) {
      const bytes = verifyChecksum(stored);
      if (!(bytes instanceof Uint8Array) || decodeIndex(bytes) !== index) continue;
      return parseIndexEntryKey(decodeBinaryString(dbKey, 0, dbKey.length));
    }
    return undefined;
  }

  async totals(): Promise<EngineTotals> {
    const totals = decodeTotals(this.read(TOTALS_KEY));
    if (totals !== undefined && totals !== DAMAGED) return totals;
    return { ...(await this.#recount()), mark: newMark() };
  }

  /**
   * Flushes LevelDB's write-ahead log into a synced table, regardless of the sync policy, and then
   * closes. LevelDB silently skips corrupt log records when it opens. Compacting an empty key range
   * performs only this flush.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    try {
      await this.#database.compactRange(bytesOf(KEY_UPPER_BOUND), bytesOf(KEY_UPPER_BOUND));
      await this.#directory.sync();
    } finally {
      await this.#database.close();
    }
  }

  async #lastBefore(dbKey: string): Promise<string | undefined> {
    const keys = this.#database.keys({ lt: bytesOf(dbKey), reverse: true, limit: 1 });
    const [last] = await keys.all();
    return last === undefined ? undefined : decodeBinaryString(last, 0, last.length);
  }

  /** Counts all rows. Used only if the totals are missing or damaged. */
  async #recount(): Promise<EngineStats> {
    const stats = { keys: 0, bytes: 0 };
    for await (const [dbKey, stored] of this.#database.iterator({ gt: bytesOf(TOTALS_KEY) })) {
      if (!isRowKey(dbKey)) continue;
      stats.keys++;
      stats.bytes += dbKey.length - 2 + rowLength(stored);
    }
    return stats;
  }
}

function bytesOf(dbKey: string): Uint8Array {
  return Buffer.from(dbKey, "latin1");
}
