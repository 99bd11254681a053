/**
 * Restores a backup into a running cluster of any size. The backup is verified first.
 *
 *     entry ─▶ selected? ─▶ read the key from a majority ─▶ compare ─▶ write, or report why not
 *
 * A key is compared in `restore-plan.ts`, and its record is sent to all its replicas, which
 * acknowledge it once it is durable. A key that already has the backup's content is not written, so
 * an interrupted restore can be run again. A restore never deletes a key, so it only counts the
 * backup's tombstones.
 */
import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { GrammeError } from "../../../client/request/gramme-error.ts";
import type { RetryingCalls, NoResponse } from "../../../client/scan/retrying-calls.ts";
import type { Actor } from "../../../core/model/causality/actor.ts";
import {
  decodeRecord,
  encodeRecord,
  isMarkedRecord,
  isTombstoneRecord,
} from "../../../core/model/causality/record-codec.ts";
import { EMPTY_RECORD } from "../../../core/model/causality/record.ts";
import { isDead } from "../../../core/model/causality/register.ts";
import { hasMarker } from "../../../core/model/crdt/data-type.ts";
import { type Key, kindOf, plainKeyOf } from "../../../core/model/ring/key.ts";
import type { NodeId } from "../../../core/model/ring/node-id.ts";
import { DEFAULT_CONFIG } from "../../../core/protocol/config.ts";
import {
  type BulkResponse,
  type BulkMergeResult,
  type KeyRecord,
  MERGE_RECORDS_MAX,
} from "../../../core/wire/bulk-codec.ts";
import { FRAME_OVERHEAD_BYTES } from "../../../core/wire/frame.ts";
import { BackupError } from "./backup-error.ts";
import { decodeEntries } from "./backup-format.ts";
import { readBlocks } from "./backup-reader.ts";
import type { Manifest } from "./manifest.ts";
import { FRAGMENT_BYTES_MAX, splitRecord } from "./record-fragments.ts";
import { type BackupBackend, KeyClient } from "./key-client.ts";
import { type CollectionPlan, planCollectionRestore } from "./restore-collection.ts";
import { planRestore } from "./restore-plan.ts";
import { type KeyRestoreResult, RestoreTally } from "./restore-tally.ts";
import { type VerifiedBackup, verifyBackup } from "./verify-backup.ts";

export interface RestoreOptions {
  /** Replaces the current state of keys that were changed or deleted since the backup. */
  readonly overwrite?: boolean | undefined;
  /** Reports the results without writing. */
  readonly dryRun?: boolean | undefined;
  /** Selects the keys to restore. The default is all keys. */
  readonly selects?: (key: Key) => boolean;
  readonly onVerified: (bytes: number, totalBytes: number) => void;
  /** Called once the backup has passed verification, before any record is sent. */
  readonly onValid?: (manifest: Manifest) => Promise<void>;
  readonly onSent: (bytes: number, totalBytes: number) => void;
}

export interface RestoreReport {
  readonly backup: VerifiedBackup;
  readonly keys: RestoreTally;
  /** The number of selected keys that were already deleted when the backup was taken. */
  readonly tombstones: number;
  /** At index n, the number of written records that exactly n replicas stored. */
  readonly byReplicaCount: readonly number[];
  /** How often a replica did not store a record, by reason. */
  readonly rejections: ReadonlyMap<Exclude<RestoreResult, "held">, number>;
  readonly unresponsive: ReadonlyMap<NodeId, string>;
}

interface BackupEntry extends KeyRecord {
  readonly partition: number;
}

/** The limits of a group of keys that are read concurrently. */
const GROUP_KEYS_MAX = 64;
const GROUP_BYTES_MAX: number = 4 * 1024 * 1024;

/** Rejects with a BackupError, before sending any record, if the backup fails verification. */
export async function restoreBackup(
  calls: RetryingCalls<BackupBackend>,
  dir: string,
  options: RestoreOptions,
): Promise<RestoreReport> {
  const backup = await verifyBackup(dir, options.onVerified);
  const [first] = backup.damage;
  if (first !== undefined) {
    const location = first.file === null ? `partition ${first.partition}` : first.file;
    const cause = `${location}: ${first.problem}`;
    const message = `${dir}: the backup is corrupt, so nothing was restored: ${cause}`;
    throw new BackupError(
      "damaged",
      message,
      "restore another copy of the backup; run gramme verify to list all corruption",
    );
  }
  await options.onValid?.(backup.manifest);
  const headers = await readHeaders(dir, backup.manifest);
  const restore = new KeyRestore(calls, headers, options);
  for await (const entry of readKeys(dir, backup.manifest, options.onSent)) {
    if (options.selects?.(ownerOf(entry.key)) !== false) await restore.add(entry);
  }
  return { ...(await restore.end()), backup };
}

