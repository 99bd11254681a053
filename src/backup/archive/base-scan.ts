/**
 * Copies the rows of a running cluster by reading a few partitions at a time from their replicas.
 *
 *     section ─▶ all replicas in parallel ─▶ one stream of blocks per replica
 *             └▶ RowMerger ─▶ packs of 4 MiB, one at a time
 *
 * A partition is read in key order, one section at a time. Each replica sends about 2 MiB, and the
 * section ends at the lowest key at which one of them has stopped. Each key is therefore read from
 * all of these replicas, and a partition of any size needs little memory.
 *
 * The cluster keeps serving requests. A replica that stays unresponsive is skipped. If no replica
 * of a section can be read completely, the scan fails, or lists the partition as missing if a
 * partial backup is allowed. Each pack lists how far each partition is copied, so a scan can be
 * resumed. A finished partition is read again if a bucket has moved into it.
 */
import { PartitionBlocks } from "../../client/scan/partition-blocks.ts";
import type { ReadFailure } from "../../client/scan/read-replica.ts";
import { type NodeSource, ReplicaWalker } from "../../client/scan/replica-walker.ts";
import type { EveryReplica } from "./every-replica.ts";
import { streamReplica } from "../../client/scan/stream-replica.ts";
import { isTombstoneRecord } from "../../core/model/causality/record-codec.ts";
import { type CatalogueEntry, isReserved } from "../../core/model/buckets/catalogue.ts";
import { type Key, kindOf } from "../../core/model/keys/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { Copyset } from "../../core/model/ring/copysets.ts";
import { NO_CURSOR } from "../../core/storage/page-reader.ts";
import { sizeOfRows } from "../../core/stream/block.ts";
import type { KeyRecord } from "../../core/wire/bulk-codec.ts";
import { VERSION } from "../../server/version.ts";
import { BackupError } from "../storage/backup-error.ts";
import type { Archive } from "./archive.ts";
import { type BaseId, packName } from "./chains.ts";
import {
  type BackedUpCluster,
  type BackedUpPartition,
  type DamagedRow,
  type Manifest,
  type ScanProgress,
  DAMAGED_LISTED_MAX,
  printableKey,
  SCAN_PROGRESS,
} from "./manifest.ts";
import { replacedMembers } from "../../core/cluster/rebalance/replacement/replacement-decision.ts";
import { countUnreadNodes, hasReadQuorum } from "./read-quorum.ts";
import { RowMerger } from "./row-merger.ts";
import { walkPartitions } from "./walk-partitions.ts";

export interface BaseScanOptions {
  readonly owners: "all" | "one";
  /** The replicas of each partition that must be read, or else the scan fails. */
  readonly needs: "none" | "one" | "quorum";
  /** The storage problems that each node found at startup, recorded in the manifest. */
  readonly fetchFindings?: () => Promise<ReadonlyMap<NodeId, string>>;
  /** Called with the number of keys that an interrupted backup has already copied. */
  readonly onResume?: (keys: number) => void;
  /** Called for each block, with the keys so far and the bytes that all replicas have sent. */
  readonly onProgress?: (keys: number, readBytes: number) => void;
}

interface ScanScope {
  readonly base: BaseId;
  readonly signal: AbortSignal;
  readonly copysets: () => readonly Copyset[] | undefined;
}

/** The rows of one section while its replicas are read. */
interface SectionCopy {
  readonly partition: number;
  readonly from: string;
  /** The lowest bound at which a node has stopped before the end of the partition. */
  end: string | undefined;
  readonly rows: RowMerger;
  /** The replicas that could not read each key. */
  readonly damaged: Map<Key, Set<NodeId>>;
}

/** The nodes whose rows or hints of a section were read completely under one layout. */
interface Attempt {
  readonly layout: Layout;
  readonly nodes: NodeId[];
}

type Coverage = Pick<BackedUpPartition, "read" | "hasQuorum" | "unreadNodes">;

const PACK_BYTES: number = 4 * 1024 * 1024;
const SECTION_BYTES: number = 2 * 1024 * 1024;

/** Returns the settings of the declared buckets that an archive covers. */
export function bucketsIn({ source }: Archive, { catalogue }: Layout): readonly CatalogueEntry[] {
  return catalogue.entries.filter(([name]) => name === (source.bucket ?? name));
}

