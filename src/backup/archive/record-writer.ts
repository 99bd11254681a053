/** Writes the records of a restore directly to the replicas of their Dynamo buckets. */
import { CallRetries } from "../../client/request/call-retries.ts";
import type { EveryReplica } from "./every-replica.ts";
import { headerKeyOf, type Key } from "../../core/model/keys/key.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import { DEFAULT_CONFIG } from "../../core/protocol/config.ts";
import { type BlockRow, sizeOfRows } from "../../core/stream/block.ts";
import type { BulkMergeResult } from "../../core/wire/bulk-codec.ts";
import { FRAME_OVERHEAD_BYTES } from "../../core/wire/frame.ts";
import { FRAGMENT_BYTES_MAX, splitRecord } from "./record-fragments.ts";
import { sendInBlocks } from "./send-in-blocks.ts";

/** The reason why a replica has not stored a record. */
type RestoreRejection = Exclude<BulkMergeResult, "held"> | "no-response";

export interface WriteReport {
  /** At index n, the number of written records that exactly n replicas stored. */
  readonly byReplicaCount: readonly number[];
  /** How often a replica did not store a record, by reason. */
  readonly rejections: ReadonlyMap<RestoreRejection, number>;
  readonly unresponsive: ReadonlyMap<NodeId, string>;
}

interface SentRecord extends BlockRow {
  readonly owners: readonly NodeId[];
  readonly rejections: Map<NodeId, RestoreRejection>;
}

/** A size that every node accepts: the default value limit plus half of the frame allowance. */
const SAFE_FRAME_BYTES: number = DEFAULT_CONFIG.valueBytesMax + FRAME_OVERHEAD_BYTES / 2;

export class RecordWriter {
  readonly #calls: EveryReplica;
  readonly #byReplicaCount: number[];
  readonly #rejections: Map<RestoreRejection, number> = new Map();

  constructor(calls: EveryReplica) {
    this.#calls = calls;
    this.#byReplicaCount = new Array<number>(calls.backend.layout().ownersEach + 1).fill(0);
  }

  get report(): WriteReport {
    const unresponsive = this.#calls.problems;
    return { byReplicaCount: this.#byReplicaCount, rejections: this.#rejections, unresponsive };
  }

  /** Returns the keys of which a record is not durable on a majority, each with the reason. */
  async write(records: readonly BlockRow[]): Promise<ReadonlyMap<Key, RestoreRejection>> {
    const failures = new Map<Key, RestoreRejection>();
    const writeBlock = async (block: readonly BlockRow[]): Promise<void> => {
      const retries = new CallRetries(this.#calls);
      const hasMoved = ({ rejections }: SentRecord): boolean =>
        [...rejections.values()].some(isMoved);
      for (let left = block; left.length > 0;) {
        const all = await this.#sendToHolders(left);
        // The client learns the new layout meanwhile. Merging twice is harmless.
        const isRepeated = all.some(hasMoved) && (await retries.wait());
        left = isRepeated ? all.filter(hasMoved) : [];
        for (const sent of all) {
          if ((isRepeated && hasMoved(sent)) || this.#count(sent)) continue;
          failures.set(headerKeyOf(sent.key), [...sent.rejections.values()][0]!);
        }
      }
    };
    await sendInBlocks(records, (row) => sizeOfRows([row]), writeBlock);
    return failures;
  }

  /** Returns true if enough replicas have stored the record. */
  #count({ owners, rejections }: SentRecord): boolean {
    const storedCount = owners.filter((owner) => !rejections.has(owner)).length;
    this.#byReplicaCount[Math.min(storedCount, this.#byReplicaCount.length - 1)]!++;
    for (const reason of rejections.values()) {
      this.#rejections.set(reason, (this.#rejections.get(reason) ?? 0) + 1);
    }
    return storedCount > owners.length / 2;
  }

  /** Sends each record to all replicas of its key, including those that it is moving to. */
  async #sendToHolders(block: readonly BlockRow[]): Promise<readonly SentRecord[]> {
    const layout = this.#calls.backend.layout();
    const byNode = new Map<NodeId, SentRecord[]>();
    const sent = block.map(({ key, record }) => {
      const { owners, all } = layout.holders(layout.partitioner.of(key));
      const row: SentRecord = { key, record, owners, rejections: new Map() };
      for (const node of all) {
        if (!byNode.has(node)) byNode.set(node, []);
        byNode.get(node)!.push(row);
      }
      return row;
    });
    // A record that needs several requests is the only one of its block.
    const fragments = splitRecord(block[0]!.record, FRAGMENT_BYTES_MAX);
    const sending = [...byNode].map(async ([node, rows]) => {
      if (block.length > 1) return this.#merge(node, layout.epoch, rows);
      for (const record of fragments) {
        await this.#merge(node, layout.epoch, [{ ...rows[0]!, record }]);
      }
    });
    await Promise.all(sending);
    return sent;
  }

  /** An oversized frame closes the connection, but it exceeds the window and so travels alone. */
  async #merge(node: NodeId, epoch: number, records: readonly SentRecord[]): Promise<void> {
    const request = { kind: "merge-request", epoch, records } as const;
    const bytes = sizeOfRows(records);
    const label = `a record of ${bytes} bytes, which may exceed its request.valueBytesMax`;
    const response = await (bytes > SAFE_FRAME_BYTES
      ? this.#calls.copyLarge(node, request, label)
      : this.#calls.copy(node, request));
    const results = response.kind === "merge-response" ? response.results : [];
    const reason = response.kind === "bulk-rejected" ? response.reason : "";
    for (const [index, { rejections }] of records.entries()) {
      const result = results[index] ?? (isMoved(reason) ? reason : "no-response");
      if (result !== "held") rejections.set(node, result);
    }
  }
}

function isMoved(reason: string): reason is "stale-epoch" | "not-owner" {
  return reason === "stale-epoch" || reason === "not-owner";
}
