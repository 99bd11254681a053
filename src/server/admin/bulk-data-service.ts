/**
 * Serves backups, restores, scans, journals and pub/sub messages on a node.
 *
 *     rows-request ─▶ queue, if it opens a stream ─▶ backup-streams.ts ─▶ blocks-response
 *     keys-request ─▶ queue ─▶ listed-page.ts ─▶ rows-response
 *     record-request ─▶ queue ─▶ read one row ─▶ rows-response
 *     merge-request ─▶ one write message per record ─▶ durable ─▶ merge-response
 *     journal-request ─▶ journal-service.ts
 *     index-request ─▶ a page of a secondary index ─▶ index-response
 *     pubsub-request ─▶ pubsub-buffer.ts ─▶ pubsub-response
 *
 * Reads are the background job `scans`, so client requests continue however much bulk work is
 * queued. An acknowledged write of a linearizable bucket may still be in the partition's commit
 * log, so a read starts only once the log's last entry has reached the rows. A direct commit is in
 * the rows before it is durable, so a response that may show one waits for the disk.
 *
 * A listing also waits for the transactions across partitions that write its bucket. It is refused
 * if one of its waits does not end. A backup does not wait for transactions, because a restore
 * applies their intents.
 *
 * Only a Dynamo bucket accepts records to merge, because a linearizable one is written through its
 * log. A record enters the node as a peer's write, from a sender id that no node can have. The
 * replica's rules therefore apply, in particular the one for its own dots arriving from elsewhere,
 * and the record is acknowledged only once it is durable. A damaged row is not replaced: the backup
 * may be older than the copies on other replicas, and this replica would then report it as valid.
 *
 * Each request carries the client's layout epoch. A newer layout causes a rejection only if it
 * changed the partition in question.
 */
import { assert } from "../../core/base/assert.ts";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import { IdTable } from "../../core/base/id-table.ts";
import type { UnmergedEntry } from "../../core/commit-log/commit-logs.ts";
import { OLDEST_STAMP } from "../../core/journal/entry.ts";
import { isImportable } from "../../core/protocol/imported-record.ts";
import { isReserved } from "../../core/model/buckets/catalogue.ts";
import { bucketOf } from "../../core/model/keys/key.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import { type Message, unbatched } from "../../core/node/messages.ts";
import { type RejectReason, write } from "../../core/protocol/messages.ts";
import { SLICE_ROWS } from "../../core/base/background-scheduler.ts";
import type { RequestClient } from "../../core/protocol/request-client.ts";
import { recordBytesOf } from "../../core/storage/row.ts";
import { DAMAGED } from "../../core/storage/engine.ts";
import { isSenderMessage, type SenderMessage } from "../../core/stream/messages.ts";
import {
  type BulkKeysRequest,
  type BulkRecordRequest,
  type BulkRowsRequest,
  type BulkResponse,
  type BulkRequest,
  type BulkRejectionReason,
  type BulkMergeRequest,
  type BulkMergeResult,
} from "../../core/wire/bulk-codec.ts";
import { clientFields } from "../../net/auth/access-events.ts";
import { FairLimit } from "../../net/auth/fair-limit.ts";
import type { Host } from "../runtime/host.ts";
import { PubSubBuffer } from "./pubsub-buffer.ts";
import { awaitFinishes } from "./held-rows.ts";
import { awaitsMerge, ListedPage, refusalOf } from "./listed-page.ts";
import { JournalService } from "./journal-service.ts";
import { BackupStreams } from "./backup-streams.ts";

/** The sender of the messages that this service injects. It is not a valid node id. */
export const BULK_SENDER_ID: NodeId = "(copier)" as NodeId;

/**
 * Receives one response per request. It may be called while the node is running, so it must not
 * call back into the host.
 */
export interface BulkRequester {
  /** Requesters with the same token have one share of the queue and of the long polls. */
  readonly tokenName?: string | undefined;
  /** The remote client, whose requests for raw rows are recorded in the audit log. */
  readonly client?: RequestClient;
  respond(answer: BulkResponse): void;
}

const MIB = 1024 * 1024;
/** Queued requests are served in the same tick until they have used this much time. */
const TICK_BUDGET_MS = 0.5;
/** The length of one turn of a listing. */
const KEYS_MS_MAX = 1;
const LOG_POLL_MS = 5;
const SYNC_POLL_MS = 1;
const QUEUE_LENGTH_MAX = 256;
/** Bounds the memory for a client that does not read, since each response may hold a large row. */
const QUEUED_PER_REQUESTER_MAX = 8;
/**
 * Maximum total size of the records being merged. It exceeds the default size of a request frame.
 */
