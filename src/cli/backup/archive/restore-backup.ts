/**
 * Restores a backup into a running cluster of any size. The backup is verified first. Each record
 * is then sent to all replicas of its key, which merge it with their own copy.
 *
 * Merging never undoes a write: newer data stays, concurrent values become siblings, and known data
 * changes nothing. An interrupted restore can therefore be run again from the start. A replica
 * acknowledges a record once it is durable. Registers of `cas` buckets are written through ordinary
 * requests instead; see `restore-registers.ts`.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { RetryingCalls, NoResponse } from "../../../client/scan/retrying-calls.ts";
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
import { type VerifiedBackup, verifyBackup } from "./verify-backup.ts";
import { FRAGMENT_BYTES_MAX, splitRecord } from "./record-fragments.ts";
import type { BackupBackend } from "./register-client.ts";
import { type RegisterRestoreReport, RegisterRestore } from "./restore-registers.ts";

export interface RestoreOptions {
  readonly onVerified: (bytes: number, totalBytes: number) => void;
  readonly onSent: (bytes: number, totalBytes: number) => void;
}

export interface RestoreReport {
  readonly backup: VerifiedBackup;
  /** The number of records sent: one per key, or more for some keys of very large partitions. */
  readonly records: number;
  /** At index n, the number of records that exactly n replicas stored. */
  readonly byReplicaCount: readonly number[];
  /** The number of replicas per key in the target cluster. */
  readonly replicas: number;
  /** A majority of `replicas`. */
  readonly quorum: number;
  /** The number of records that fewer than `quorum` replicas stored. */
  readonly belowQuorum: number;
  /** How often a replica did not store a record, by reason. */
  readonly rejections: ReadonlyMap<Exclude<RestoreResult, "held">, number>;
  readonly unresponsive: ReadonlyMap<NodeId, string>;
  readonly registers: RegisterRestoreReport;
}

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
  const restore = new Restore(calls);
  const registers = new RegisterRestore(calls.backend);
  const totalBytes = backup.manifest.files.reduce((sum, { bytes }) => sum + bytes, 0);
  for await (const block of readBlocks(dir, backup.manifest)) {
    const entries =
      block.kind === "block" ? [...decodeEntries(block.body, block.length)] : [undefined];
    for (const entry of entries) {
      // The file passed verification, so it must have changed since.
      if (entry === undefined) throw changedError(dir, block.file);
      const isRegister = block.kind === "block" && block.content === "registers";
      if (isRegister) await registers.add(entry.key, entry.record);
      else await restore.send(entry);
    }
    if (block.kind === "block") options.onSent(block.body.length, totalBytes);
  }
  return { ...(await restore.end()), backup, registers: await registers.end() };
}

/** A record to resend because its partition moved to other replicas. */
interface MovedRecord {
  readonly record: KeyRecord;
  readonly attempts: number;
}

const MOVED_MAX = 256;
const MOVED_ATTEMPTS_MAX = 20;
const MOVED_RETRY_DELAY_MS = 100;

class Restore {
  readonly #calls: RetryingCalls;
  readonly #senders: Map<NodeId, RecordSender> = new Map();
  readonly #byReplicaCount: number[];
  readonly #rejections: Map<Exclude<RestoreResult, "held">, number> = new Map();
  readonly #moved: MovedRecord[] = [];
  #records = 0;

  constructor(calls: RetryingCalls) {
    this.#calls = calls;
    this.#byReplicaCount = new Array<number>(calls.backend.layout().ownersEach + 1).fill(0);
  }

  async send(record: KeyRecord): Promise<void> {
    this.#records++;
    await this.#send({ record, attempts: 1 });
    if (this.#moved.length >= MOVED_MAX) await this.#sendMoved();
  }

  /** Sends a record to all replicas of its key, including those that the partition is moving to. */
  async #send({ record: { key, record }, attempts }: MovedRecord): Promise<void> {
    const layout = this.#calls.backend.layout();
    const { owners, all } = layout.holders(layout.partitioner.of(key));
    const fragments = splitRecord(record, FRAGMENT_BYTES_MAX);
    const results: RestoreResult[] = [];
    let storedCount = 0;
    let nodesRemaining = all.length;
    const onNode = (): void => {
      if (--nodesRemaining > 0) return;
      const isMoved = results.some((result) => result === "stale-epoch" || result === "not-owner");
      if (isMoved && attempts < MOVED_ATTEMPTS_MAX) {
        this.#moved.push({ record: { key, record }, attempts: attempts + 1 });
      } else {
        this.#count(storedCount, results);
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

  async end(): Promise<Omit<RestoreReport, "backup" | "registers">> {
    for (;;) {
      await Promise.all([...this.#senders.values()].map((sender) => sender.end()));
      if (this.#moved.length === 0) break;
      await this.#sendMoved();
    }
    const owners = this.#byReplicaCount.length - 1;
    const quorum = Math.floor(owners / 2) + 1;
    const belowQuorum = this.#byReplicaCount
      .slice(0, quorum)
      .reduce((sum, count) => sum + count, 0);
    return {
      records: this.#records,
      byReplicaCount: this.#byReplicaCount,
      replicas: owners,
      quorum,
      belowQuorum,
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

  /** Resolves when every record has a result. */
  async end(): Promise<void> {
    if (this.#records.length > 0) await this.#send();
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