/** Returns the key that users know: that of the collection if the row is a chunk. */
function ownerOf(key: Key): Key {
  return kindOf(key) === "chunk" ? plainKeyOf(key) : key;
}

/** Returns the headers of large collections, which may come after their chunks in the backup. */
async function readHeaders(dir: string, manifest: Manifest): Promise<ReadonlyMap<Key, Uint8Array>> {
  const headers = new Map<Key, Uint8Array>();
  for await (const { key, record } of readKeys(dir, manifest, () => {})) {
    if (isMarkedRecord(record)) headers.set(key, new Uint8Array(record));
  }
  return headers;
}

/** Yields each key once. A key of a very large partition may have several entries to merge. */
async function* readKeys(
  dir: string,
  manifest: Manifest,
  onRead: RestoreOptions["onSent"],
): AsyncGenerator<BackupEntry> {
  const repeats = await countRepeats(dir, manifest);
  const merged = new Map<Key, Uint8Array>();
  for await (const entry of readEntries(dir, manifest, onRead)) {
    const { key } = entry;
    const remaining = repeats.get(key);
    if (remaining === undefined) {
      yield entry;
      continue;
    }
    const earlier = decodeRecord(merged.get(key) ?? entry.record)!;
    const record = encodeRecord(earlier.join(decodeRecord(entry.record)!));
    repeats.set(key, remaining - 1);
    merged.set(key, record);
    if (remaining > 0) continue;
    merged.delete(key);
    yield { ...entry, record };
  }
}

/** Returns the number of additional entries for each key that has more than one. */
async function countRepeats(dir: string, manifest: Manifest): Promise<Map<Key, number>> {
  const repeats = new Map<Key, number>();
  const pending = new Map(
    manifest.partitions
      .filter(({ keys, entries }) => entries > keys)
      .map(({ partition, entries }) => [partition, { entries, seen: new Set<Key>() }]),
  );
  if (pending.size === 0) return repeats;
  for await (const { key, partition } of readEntries(dir, manifest, () => {})) {
    const state = pending.get(partition);
    if (state === undefined) continue;
    if (state.seen.has(key)) repeats.set(key, (repeats.get(key) ?? 0) + 1);
    state.seen.add(key);
    if (--state.entries === 0) pending.delete(partition);
  }
  return repeats;
}

async function* readEntries(
  dir: string,
  manifest: Manifest,
  onRead: RestoreOptions["onSent"],
): AsyncGenerator<BackupEntry> {
  const totalBytes = manifest.files.reduce((sum, { bytes }) => sum + bytes, 0);
  for await (const block of readBlocks(dir, manifest)) {
    // The file passed verification, so it must have changed since.
    if (block.kind === "bad") throw changedError(dir, block.file);
    const { partition } = block;
    for (const entry of decodeEntries(block.body, block.length)) {
      if (entry === undefined) throw changedError(dir, block.file);
      yield { key: entry.key, record: entry.record, partition };
    }
    onRead(block.body.length, totalBytes);
  }
}

