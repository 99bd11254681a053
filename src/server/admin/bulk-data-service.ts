/**
 * Where a node serves backups, restores and scans: it reads out what it stores, and joins what it
 * gets.
 *
 *     rows-ask, keys-ask ─▶ waits ─▶ a slice, then a rest ─▶ rows-told
 *     join-ask ─▶ node.receive(write), one for each record ─▶ durable ─▶ join-told
 *     register-keys-ask ─▶ waits ─▶ node.receive(registers-ask), then a rest ─▶ register-keys-told
 *     news-ask ─▶ news-board.ts ─▶ news-told
 *
 * Reading takes little of a turn, and a ninth of the time while clients are served, or less when
 * they have to wait, however much is asked for at once: so requests go on beside it.
 *
 * A record to join goes the way of a peer's write, from a sender that no node can be: so the rules
 * of the replica hold for it, above all the one about dots of its own that come from elsewhere, and
 * it is told only when it is durable (law 1). A damaged row is not replaced: what is in a backup
 * may be older than what other owners still hold, and this owner would vouch for it.
 *
 * Whoever asks says by which layout. A later one does not matter where it leaves a partition as it
 * was.
 */
import { IdTable } from "../../core/base/id-table.ts";
import { type ListRegistersResponse, casEnvelope } from "../../core/consensus/cas/messages.ts";
import { decodeRecord } from "../../core/model/causality/record-codec.ts";
import { recordMetadataAt } from "../../core/model/causality/record-metadata.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Message } from "../../core/node/messages.ts";
import { type RejectReason, write } from "../../core/protocol/messages.ts";
import type { BackgroundKind } from "../../core/replication/admission/background-budget.ts";
import { decodeHintRow } from "../../core/replication/handoff/hint-row.ts";
import { HINT_PARTITIONS } from "../../core/replication/handoff/hint-store.ts";
import { recordBytesOf } from "../../core/replication/replica/row.ts";
import type { ScanPosition } from "../../core/storage/engine.ts";
import {
  type BulkKeysRequest,
  type BulkRowsRequest,
  type BulkResponse,
  type BulkRequest,
  type BulkRejectionReason,
  type BulkMergeRequest,
  type BulkMergeResult,
  type KeyRecord,
  type RegisterKeysRequest,
  type BulkRowsResponse,
  DAMAGED_KEYS_MAX,
} from "../../core/wire/bulk-codec.ts";
import type { Host } from "../runtime/host.ts";
import { ChangeFeed } from "./change-feed.ts";
import { ScanCursorCodec } from "./scan-cursor.ts";

/** Who the node believes to have sent the records: no node has such an id. */
export const BULK_SENDER_ID: NodeId = "(copier)" as NodeId;

/** Whoever asked. Told once for each question, maybe while the node runs: it only records. */
export interface BulkRequester {
  respond(answer: BulkResponse): void;
}

const MIB = 1024 * 1024;
/** Questions that take no longer than this together are answered in one turn. */
const TICK_BUDGET_MS = 0.5;
/** A scan is asked for so many rows at a time: they may be much longer than those before. */
const SCAN_ROWS_MAX = 32;
const QUEUE_LENGTH_MAX = 256;
/** Of one asker, who may not read the answers: a row in each of them is as long as it is. */
const QUEUED_PER_REQUESTER_MAX = 8;
/** Records that are being joined. A question comes in one frame, which is shorter. */
const MERGE_BYTES_MAX: number = 64 * MIB;
/** Nobody gives up on it. */
const NO_DEADLINE_MS: number = Number.MAX_SAFE_INTEGER;

interface QueuedRequest {
  readonly request: BulkRowsRequest | BulkKeysRequest | RegisterKeysRequest;
  readonly requester: BulkRequester;
}

/** A join-ask whose records are not all durable yet. */
interface PendingMerge {
  readonly requester: BulkRequester;
  readonly id: number;
  readonly bytes: number;
  readonly results: BulkMergeResult[];
  remainingCount: number;
}

