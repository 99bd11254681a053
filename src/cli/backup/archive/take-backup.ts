/**
 * Backs up a running cluster by reading a few partitions at a time from their replicas.
 *
 *     partition ─▶ all replicas in parallel ─▶ 128 KiB pages, one request at a time per replica
 *               └▶ PartitionCopy: merged by key ─▶ BackupWriter
 *
 * The cluster keeps serving requests. A replica that stays unresponsive is skipped. If no replica
 * of a partition can be read completely, the backup fails, or lists the partition as missing if a
 * partial backup is allowed.
 */
import { BACKUP_VERSION } from "./backup-format.ts";
import { setTimeout as sleep } from "node:timers/promises";
import { MOVE_RETRY_DELAY_MS, MOVES_MAX, readReplica } from "../../../client/scan/read-replica.ts";
import type { RetryingCalls } from "../../../client/scan/retrying-calls.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import type { NodeId } from "../../../core/model/ring/node-id.ts";
import { type RegionReplicas, regionsOf } from "../../../core/model/ring/regions.ts";
import { BackupError } from "./backup-error.ts";
import type { BackupWriter } from "./backup-writer.ts";
import {
  type BackedUpPartition,
  type DamagedRow,
  type DataFile,
  type Manifest,
  DAMAGED_LISTED_MAX,
  printableKey,
} from "./manifest.ts";
import { PartitionCopy } from "./partition-copy.ts";

export interface BackupOptions {
  readonly owners: "all" | "one";
  /** If true, an unreadable partition does not fail the backup. */
  readonly isPartial: boolean;
  /** Limits the backup to the keys and settings of one bucket. */
  readonly bucket?: string | undefined;
  readonly program: string;
  /** The storage problems that each node found at startup, recorded in the manifest. */
  readonly findings: ReadonlyMap<NodeId, string>;
  /** Called after each partition. */
  readonly onPartition: (bytes: number) => void;
}

const PAGE_BYTES: number = 128 * 1024;
const CONCURRENT_PARTITIONS = 4;

/** On failure, removes the files written so far and rejects with a BackupError. */
export async function takeBackup(
  calls: RetryingCalls,
  writer: BackupWriter,
  options: BackupOptions,
): Promise<Manifest> {
  const run = new BackupRun(calls, writer, options);
  try {
    return await run.run();
  } catch (error) {
    await writer.abort();
    throw error;
  }
}

class BackupRun {
  readonly #calls: RetryingCalls;
  readonly #writer: BackupWriter;
  readonly #options: BackupOptions;
  readonly #startedAt: Date = new Date();
  readonly #partitions: BackedUpPartition[] = [];
  readonly #damaged: DamagedRow[] = [];
  #damagedCount = 0;
  #hasFailed = false;

  constructor(calls: RetryingCalls, writer: BackupWriter, options: BackupOptions) {
    this.#calls = calls;
    this.#writer = writer;
    this.#options = options;
  }

  async run(): Promise<Manifest> {
    const { partitionCount } = this.#calls.backend.layout();
    let next = 0;
    const worker = async (): Promise<void> => {
      while (next < partitionCount && !this.#hasFailed) await this.#copy(next++);
    };
    const workers = Array.from({ length: CONCURRENT_PARTITIONS }, async () => {
      try {
        await worker();
      } catch (error) {
        this.#hasFailed = true;
        throw error;
      }
    });
    const ends = await Promise.allSettled(workers);
    for (const end of ends) if (end.status === "rejected") throw end.reason;
    return this.#writer.finish((files) => this.#manifest(files));
  }

  async #copy(partition: number): Promise<void> {
    const copy = new PartitionCopy(partition, this.#writer);
    const damaged = new Map<NodeId, Set<Key>>();
    const read = await this.#readReplicas(copy, damaged);
    for (const [node, keys] of damaged) this.#recordDamagedKeys(copy, node, keys);
    await copy.end();
    const { keys, sum } = copy;
    const { entries, bytes } = sum;
    this.#partitions[partition] = { partition, read, keys, entries, bytes, digest: sum.digest() };
    this.#options.onPartition(bytes);
  }

  /** Returns the replicas that were read completely. */
  async #readReplicas(
    copy: PartitionCopy,
    damaged: Map<NodeId, Set<Key>>,
  ): Promise<readonly NodeId[]> {
    const { partition } = copy;
    const { backend } = this.#calls;
    for (let attempts = 1; ; attempts++) {
      const owners = backend.layout().owners(partition);
      const problems: string[] = [];
      const read = await this.#readSelected(copy, owners, { damaged, problems });
      if (read.length > 0) return read.toSorted();
      // The partition may have moved. Wait briefly for the new layout to arrive.
      await sleep(MOVE_RETRY_DELAY_MS);
      const isMoved = backend.layout().owners(partition).join() !== owners.join();
      if (isMoved && attempts < MOVES_MAX) continue;
      if (this.#options.isPartial) return read;
      const names = owners.join(", ");
      throw new BackupError(
        "unavailable",
        `no replica of partition ${partition} is readable (${names}): ${problems.join("; ")}`,
        "retry when one of them is up, or add --partial to skip unreadable partitions",
      );
    }
  }

  async #readSelected(
    copy: PartitionCopy,
    owners: readonly NodeId[],
    found: { readonly damaged: Map<NodeId, Set<Key>>; readonly problems: string[] },
  ): Promise<readonly NodeId[]> {
    const read: NodeId[] = [];
    const readOne = async (replica: NodeId): Promise<void> => {
      const problem = await this.#readReplica(copy, replica, found.damaged);
      if (problem === undefined) read.push(replica);
      else found.problems.push(problem);
    };
    if (this.#options.owners === "all") {
      await Promise.all(owners.map(readOne));
    } else {
      for (const replica of owners) if (read.length === 0) await readOne(replica);
    }
    return read;
  }

