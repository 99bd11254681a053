/**
 * Restores a snapshot into a running cluster of any size.
 *
 *     saved key ─▶ read the key from a majority ─▶ compare ─▶ write, delete, or report why not
 *
 * A key of a linearizable bucket is written through the bucket's log (`restore-linearizable.ts`). A
 * key of a Dynamo bucket keeps its siblings and its context, so its record is sent to all of its
 * replicas instead (`restore-plan.ts`). A key that already has the backup's content is not written,
 * so an interrupted restore can be run again.
 *
 * An exact restore first adds the cluster's keys to the snapshot, with empty records. It then
 * deletes each key that has a value in the cluster and none in the backup.
 */
import { randomBytes } from "node:crypto";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { PartitionKeys } from "../../client/scan/partition-keys.ts";
import type { EveryReplica } from "./every-replica.ts";
import { ScanFailure } from "../../client/scan/scan-failure.ts";
import type { Actor } from "../../core/model/causality/actor.ts";
import { decodeRecord, encodeRecord } from "../../core/model/causality/record-codec.ts";
import { type CausalRecord, EMPTY_RECORD } from "../../core/model/causality/record.ts";
import { isDead } from "../../core/model/causality/register.ts";
import { hasMarker } from "../../core/model/crdt/data-type.ts";
import { bucketOf, type Key } from "../../core/model/keys/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { slotOf } from "../../core/model/ring/slot.ts";
import { isSelected } from "../../core/model/keys/tuple.ts";
import { LISTED_ROWS_MAX, listingPosition } from "../../core/storage/key-listing.ts";
import { type BlockRow, sizeOfRows } from "../../core/stream/block.ts";
import { ALL_BUCKETS, backupJournalOf } from "../../core/journal/reads.ts";
import { BackupError } from "../storage/backup-error.ts";
import { type BackupBackend, KeyClient } from "./key-client.ts";
import { DAMAGED_LISTED_MAX, isIncomplete, lostRows, printableKey } from "./manifest.ts";
import { RecordWriter, type WriteReport } from "./record-writer.ts";
import { planCollectionRestore } from "./restore-collection.ts";
import { JobOrderRestore } from "./restore-job-order.ts";
import { replaceTogether, restoreThroughCommitLog } from "./restore-linearizable.ts";
import { planRestore, rewrite } from "./restore-plan.ts";
import { type KeyRestoreResult, RestoreTally } from "./restore-tally.ts";
import { sendInBlocks } from "./send-in-blocks.ts";
import { type SavedKey, type Snapshot, stateOf } from "./snapshot.ts";
import { walkPartitions } from "./walk-partitions.ts";
import { CONSUMERS_BUCKET } from "../../core/model/buckets/catalogue.ts";

export interface RestoreOptions {
  /** Replaces the current state of keys that were changed or deleted since the backup. */
  readonly overwrite?: boolean | undefined;
  /** Also deletes the keys in the snapshot's scope that the backup does not have. */
  readonly exact?: boolean | undefined;
  /** Reports the results without writing. */
  readonly dryRun?: boolean | undefined;
  /** Called for each key of the backup. */
  readonly onKey?: () => void;
}

export interface RestoreReport extends WriteReport {
  readonly keys: RestoreTally;
}

export async function restoreBackup(
  calls: EveryReplica<BackupBackend>,
  snapshot: Snapshot,
  options: RestoreOptions,
): Promise<RestoreReport> {
  if (options.exact) await addClusterKeys(calls, snapshot);
  const restore = new KeyRestore(calls, snapshot, options);
  await sendInBlocks(snapshot.keys(), sizeOf, async (block) => {
    await restore.restoreBlock(block);
    snapshot.onRows?.(block.length);
  });
  await restore.restoreJobLists();
  await restore.retryViolations(calls.backend.layout());
  return restore.report;
}

function sizeOf({ key, bytes, chunks }: SavedKey): number {
  return key.length + bytes.length + sizeOfRows(chunks);
}