interface PendingMergeRecord {
  readonly merge: PendingMerge;
  readonly index: number;
}

export class BulkDataService {
  readonly changeFeed: ChangeFeed;
  readonly #host: Host;
  readonly #cursors: ScanCursorCodec = new ScanCursorCodec();
  readonly #queue: QueuedRequest[] = [];
  readonly #records: IdTable<PendingMergeRecord> = new IdTable();
  #mergeBytes = 0;
  /** What the node has just said of its registers. */
  #registersResponse: ListRegistersResponse | undefined = undefined;
  #isScheduled = false;
  /** A slice that took long is followed by a rest that is longer. */
  #pauseEndsAt = 0;

  constructor(host: Host) {
    this.#host = host;
    this.changeFeed = new ChangeFeed(host);
  }

  handle(request: BulkRequest, requester: BulkRequester): void {
    if (request.kind === "merge-request") return this.#merge(request, requester);
    if (request.kind === "change-feed-request") {
      if (this.changeFeed.isFull) return this.#reject(request, requester, "busy");
      return this.changeFeed.poll(request, (response) => requester.respond(response));
    }
    if (!this.#hasCapacityFor(requester)) return this.#reject(request, requester, "busy");
    this.#queue.push({ request, requester });
    this.#schedule();
  }

  /** What the node says to whoever sent it a record. */
  onReply(message: Message): void {
    if (message.kind === "cas" && message.payload.kind === "list-registers-response") {
      this.#registersResponse = message.payload;
    }
    if (message.kind !== "write-ack" && message.kind !== "rejected") return;
    const record = this.#records.take(message.id);
    if (record === undefined) return;
    const { merge, index } = record;
    this.#completeRecord(
      merge,
      index,
      message.kind === "write-ack" ? "held" : toMergeResult(message.reason),
    );
  }

