/**
 * The simulated disk of one node. It implements the `Disk` interface with fault injection.
 *
 *     append a   append b   sync   append c          requested in order for one file
 *        ╰── later ─┴────────┴───────┴──▶ complete    executed and completed one at a time
 *
 * An operation has no effect until it is due. It then executes atomically and calls its callback. A
 * sync therefore covers exactly the appends requested before it, and a crash only has to draw how
 * far each file's queue got.
 *
 *     kill     the process dies: completed appends stay readable but are not durable
 *     crash    the machine loses power: each unsynced sector is kept, lost or torn
 *
 * A process that restarts after a kill can thus read bytes that a later crash removes, until they
 * are synced. The files, fault switches, latency and capacity survive both kills and crashes.
 */
import type { Random } from "../../../core/base/random.ts";
import type { AppendResult, Disk, FileEntry } from "../../../core/storage/disk.ts";
import { UNREADABLE } from "../../../core/storage/disk.ts";
import { DiskDamage } from "./disk-damage.ts";
import { type DiskCopy, DiskDirectory } from "./disk-directory.ts";
import { type DiskFault, DiskFaults, NO_DISK_FAULTS } from "./disk-faults.ts";
import { type SimulatedFile, sectorOf } from "./simulated-file.ts";
import type {
  AppendOperation,
  QueuedDiskOperation,
  DiskEnv,
  RemoveOperation,
  SyncOperation,
  SyncResult,
} from "./disk-queues.ts";
import { DiskQueues } from "./disk-queues.ts";
import { type SimulatedDiskLatency, drawStallMs } from "./disk-latency.ts";
import { garble } from "./power-loss.ts";

export class SimulatedDisk implements Disk {
  latency: SimulatedDiskLatency;
  /** The limit on the total size of all files. A removal frees its space immediately. */
  capacityBytes: number = Infinity;
  /** The factor by which all latencies are multiplied. */
  slowdown: number = 1;
  /** Controls the faults of operations and crashes. */
  readonly faults: DiskFaults;
  /** Corrupts data at rest. */
  readonly damage: DiskDamage;
  readonly #directory: DiskDirectory;
  readonly #queues: DiskQueues;
  /** Latencies have their own generator, so enabling a fault does not change them. */
  readonly #delayRandom: Random;
  readonly #outcomeRandom: Random;
  readonly #onFault: (fault: DiskFault) => void;

