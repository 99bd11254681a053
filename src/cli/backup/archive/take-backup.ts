/**
 * Takes a backup of a running cluster: reads the partitions, a few at a time, each from its owners.
 *
 *     partition ─▶ its owners, all at once ─▶ slices of 128 KiB, one question at a time each
 *               └▶ PartitionCopy: joined by key ─▶ BackupWriter
 *               └▶ RegisterCopies: each as a client reads it ─▶ BackupWriter
 *
 * Nothing stops for it. An owner that falls silent is left out once it stays silent; a partition
 * without one owner that was read to the end fails the backup, or is listed as missing if that was
 * allowed beforehand.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { GrammeError } from "../../../client/request/gramme-error.ts";
import { MOVE_RETRY_DELAY_MS, MOVES_MAX, readReplica } from "../../../client/scan/read-replica.ts";
import { RegisterKeys } from "../../../client/scan/register-keys.ts";
import type { RetryingCalls } from "../../../client/scan/retrying-calls.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import type { NodeId } from "../../../core/model/ring/node-id.ts";
import { BackupError } from "./backup-error.ts";
import type { BackupWriter } from "./backup-writer.ts";
import { type BlockSink, BlockBuffer } from "./block-buffer.ts";
import {
  type BackedUpRegisters,
  type BackedUpPartition,
  type DamagedRow,
  type DataFile,
  type Manifest,
  DAMAGED_LISTED_MAX,
  printableKey,
  VERSION_RECORDS_ONLY,
  VERSION_WITH_REGISTERS,
} from "./manifest.ts";
import { PartitionCopy } from "./partition-copy.ts";
import { type BackupBackend, BackupRegisterClient } from "./register-client.ts";

export interface BackupOptions {
  readonly owners: "all" | "one";
  /** A partition that cannot be read does not fail the backup. */
  readonly isPartial: boolean;
  readonly program: string;
  /** What each node says of its start, for the manifest. */
  readonly findings: ReadonlyMap<NodeId, string>;
  /** After each partition. */
  readonly onPartition: (bytes: number, registers: number) => void;
}

const PAGE_BYTES: number = 128 * 1024;
const CONCURRENT_PARTITIONS = 4;