  /** Returns the reason why the replica could not be read completely, or undefined on success. */
  async #readReplica(
    copy: PartitionCopy,
    replica: NodeId,
    damaged: Map<NodeId, Set<Key>>,
  ): Promise<string | undefined> {
    const { partition } = copy;
    const { bucket } = this.#options;
    const failure = await readReplica(this.#calls, replica, {
      nextRequest: (epoch, position) => {
        return { kind: "rows-request", epoch, partition, bytesMax: PAGE_BYTES, position, bucket };
      },
      onSlice: async ({ records, damaged: unreadable }) => {
        const bad = records.filter((record) => !copy.add(record)).map(({ key }) => key);
        for (const key of [...unreadable, ...bad]) addTo(damaged, replica, key);
        await copy.flushIfFull();
      },
    });
    return failure?.problem;
  }

  #recordDamagedKeys(copy: PartitionCopy, node: NodeId, keys: ReadonlySet<Key>): void {
    const { partition } = copy;
    for (const key of keys) {
      this.#listDamaged({ node, partition, ...printableKey(key), isSaved: copy.has(key) });
    }
  }

  #listDamaged(row: DamagedRow): void {
    this.#damagedCount++;
    if (this.#damaged.length < DAMAGED_LISTED_MAX) this.#damaged.push(row);
    else if (!row.isSaved) this.#replaceSavedRow(row);
  }

  /** When the list is full, a lost row takes the place of a row that another replica supplied. */
  #replaceSavedRow(lost: DamagedRow): void {
    const saved = this.#damaged.findIndex(({ isSaved }) => isSaved);
    if (saved >= 0) this.#damaged[saved] = lost;
  }

  #manifest(files: readonly DataFile[]): Manifest {
    const layout = this.#calls.backend.layout();
    const nodes = layout.nodes.map(({ id, address, region }) => {
      const reached = !this.#calls.problems.has(id);
      const findings = this.#options.findings.get(id) ?? "";
      return { id, address, ...(region && { region }), reached, findings };
    });
    const counts = regionsOf(layout.nodes, layout).map((each) => [each.name, each.ownersEach]);
    const regions = counts.length > 1 && { regions: Object.fromEntries(counts) as RegionReplicas };
    const { clusterId, epoch, strategy, ownersEach: replicas, partitionCount } = layout;
    const { bucket } = this.#options;
    const buckets = layout.catalogue.entries.filter(([name]) => name === (bucket ?? name));
    return {
      version: BACKUP_VERSION,
      id: Buffer.from(this.#writer.id).toString("hex"),
      program: this.#options.program,
      startedAt: this.#startedAt.toISOString(),
      finishedAt: new Date().toISOString(),
      cluster: {
        id: clusterId,
        epoch,
        strategy,
        replicas,
        ...regions,
        partitions: partitionCount,
        nodes,
      },
      ...(buckets.length > 0 && { buckets }),
      ...(bucket !== undefined && { bucket }),
      owners: this.#options.owners,
      complete: this.#partitions.every(({ read }) => read.length > 0),
      files,
      partitions: this.#partitions,
      damaged: { count: this.#damagedCount, rows: this.#damaged },
    };
  }
}

function addTo(damaged: Map<NodeId, Set<Key>>, node: NodeId, key: Key): void {
  const keys = damaged.get(node);
  if (keys === undefined) damaged.set(node, new Set([key]));
  else keys.add(key);
}
