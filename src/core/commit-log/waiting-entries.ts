/**
 * The requests to accept an entry that wait while this node merges a large one in slices. Each is
 * handled again in a later turn, as if the network had delayed it, so it passes every check then.
 *
 * The later requests of a log wait behind the first. They would otherwise skip the rest of the
 * large entry, and leave it to anti-entropy.
 */
import type { DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/node-id.ts";
import { isSameBallot } from "../protocol/ballot.ts";
import { entryBytes, type LogAccept } from "./messages.ts";

/** Beyond this size, the requests behind the first one of a log are dropped like lost messages. */
export const WAITING_BYTES_MAX: number = 16 * 1024 * 1024;

export interface WaitingEntry {
  readonly from: NodeId;
  readonly gcEpoch: number;
  readonly request: LogAccept;
}

interface Queue {
  readonly waiting: WaitingEntry[];
  /** The size of all entries that have joined the queue after its first. */
  bytes: number;
}

export class WaitingEntries {
  readonly #deadlines: DeadlineWheel;
  readonly #sliceRows: number;
  readonly #handle: (now: Instant, entry: WaitingEntry) => boolean;
  /** By partition. */
  readonly #queues: Map<number, Queue> = new Map();

  /** `handle` returns false if the request must wait for a further slice. */
  constructor(
    deadlines: DeadlineWheel,
    sliceRows: number,
    handle: (now: Instant, entry: WaitingEntry) => boolean,
  ) {
    this.#deadlines = deadlines;
    this.#sliceRows = sliceRows;
    this.#handle = handle;
  }

  receive(now: Instant, entry: WaitingEntry): void {
    const { partition, ballot, sequence } = entry.request;
    const queue = this.#queues.get(partition);
    if (queue === undefined) {
      if (this.#handle(now, entry)) return;
      this.#queues.set(partition, { waiting: [entry], bytes: 0 });
      return this.#awaitTurn(now, partition);
    }
    const last = queue.waiting.at(-1)!.request;
    if (isSameBallot(last.ballot, ballot) && last.sequence >= sequence) return;
    if (queue.bytes > WAITING_BYTES_MAX) return;
    queue.bytes += entryBytes(entry.request.entry);
    queue.waiting.push(entry);
  }

  #awaitTurn(now: Instant, partition: number): void {
    this.#deadlines.deferSlice(now, { onDeadline: (at) => this.#serve(at, partition) });
  }

  /** Handles the requests of a log until they have taken about one slice. */
  #serve(now: Instant, partition: number): void {
    const { waiting } = this.#queues.get(partition)!;
    for (let rows = 0; rows < this.#sliceRows && waiting.length > 0;) {
      if (!this.#handle(now, waiting[0]!)) break;
      rows += waiting.shift()!.request.entry.rows.length;
    }
    if (waiting.length > 0) this.#awaitTurn(now, partition);
    else this.#queues.delete(partition);
  }
}