  constructor(random: Random, latency: SimulatedDiskLatency, env: DiskEnv) {
    this.latency = latency;
    this.#directory = new DiskDirectory();
    this.#queues = new DiskQueues(env);
    this.#delayRandom = random.fork("delays");
    this.#outcomeRandom = random.fork("fates");
    this.#onFault = (fault) => env.onFault(fault);
    this.faults = new DiskFaults(random.fork("faults"), NO_DISK_FAULTS);
    this.damage = new DiskDamage(this.#directory, random.fork("damage"), this.#onFault);
  }

  list(): readonly FileEntry[] {
    return this.#directory.entries().map(([name, { cached }]) => ({ name, bytes: cached.length }));
  }

  read(name: string, offset: number, length: number): Uint8Array | typeof UNREADABLE {
    const file = this.#directory.get(name);
    const end = Math.min(offset + length, file?.cached.length ?? 0);
    if (file === undefined || offset >= end) return new Uint8Array(0);
    if (this.faults.shouldInject("sector-broken")) {
      file.breakSector(this.#outcomeRandom.between(sectorOf(offset), sectorOf(end - 1)));
      this.#onFault("sector-broken");
    }
    if (file.isReadable(offset, end)) return file.cached.copy(offset, end);
    this.#onFault("read-failed");
    return UNREADABLE;
  }

  append(
    name: string,
    pieces: readonly Uint8Array[],
    callback: (result: AppendResult) => void,
  ): void {
    this.#queues.add({ kind: "append", name, pieces, callback }, this.#appendMs());
  }

  sync(name: string, callback: (result: SyncResult) => void): void {
    const { unlinks } = this.#directory;
    this.#queues.add({ kind: "sync", name, unlinks, callback }, this.#syncMs());
  }

  resize(name: string, bytes: number): boolean {
    const file = this.#directory.open(name);
    const added = bytes - file.cached.length;
    if (added > 0 && !this.#hasSpaceFor(added)) return false;
    if (added > 0) file.append(new Uint8Array(added));
    else file.cut(bytes);
    return true;
  }

  remove(name: string, from: number, callback: (result: SyncResult) => void): void {
    this.#queues.add({ kind: "remove", name, from, callback }, this.#appendMs());
  }

  /** Executes the operation that is due. Tickets of a dead process are ignored. */
  complete(ticket: number): void {
    const operation = this.#queues.take(ticket);
    switch (operation?.kind) {
      case undefined:
        return;
      case "append":
        return operation.callback(this.#append(operation));
      case "sync":
        return operation.callback(this.#sync(operation));
      case "remove":
        return operation.callback(this.#remove(operation));
    }
  }

  /**
   * Simulates the death of the process. A random prefix of each file's pending operations executes,
   * possibly ending within an append. No callbacks are called.
   */
  kill(): void {
    for (const operations of this.#queues.abandon()) {
      const executed = this.#outcomeRandom.between(0, operations.length);
      for (const operation of operations.slice(0, executed)) this.#execute(operation);
      const next = operations[executed];
      if (next?.kind === "append") this.#appendPartially(next);
    }
  }

  /** Simulates a power loss, which also kills the process. */
  crash(): void {
    this.kill();
    this.#directory.losePower(this.#outcomeRandom, this.#onFault);
    for (const [, file] of this.#directory.entries()) {
      if (file.cleanBytes === 0 || !this.faults.shouldInject("sector-garbled")) continue;
      garble(file, this.#outcomeRandom);
      this.#onFault("sector-garbled");
    }
  }

  /** Replaces the disk with an empty one. Pending operations never complete. */
  wipe(): void {
    this.#queues.abandon();
    this.#directory.restore(new Map());
    this.#onFault("disk-wiped");
  }

  /** Returns a copy of the visible files, with zeros for unreadable sectors. */
  copy(): DiskCopy {
    return this.#directory.copy();
  }

  /** Replaces all files with a durable copy. Pending operations never complete. */
  restore(copy: DiskCopy): void {
    this.#queues.abandon();
    this.#directory.restore(copy);
    this.#onFault("disk-restored");
  }

  /** Returns the file after a worst-case crash, or undefined if its entry is not durable. */
  durable(name: string): Uint8Array | undefined {
    const file = this.#directory.get(name);
    return file?.isEntryDurable === true ? file.stored.copy(0, file.cleanBytes) : undefined;
  }

  #execute(operation: QueuedDiskOperation): AppendResult {
    switch (operation.kind) {
      case "append":
        return this.#append(operation);
      case "sync":
        return this.#sync(operation);
      case "remove":
        return this.#remove(operation);
    }
  }

  #append({ name, pieces }: AppendOperation): AppendResult {
    const bytes = sizeOf(pieces);
    if (!this.#hasSpaceFor(bytes) || this.faults.shouldInject("append-rejected")) {
      this.#onFault("append-rejected");
      return "full";
    }
    const hasFailed = this.faults.shouldInject("append-failed");
    const written = hasFailed ? this.#outcomeRandom.between(0, bytes) : bytes;
    appendPrefix(this.#directory.open(name), pieces, written);
    if (!hasFailed) return "done";
    this.#onFault("append-failed");
    return { problem: `could not append ${bytes} bytes to ${name}` };
  }

  #sync({ name, unlinks }: SyncOperation): SyncResult {
    const file = this.#directory.get(name);
    if (this.faults.shouldInject("sync-failed")) {
      this.#onFault("sync-failed");
      if (file !== undefined && file.dropDirty() > 0) this.#onFault("dirty-bytes-dropped");
      return { problem: `could not sync ${name}` };
    }
    if (file !== undefined) this.#write(file);
    this.#directory.sync(name, unlinks);
    return "done";
  }

  #write(file: SimulatedFile): void {
    if (this.faults.shouldInject("write-misdirected")) {
      if (this.damage.misdirect(file)) return;
      // Keep the fault armed for a sync that has something to misdirect.
      this.faults.arm("write-misdirected");
    }
    file.sync();
  }

  #remove({ name, from }: RemoveOperation): SyncResult {
    if (from === 0) this.#directory.unlink(name);
    else this.#directory.get(name)?.cut(from);
    return "done";
  }

  /** Stores part of an append that was interrupted by the death of the process. */
  #appendPartially({ name, pieces }: AppendOperation): void {
    const bytes = sizeOf(pieces);
    if (bytes === 0 || !this.#hasSpaceFor(bytes)) return;
    const written = this.#outcomeRandom.integer(bytes);
    if (written === 0) return;
    appendPrefix(this.#directory.open(name), pieces, written);
    this.#onFault("append-partial");
  }

  #hasSpaceFor(bytes: number): boolean {
    // Summing the file sizes costs more than an append, so skip it if the capacity is unlimited.
    return this.capacityBytes === Infinity || bytes <= this.capacityBytes - this.#directory.bytes;
  }

  #appendMs(): number {
    const { appendMs, appendMsMean } = this.latency;
    return this.#slowed(appendMs + this.#delayRandom.exponential(appendMsMean));
  }

  #syncMs(): number {
    const { syncMs, syncMsMean } = this.latency;
    const baseMs = syncMs + this.#delayRandom.exponential(syncMsMean);
    const stallMs = drawStallMs(this.latency, this.#delayRandom);
    if (stallMs > 0) this.#onFault("disk-stalled");
    return this.#slowed(baseMs + stallMs);
  }

  #slowed(latencyMs: number): number {
    if (this.slowdown > 1) this.#onFault("disk-slowed");
    return latencyMs * this.slowdown;
  }
}

function sizeOf(pieces: readonly Uint8Array[]): number {
  let bytes = 0;
  for (const piece of pieces) bytes += piece.length;
  return bytes;
}

function appendPrefix(file: SimulatedFile, pieces: readonly Uint8Array[], bytes: number): void {
  let left = bytes;
  for (const piece of pieces) {
    file.append(piece.length <= left ? piece : piece.subarray(0, left));
    left -= Math.min(left, piece.length);
  }
}