/** Rejects a backup that may lack keys, because an exact restore would delete them. */
export function assertExactIsSafe({ manifest }: Snapshot): void {
  const hasAllKeys = manifest.owners === "all" && !isIncomplete(manifest);
  if (hasAllKeys && lostRows(manifest).length < DAMAGED_LISTED_MAX) return;
  throw new BackupError(
    "usage",
    "--exact would delete the keys that this backup could not read; nothing was restored",
    "use a complete backup that was taken with --replicas all, or use --overwrite",
  );
}

async function addClusterKeys(calls: EveryReplica, snapshot: Snapshot): Promise<void> {
  const { rows } = snapshot;
  const lister = new PartitionKeys(calls);
  const record = encodeRecord(EMPTY_RECORD);
  const prefix = snapshot.bucket === undefined ? "" : snapshot.prefixIn(snapshot.bucket);
  const listing = { prefix, withTuples: true, limit: LISTED_ROWS_MAX, r: "default" } as const;
  const epochs = new Map<number, number>();
  const addPartition = async (partition: number): Promise<void> => {
    epochs.set(partition, calls.backend.layout().epoch);
    for (let from = ""; from < listingPosition(partition + 1);) {
      const union = await lister.list({ ...listing, partitions: [partition], from });
      const keys = [...union.present()];
      snapshot.onRows?.(keys.length);
      for (const key of keys) {
        const bucket = bucketOf(key);
        if (prefix === "" && bucket === CONSUMERS_BUCKET) continue;
        if (isSelected(key, snapshot.prefixIn(bucket))) rows.add({ key, record });
      }
      await rows.spillIfFull();
      from = union.end;
    }
  };
  try {
    await walkPartitions(calls.backend, {
      onlyBucket: snapshot.bucket,
      readAt: (partition) => epochs.get(partition),
      read: addPartition,
    });
  } catch (error) {
    if (!(error instanceof ScanFailure)) throw error;
    const problem = `cannot list the cluster's keys, so none was restored: ${error.failure.detail}`;
    throw new BackupError("unavailable", problem, "check gramme status, then try again");
  }
}

