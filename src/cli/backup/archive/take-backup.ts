/**
 * Copies the rows of a running cluster by reading a few partitions at a time from their replicas.
 *
 *     partition ─▶ all replicas in parallel ─▶ 128 KiB pages, one request at a time per replica
 *               └▶ RowMerger ─▶ parts of 4 MiB, one at a time
 *
 * The cluster keeps serving requests. A replica that stays unresponsive is skipped. If no replica
 * of a partition can be read completely, the scan fails, or lists the partition as missing if a
 * partial backup is allowed. Each part lists the finished partitions, so a scan can be resumed.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { MOVE_RETRY_DELAY_MS, MOVES_MAX, readReplica } from "../../../client/scan/read-replica.ts";
import type { RetryingCalls } from "../../../client/scan/retrying-calls.ts";
import { isTombstoneRecord } from "../../../core/model/causality/record-codec.ts";
import type { CatalogueEntry } from "../../../core/model/ring/catalogue.ts";
import { type Key, kindOf } from "../../../core/model/ring/key.ts";
import type { Layout } from "../../../core/model/ring/layout.ts";
import type { NodeId } from "../../../core/model/ring/node-id.ts";
import { type RegionReplicas, regionsOf } from "../../../core/model/ring/regions.ts";
import type { KeyRecord } from "../../../core/wire/bulk-codec.ts";
import { VERSION } from "../../../server/version.ts";
import { BackupError } from "../storage/backup-error.ts";
import type { Archive } from "./archive.ts";
import {
  type BackedUpCluster,
  type BackedUpPartition,
  type DamagedRow,
  type Manifest,
  type ScanProgress,
  DAMAGED_LISTED_MAX,
  isBelowQuorum,
  MANIFEST_NAME,
  partName,
  printableKey,
  SCAN_PROGRESS,
} from "./manifest.ts";
import { RowMerger } from "./row-merger.ts";

export interface BackupOptions {
  readonly owners: "all" | "one";
  /** If true, an unreadable partition does not fail the backup. */
  readonly isPartial?: boolean;
  /** The storage problems that each node found at startup, recorded in the manifest. */
  readonly findings?: ReadonlyMap<NodeId, string>;
  /** Called with the number of partitions that an interrupted backup has already copied. */
  readonly onResume?: (partitions: number) => void;
  readonly onPartition?: (bytes: number) => void;
}

/** The rows of one partition while its replicas are read. */
interface PartitionCopy {
  readonly partition: number;
  readonly rows: RowMerger;
  /** The replicas that could not read each key. */
  readonly damaged: Map<Key, Set<NodeId>>;
}

const PAGE_BYTES: number = 128 * 1024;
const PART_BYTES: number = 4 * 1024 * 1024;
const CONCURRENT_PARTITIONS = 4;

/** Starts or resumes the backup in the archive. */
export async function takeBackup(
  calls: RetryingCalls,
  archive: Archive,
  options: BackupOptions,
): Promise<Manifest> {
  const names = new Set(await archive.store.list());
  if (names.has(MANIFEST_NAME)) {
    const problem = `${archive.store.location} already contains a backup`;
    throw new BackupError("storage", problem, "choose a new or empty location");
  }
  let parts = 0;
  while (names.has(partName(parts + 1))) parts++;
  const manifest = await new BaseScan(calls, archive, options).run(parts);
  await archive.write(MANIFEST_NAME, { header: manifest, rows: [] });
  return manifest;
}

/** Returns the settings of the declared buckets that an archive covers. */
function bucketsIn({ source }: Archive, { catalogue }: Layout): readonly CatalogueEntry[] {
  return catalogue.entries.filter(([name]) => name === (source.bucket ?? name));
}

class BaseScan {
  readonly #calls: RetryingCalls;
  readonly #archive: Archive;
  readonly #options: BackupOptions;
  #startedAt: string = new Date().toISOString();
  readonly #partitions: Map<number, BackedUpPartition> = new Map();
  #damagedRows: DamagedRow[] = [];
  #parts = 0;
  /** The rows of the next part. */
  #rows: KeyRecord[] = [];
  #rowBytes = 0;
  /** Parts are written in order, because each header describes the earlier parts too. */
  #writing: Promise<void> = Promise.resolve();
  #hasFailed = false;

  constructor(calls: RetryingCalls, archive: Archive, options: BackupOptions) {
    this.#calls = calls;
    this.#archive = archive;
    this.#options = options;
  }

