/**
 * Completes the transactions across partitions that are between their decision and their finish at
 * the moment of a snapshot. docs/internals/journal.md explains why the snapshot has their intents.
 */
import { decodeRecord } from "../../core/model/causality/record-codec.ts";
import { siblingsOf } from "../../core/model/causality/register.ts";
import type { Key } from "../../core/model/keys/key.ts";
import {
  DECISION_PREFIX,
  decodeDecision,
  decodeIntent,
} from "../../core/protocol/transaction-rows.ts";
import type { KeyRecord } from "../../core/wire/bulk-codec.ts";
import { BackupError } from "../storage/backup-error.ts";
import { RowMerger } from "./row-merger.ts";

/** A cluster has only as many decision rows as it has had attempts at one time. */
const DECISIONS_MAX: number = 2 ** 21;

export class OpenTransactions implements AsyncDisposable {
  readonly #decisions: RowMerger = new RowMerger();
  readonly #intents: RowMerger = new RowMerger();

  /** Takes a row of the reserved bucket. Returns false if it is malformed. */
  add(row: KeyRecord): boolean {
    return (row.key.startsWith(DECISION_PREFIX) ? this.#decisions : this.#intents).add(row);
  }

  /** Call this after each batch of rows. */
  async spillIfFull(): Promise<void> {
    await this.#decisions.spillIfFull();
    await this.#intents.spillIfFull();
  }

  /** Yields the deltas of each committed intent. Call it once, after the last row. */
  async *committedDeltas(): AsyncGenerator<readonly KeyRecord[]> {
    const committed = new Set<string>();
    for await (const [key, { attempt }] of valuesIn(this.#decisions, decodeDecision)) {
      if (committed.add(`${attempt} ${key}`).size > DECISIONS_MAX) throw malformedTransaction();
    }
    for await (const [, { attempt, decisionKey, rows }] of valuesIn(this.#intents, decodeIntent)) {
      // Any other attempt has been given up, or commits after the moment.
      if (!committed.has(`${attempt} ${decisionKey}`)) continue;
      yield rows.map(({ key, delta }) => ({ key, record: delta }));
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#decisions[Symbol.asyncDispose]();
    await this.#intents[Symbol.asyncDispose]();
  }
}

export function malformedTransaction(): BackupError {
  const problem = "the backup is damaged: the record of an open transaction is malformed";
  return new BackupError("damaged", problem, "choose another moment with --at, or another backup");
}

async function* valuesIn<Value>(
  rows: RowMerger,
  decode: (bytes: Uint8Array) => Value | undefined,
): AsyncGenerator<readonly [Key, Value]> {
  for await (const table of rows.tables()) {
    for (const [key, record] of table) {
      for (const sibling of siblingsOf(decodeRecord(record)!, 0)) {
        const value = decode(sibling.value);
        if (value === undefined) throw malformedTransaction();
        yield [key, value];
      }
    }
  }
}
