/**
 * Holds back requests that the node should not start yet.
 *
 * A request is large if its value or its stored row is large. Large requests run a few megabytes at
 * a time, and their bytes are released only at the end of a tick. This bounds their memory, the
 * length of a tick, and the data ahead of a small request on a peer connection. Small requests pass
 * them, unless they have the same key.
 *
 * A request from a native or Redis connection also waits while the node is at its in-flight limit.
 * It still counts as open on its connection, so the node stops reading from a client that sends too
 * much.
 */
import type { Key } from "../../core/model/ring/key.ts";
import { type Failed, failed } from "../../core/protocol/outcomes.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";

export const LARGE_BYTES_MIN: number = 16 * 1024;
export const RUNNING_BYTES_MAX: number = 8 * 1024 * 1024;
const RETRY_AFTER_MS = 100;

export interface GatedRequest {
  readonly id: number;
  readonly request: ClientRequest;
  /** The size of the value plus the size of the stored row. */
  readonly bytes: number;
  /** Whether the request waits for the in-flight limit instead of being rejected by the node. */
  readonly waitsForCapacity: boolean;
  /** The time within which the request must complete, or Infinity. */
  readonly timeoutMs: number;
  state: "new" | "waiting" | "running" | "done";
}

export interface RequestGateDelegate {
  isSaturated(): boolean;
  start(id: number, request: ClientRequest, timeoutMs: number): void;
  reject(id: number, failure: Failed): void;
}

interface Waiter {
  readonly gated: GatedRequest;
  readonly sinceMs: number;
  next: Waiter | undefined;
}

class WaiterQueue {
  first: Waiter | undefined = undefined;
  last: Waiter | undefined = undefined;
}

export class RequestGate {
  readonly #delegate: RequestGateDelegate;
  readonly #large: WaiterQueue = new WaiterQueue();
  readonly #small: WaiterQueue = new WaiterQueue();
  /** The number of entries in `#large` for each key. */
  readonly #largeKeys: Map<Key, number> = new Map();
  #runningBytes = 0;
  #finishedBytes = 0;

  constructor(delegate: RequestGateDelegate) {
    this.#delegate = delegate;
  }

  get isEmpty(): boolean {
    return this.#large.first === undefined && this.#small.first === undefined;
  }

  /** Starts the request now, or queues it. */
  submit(gated: GatedRequest): void {
    const { key, timeoutMs } = gated.request;
    const sameKey = this.#largeKeys.size === 0 ? 0 : (this.#largeKeys.get(key) ?? 0);
    const queue = gated.bytes >= LARGE_BYTES_MIN || sameKey > 0 ? this.#large : this.#small;
    const isBehind = queue.first !== undefined && (queue === this.#large || gated.waitsForCapacity);
    if (!isBehind && this.#canStart(gated)) return this.#start(gated, timeoutMs);
    if (queue === this.#large) this.#largeKeys.set(key, sameKey + 1);
    gated.state = "waiting";
    const waiter: Waiter = { gated, sinceMs: performance.now(), next: undefined };
    if (queue.last === undefined) queue.first = waiter;
    else queue.last.next = waiter;
    queue.last = waiter;
  }

  /** Call this when a request has its outcome or was abandoned. */
  finish(gated: GatedRequest): void {
    if (gated.state === "running" && gated.bytes >= LARGE_BYTES_MIN) {
      this.#finishedBytes += gated.bytes;
    }
    gated.state = "done";
  }

  /** Starts the waiting requests that fit. Returns true if it should run again in the next tick. */
  onTickEnd(): boolean {
    this.#runningBytes -= this.#finishedBytes;
    this.#finishedBytes = 0;
    if (this.isEmpty) return false;
    const now = performance.now();
    const moved = this.#advance(this.#large, now) + this.#advance(this.#small, now);
    return moved > 0;
  }

  #advance(queue: WaiterQueue, now: number): number {
    let moved = 0;
    for (let waiter = queue.first; waiter !== undefined; waiter = queue.first) {
      const { gated } = waiter;
      const waitedMs = now - waiter.sinceMs;
      // A request that starts with little time left would use capacity and then time out.
      const isLate = waitedMs > gated.timeoutMs / 2;
      if (gated.state === "waiting" && !isLate && !this.#canStart(gated)) break;
      queue.first = waiter.next;
      if (queue.first === undefined) queue.last = undefined;
      if (queue === this.#large) this.#releaseKey(gated.request.key);
      moved++;
      if (gated.state !== "waiting") continue;
      if (isLate) this.#delegate.reject(gated.id, lateOutcome(waitedMs));
      else if (gated.timeoutMs === Infinity) this.#start(gated, 0);
      else this.#start(gated, Math.ceil(gated.timeoutMs - waitedMs));
    }
    return moved;
  }

  #canStart({ bytes, waitsForCapacity }: GatedRequest): boolean {
    if (bytes >= LARGE_BYTES_MIN && this.#runningBytes >= RUNNING_BYTES_MAX) return false;
    return !waitsForCapacity || !this.#delegate.isSaturated();
  }

  #start(gated: GatedRequest, timeoutMs: number): void {
    gated.state = "running";
    if (gated.bytes >= LARGE_BYTES_MIN) this.#runningBytes += gated.bytes;
    this.#delegate.start(gated.id, gated.request, timeoutMs);
  }

  #releaseKey(key: Key): void {
    const count = this.#largeKeys.get(key)! - 1;
    if (count === 0) this.#largeKeys.delete(key);
    else this.#largeKeys.set(key, count);
  }
}

function lateOutcome(waitedMs: number): Failed {
  const detail =
    `the request waited ${Math.round(waitedMs)} ms for other requests, which is more than half ` +
    "of its timeout";
  return failed("OVERLOADED", detail, { retryAfterMs: RETRY_AFTER_MS });
}
