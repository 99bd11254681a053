/** Writes the records of a restore directly to their replicas. */
import { setTimeout as sleep } from "node:timers/promises";
import type { RetryingCalls, NoResponse } from "../../../client/scan/retrying-calls.ts";
import { headerKeyOf } from "../../../core/model/ring/key.ts";
import type { NodeId } from "../../../core/model/ring/node-id.ts";
import { DEFAULT_CONFIG } from "../../../core/protocol/config.ts";
import {
  type BulkResponse,
  type BulkMergeResult,
  type KeyRecord,
  MERGE_RECORDS_MAX,
} from "../../../core/wire/bulk-codec.ts";
import { FRAME_OVERHEAD_BYTES } from "../../../core/wire/frame.ts";
import { FRAGMENT_BYTES_MAX, splitRecord } from "./record-fragments.ts";
import type { KeyRestoreResult, RestoreTally } from "./restore-tally.ts";

export interface WriteReport {
  /** At index n, the number of written records that exactly n replicas stored. */
  readonly byReplicaCount: readonly number[];
  /** How often a replica did not store a record, by reason. */
  readonly rejections: ReadonlyMap<Exclude<RestoreResult, "held">, number>;
  readonly unresponsive: ReadonlyMap<NodeId, string>;
}

export interface RecordWrite extends KeyRecord {
  /** A replica that must store the record, because reads would not find it on the others. */
  readonly leader?: NodeId | undefined;
  /** The key's result once the record is stored. A chunk has none. */
  readonly counts?: KeyRestoreResult;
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
export class RecordWriter {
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
        if (isLost) this.#tally.fail(headerKeyOf(key), results[0]!);
        else if (write.counts !== undefined) this.#tally.add(key, write.counts);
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

  async end(): Promise<WriteReport> {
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

/**
 * Sends records to one replica in batches, with a few batches in flight. `add` waits for capacity,
 * so a slow node slows down reading instead of filling memory.
 *
 * A record that may exceed the node's frame limit is sent alone. A node closes the connection on an
 * oversized frame, which would also lose every other batch in flight.
 */

/** A replica's result for one record, or "no-response". */
export type RestoreResult = BulkMergeResult | "no-response";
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
