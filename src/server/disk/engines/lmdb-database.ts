/**
 * Adapts the `lmdb` package to `NativeDatabase`. Each commit is one transaction, one call into the
 * package and one promise.
 */
import type { RootDatabase } from "lmdb";
import { DAMAGED, type EngineStats } from "../../../core/storage/engine.ts";
import { type NativeDatabase, type CommitBatch, REMOVED } from "./group-committer.ts";
import { newMark, type EngineTotals, TOTALS_KEY, decodeTotals } from "./engine-totals.ts";
import { entryOf, DB_KEY_BYTES_MAX } from "./lmdb-keys.ts";

export class LmdbDatabase implements NativeDatabase {
  readonly #database: RootDatabase<Uint8Array, Uint8Array>;
  /** A shared key buffer. This is safe because LMDB copies a key before the call returns. */
  readonly #keyBytes = Buffer.alloc(DB_KEY_BYTES_MAX);

  #closing: Promise<void> | undefined = undefined;

  constructor(database: RootDatabase<Uint8Array, Uint8Array>) {
    this.#database = database;
  }

  read(dbKey: string): Uint8Array | undefined {
    return this.#database.getBinary(this.#bytesOf(dbKey));
  }

  async commit(batch: CommitBatch): Promise<void> {
    const database = this.#database;
    try {
      await database.batch(() => {
        for (const [dbKey, stored] of batch) {
          if (stored === REMOVED) void database.remove(this.#bytesOf(dbKey));
          else void database.put(this.#bytesOf(dbKey), stored);
        }
      });
    } catch (error) {
      // The package provides the cause as a promise attached to the error.
      throw await causeOf(error);
    }
  }

  /** Returns up to `limit` entries between `after` and `end`, both exclusive. */
  range(after: string, end: string, limit: number): Map<string, Uint8Array> {
    const start = Buffer.from(after, "latin1");
    const rows = new Map<string, Uint8Array>();
    const options = { start, exclusiveStart: true, end: Buffer.from(end, "latin1"), limit };
    for (const { key, value } of this.#database.getRange(options)) {
      rows.set(Buffer.from(key).toString("latin1"), value);
    }
    return rows;
  }

  totals(): EngineTotals {
    const totals = decodeTotals(this.read(TOTALS_KEY));
    if (totals !== undefined && totals !== DAMAGED) return totals;
    return { ...this.#recount(), mark: newMark() };
  }

  close(): Promise<void> {
    this.#closing ??= this.#database.close();
    return this.#closing;
  }

  /** Counts all rows. Used only if the totals are missing or damaged. */
  #recount(): EngineStats {
    const stats = { keys: 0, bytes: 0 };
    for (const { key, value } of this.#database.getRange({ start: Buffer.from([0, 0]) })) {
      const entry = entryOf(Buffer.from(key).toString("latin1"), value);
      if (entry === undefined) continue;
      stats.keys++;
      stats.bytes += entry.key.length + entry.row.length;
    }
    return stats;
  }

  #bytesOf(dbKey: string): Uint8Array {
    const length = this.#keyBytes.write(dbKey, "latin1");
    return this.#keyBytes.subarray(0, length);
  }
}

async function causeOf(error: unknown): Promise<unknown> {
  if (!(error instanceof Error) || !("commitError" in error)) return error;
  try {
    await error.commitError;
    return error;
  } catch (cause) {
    return cause;
  }
}
