/**
 * The intents of transactions across partitions, as one replica knows them from its logs. See
 * `cross-partition/home.ts`.
 *
 * A transaction is acknowledged before its participants have finished. Their leaders make requests
 * wait until then, but scans, index queries, tombstone GC and bucket moves do not ask a leader. For
 * them, an intent counts like an entry of the log until its finish is in the rows.
 *
 * A majority has accepted each prepare before the decision, so a member of every read quorum lists
 * the hold or has the finish. One that has skipped entries may list a hold without its intent.
 */
import { siblingsOf } from "../model/causality/register.ts";
import { decodeRecord } from "../model/causality/record-codec.ts";
import { bucketOf, type Key } from "../model/keys/key.ts";
import type { Layout } from "../model/ring/layout.ts";
import { scopeOf } from "../model/ring/scope.ts";
import { isSameHold, type ScopeHold } from "../protocol/cross-partition.ts";
import type { RowDelta } from "../protocol/messages.ts";
import { decodeIntent, type Intent, intentKeyOf } from "../protocol/transaction-rows.ts";
import type { RowReader } from "../storage/engine.ts";
import { recordBytesOf } from "../storage/row.ts";
import type { LogStore } from "./log-store.ts";

/** The rows of a bucket in a partition, which may lack a committed transaction. */
export interface HeldRows {
  readonly partition: number;
  readonly bucket: string;
}

export class LoggedIntents {
  readonly #store: LogStore;
  readonly #rows: RowReader;
  readonly #layout: () => Layout;
  /** A round of tombstone GC asks about thousands of keys, and an intent can have a megabyte. */
  readonly #decoded: WeakMap<ScopeHold, ReadonlyMap<Key, RowDelta>> = new WeakMap();

  constructor(store: LogStore, rows: RowReader, layout: () => Layout) {
    this.#store = store;
    this.#rows = rows;
    this.#layout = layout;
  }

  /** An intent that this node lacks may write any key of its scope and its buckets. */
  mayWrite(partition: number, key: Key): boolean {
    return this.holdsOf(partition, bucketOf(key)).some((hold) => {
      if (hold.scope !== scopeOf(this.#layout().partitioner, key)) return false;
      return this.#deltasOf(partition, hold)?.has(key) ?? true;
    });
  }

  /** Returns the unfinished holds whose intents write the bucket. */
  holdsOf(partition: number, bucket: string): readonly ScopeHold[] {
    return this.#store.log(partition).unfinished.filter(({ buckets }) => buckets.includes(bucket));
  }

  /** Returns the deltas of those intents, as far as this node has them. */
  deltasOf(partition: number, bucket: string): readonly RowDelta[] {
    return this.holdsOf(partition, bucket).flatMap((hold) => {
      return [...(this.#deltasOf(partition, hold)?.values() ?? [])];
    });
  }

  /** Whether `deltasOf` is incomplete. */
  lacksDeltas(partition: number, bucket: string): boolean {
    return this.holdsOf(partition, bucket).some((hold) => !this.#deltasOf(partition, hold));
  }

  /**
   * Returns a function that tells which rows still wait for the finish of a hold that is listed
   * now. Later holds do not count, or a busy scope would keep a reader waiting forever.
   */
  watch(
    partitions: Iterable<number>,
    isWanted: (bucket: string) => boolean,
  ): () => readonly HeldRows[] {
    const watched = [...partitions].flatMap((partition) =>
      this.#store.log(partition).unfinished.flatMap((hold) => {
        return hold.buckets.filter(isWanted).map((bucket) => ({ partition, bucket, hold }));
      }),
    );
    return () =>
      watched.filter(({ partition, hold }) => {
        return this.#store.log(partition).unfinished.some((each) => isSameHold(each, hold));
      });
  }

  /** The intent is in the entry of its prepare, and later in the rows. */
  #deltasOf(partition: number, hold: ScopeHold): ReadonlyMap<Key, RowDelta> | undefined {
    if (this.#decoded.has(hold)) return this.#decoded.get(hold);
    const key = intentKeyOf(this.#layout().partitioner, hold.scope);
    const logged = this.#store.log(partition).tail!.entry.rows.filter((row) => row.key === key);
    const stored = this.#rows.get(partition, key);
    const records = logged.map(({ delta }) => delta);
    if (typeof stored === "object") records.push(Uint8Array.from(recordBytesOf(stored)));
    // A replica that has skipped entries may still have the intent of an earlier attempt.
    const intent = records.flatMap(intentsIn).find(({ attempt }) => attempt === hold.attempt);
    if (intent === undefined) return undefined;
    const deltas = new Map(intent.rows.map((row) => [row.key, row]));
    this.#decoded.set(hold, deltas);
    return deltas;
  }
}

/** Decodes the values in a record of an intent row. */
export function intentsIn(bytes: Uint8Array): readonly Intent[] {
  const record = decodeRecord(bytes);
  return (record ? siblingsOf(record, 0) : []).flatMap(({ value }) => decodeIntent(value) ?? []);
}
