/**
 * One node's view of a bucket's size in the whole cluster.
 *
 * The size is a sum over partitions, so nothing is counted twice, whichever nodes are up. The node
 * counts the partitions that it stores, and takes the others from the latest report of their
 * preferred coordinator. Rows are counted as they are written, and those from before the limit or
 * the boot are found by one scan of the bucket.
 */
import { SLICE_ROWS } from "../../base/background-scheduler.ts";
import type { Instant } from "../../base/instant.ts";
import type { IndexDefinitions } from "../../model/buckets/index-definition.ts";
import { type Key, keyspace } from "../../model/keys/key.ts";
import type { ScanPosition } from "../../storage/engine.ts";
import type { Coordinators } from "./coordinators.ts";
import type { SizeLimitDeps } from "./deps.ts";
import type { PartitionSize } from "./messages.ts";
import { RecencyIndex, type Size } from "./recency-index.ts";

const KINDS = ["plain", "tuple", "chunk"] as const;

export class BucketUsage implements Size {
  keys = 0;
  bytes = 0;
  index: RecencyIndex;
  readonly #deps: SizeLimitDeps;
  readonly bucket: string;
  readonly #coordinators: Coordinators;
  readonly #keysIn: Float64Array;
  readonly #bytesIn: Float64Array;
  readonly #isLocal: Uint8Array;
  /** The secondary indexes whose rows count toward the size. */
  #indexes: IndexDefinitions | undefined = undefined;
  /** The scan visits each keyspace of each partition in turn. This counts the finished ones. */
  #scanStep = 0;
  #movedAt = 0;
  #scanPosition: ScanPosition | undefined = undefined;

  constructor(deps: SizeLimitDeps, bucket: string, coordinators: Coordinators) {
    const { partitionCount } = deps.layout();
    this.#deps = deps;
    this.bucket = bucket;
    this.#coordinators = coordinators;
    this.index = new RecencyIndex(deps.secret);
    this.#keysIn = new Float64Array(partitionCount);
    this.#bytesIn = new Float64Array(partitionCount);
    this.#isLocal = new Uint8Array(partitionCount);
  }

  get isCounted(): boolean {
    return this.#scanStep === this.#isLocal.length * KINDS.length;
  }

  /** A partition that moves away keeps its last size until its new coordinator reports. */
  onLayout(): void {
    const layout = this.#deps.layout();
    const before = JSON.stringify([this.#indexes, this.#movedAt]);
    const movedAt = layout.catalogue.movedAt(this.bucket);
    // The last reports about the former partitions would count the keys twice.
    if (movedAt !== this.#movedAt) {
      for (const partition of this.#isLocal.keys()) this.#count(partition, { keys: 0, bytes: 0 });
    }
    this.#movedAt = movedAt;
    this.#indexes = layout.catalogue.get(this.bucket)?.indexes;
    if (before !== JSON.stringify([this.#indexes, this.#movedAt])) return this.recount();
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      this.#isLocal[partition] = this.#coordinators.isCountedBy(this.#deps.self, partition) ? 1 : 0;
      this.#countLocal(partition);
    }
  }

  onRow(now: Instant, partition: number, key: Key, row: Uint8Array | undefined): void {
    const deadFromMs = row === undefined ? 0 : this.#deps.deadFromMs(row);
    const indexes = this.#indexes;
    const indexBytes = indexes && deadFromMs > 0 ? this.#deps.indexBytesOf(indexes, key, row!) : 0;
    const bytes = deadFromMs > 0 ? key.length + row!.length + indexBytes : 0;
    this.index.setRow(now, partition, key, bytes, deadFromMs);
    this.#countLocal(partition);
  }

  onReported(size: PartitionSize): void {
    if (this.#isLocal[size.partition] === 0) this.#count(size.partition, size);
  }

  /** Discards the index and scans again. */
  recount(): void {
    this.index = new RecencyIndex(this.#deps.secret);
    this.#scanStep = 0;
    this.#scanPosition = undefined;
    this.onLayout();
  }

  scanSlice(now: Instant): void {
    const { rows, job } = this.#deps;
    const { partitioner } = this.#deps.layout();
    let cost = 0;
    let bytes = 0;
    while (cost < SLICE_ROWS && !this.isCounted) {
      const partition = Math.floor(this.#scanStep / KINDS.length);
      const space = keyspace(this.bucket, KINDS[this.#scanStep % KINDS.length]!);
      const { entries, next } = rows.scan(partition, this.#scanPosition, SLICE_ROWS, space);
      for (const { key, row } of entries) {
        bytes += row.length;
        if (!partitioner.isMisplaced(partition, key)) this.onRow(now, partition, key, row);
      }
      cost += 1 + entries.length;
      this.#scanPosition = next;
      if (next === undefined) this.#scanStep++;
    }
    job.charge(now, cost, bytes);
  }

  #countLocal(partition: number): void {
    if (this.#isLocal[partition] === 1) this.#count(partition, this.index.sizeOf(partition));
  }

  #count(partition: number, { keys, bytes }: Size): void {
    this.keys += keys - this.#keysIn[partition]!;
    this.bytes += bytes - this.#bytesIn[partition]!;
    this.#keysIn[partition] = keys;
    this.#bytesIn[partition] = bytes;
  }
}