export class BaseScan {
  readonly #calls: EveryReplica;
  readonly #archive: Archive;
  readonly #base: BaseId;
  readonly #signal: AbortSignal;
  readonly #copysets: ScanScope["copysets"];
  readonly #walker: ReplicaWalker;
  readonly #options: BaseScanOptions;
  readonly #blocks: PartitionBlocks = new PartitionBlocks();
  #startedAt: string = new Date().toISOString();
  readonly #partitions: Map<number, BackedUpPartition> = new Map();
  #damagedRows: DamagedRow[] = [];
  #findings: ReadonlyMap<NodeId, string> | undefined = undefined;
  #packs = 0;
  #keys = 0;
  #readBytes = 0;
  /** The rows of the next pack. */
  #rows: KeyRecord[] = [];
  #rowBytes = 0;
  /** Packs are written in order, because each header describes the earlier packs too. */
  #writing: Promise<void> = Promise.resolve();

  constructor(
    calls: EveryReplica,
    archive: Archive,
    { base, signal, copysets }: ScanScope,
    options: BaseScanOptions,
  ) {
    this.#base = base;
    this.#signal = signal;
    this.#copysets = copysets;
    this.#calls = calls;
    this.#walker = new ReplicaWalker(calls);
    this.#archive = archive;
    this.#options = options;
  }

  /** Continues after the packs that exist. The caller writes the manifest. */
  async run(packs: number): Promise<Omit<Manifest, "lastSegment" | "incompleteBuckets">> {
    this.#findings = await this.#options.fetchFindings?.();
    if (packs > 0) await this.#resume(packs);
    await walkPartitions(this.#calls.backend, {
      onlyBucket: this.#archive.source.bucket,
      readAt: (partition) => {
        const copied = this.#partitions.get(partition);
        return copied?.next === undefined ? copied?.epoch : undefined;
      },
      read: (partition) => this.#copy(partition),
    });
    await this.#writePack();
    return {
      ...this.#progress(),
      program: VERSION,
      finishedAt: new Date().toISOString(),
      cluster: this.#cluster(),
      buckets: bucketsIn(this.#archive, this.#calls.backend.layout()),
      owners: this.#options.owners,
      packs: this.#packs,
    };
  }

  /** Partitions that were read from too few replicas are read again. */
  async #resume(packs: number): Promise<void> {
    const { header } = await this.#archive.read(packName(this.#base, packs), SCAN_PROGRESS);
    for (const copied of header.partitions) {
      const { partition, read } = copied;
      const isOne = this.#options.owners === "one" && read.length > 0;
      if (isOne || copied.hasQuorum) this.#partitions.set(partition, copied);
    }
    this.#packs = packs;
    this.#startedAt = header.startedAt;
    this.#damagedRows = header.damagedRows.filter((row) => this.#partitions.has(row.partition));
    for (const { keys } of this.#partitions.values()) this.#keys += keys;
    this.#options.onResume?.(this.#keys);
  }

  async #copy(partition: number): Promise<void> {
    let copied = this.#partitions.get(partition);
    if (copied !== undefined && copied.next === undefined) {
      this.#keys -= copied.keys;
      this.#partitions.delete(partition);
      this.#damagedRows = this.#damagedRows.filter((row) => row.partition !== partition);
      copied = undefined;
    }
    do {
      copied = await this.#copySection(partition, copied);
      if (this.#rowBytes >= PACK_BYTES) await this.#writePack();
    } while (copied.next !== undefined);
  }