/** Compares keys with the cluster, a group at a time, and writes those that need it. */
class KeyRestore {
  readonly #options: RestoreOptions;
  readonly #client: KeyClient;
  readonly #tally: RestoreTally = new RestoreTally();
  readonly #writer: RecordWriter;
  readonly #headers: ReadonlyMap<Key, Uint8Array>;
  /** What happens to the chunks of each large collection that the restore has reached. */
  readonly #chunkPlans: Map<Key, CollectionPlan["rows"]> = new Map();
  /** The actor of overwrites. Each of them uses the next epoch. */
  #actor: Actor = {
    high: randomBytes(4).readInt32BE(),
    low: randomBytes(4).readInt32BE(),
    epoch: 0,
  };
  #group: BackupEntry[] = [];
  #groupBytes = 0;
  #tombstones = 0;

  constructor(
    calls: RetryingCalls<BackupBackend>,
    headers: ReadonlyMap<Key, Uint8Array>,
    options: RestoreOptions,
  ) {
    this.#headers = headers;
    this.#options = options;
    this.#client = new KeyClient(calls.backend);
    this.#writer = new RecordWriter(calls, this.#tally);
  }

  async add(entry: BackupEntry): Promise<void> {
    const isHeader = this.#headers.has(entry.key);
    if (isHeader || kindOf(entry.key) === "chunk") return this.#addCollectionRow(entry);
    this.#group.push(entry);
    this.#groupBytes += entry.record.length;
    if (this.#group.length >= GROUP_KEYS_MAX || this.#groupBytes >= GROUP_BYTES_MAX) {
      await this.#restoreGroup();
    }
  }

  async end(): Promise<Omit<RestoreReport, "backup">> {
    await this.#restoreGroup();
    return { ...(await this.#writer.end()), keys: this.#tally, tombstones: this.#tombstones };
  }

  /** Chunks whose header has no marker are newer than that header, and are left out. */
  async #addCollectionRow({ key, record }: BackupEntry): Promise<void> {
    const owner = ownerOf(key);
    const header = this.#headers.get(owner);
    if (header === undefined) return;
    const rows = this.#chunkPlans.get(owner) ?? (await this.#restoreHeader(owner, header));
    this.#chunkPlans.set(owner, rows);
    if (key !== owner && !isTombstoneRecord(record)) await this.#sendRow(key, record, rows);
  }

  /** The header goes first, so that a second restore recognizes an interrupted one. */
  async #restoreHeader(key: Key, header: Uint8Array): Promise<CollectionPlan["rows"]> {
    const { overwrite = false, dryRun = false } = this.#options;
    try {
      const { record: current } = await this.#client.read(key);
      const saved = decodeRecord(header)!;
      const { result, rows } = planCollectionRestore(saved, current, Date.now(), overwrite);
      if (dryRun || result !== "restored") this.#tally.add(key, result);
      if (dryRun) return "skip";
      if (rows === "rewrite") await this.#client.delete(key);
      if (result === "restored") await this.#sendRow(key, header, rows);
      return rows;
    } catch (error) {
      this.#countFailure(key, error);
      return "skip";
    }
  }

  async #sendRow(key: Key, record: Uint8Array, rows: CollectionPlan["rows"]): Promise<void> {
    if (rows === "copy") await this.#writer.send({ key, record });
    if (rows !== "rewrite") return;
    const input = { saved: decodeRecord(record)!, current: EMPTY_RECORD, wallMs: Date.now() };
    const plan = planRestore({ ...input, overwriteAs: this.#nextActor() });
    if (typeof plan !== "string") await this.#writer.send({ key, record: encodeRecord(plan) });
  }

  #nextActor(): Actor {
    return (this.#actor = { ...this.#actor, epoch: this.#actor.epoch + 1 });
  }

  #countFailure(key: Key, error: unknown): void {
    if (!(error instanceof GrammeError) || error.code === "FORBIDDEN") throw error;
    this.#tally.fail(key, error.code);
  }

  async #restoreGroup(): Promise<void> {
    const group = this.#group;
    this.#group = [];
    this.#groupBytes = 0;
    const writes = await Promise.all(group.map((entry) => this.#restore(entry)));
    for (const write of writes) if (write !== undefined) await this.#writer.send(write);
    // Send the writes now, to keep the interval between the read and the write of a key short.
    await this.#writer.flush();
  }

  /** Returns a record that remains to be written, or else counts the key's result. */
  async #restore({ key, record }: BackupEntry): Promise<RecordWrite | undefined> {
    try {
      const result = await this.#planRecord(key, record);
      if (typeof result !== "string") return result;
      if (result === "tombstone") this.#tombstones++;
      else this.#tally.add(key, result);
    } catch (error) {
      this.#countFailure(key, error);
    }
    return undefined;
  }

  async #planRecord(
    key: Key,
    record: Uint8Array,
  ): Promise<RecordWrite | KeyRestoreResult | "tombstone"> {
    const saved = decodeRecord(record)!;
    if (saved.isTombstone) return "tombstone";
    if (isDead(saved, Date.now())) return "expired";
    const { record: found, leader } = await this.#client.read(key);
    let current = found;
    // A value that expired during the read must not be reported as deleted.
    const wallMs = Date.now();
    if (isDead(saved, wallMs)) return "expired";
    const { overwrite, dryRun } = this.#options;
    const overwriteAs = overwrite === true ? this.#nextActor() : undefined;
    if (hasMarker(current)) {
      if (overwriteAs === undefined) return "changed";
      if (dryRun === true) return "restored";
      // Only a delete reaches the chunks of the collection that the key has become.
      await this.#client.delete(key);
      current = EMPTY_RECORD;
    }
    const plan = planRestore({ saved, current, wallMs, overwriteAs });
    if (typeof plan === "string") return plan;
    if (dryRun === true) return "restored";
    return { key, record: plan === saved ? record : encodeRecord(plan), leader };
  }
}

