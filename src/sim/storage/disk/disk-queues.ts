/**
 * What is under way on a simulated disk: a lane of operations for each file.
 *
 *     log 1     append 4 · sync 5 · append 8 ──▶     due in this order, whatever each one takes
 *     log 2     append 6 · remove 7 ──▶              overtakes the other file, or not
 *
 * The world is told when a ticket is due and brings it back: then it is the turn of the oldest
 * operation of that file, so that none overtakes another however the world rounds its instants. A
 * ticket is never given twice, and one that comes after its process died means nothing.
 */
import { assert } from "../../../core/base/assert.ts";
import type { Instant } from "../../../core/base/instant.ts";
import type { AppendResult, DiskError } from "../../../core/storage/disk.ts";
import type { DiskFault } from "./disk-faults.ts";

/** What the disk needs of the world: the time, a word later, and somebody who counts. */
export interface DiskEnv {
  readonly now: Instant;
  /** Has `settle(ticket)` called after the delay, never at once. */
  complete(delayMs: number, ticket: number): void;
  onFault(fault: DiskFault): void;
}

export type SyncResult = "done" | DiskError;

export interface AppendOperation {
  readonly kind: "append";
  readonly name: string;
  readonly pieces: readonly Uint8Array[];
  readonly callback: (callback: AppendResult) => void;
}

export interface SyncOperation {
  readonly kind: "sync";
  readonly name: string;
  /** The removals up to this one were answered when it was asked for. */
  readonly unlinks: number;
  readonly callback: (callback: SyncResult) => void;
}

export interface RemoveOperation {
  readonly kind: "remove";
  readonly name: string;
  readonly from: number;
  readonly callback: (callback: SyncResult) => void;
}

export type QueuedDiskOperation = AppendOperation | SyncOperation | RemoveOperation;

interface FileQueue {
  /** Oldest first. */
  readonly operations: QueuedDiskOperation[];
  /** When the last one is due: a later one never overtakes it. */
  lastDueAt: Instant;
}

export class DiskQueues {
  readonly #env: DiskEnv;
  readonly #queues = new Map<string, FileQueue>();
  /** The file of each ticket under way. */
  readonly #names = new Map<number, string>();
  #lastTicket = 0;

  constructor(env: DiskEnv) {
    this.#env = env;
  }

  /** It is due after this time, or with the last one of its file. */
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

  /** The operation whose turn has come; none if it was abandoned. */
  take(ticket: number): QueuedDiskOperation | undefined {
    assert(ticket <= this.#lastTicket, "nothing was asked for under ticket {}", ticket);
    const name = this.#names.get(ticket);
    if (name === undefined) return undefined;
    this.#names.delete(ticket);
    const { operations } = this.#queues.get(name)!;
    const operation = operations.shift();
    if (operations.length === 0) this.#queues.delete(name);
    return operation;
  }

  /** Nothing is under way any more. Answers what was, by file, oldest first. */
  abandon(): readonly (readonly QueuedDiskOperation[])[] {
    const abandoned = [...this.#queues.values()].map(({ operations }) => operations);
    this.#queues.clear();
    this.#names.clear();
    return abandoned;
  }
}
