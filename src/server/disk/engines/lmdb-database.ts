/**
 * Adapts the `lmdb` package to `NativeDatabase`. Each commit is one transaction, one call into the
 * package and one promise.
 */
import type { RootDatabase } from "lmdb";
import { type NativeDatabase, type CommitBatch, REMOVED } from "./group-committer.ts";
import { type OpenedTotals, openTotals } from "./engine-totals.ts";
import { entryOf, DB_KEY_BYTES_MAX, isVacant, keyAt } from "./lmdb-keys.ts";
import { JOURNAL_PREFIX } from "./keyspace-journal.ts";
import { partitionOf } from "./partition-prefix.ts";
import { rowLength } from "./row-checksum.ts";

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

  /** Yields the entries from `from` up to, but not including, `to`, or their reverse. */
  *entries(from: string, to: string, isReverse = false): Generator<[string, Uint8Array], void> {
    const [low, high] = [Buffer.from(from, "latin1"), Buffer.from(to, "latin1")];
    const options = isReverse
      ? { start: high, exclusiveStart: true, end: low, inclusiveEnd: true, reverse: true }
      : { start: low, end: high };
    for (const { key, value } of this.#database.getRange(options)) {
      yield [Buffer.from(key).toString("latin1"), value];
    }
  }

  totals(): Promise<OpenedTotals> {
    return openTotals(
      (dbKey) => this.read(dbKey),
      (visit) => {
        for (const [dbKey, stored] of this.entries("\0\0", "\xff\xff\xff")) {
          if (dbKey.startsWith(JOURNAL_PREFIX) || isVacant(dbKey, stored)) continue;
          const entry = entryOf(dbKey, stored);
          const key = entry?.key ?? keyAt(dbKey);
          visit(partitionOf(dbKey), key, key.length + (entry?.row.length ?? rowLength(stored)));
        }
      },
    );
  }

  close(): Promise<void> {
    this.#closing ??= this.#database.close();
    return this.#closing;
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