/** Compares keys with the cluster, and writes those that need it. */
class KeyRestore {
  readonly #options: RestoreOptions;
  readonly #overwrite: boolean;
  readonly #client: KeyClient;
  readonly #tally: RestoreTally = new RestoreTally();
  readonly #writer: RecordWriter;
  /** The keys that were unreadable during the backup, which an exact restore must not delete. */
  readonly #lost: ReadonlySet<string>;
  /** The same applies to every key of these buckets. */
  readonly #incomplete: readonly string[];
  /** The keys whose values another key holds in a unique index. It may yet give them up. */
  #violating: SavedKey[] = [];
  readonly #jobOrder: JobOrderRestore;
  readonly #jobLists: SavedKey[] = [];
  /** Whether each journal is on, by its name. */
  readonly #isOn: Map<string, Promise<boolean>> = new Map();
  /** The actor of new writes. Each of them uses the next epoch. */
  #actor: Actor = {
    high: randomBytes(4).readInt32BE(),
    low: randomBytes(4).readInt32BE(),
    epoch: 0,
  };

  constructor(calls: EveryReplica<BackupBackend>, snapshot: Snapshot, options: RestoreOptions) {
    this.#options = options;
    this.#overwrite = options.overwrite === true || options.exact === true;
    this.#client = new KeyClient(calls.backend);
    this.#jobOrder = new JobOrderRestore(this.#client, snapshot);
    this.#writer = new RecordWriter(calls);
    this.#lost = new Set(snapshot.lostRows.map(({ bucket, key }) => `${bucket}/${key}`));
    this.#incomplete = snapshot.incompleteBuckets;
  }

  get report(): RestoreReport {
    return { ...this.#writer.report, keys: this.#tally };
  }

  /** The writes follow the reads at once, so that few client writes can come between them. */
  async restoreBlock(block: readonly SavedKey[]): Promise<void> {
    const compared = await Promise.all(block.map((saved) => this.#compare(saved)));
    const writes = compared.filter((write) => write !== undefined);
    const failures = await this.#writer.write(writes.flatMap(({ records }) => records));
    for (const { key, result } of writes) {
      const reason = failures.get(key);
      if (reason === undefined) this.#tally.add(key, result);
      else this.#tally.fail(key, reason);
    }
  }

  /** Call this after the last block, when the jobs of these lists exist. */
  restoreJobLists(): Promise<void> {
    const { exact = false, dryRun = false } = this.#options;
    const restore = async (saved: SavedKey): Promise<void> => {
      this.#tally.add(saved.key, await this.#jobOrder.restoreList(saved, exact, dryRun));
    };
    return sendInBlocks(this.#jobLists, sizeOf, async (block) => {
      await Promise.all(block.map((saved) => this.#counting(saved, () => restore(saved))));
    });
  }

  /** Call this after the last block, when the other keys have their restored values. */
  async retryViolations({ catalogue }: Layout): Promise<void> {
    const scopes = new Map<string, SavedKey[]>();
    for (const saved of this.#violating) {
      const bucket = bucketOf(saved.key);
      const scope = `${bucket} ${catalogue.groupOf(bucket) ?? slotOf(saved.key)}`;
      if (!scopes.get(scope)?.push(saved)) scopes.set(scope, [saved]);
    }
    for (let left of scopes.values()) {
      for (let before = Infinity; left.length > 0 && left.length < before;) {
        if (await this.#exchange(left)) left = [];
        this.#violating = [];
        for (const saved of left) await this.#counting(saved, () => this.#restore(saved));
        [before, left] = [left.length, this.#violating];
      }
      for (const { key } of left) this.#tally.fail(key, "UNIQUE_VIOLATION");
    }
  }

  /** Keys that have exchanged their unique values can only get them back together. */
  async #exchange(all: readonly SavedKey[]): Promise<boolean> {
    if (!this.#overwrite || all.length < 2) return false;
    try {
      await replaceTogether(this.#client, all);
    } catch (error) {
      if (!GrammeError.is(error)) throw error;
      return false;
    }
    for (const { key } of all) this.#tally.add(key, "replaced");
    return true;
  }

  /** Returns undefined if it has counted the key's result. */
  #compare(saved: SavedKey): Promise<KeyWrite | undefined> {
    const { key } = saved;
    const state = stateOf(saved, Date.now());
    if (state !== "absent") this.#options.onKey?.();
    if (state === "live" || state === "expired") this.#tally.total++;
    if (state === "tombstone") this.#tally.tombstones++;
    if (state === "expired") this.#tally.add(key, "expired");
    return this.#counting(saved, async () => {
      if (state === "live") return this.#restore(saved);
      if (this.#options.exact) await this.#remove(key);
      return undefined;
    });
  }

  /** Counts the key as failed if the step fails. */
  async #counting<T>(saved: SavedKey, step: () => Promise<T>): Promise<T | undefined> {
    try {
      return await step();
    } catch (error) {
      if (!(error instanceof GrammeError) || error.code === "FORBIDDEN") throw error;
      if (error.code === "UNIQUE_VIOLATION") this.#violating.push(saved);
      else this.#tally.fail(saved.key, error.code);
      return undefined;
    }
  }

  async #restore(saved: SavedKey): Promise<KeyWrite | undefined> {
    if (!this.#client.isLinearizable(saved.key)) return this.#plan(saved);
    if (this.#jobOrder.is("order", saved.key)) return void this.#jobLists.push(saved);
    const options = { overwrite: this.#overwrite, dryRun: this.#options.dryRun === true };
    const result = await restoreThroughCommitLog(this.#client, saved, options);
    // The restore of its list writes a trigger again, so a trigger is never skipped.
    const isSkipped = result === "changed" || result === "deleted";
    const isRewritten = isSkipped && this.#jobOrder.is("trigger", saved.key);
    this.#tally.add(saved.key, isRewritten ? "present" : result);
    return undefined;
  }

  async #remove(key: Key): Promise<void> {
    if (!isLive(await this.#client.read(key), Date.now())) return;
    const { bucket, key: name } = printableKey(key);
    const mayBeLost = this.#incomplete.includes(bucket) || this.#lost.has(`${bucket}/${name}`);
    if (mayBeLost) return this.#tally.add(key, "unreadable");
    if (!this.#options.dryRun) await this.#client.delete(key);
    this.#tally.add(key, "removed");
  }

  async #plan(saved: SavedKey): Promise<KeyWrite> {
    const { key } = saved;
    const current = await this.#client.read(key);
    const isJournaled = current.context.length === 0 && (await this.#isJournaled(bucketOf(key)));
    const wallMs = Date.now();
    // A value that expired during the read must not be reported as deleted.
    const plan: KeyPlan = isDead(saved.record, wallMs)
      ? { result: "expired", records: [] }
      : hasMarker(saved.record)
        ? this.#planCollection(saved, current, wallMs, isJournaled)
        : this.#planValue(saved, current, wallMs, isJournaled);
    const result = plan.result ?? (isLive(current, wallMs) ? "replaced" : "created");
    if (this.#options.dryRun) return { key, result, records: [] };
    if (plan.deletesFirst) await this.#client.delete(key);
    // The header goes first, so that a second restore recognizes an interrupted one.
    return { key, result, records: plan.records };
  }

  async #isJournaled(bucket: string): Promise<boolean> {
    for (const journal of [ALL_BUCKETS, backupJournalOf(bucket), bucket]) {
      if (!this.#isOn.has(journal)) this.#isOn.set(journal, this.#client.keepsJournal(journal));
      if (await this.#isOn.get(journal)) return true;
    }
    return false;
  }

  #planValue(saved: SavedKey, found: CausalRecord, wallMs: number, isJournaled: boolean): KeyPlan {
    // Only a delete reaches the chunks of the collection that the key has become.
    const deletesFirst = hasMarker(found);
    if (deletesFirst && !this.#overwrite) return { result: "changed", records: [] };
    const current = deletesFirst ? EMPTY_RECORD : found;
    this.#actor = { ...this.#actor, epoch: this.#actor.epoch + 1 };
    const overwriteAs = this.#overwrite ? this.#actor : undefined;
    const createAs = isJournaled ? this.#actor : undefined;
    const plan = planRestore({ saved: saved.record, current, wallMs, overwriteAs, createAs });
    if (typeof plan === "string") return { result: plan, records: [] };
    const record = plan === saved.record ? saved.bytes : encodeRecord(plan);
    return { deletesFirst, records: [{ key: saved.key, record }] };
  }

  #planCollection(
    saved: SavedKey,
    current: CausalRecord,
    wallMs: number,
    isJournaled: boolean,
  ): KeyPlan {
    const overwrite = this.#overwrite;
    const plan = planCollectionRestore(saved, current, wallMs, { overwrite, isJournaled });
    if (typeof plan === "string") return { result: plan, records: [] };
    const { isPresent, writer } = plan;
    const records = [{ key: saved.key, record: saved.bytes }, ...saved.chunks].map((row, at) => {
      if (writer === undefined) return row;
      const actor = { ...writer, epoch: at + 1 };
      const record = rewrite(decodeRecord(row.record)!, EMPTY_RECORD, wallMs, actor);
      return { key: row.key, record: encodeRecord(record) };
    });
    if (isPresent) return { result: "present", records: records.slice(1) };
    return { deletesFirst: overwrite, records };
  }
}

interface KeyWrite {
  readonly key: Key;
  /** The key's result once the records are stored. */
  readonly result: KeyRestoreResult;
  readonly records: readonly BlockRow[];
}

interface KeyPlan {
  /** The key's result, unless its own row is written. */
  readonly result?: "present" | "changed" | "deleted" | "expired";
  readonly deletesFirst?: boolean;
  readonly records: readonly BlockRow[];
}

function isLive(record: CausalRecord, wallMs: number): boolean {
  return record.context.length > 0 && !isDead(record, wallMs);
}