  #hasCapacityFor(requester: BulkRequester): boolean {
    if (this.#queue.length >= QUEUE_LENGTH_MAX) return false;
    let count = 0;
    for (const queued of this.#queue) if (queued.requester === requester) count++;
    return count < QUEUED_PER_REQUESTER_MAX;
  }

  #schedule(): void {
    if (this.#isScheduled || this.#queue.length === 0) return;
    this.#isScheduled = true;
    const waitMs = this.#pauseEndsAt - performance.now();
    if (waitMs < 1) setImmediate(this.#serve);
    else setTimeout(this.#serve, waitMs).unref();
  }

  readonly #serve = (): void => {
    this.#isScheduled = false;
    const startedAt = performance.now();
    let endedAt = startedAt;
    do {
      const { request, requester } = this.#queue.shift()!;
      if (request.kind === "register-keys-request") this.#listRegisterKeys(request, requester);
      else this.#read(request, requester);
      endedAt = performance.now();
    } while (this.#queue.length > 0 && endedAt - startedAt < TICK_BUDGET_MS);
    const pauseMs = (endedAt - startedAt) / this.#backgroundShare();
    this.#pauseEndsAt = Math.max(this.#pauseEndsAt, endedAt) + pauseMs;
    this.#schedule();
  };

  /**
   * It is many rows at once, as when a partition moves, and gives way as that does; and since it
   * takes processor time alone, it gives way once more when that is scarce.
   */
  #backgroundShare(): number {
    const { shares } = this.#host.load();
    const shareOf = (workKind: BackgroundKind): number => {
      return shares.find(({ kind }) => kind === workKind)!.share;
    };
    return shareOf("transfers") * shareOf("storage");
  }

  #read(request: BulkRowsRequest | BulkKeysRequest, requester: BulkRequester): void {
    const { epoch, partition, position } = request;
    const layout = this.#host.layout();
    // For others anybody may keep something.
    const isHinted = request.kind === "keys-request" && request.isHinted;
    const isKnown = partition < layout.partitionCount;
    const isOwner = isKnown && (isHinted || layout.isOwner(this.#host.id, partition));
    if (!isOwner) return this.#reject(request, requester, "not-owner");
    if (layout.epochOf(partition) > epoch) return this.#reject(request, requester, "stale-epoch");
    const plan = scanPlanFor(request);
    const isFirst = position.length === 0;
    const from = isFirst ? undefined : this.#cursors.open(plan.enginePartition, position);
    if (!isFirst && from === undefined) return this.#reject(request, requester, "unknown-position");
    requester.respond(this.#readPage(request.id, plan, from) ?? this.#rejection(request, "busy"));
  }

  /** The node answers at once, or not at all: then it does not know that list. */
  #listRegisterKeys(request: RegisterKeysRequest, requester: BulkRequester): void {
    const { id, partition, list, page } = request;
    const layout = this.#host.layout();
    const isHolder = partition < layout.partitionCount && layout.isHolder(this.#host.id, partition);
    if (!isHolder) return this.#reject(request, requester, "not-owner");
    const epoch = layout.epochOf(partition);
    if (epoch > request.epoch) return this.#reject(request, requester, "stale-epoch");
    this.#registersResponse = undefined;
    const query = { kind: "list-registers-request", id: list, partition, epoch, page } as const;
    this.#host.receive(BULK_SENDER_ID, casEnvelope(query));
    if (this.#registersResponse === undefined) {
      return this.#reject(request, requester, "unknown-position");
    }
    const { isLast, isUsed, isIntact, keys } = this.#registersResponse as ListRegistersResponse;
    const hasNoRegisters = !this.#host.registers.isUsed;
    requester.respond({
      kind: "register-keys-response",
      id,
      hasNoRegisters,
      isLast,
      isUsed,
      isIntact,
      keys,
    });
  }

  /**
   * A step that turns out much longer than asked for is taken again, row by row: a scan can only
   * stop between two of its slices.
   */
  #readPage(
    id: number,
    { enginePartition, bytesMax, msMax, matches, extractRecord }: ScanPlan,
    from: ScanPosition | undefined,
  ): BulkRowsResponse | undefined {
    const endsAt = performance.now() + msMax;
    const records: KeyRecord[] = [];
    const damaged: Key[] = [];
    let position = from;
    let rows = 0;
    let bytes = 0;
    let limit = 1;
    let limitMax = SCAN_ROWS_MAX;
    do {
      const slice = this.#host.scan(enginePartition, position, limit);
      if (slice === undefined) return undefined;
      let sliceBytes = 0;
      for (const { key, row } of slice.entries) sliceBytes += key.length + row.length;
      if (limit > 1 && bytes + sliceBytes > 2 * bytesMax) {
        limit = limitMax = 1;
        continue;
      }
      for (const { key, row } of slice.entries) {
        const record = matches(key) ? extractRecord(row) : undefined;
        if (record !== undefined) records.push({ key, record });
      }
      for (const key of slice.damaged ?? []) if (matches(key)) damaged.push(key);
      rows += slice.entries.length + (slice.damaged?.length ?? 0);
      bytes += sliceBytes;
      position = slice.next;
      // As many as there is room for, if they are like those before.
      const estimatedRows =
        bytes === 0 ? limitMax : Math.floor(((bytesMax - bytes) * rows) / bytes);
      limit = Math.max(1, Math.min(limitMax, estimatedRows));
    } while (
      position !== undefined &&
      bytes < bytesMax &&
      damaged.length <= DAMAGED_KEYS_MAX - SCAN_ROWS_MAX &&
      performance.now() < endsAt
    );
    const next = this.#cursors.seal(enginePartition, position);
    return { kind: "rows-response", id, next, damaged, records };
  }

  #merge(request: BulkMergeRequest, requester: BulkRequester): void {
    const { id, records } = request;
    const layout = this.#host.layout();
    let bytes = 0;
    for (const { key, record } of records) bytes += key.length + record.length;
    if (this.#mergeBytes + bytes > MERGE_BYTES_MAX) return this.#reject(request, requester, "busy");
    this.#mergeBytes += bytes;
    const results = new Array<BulkMergeResult>(records.length).fill("malformed");
    const merge: PendingMerge = { requester, id, bytes, results, remainingCount: records.length };
    for (const [index, { key, record }] of records.entries()) {
      if (decodeRecord(record) === undefined) {
        this.#completeRecord(merge, index, "malformed");
        continue;
      }
      const epoch = layout.epochOf(layout.partitioner.of(key));
      // Others may have to hold it too since that layout, and are not told by who asks.
      if (epoch > request.epoch) {
        this.#completeRecord(merge, index, "stale-epoch");
        continue;
      }
      const number = this.#records.nextId();
      this.#records.set(number, { merge, index });
      this.#host.receive(
        BULK_SENDER_ID,
        write(number, epoch, this.#host.gcEpoch, NO_DEADLINE_MS, key, record),
      );
    }
  }

  #completeRecord(merge: PendingMerge, index: number, result: BulkMergeResult): void {
    const { requester, id, bytes, results } = merge;
    results[index] = result;
    merge.remainingCount--;
    if (merge.remainingCount > 0) return;
    this.#mergeBytes -= bytes;
    requester.respond({ kind: "merge-response", id, results });
  }

  #reject(request: BulkRequest, requester: BulkRequester, reason: BulkRejectionReason): void {
    requester.respond(this.#rejection(request, reason));
  }

  #rejection({ id }: BulkRequest, reason: BulkRejectionReason): BulkResponse {
    return { kind: "bulk-rejected", id, reason, epoch: this.#host.layout().epoch };
  }
}

/** An era that has ended meanwhile is a reason to ask again, as an epoch is. */
function toMergeResult(reason: RejectReason): BulkMergeResult {
  return reason === "late" ? "stale-epoch" : reason;
}

/**
 * What a question about rows is told of each of them.
 *
 *     rows-ask            the record                                a backup
 *     keys-ask            its outline, where the key begins so      a scan
 *     keys-ask, kept      the same of what is kept for others
 */

interface ScanPlan {
  /** The partition of the engine where these rows lie. */
  readonly enginePartition: number;
  /** Of rows that are read for one answer. */
  readonly bytesMax: number;
  /** After so long in one turn an answer ends early. */
  readonly msMax: number;
  readonly matches: (key: Key) => boolean;
  /** Nothing for a row that is none. */
  readonly extractRecord: (row: Uint8Array) => Uint8Array | undefined;
}

/** Of one answer, whatever is asked for, but for a row that is longer by itself. */
const PAGE_BYTES_MAX: number = 1024 * 1024;
const ROWS_MS_MAX = 4;
/** A backup is a chore of the night; keys are asked for at any time. */
const KEYS_MS_MAX = 1;

function scanPlanFor(request: BulkRowsRequest | BulkKeysRequest): ScanPlan {
  const { partition } = request;
  if (request.kind === "rows-request") {
    return {
      enginePartition: partition,
      bytesMax: Math.min(request.bytesMax, PAGE_BYTES_MAX),
      msMax: ROWS_MS_MAX,
      matches: () => true,
      extractRecord: recordBytesOf,
    };
  }
  const { isHinted, prefix } = request;
  return {
    enginePartition: isHinted ? HINT_PARTITIONS + partition : partition,
    bytesMax: PAGE_BYTES_MAX,
    msMax: KEYS_MS_MAX,
    matches: (key) => key.startsWith(prefix),
    extractRecord: isHinted ? hintMetadata : rowMetadata,
  };
}

function rowMetadata(row: Uint8Array): Uint8Array {
  return recordMetadataAt(recordBytesOf(row), Date.now());
}

function hintMetadata(row: Uint8Array): Uint8Array | undefined {
  const hint = decodeHintRow(row);
  return hint === undefined ? undefined : recordMetadataAt(hint.record, Date.now());
}