/** Rejects with a BackupError; what was written is then removed. */
export async function takeBackup(
  calls: RetryingCalls<BackupBackend>,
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
  readonly #calls: RetryingCalls<BackupBackend>;
  readonly #writer: BackupWriter;
  readonly #options: BackupOptions;
  readonly #registers: RegisterBackup;
  readonly #startedAt: Date = new Date();
  readonly #partitions: BackedUpPartition[] = [];
  readonly #damaged: DamagedRow[] = [];
  #damagedCount = 0;
  #hasFailed = false;

  constructor(calls: RetryingCalls<BackupBackend>, writer: BackupWriter, options: BackupOptions) {
    this.#calls = calls;
    this.#writer = writer;
    this.#options = options;
    this.#registers = new RegisterBackup(calls, writer, {
      isPartial: options.isPartial,
      onUnreadable: (partition, key) => {
        const [node = ""] = calls.backend.layout().owners(partition);
        this.#listDamaged({ node, partition, ...printableKey(key), isSaved: false });
      },
    });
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
    const records = { partition, read, keys, entries, bytes, digest: sum.digest() };
    // Of a missing partition nobody can name any.
    const registers = read.length === 0 ? undefined : await this.#registers.copy(partition);
    this.#partitions[partition] = registers === undefined ? records : { ...records, registers };
    this.#options.onPartition(bytes + (registers?.bytes ?? 0), registers?.count ?? 0);
  }

  /** Answers the owners that were read to the end. */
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
      // It may have gone to others meanwhile, and this is known in a moment.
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

  /** Answers what kept the owner from being read to its end. */
  async #readReplica(
    copy: PartitionCopy,
    replica: NodeId,
    damaged: Map<NodeId, Set<Key>>,
  ): Promise<string | undefined> {
    const { partition } = copy;
    const failure = await readReplica(this.#calls, replica, {
      nextRequest: (epoch, position) => {
        return { kind: "rows-request", epoch, partition, bytesMax: PAGE_BYTES, position };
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

  /** Of a row that is lost people must hear, whatever else there is to tell. */
  #replaceSavedRow(lost: DamagedRow): void {
    const saved = this.#damaged.findIndex(({ isSaved }) => isSaved);
    if (saved >= 0) this.#damaged[saved] = lost;
  }

  #manifest(files: readonly DataFile[]): Manifest {
    const layout = this.#calls.backend.layout();
    const nodes = layout.nodes.map(({ id, address }) => {
      const reached = !this.#calls.problems.has(id);
      return { id, address, reached, findings: this.#options.findings.get(id) ?? "" };
    });
    const { clusterId, epoch, strategy, replicas, partitionCount } = layout;
    const hasRegisters = this.#partitions.some(({ registers }) => registers !== undefined);
    return {
      version: hasRegisters ? VERSION_WITH_REGISTERS : VERSION_RECORDS_ONLY,
      id: Buffer.from(this.#writer.id).toString("hex"),
      program: this.#options.program,
      startedAt: this.#startedAt.toISOString(),
      finishedAt: new Date().toISOString(),
      cluster: { id: clusterId, epoch, strategy, replicas, partitions: partitionCount, nodes },
      owners: this.#options.owners,
      complete: this.#partitions.every(({ read, registers }) => {
        return read.length > 0 && registers?.complete !== false;
      }),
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

/**
 * Registers on their way into a backup: the owners of a partition name them, and each is read
 * through the cluster as any client reads it. So what only some owners have accepted is settled
 * first, and not guessed.
 */

interface RegisterBackupOptions {
  /** Registers without a majority of their owners do not fail the backup. */
  readonly isPartial: boolean;
  /** No client can read it, whoever is there: the key has an ordinary value too. */
  readonly onUnreadable: (partition: number, key: Key) => void;
}

/** Of one partition. */
const CONCURRENT_READS = 8;
const NO_QUORUM = "short";

class RegisterBackup {
  readonly #keys: RegisterKeys;
  readonly #calls: BackupRegisterClient;
  readonly #sink: BlockSink;
  readonly #options: RegisterBackupOptions;

  constructor(
    calls: RetryingCalls<BackupBackend>,
    sink: BlockSink,
    options: RegisterBackupOptions,
  ) {
    this.#keys = new RegisterKeys(calls);
    this.#calls = new BackupRegisterClient(calls.backend);
    this.#sink = sink;
    this.#options = options;
  }

  /**
   * Nothing where there are none. Rejects with a BackupError when some are missing, unless the
   * backup may be partial.
   */
  async copy(partition: number): Promise<BackedUpRegisters | undefined> {
    const { keys, problem } = await this.#keys.list(partition);
    if (problem !== undefined) {
      this.#failUnlessPartial(
        `too few replicas of partition ${partition} can list its cas keys: ${problem}`,
      );
    }
    const blocks = new BlockBuffer(partition, "registers", this.#sink);
    const isRead = await this.#readAll(partition, [...keys], blocks);
    await blocks.write();
    const complete = isRead && problem === undefined;
    const { sum } = blocks;
    if (sum.entries === 0 && complete) return undefined;
    return { count: sum.entries, bytes: sum.bytes, digest: sum.digest(), complete };
  }

  /** False when there was no majority for one: then there is none for the others either. */
  async #readAll(partition: number, keys: readonly Key[], blocks: BlockBuffer): Promise<boolean> {
    for (let at = 0; at < keys.length; at += CONCURRENT_READS) {
      const some = keys.slice(at, at + CONCURRENT_READS);
      const values = await Promise.all(some.map((key) => this.#read(partition, key)));
      for (const [index, value] of values.entries()) {
        if (value === undefined || value === NO_QUORUM) continue;
        if (!blocks.hasCapacityFor(value)) await blocks.write();
        blocks.add(some[index]!, value);
      }
      if (values.includes(NO_QUORUM)) return false;
    }
    return true;
  }

  /** Nothing when it was deleted. */
  async #read(partition: number, key: Key): Promise<Uint8Array | undefined | typeof NO_QUORUM> {
    try {
      return (await this.#calls.get(key)).value;
    } catch (error) {
      if (!(error instanceof GrammeError)) throw error;
      if (error.retryable) {
        this.#failUnlessPartial(`cannot read cas key ${JSON.stringify(key)}: ${error.message}`);
        return NO_QUORUM;
      }
      this.#options.onUnreadable(partition, key);
      return undefined;
    }
  }

  #failUnlessPartial(problem: string): void {
    if (this.#options.isPartial) return;
    const hint = "retry when a majority of replicas is up, or add --partial to skip these keys";
    throw new BackupError("unavailable", problem, hint);
  }
}