interface RecordWrite extends KeyRecord {
  /** A replica that must store the record, because reads would not find it on the others. */
  readonly leader?: NodeId | undefined;
}

/** A record to resend because its partition moved to other replicas. */
interface MovedRecord {
  readonly record: RecordWrite;
  readonly attempts: number;
}

const MOVED_MAX = 256;
const MOVED_ATTEMPTS_MAX = 20;
const MOVED_RETRY_DELAY_MS = 100;

/** Sends records to their replicas. A key is restored once a majority has stored its record. */
class RecordWriter {
  readonly #calls: RetryingCalls;
  readonly #tally: RestoreTally;
  readonly #senders: Map<NodeId, RecordSender> = new Map();
  readonly #byReplicaCount: number[];
  readonly #rejections: Map<Exclude<RestoreResult, "held">, number> = new Map();
  readonly #moved: MovedRecord[] = [];

  constructor(calls: RetryingCalls, tally: RestoreTally) {
    this.#tally = tally;
    this.#calls = calls;
    this.#byReplicaCount = new Array<number>(calls.backend.layout().ownersEach + 1).fill(0);
  }

  async send(record: RecordWrite): Promise<void> {
    await this.#send({ record, attempts: 1 });
    if (this.#moved.length >= MOVED_MAX) await this.#sendMoved();
  }

  /** Sends a record to all replicas of its key, including those that the partition is moving to. */
  async #send({ record: write, attempts }: MovedRecord): Promise<void> {
    const { key, record, leader } = write;
    const layout = this.#calls.backend.layout();
    const { owners, all } = layout.holders(layout.partitioner.of(key));
    const fragments = splitRecord(record, FRAGMENT_BYTES_MAX);
    const results: RestoreResult[] = [];
    let storedCount = 0;
    let lacksLeader = false;
    let nodesRemaining = all.length;
    const onNode = (): void => {
      if (--nodesRemaining > 0) return;
      const isMoved = results.some((result) => result === "stale-epoch" || result === "not-owner");
      if (isMoved && attempts < MOVED_ATTEMPTS_MAX) {
        this.#moved.push({ record: write, attempts: attempts + 1 });
      } else {
        this.#count(storedCount, results);
        const isLost = lacksLeader || storedCount <= owners.length / 2;
        if (isLost) this.#tally.fail(ownerOf(key), results[0]!);
        else if (kindOf(key) !== "chunk") this.#tally.add(key, "restored");
      }
    };
    for (const node of all) {
      let fragmentsRemaining = fragments.length;
      let isStored = true;
      const onFragment = (result: RestoreResult): void => {
        if (result !== "held") {
          isStored = false;
          results.push(result);
        }
        if (--fragmentsRemaining > 0) return;
        if (isStored && owners.includes(node)) storedCount++;
        lacksLeader ||= !isStored && node === leader;
        onNode();
      };
      for (const fragment of fragments) {
        await this.#senderFor(node).add({ key, record: fragment }, onFragment);
      }
    }
  }

