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
import type { Key } from "../../../core/model/ring/key.ts";
import type { NodeId } from "../../../core/model/ring/node-id.ts";
import { BackupError } from "./backup-error.ts";
import type { BackupWriter } from "./backup-writer.ts";
import type { BackedUpPartition, DamagedRow, DataFile, Manifest } from "./manifest.ts";
import { DAMAGED_NAMED_MAX, keyText } from "./manifest.ts";
import { VERSION_OF_RECORDS, VERSION_OF_REGISTERS } from "./manifest.ts";
import { PartitionCopy } from "./partition-copy.ts";
import { RegisterCopies } from "./register-copies.ts";
import { MOVED_AGAIN_MS, MOVES_MAX, readOwner } from "../../../client/scan/owner-rows.ts";
import type { PatientCalls } from "../../../client/scan/patient-calls.ts";
import type { CopyDoor } from "./copy-door.ts";

export interface BackupPlan {
  readonly owners: "all" | "one";
  /** A partition that cannot be read does not fail the backup. */
  readonly isPartial: boolean;
  readonly program: string;
  /** What each node says of its start, for the manifest. */
  readonly findings: ReadonlyMap<NodeId, string>;
  /** After each partition. */
  readonly onPartition: (bytes: number, registers: number) => void;
}

const SLICE_BYTES: number = 128 * 1024;
const PARTITIONS_AT_ONCE = 4;

/** Rejects with a BackupError; what was written is then removed. */
export async function takeBackup(
  calls: PatientCalls<CopyDoor>,
  writer: BackupWriter,
  plan: BackupPlan,
): Promise<Manifest> {
  const run = new BackupRun(calls, writer, plan);
  try {
    return await run.run();
  } catch (error) {
    await writer.abandon();
    throw error;
  }
}

class BackupRun {
  readonly #calls: PatientCalls<CopyDoor>;
  readonly #writer: BackupWriter;
  readonly #plan: BackupPlan;
  readonly #registers: RegisterCopies;
  readonly #startedAt: Date = new Date();
  readonly #partitions: BackedUpPartition[] = [];
  readonly #damaged: DamagedRow[] = [];
  #damagedCount = 0;
  #hasFailed = false;