  /** Continues after the parts that exist. The caller writes the manifest. */
  async run(parts: number): Promise<Manifest> {
    if (parts > 0) await this.#resume(parts);
    const { partitionCount } = this.#calls.backend.layout();
    let next = 0;
    const workers = Array.from({ length: CONCURRENT_PARTITIONS }, async () => {
      try {
        while (next < partitionCount && !this.#hasFailed) await this.#copy(next++);
      } catch (error) {
        this.#hasFailed = true;
        throw error;
      }
    });
    const ends = await Promise.allSettled(workers);
    for (const end of ends) if (end.status === "rejected") throw end.reason;
    await this.#writePart();
    return {
      ...this.#progress(),
      program: VERSION,
      finishedAt: new Date().toISOString(),
      cluster: this.#cluster(),
      buckets: bucketsIn(this.#archive, this.#calls.backend.layout()),
      owners: this.#options.owners,
      parts: this.#parts,
    };
  }

  /** Partitions that were read from too few replicas are read again. */
  async #resume(parts: number): Promise<void> {
    const { header } = await this.#archive.read(partName(parts), SCAN_PROGRESS);
    const cluster = this.#cluster();
    for (const copied of header.partitions) {
      const { partition, read } = copied;
      const isOne = this.#options.owners === "one" && read.length > 0;
      if (isOne || !isBelowQuorum(cluster, read)) this.#partitions.set(partition, copied);
    }
    this.#parts = parts;
    this.#startedAt = header.startedAt;
    this.#damagedRows = header.damagedRows.filter((row) => this.#partitions.has(row.partition));
    this.#options.onResume?.(this.#partitions.size);
  }

  async #copy(partition: number): Promise<void> {
    const copied = this.#partitions.get(partition) ?? (await this.#copyRows(partition));
    this.#partitions.set(partition, copied);
    this.#options.onPartition?.(copied.bytes);
  }

  async #copyRows(partition: number): Promise<BackedUpPartition> {
    await using rows = new RowMerger();
    const damaged = new Map<Key, Set<NodeId>>();
    const read = await this.#readReplicas({ partition, rows, damaged });
    const totals = { keys: 0, bytes: 0, damaged: 0 };
    const saved = new Set<Key>();
    for await (const table of rows.tables()) {
      for (const [key, record] of table) {
        if (damaged.has(key)) saved.add(key);
        if (kindOf(key) !== "chunk" && !isTombstoneRecord(record)) totals.keys++;
        totals.bytes += key.length + record.length;
        this.#rows.push({ key, record });
        this.#rowBytes += key.length + record.length;
        if (this.#rowBytes >= PART_BYTES) await this.#writePart();
      }
    }
    for (const [key, nodes] of damaged) {
      totals.damaged += nodes.size;
      for (const node of nodes) {
        this.#listDamaged({ node, partition, ...printableKey(key), isSaved: saved.has(key) });
      }
    }
    return { partition, read, ...totals };
  }

  #writePart(): Promise<void> {
    const name = partName(++this.#parts);
    const content = { header: this.#progress(), rows: this.#rows };
    this.#rows = [];
    this.#rowBytes = 0;
    return (this.#writing = this.#writing.then(() => this.#archive.write(name, content)));
  }

  /** Returns the replicas that were read completely. */
  async #readReplicas(copy: PartitionCopy): Promise<readonly NodeId[]> {
    const { partition } = copy;
    const { backend } = this.#calls;
    for (let attempts = 1; ; attempts++) {
      const owners = backend.layout().owners(partition);
      const problems: string[] = [];
      const read = await this.#readSelected(copy, owners, problems);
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
    problems: string[],
  ): Promise<readonly NodeId[]> {
    const read: NodeId[] = [];
    const readOne = async (replica: NodeId): Promise<void> => {
      const problem = await this.#readReplica(copy, replica);
      if (problem === undefined) read.push(replica);
      else problems.push(problem);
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
    { partition, rows, damaged }: PartitionCopy,
    replica: NodeId,
  ): Promise<string | undefined> {
    const { bucket } = this.#archive.source;
    const failure = await readReplica(this.#calls, replica, {
      nextRequest: (epoch, position) => {
        return { kind: "rows-request", epoch, partition, bytesMax: PAGE_BYTES, position, bucket };
      },
      onSlice: async ({ records, damaged: unreadable }) => {
        const bad = records.filter((record) => !rows.add(record)).map(({ key }) => key);
        for (const key of [...unreadable, ...bad]) {
          damaged.set(key, (damaged.get(key) ?? new Set<NodeId>()).add(replica));
        }
        await rows.spillIfFull();
      },
    });
    return failure?.problem;
  }

  /** When the list is full, a lost row takes the place of a row that another replica supplied. */
  #listDamaged(row: DamagedRow): void {
    const listed = this.#damagedRows;
    if (listed.length < DAMAGED_LISTED_MAX) return void listed.push(row);
    const saved = row.isSaved ? -1 : listed.findIndex(({ isSaved }) => isSaved);
    if (saved >= 0) listed[saved] = row;
  }

  #progress(): ScanProgress {
    const partitions = [...this.#partitions.values()];
    partitions.sort((left, right) => left.partition - right.partition);
    return { startedAt: this.#startedAt, partitions, damagedRows: [...this.#damagedRows] };
  }

  #cluster(): BackedUpCluster {
    const layout = this.#calls.backend.layout();
    const nodes = layout.nodes.map(({ id, address, region }) => {
      const reached = !this.#calls.problems.has(id);
      const findings = this.#options.findings?.get(id) ?? "";
      return { id, address, ...(region && { region }), reached, findings };
    });
    const counts = regionsOf(layout.nodes, layout).map((each) => [each.name, each.ownersEach]);
    const regions = counts.length > 1 && { regions: Object.fromEntries(counts) as RegionReplicas };
    const { epoch, strategy, ownersEach: replicas, partitionCount: partitions } = layout;
    return { epoch, strategy, replicas, ...regions, partitions, nodes };
  }
}
