/**
 * The pending operations of a simulated disk, with one queue per file.
 *
 *     log 1     append 4 · sync 5 · append 8 ──▶     complete in this order, regardless of latency
 *     log 2     append 6 · remove 7 ──▶              may overtake the other file
 *
 * The environment schedules a ticket and hands it back when it is due. That completes the oldest
 * operation of the ticket's file, so the order holds however the scheduler rounds instants. Tickets
 * are never reused, and those of a dead process are ignored.
 */
import { assert } from "../../../core/base/assert.ts";
import type { Instant } from "../../../core/base/instant.ts";
import type { AppendResult, DiskError } from "../../../core/storage/disk.ts";
import type { DiskFault } from "./disk-faults.ts";

/** The clock, timer and fault counter that a simulated disk needs. */
export interface DiskEnv {
  readonly now: Instant;
  /**
   * Schedules a call of `SimulatedDisk.complete(ticket)` after the delay, and never calls it
   * directly. A ticket is a number that stands for one pending completion.
   */
  complete(delayMs: number, ticket: number): void;
  onFault(fault: DiskFault): void;
}

export type SyncResult = "done" | DiskError;

export interface AppendOperation {
  readonly kind: "append";
  readonly name: string;
  readonly pieces: readonly Uint8Array[];
  readonly callback: (result: AppendResult) => void;
}

export interface SyncOperation {
  readonly kind: "sync";
  readonly name: string;
  /** The number of removals that had completed when the sync was requested. */
  readonly unlinks: number;
  readonly callback: (result: SyncResult) => void;
}

export interface RemoveOperation {
  readonly kind: "remove";
  readonly name: string;
  readonly from: number;
  readonly callback: (result: SyncResult) => void;
}

export type QueuedDiskOperation = AppendOperation | SyncOperation | RemoveOperation;

interface FileQueue {
  /** Oldest first. */
  readonly operations: QueuedDiskOperation[];
  /** The due time of the last operation, which later ones never overtake. */
  lastDueAt: Instant;
}

export class DiskQueues {
  readonly #env: DiskEnv;
  readonly #queues = new Map<string, FileQueue>();
  /** The file of each pending ticket. */
  readonly #names = new Map<number, string>();
  #lastTicket = 0;

  constructor(env: DiskEnv) {
    this.#env = env;
  }

  /** Queues an operation. It is due after `latencyMs`, but not before earlier ones on its file. */
  add(operation: QueuedDiskOperation, latencyMs: number): void {
    const { now } = this.#env;
    const ticket = ++this.#lastTicket;
    let queue = this.#queues.get(operation.name);
    if (queue === undefined) {
      queue = { operations: [], lastDueAt: 0 };
      this.#queues.set(operation.name, queue);
    }
    queue.operations.push(operation);
    queue.lastDueAt = Math.max(now + latencyMs, queue.lastDueAt);
    this.#names.set(ticket, operation.name);
    this.#env.complete(queue.lastDueAt - now, ticket);
  }

  /** Returns the operation that is due for this ticket, or undefined if it was abandoned. */
  take(ticket: number): QueuedDiskOperation | undefined {
    assert(ticket <= this.#lastTicket, "ticket {} was never issued", ticket);
    const name = this.#names.get(ticket);
    if (name === undefined) return undefined;
    this.#names.delete(ticket);
    const { operations } = this.#queues.get(name)!;
    const operation = operations.shift();
    if (operations.length === 0) this.#queues.delete(name);
    return operation;
  }

  /** Removes all pending operations and returns them by file, oldest first. */
  abandon(): readonly (readonly QueuedDiskOperation[])[] {
    const abandoned = [...this.#queues.values()].map(({ operations }) => operations);
    this.#queues.clear();
    this.#names.clear();
    return abandoned;
  }
}