  constructor(calls: PatientCalls<CopyDoor>, writer: BackupWriter, plan: BackupPlan) {
    this.#calls = calls;
    this.#writer = writer;
    this.#plan = plan;
    this.#registers = new RegisterCopies(calls, writer, {
      isPartial: plan.isPartial,
      onUnreadable: (partition, key) => {
        const [node = ""] = calls.door.layout().owners(partition);
        this.#nameDamaged({ node, partition, ...keyText(key), isSaved: false });
      },
    });
  }

  async run(): Promise<Manifest> {
    const { partitionCount } = this.#calls.door.layout();
    let next = 0;
    const worker = async (): Promise<void> => {
      while (next < partitionCount && !this.#hasFailed) await this.#copy(next++);
    };
    const workers = Array.from({ length: PARTITIONS_AT_ONCE }, async () => {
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
    const read = await this.#readOwners(copy, damaged);
    for (const [node, keys] of damaged) this.#noteDamaged(copy, node, keys);
    await copy.end();
    const { keys, sum } = copy;
    const { entries, bytes } = sum;
    const records = { partition, read, keys, entries, bytes, digest: sum.digest() };
    // Of a missing partition nobody can name any.
    const registers = read.length === 0 ? undefined : await this.#registers.copy(partition);
    this.#partitions[partition] = registers === undefined ? records : { ...records, registers };
    this.#plan.onPartition(bytes + (registers?.bytes ?? 0), registers?.count ?? 0);
  }

  /** Answers the owners that were read to the end. */
  async #readOwners(
    copy: PartitionCopy,
    damaged: Map<NodeId, Set<Key>>,
  ): Promise<readonly NodeId[]> {
    const { partition } = copy;
    const { door } = this.#calls;
    for (let tries = 1; ; tries++) {
      const owners = door.layout().owners(partition);
      const problems: string[] = [];
      const read = await this.#readSome(copy, owners, { damaged, problems });
      if (read.length > 0) return read.toSorted();
      // It may have gone to others meanwhile, and this is known in a moment.
      await sleep(MOVED_AGAIN_MS);
      const isMoved = door.layout().owners(partition).join() !== owners.join();
      if (isMoved && tries < MOVES_MAX) continue;
      if (this.#plan.isPartial) return read;
      const names = owners.join(", ");
      throw new BackupError(
        "unavailable",
        `no owner of partition ${partition} can be read (${names}): ${problems.join("; ")}`,
        "try again when one of them runs, or add --partial for a backup without such partitions",
      );
    }
  }

  async #readSome(
    copy: PartitionCopy,
    owners: readonly NodeId[],
    found: { readonly damaged: Map<NodeId, Set<Key>>; readonly problems: string[] },
  ): Promise<readonly NodeId[]> {
    const read: NodeId[] = [];
    const readOne = async (owner: NodeId): Promise<void> => {
      const problem = await this.#readOwner(copy, owner, found.damaged);
      if (problem === undefined) read.push(owner);
      else found.problems.push(problem);
    };
    if (this.#plan.owners === "all") {
      await Promise.all(owners.map(readOne));
    } else {
      for (const owner of owners) if (read.length === 0) await readOne(owner);
    }
    return read;
  }

  /** Answers what kept the owner from being read to its end. */
  async #readOwner(
    copy: PartitionCopy,
    owner: NodeId,
    damaged: Map<NodeId, Set<Key>>,
  ): Promise<string | undefined> {
    const { partition } = copy;
    const unread = await readOwner(this.#calls, owner, {
      ask: (epoch, position) => {
        return { kind: "rows-ask", epoch, partition, bytesMax: SLICE_BYTES, position };
      },
      take: async ({ records, damaged: unreadable }) => {
        const bad = records.filter((record) => !copy.add(record)).map(({ key }) => key);
        for (const key of [...unreadable, ...bad]) addTo(damaged, owner, key);
        await copy.room();
      },
    });
    return unread?.problem;
  }

  #noteDamaged(copy: PartitionCopy, node: NodeId, keys: ReadonlySet<Key>): void {
    const { partition } = copy;
    for (const key of keys) {
      this.#nameDamaged({ node, partition, ...keyText(key), isSaved: copy.has(key) });
    }
  }

  #nameDamaged(row: DamagedRow): void {
    this.#damagedCount++;
    if (this.#damaged.length < DAMAGED_NAMED_MAX) this.#damaged.push(row);
    else if (!row.isSaved) this.#nameInstead(row);
  }

  /** Of a row that is lost people must hear, whatever else there is to tell. */
  #nameInstead(lost: DamagedRow): void {
    const saved = this.#damaged.findIndex(({ isSaved }) => isSaved);
    if (saved >= 0) this.#damaged[saved] = lost;
  }

  #manifest(files: readonly DataFile[]): Manifest {
    const layout = this.#calls.door.layout();
    const nodes = layout.nodes.map(({ id, address }) => {
      const reached = !this.#calls.problems.has(id);
      return { id, address, reached, findings: this.#plan.findings.get(id) ?? "" };
    });
    const { clusterId, epoch, strategy, replicas, partitionCount } = layout;
    const hasRegisters = this.#partitions.some(({ registers }) => registers !== undefined);
    return {
      version: hasRegisters ? VERSION_OF_REGISTERS : VERSION_OF_RECORDS,
      id: Buffer.from(this.#writer.id).toString("hex"),
      program: this.#plan.program,
      startedAt: this.#startedAt.toISOString(),
      finishedAt: new Date().toISOString(),
      cluster: { id: clusterId, epoch, strategy, replicas, partitions: partitionCount, nodes },
      owners: this.#plan.owners,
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