  /** Adds the section that follows `before` to the next pack, and returns the new progress. */
  async #copySection(
    partition: number,
    before: BackedUpPartition | undefined,
  ): Promise<BackedUpPartition> {
    const { epoch, ownersEach } = this.#calls.backend.layout();
    const [rows, damaged] = [new RowMerger(), new Map<Key, Set<NodeId>>()];
    const from = before?.next ?? NO_CURSOR;
    const copy: SectionCopy = { partition, from, end: undefined, rows, damaged };
    const coverage = await this.#readReplicas(copy);
    // Some replica has not been read for the later keys, so they belong to the next section.
    const isLater = (key: Key): boolean => copy.end !== undefined && key >= copy.end;
    const totals = { keys: 0, bytes: 0, damaged: 0 };
    const saved = new Set<Key>();
    for await (const table of rows.tables()) {
      for (const [key, record] of table) {
        if (isLater(key)) continue;
        if (damaged.has(key)) saved.add(key);
        const isUserKey = kindOf(key) !== "chunk" && !isReserved(key);
        if (isUserKey && !isTombstoneRecord(record)) totals.keys++;
        totals.bytes += key.length + record.length;
        this.#rows.push({ key, record });
        this.#rowBytes += key.length + record.length;
      }
    }
    for (const [key, nodes] of damaged) {
      if (isLater(key)) continue;
      totals.damaged += nodes.size;
      // An outdated copy of an intent or a decision would restore a part of a transaction.
      const copies = coverage.read.filter((id) => !nodes.has(id as NodeId)).length;
      const isSaved = isReserved(key) ? 2 * copies >= ownersEach : saved.has(key);
      for (const node of nodes) {
        this.#listDamaged({ node, partition, ...printableKey(key), isSaved });
      }
    }
    const section = { partition, epoch, ...coverage, ...totals };
    const all = before === undefined ? section : joinSections(before, section);
    const copied = copy.end === undefined ? all : { ...all, next: copy.end };
    this.#partitions.set(partition, copied);
    this.#keys += totals.keys;
    return copied;
  }

  #writePack(): Promise<void> {
    const name = packName(this.#base, ++this.#packs);
    const content = { header: this.#progress(), rows: this.#rows };
    this.#rows = [];
    this.#rowBytes = 0;
    return (this.#writing = this.#writing.then(() => this.#archive.write(name, content)));
  }

  async #readReplicas(copy: SectionCopy): Promise<Coverage> {
    const { owners, needs } = this.#options;
    const resultOf = ({ layout, nodes }: Attempt) => {
      const replicas = layout.owners(copy.partition);
      const unread = layout.nodes.map(({ id }) => id).filter((id) => !nodes.includes(id));
      const read = replicas.filter((id) => nodes.includes(id)).sort();
      const hasQuorum = hasReadQuorum(layout, replicas, unread, this.#copysets());
      return { read, hasQuorum, unreadNodes: countUnreadNodes(layout, replicas, unread) };
    };
    const { result, incomplete } = await this.#walker.walk<Attempt>({
      partitions: [copy.partition],
      r: "default",
      sources: owners === "all" ? "replicas-and-hints" : "one-replica",
      begin: (layout) => ({ layout, nodes: [] }),
      read: async ({ nodes }, source) => {
        const failure = await this.#readReplica(copy, source);
        if (failure === undefined) nodes.push(source.node);
        return failure && { ...source, ...failure };
      },
      needsHints: (layout) => replacedMembers(layout).length > 0,
      isEnough: (attempt) => {
        const { read, hasQuorum } = resultOf(attempt);
        return needs === "quorum" ? hasQuorum : read.length > 0;
      },
    });
    if (incomplete === undefined || needs === "none") return resultOf(result);
    const names = incomplete.owners.join(", ");
    const problems = incomplete.failures.map(({ problem }) => problem).join("; ");
    const lacking = needs === "quorum" ? "no quorum" : "no replica";
    throw new BackupError(
      "unavailable",
      `${lacking} of partition ${copy.partition} is readable (${names}): ${problems}`,
      "retry when one of them is up, or add --partial to skip unreadable partitions",
    );
  }

  /** Returns the reason why the replica could not be read completely, or undefined on success. */
  async #readReplica(
    copy: SectionCopy,
    { node: replica, isHinted }: NodeSource,
  ): Promise<ReadFailure | undefined> {
    const { partition, from, rows, damaged } = copy;
    const next = await streamReplica(this.#calls, replica, {
      blocks: this.#blocks,
      partition,
      section: { from, bytesMax: SECTION_BYTES },
      bucket: this.#archive.source.bucket,
      isHinted,
      onRows: (block) => {
        this.#signal.throwIfAborted();
        for (const { key } of block.filter((row) => row.record.length === 0 || !rows.add(row))) {
          damaged.set(key, (damaged.get(key) ?? new Set<NodeId>()).add(replica));
        }
        this.#readBytes += sizeOfRows(block);
        this.#options.onProgress?.(this.#keys, this.#readBytes);
      },
    });
    if (typeof next !== "string") return next;
    if (next !== NO_CURSOR && (copy.end === undefined || next < copy.end)) copy.end = next;
    return undefined;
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
      const findings = this.#findings?.get(id) ?? "";
      return { id, address, ...(region && { region }), reached, findings };
    });
    const { epoch, strategy, ownersEach: replicas, partitionCount: partitions } = layout;
    return { epoch, strategy, replicas, partitions, nodes };
  }
}

/** A partition is covered only as well as its worst section. */
function joinSections(before: BackedUpPartition, last: BackedUpPartition): BackedUpPartition {
  return {
    partition: before.partition,
    epoch: before.epoch,
    read: last.read.length < before.read.length ? last.read : before.read,
    hasQuorum: before.hasQuorum && last.hasQuorum,
    unreadNodes: Math.max(before.unreadNodes, last.unreadNodes),
    keys: before.keys + last.keys,
    bytes: before.bytes + last.bytes,
    damaged: before.damaged + last.damaged,
  };
}