  #count(storedCount: number, results: readonly RestoreResult[]): void {
    const last = this.#byReplicaCount.length - 1;
    this.#byReplicaCount[Math.min(storedCount, last)]!++;
    for (const result of results) {
      if (result !== "held") this.#rejections.set(result, (this.#rejections.get(result) ?? 0) + 1);
    }
  }

  /**
   * Resends after a delay in which the client can learn the new layout. Merging twice is harmless.
   */
  async #sendMoved(): Promise<void> {
    const moved = this.#moved.splice(0);
    await sleep(MOVED_RETRY_DELAY_MS);
    for (const each of moved) await this.#send(each);
  }

  /** Sends incomplete batches, without waiting for the responses. */
  async flush(): Promise<void> {
    for (const sender of this.#senders.values()) await sender.flush();
  }

  async end(): Promise<Pick<RestoreReport, "byReplicaCount" | "rejections" | "unresponsive">> {
    for (;;) {
      await Promise.all([...this.#senders.values()].map((sender) => sender.end()));
      if (this.#moved.length === 0) break;
      await this.#sendMoved();
    }
    return {
      byReplicaCount: this.#byReplicaCount,
      rejections: this.#rejections,
      unresponsive: this.#calls.problems,
    };
  }

  #senderFor(node: NodeId): RecordSender {
    let sender = this.#senders.get(node);
    if (sender === undefined) {
      sender = new RecordSender(node, this.#calls);
      this.#senders.set(node, sender);
    }
    return sender;
  }
}

function changedError(dir: string, file: string): BackupError {
  return new BackupError(
    "damaged",
    `${dir}: ${file} changed after it was verified`,
    "make sure that nothing writes to the backup, then run the restore again",
  );
}

/**
 * Sends records to one replica in batches, with a few batches in flight. `add` waits for capacity,
 * so a slow node slows down reading instead of filling memory.
 *
 * A record that may exceed the node's frame limit is sent alone. A node closes the connection on an
 * oversized frame, which would also lose every other batch in flight.
 */

/** A replica's result for one record, or "no-response". */
type RestoreResult = BulkMergeResult | "no-response";
type OnRestoreResult = (result: RestoreResult) => void;

const BATCH_BYTES: number = 128 * 1024;
const IN_FLIGHT_MAX = 4;
/** A size that every node accepts: the default value limit plus half of the frame allowance. */
const SAFE_FRAME_BYTES: number = DEFAULT_CONFIG.valueBytesMax + FRAME_OVERHEAD_BYTES / 2;

class RecordSender {
  readonly #node: NodeId;
  readonly #calls: RetryingCalls;
  readonly #inFlight: Set<Promise<void>> = new Set();
  #records: KeyRecord[] = [];
  #waiting: OnRestoreResult[] = [];
  #bytes = 0;

  constructor(node: NodeId, calls: RetryingCalls) {
    this.#node = node;
    this.#calls = calls;
  }

  async add(record: KeyRecord, onResult: OnRestoreResult): Promise<void> {
    const bytes = record.key.length + record.record.length;
    const isFull = this.#bytes + bytes > BATCH_BYTES || this.#records.length >= MERGE_RECORDS_MAX;
    if (isFull && this.#records.length > 0) await this.#send();
    this.#records.push(record);
    this.#waiting.push(onResult);
    this.#bytes += bytes;
  }

  async flush(): Promise<void> {
    if (this.#records.length > 0) await this.#send();
  }

  /** Resolves when every record has a result. */
  async end(): Promise<void> {
    await this.flush();
    await Promise.all(this.#inFlight);
  }

  async #send(): Promise<void> {
    const records = this.#records;
    const waiting = this.#waiting;
    const bytes = this.#bytes;
    this.#records = [];
    this.#waiting = [];
    this.#bytes = 0;
    if (bytes > SAFE_FRAME_BYTES) return this.#sendAlone(records, waiting, bytes);
    while (this.#inFlight.size >= IN_FLIGHT_MAX) await Promise.race(this.#inFlight);
    const inFlight: Promise<void> = this.#sendBatch(records, waiting).then(() => {
      this.#inFlight.delete(inFlight);
    });
    // A batch that is rejected as FORBIDDEN stays in the set, so a later wait throws its error.
    inFlight.catch(() => {});
    this.#inFlight.add(inFlight);
  }

  async #sendAlone(
    records: readonly KeyRecord[],
    waiting: readonly OnRestoreResult[],
    bytes: number,
  ): Promise<void> {
    await Promise.all(this.#inFlight);
    const { epoch } = this.#calls.backend.layout();
    const description = `a record of ${bytes} bytes, which may exceed its request.valueBytesMax`;
    const request = { kind: "merge-request", epoch, records } as const;
    dispatchResults(waiting, await this.#calls.requestLarge(this.#node, request, description));
  }

  async #sendBatch(
    records: readonly KeyRecord[],
    waiting: readonly OnRestoreResult[],
  ): Promise<void> {
    const { epoch } = this.#calls.backend.layout();
    dispatchResults(
      waiting,
      await this.#calls.send(this.#node, { kind: "merge-request", epoch, records }),
    );
  }
}

function dispatchResults(
  waiting: readonly OnRestoreResult[],
  response: BulkResponse | NoResponse,
): void {
  const hasResults =
    response.kind === "merge-response" && response.results.length === waiting.length;
  const rejection =
    response.kind === "bulk-rejected" ? rejectionOf(response.reason) : "no-response";
  for (const [index, onResult] of waiting.entries()) {
    onResult(hasResults ? response.results[index]! : rejection);
  }
}

function rejectionOf(reason: string): RestoreResult {
  return reason === "stale-epoch" || reason === "not-owner" ? reason : "no-response";
}