const MERGE_BYTES_MAX: number = 64 * MIB;
/** Maximum total size of the responses that wait for direct commits. */
const WAITING_BYTES_MAX: number = 64 * MIB;
const RESPONSE_OVERHEAD_BYTES = 1024;
/** Injected writes never expire. */
const NO_DEADLINE_MS: number = Number.MAX_SAFE_INTEGER;

interface QueuedListing {
  readonly request: BulkKeysRequest;
  readonly requester: BulkRequester;
  readonly page: ListedPage;
}

interface QueuedRead {
  readonly request: BulkRowsRequest | BulkRecordRequest;
  readonly requester: BulkRequester;
  /** The log entry that should reach the rows first. */
  readonly awaited: UnmergedEntry | undefined;
}

type QueuedRequest = QueuedListing | QueuedRead;

type IndexRequest = Extract<BulkRequest, { kind: "index-request" }>;

type ReadResponse = Extract<
  BulkResponse,
  { kind: "rows-response" | "blocks-response" | "index-response" }
>;

/** A merge request whose records are not all durable yet. */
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
  readonly pubSubBuffer: PubSubBuffer;
  readonly #host: Host;
  readonly #journals: JournalService;
  readonly #backups: BackupStreams;
  readonly #queue: FairLimit<QueuedRequest> = new FairLimit(QUEUE_LENGTH_MAX, (evicted) =>
    this.#reject(evicted.request, evicted.requester, "busy"),
  );
  readonly #records: IdTable<PendingMergeRecord> = new IdTable();
  #mergeBytes = 0;
  #waitingBytes = 0;
  #isScheduled = false;

  constructor(host: Host) {
    this.#host = host;
    this.#journals = new JournalService(host);
    this.#backups = new BackupStreams({
      host,
      receiver: BULK_SENDER_ID,
      canServe: (request) => refusalOf(host, request.partition, request) === undefined,
    });
    this.pubSubBuffer = new PubSubBuffer(host);
  }

  handle(request: BulkRequest, requester: BulkRequester): void {
    const waitReason = this.#host.node.layoutWaitReason ?? this.#host.subsystems.clocks.waitReason;
    if (request.kind !== "pubsub-request" && waitReason !== undefined) {
      return this.#reject(request, requester, "busy");
    }
    if (request.kind === "index-request") return this.#queryIndex(request, requester);
    if (request.kind === "journal-request") {
      return this.#journals.read(request, requester.tokenName ?? requester, (response) =>
        requester.respond(response ?? this.#rejection(request, "busy")),
      );
    }
    if (request.kind === "rows-request" && request.message.kind !== "stream-open") {
      return this.#read(request, requester);
    }
    const { client } = requester;
    if (
      client !== undefined &&
      request.kind !== "keys-request" &&
      request.kind !== "pubsub-request"
    ) {
      const action = request.kind === "merge-request" ? "write" : "read";
      this.#host.emit({ kind: "rows-requested", ...clientFields(client), action });
    }
    if (request.kind === "merge-request") return this.#merge(request, requester);
    if (request.kind === "pubsub-request") {
      return this.pubSubBuffer.poll(request, requester.tokenName ?? requester, (response) =>
        requester.respond(response ?? this.#rejection(request, "busy")),
      );
    }
    if (!this.#hasCapacityFor(requester) || !this.#queue.tryReserve(requester.tokenName)) {
      return this.#reject(request, requester, "busy");
    }
    this.#queue.add(
      requester.tokenName,
      request.kind === "keys-request"
        ? { request, requester, page: new ListedPage(performance.now(), this.#host, request) }
        : { request, requester, awaited: this.#entryBefore(request) },
    );
    this.#schedule();
  }

  /** Handles a message that the node sent to `BULK_SENDER_ID`. */
  onReply(message: Message): void {
    if (message.kind === "stream" && isSenderMessage(message.payload)) {
      return this.#backups.onSent(message.payload);
    }
    if (message.kind === "ack-batch") {
      for (const ack of unbatched(message)) this.onReply(ack);
    }
    const { kind } = message;
    if (kind !== "write-ack" && kind !== "conflict-ack" && kind !== "rejected") return;
    const record = this.#records.take(message.id);
    if (record === undefined) return;
    const { merge, index } = record;
    this.#completeRecord(
      merge,
      index,
      message.kind === "rejected" ? toMergeResult(message.reason) : "held",
    );
  }

  /**
   * The statistics of a queue count positions without reading their keys. Those of a sole replica
   * are exact, unless it still has the positions that an intent replaces.
   */
  #queryIndex(request: IndexRequest, requester: BulkRequester): void {
    const read = (): void => {
      const result = this.#host.readIndex(request);
      if (result === undefined) return this.#reject(request, requester, "busy");
      const wallMs = Math.floor(this.#host.wallMs());
      const response = { kind: "index-response", id: request.id, wallMs, ...result } as const;
      this.#respondToRead(request, requester, request.bucket, response);
    };
    if (this.#host.layout().ownersEach > 1) return read();
    const held = this.#host.subsystems.logs.watchHolds((bucket) => bucket === request.bucket);
    if (held().length === 0) read();
    else void awaitFinishes(held).then(read);
  }

  #hasCapacityFor(requester: BulkRequester): boolean {
    let count = 0;
    for (const queued of this.#queue) if (queued.requester === requester) count++;
    return count < QUEUED_PER_REQUESTER_MAX;
  }

  #entryBefore(request: BulkRowsRequest | BulkRecordRequest): UnmergedEntry | undefined {
    const { logs } = this.#host.subsystems;
    if (request.kind === "rows-request") {
      return request.isHinted ? undefined : logs.unmergedEntry(request.partition);
    }
    return logs.unmergedEntry(this.#host.layout().partitioner.of(request.key));
  }

  /** Returns the oldest request that does not wait for a log. */
  #next(now: number): QueuedRequest | undefined {
    for (const queued of this.#queue) {
      const isWaiting =
        "page" in queued
          ? queued.page.isWaiting(now)
          : awaitsMerge(this.#host, now, queued.awaited);
      if (!isWaiting) return queued;
    }
    return undefined;
  }

  #schedule(): void {
    if (this.#isScheduled || this.#queue.size === 0) return;
    this.#isScheduled = true;
    const now = performance.now();
    const waitMs = Math.max(
      this.#host.subsystems.background.job("scans").readyAt - now,
      this.#next(now) === undefined ? LOG_POLL_MS : 0,
    );
    if (waitMs <= 0) setImmediate(this.#serve);
    else setTimeout(this.#serve, waitMs).unref();
  }

  readonly #serve = (): void => {
    this.#isScheduled = false;
    const startedAt = performance.now();
    let endedAt = startedAt;
    while (endedAt - startedAt < TICK_BUDGET_MS) {
      const next = this.#next(endedAt);
      if (next === undefined) break;
      if ("page" in next) this.#list(next);
      else {
        this.#queue.delete(next);
        const { request, requester } = next;
        if (request.kind === "record-request") this.#readRecord(request, requester);
        else this.#read(request, requester);
      }
      endedAt = performance.now();
    }
    this.#host.subsystems.background
      .job("scans")
      .charge(startedAt, (endedAt - startedAt) * SLICE_ROWS);
    this.#schedule();
  };

  /** The request keeps its place in the queue until its page is complete. */
  #list(queued: QueuedListing): void {
    const { request, requester, page } = queued;
    const now = performance.now();
    const result = page.read(now, () => performance.now() >= now + KEYS_MS_MAX);
    if (result === undefined) return;
    this.#queue.delete(queued);
    if (typeof result === "string") this.#reject(request, requester, result);
    else this.#respondToRead(request, requester, bucketOf(request.prefix), result);
  }

  #read(request: BulkRowsRequest, requester: BulkRequester): void {
    const { id, partition, message } = request;
    const respond = (messages: readonly SenderMessage[]): void => {
      const response = { kind: "blocks-response", id, messages } as const;
      this.#respondOnceJournaled(
        request,
        requester,
        response,
        this.#host.subsystems.journals.clusterTime,
      );
    };
    if (this.#host.rows === undefined) return this.#reject(request, requester, "busy");
    if (message.kind !== "stream-open") return this.#backups.receive(message, respond);
    const refusal = refusalOf(this.#host, partition, request);
    if (refusal !== undefined) return this.#reject(request, requester, refusal);
    if (!this.#backups.open(request, message, respond)) this.#reject(request, requester, "busy");
  }

  /** A crash could otherwise leave a backup with a row of a transaction, but without its entry. */
  #respondOnceJournaled(
    request: BulkRowsRequest,
    requester: BulkRequester,
    response: ReadResponse,
    time: number,
  ): void {
    if (time < this.#host.subsystems.journals.appender.unsyncedFrom) {
      return this.#respondToRead(request, requester, request.bucket, response);
    }
    if (this.#host.state === "stopped") return this.#reject(request, requester, "busy");
    setTimeout(
      () => this.#respondOnceJournaled(request, requester, response, time),
      SYNC_POLL_MS,
    ).unref();
  }

  /** Responds once the direct commits so far are durable. An undefined bucket stands for all. */
  #respondToRead(
    request: BulkRequest,
    requester: BulkRequester,
    bucket: string | undefined,
    response: ReadResponse,
  ): void {
    if (bucket !== undefined && !this.#host.layout().catalogue.rules(bucket).isLinearizable) {
      return requester.respond(response);
    }
    if (this.#waitingBytes >= WAITING_BYTES_MAX) return this.#reject(request, requester, "busy");
    const bytes = RESPONSE_OVERHEAD_BYTES + bytesOf(response);
    this.#waitingBytes += bytes;
    this.#host.awaitDirectCommits((isDurable) => {
      this.#waitingBytes -= bytes;
      requester.respond(isDurable ? response : this.#rejection(request, "busy"));
    });
  }

  #readRecord(request: BulkRecordRequest, requester: BulkRequester): void {
    const { id, key } = request;
    const layout = this.#host.layout();
    const partition = layout.partitioner.of(key);
    if (layout.epochOf(partition) > request.epoch) {
      return this.#reject(request, requester, "stale-epoch");
    }
    const isOwner = layout.isOwner(this.#host.id, partition);
    if (!isOwner) return this.#reject(request, requester, "not-owner");
    if (this.#host.subsystems.layouts.isRefilling(partition)) {
      return this.#reject(request, requester, "refilling");
    }
    // A host that has stopped would report the row as absent.
    if (this.#host.state === "stopped") return this.#reject(request, requester, "busy");
    const row = isReserved(key) ? undefined : this.#host.row(key);
    const records =
      row === undefined || row === DAMAGED ? [] : [{ key, record: recordBytesOf(row) }];
    const damaged = row === DAMAGED ? [key] : [];
    const response = { kind: "rows-response", id, next: EMPTY_BYTES, damaged, records } as const;
    this.#respondToRead(request, requester, bucketOf(key), response);
  }

  #merge(request: BulkMergeRequest, requester: BulkRequester): void {
    const { id, records } = request;
    const layout = this.#host.layout();
    if (records.some(({ key }) => layout.catalogue.isClosed(key))) {
      return this.#reject(request, requester, "busy");
    }
    let bytes = 0;
    for (const { key, record } of records) bytes += key.length + record.length;
    if (this.#mergeBytes + bytes > MERGE_BYTES_MAX) return this.#reject(request, requester, "busy");
    this.#mergeBytes += bytes;
    const results = new Array<BulkMergeResult>(records.length).fill("malformed");
    const merge: PendingMerge = { requester, id, bytes, results, remainingCount: records.length };
    for (const [index, { key, record }] of records.entries()) {
      if (!isImportable(record)) {
        this.#completeRecord(merge, index, "malformed");
        continue;
      }
      const epoch = layout.epochOf(layout.partitioner.of(key));
      // Reject the record if the client's layout is outdated: the newer layout may have added
      // replicas to which the client is not sending it.
      if (epoch > request.epoch) {
        this.#completeRecord(merge, index, "stale-epoch");
        continue;
      }
      if (layout.catalogue.rulesOf(key).isLinearizable) {
        this.#completeRecord(merge, index, "linearizable");
        continue;
      }
      const number = this.#records.nextId();
      this.#records.set(number, { merge, index });
      const message = write(
        number,
        epoch,
        this.#host.subsystems.tombstoneGc.gcEpoch,
        NO_DEADLINE_MS,
        key,
        record,
      );
      this.#host.receive(BULK_SENDER_ID, { ...message, stamp: OLDEST_STAMP });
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

function bytesOf(response: ReadResponse): number {
  switch (response.kind) {
    case "rows-response":
      return response.records.reduce(
        (sum, { key, record, value }) => sum + key.length + record.length + (value?.length ?? 0),
        0,
      );
    case "blocks-response":
      return response.messages.reduce(
        (sum, each) => sum + (each.kind === "stream-block" ? each.block.length : 0),
        0,
      );
    case "index-response":
      return [...response.positions, ...response.unindexed].reduce(
        (sum, { length }) => sum + length,
        0,
      );
  }
}

/** An outdated GC epoch is reported like an outdated layout epoch, so that the client retries. */
function toMergeResult(reason: RejectReason): BulkMergeResult {
  assert(reason !== "refilling", "a refilling replica rejected a write");
  return reason === "late" ? "stale-epoch" : reason;
}
