/**
 * Holds back requests that the node should not start yet.
 *
 * A request is large if its value, its stored row or the page of a collection that it reads is
 * large. Large requests run a few megabytes at a time, and their bytes are released only at the end
 * of a tick. This bounds their memory, the length of a tick, and the data ahead of a small request
 * on a peer connection. Small requests pass them, unless they have the same key.
 *
 * A request from a native or Redis connection also waits while the node is at its in-flight limit.
 * It still counts as open on its connection, so the node stops reading from a client that sends too
 * much.
 *
 * Each token has its own queues, and the tokens take turns.
 */
import type { Key } from "../../core/model/keys/key.ts";
import { type Failed, failed } from "../../core/protocol/outcomes.ts";
import type { RequestClient } from "../../core/protocol/request-client.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";

export const LARGE_BYTES_MIN: number = 16 * 1024;
export const RUNNING_BYTES_MAX: number = 8 * 1024 * 1024;
const RETRY_AFTER_MS = 100;

export interface GatedRequest {
  readonly id: number;
  readonly request: ClientRequest;
  readonly client: RequestClient;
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

/** The queue of each token that has waiters. The token whose turn is next comes first. */
type WaiterQueues = Map<string | undefined, { first: Waiter; last: Waiter }>;

export class RequestGate {
  readonly #delegate: RequestGateDelegate;
  readonly #large: WaiterQueues = new Map();
  readonly #small: WaiterQueues = new Map();
  /** The number of entries in `#large` for each key. */
  readonly #largeKeys: Map<Key, number> = new Map();
  #runningBytes = 0;
  #finishedBytes = 0;

  constructor(delegate: RequestGateDelegate) {
    this.#delegate = delegate;
  }

  get isEmpty(): boolean {
    return this.#large.size === 0 && this.#small.size === 0;
  }

  /** Starts the request now, or queues it. */
  submit(gated: GatedRequest): void {
    const { key, timeoutMs } = gated.request;
    const sameKey = this.#largeKeys.size === 0 ? 0 : (this.#largeKeys.get(key) ?? 0);
    const queues = gated.bytes >= LARGE_BYTES_MIN || sameKey > 0 ? this.#large : this.#small;
    const isBehind = queues.size > 0 && (queues === this.#large || gated.waitsForCapacity);
    if (!isBehind && this.#canStart(gated)) return this.#start(gated, timeoutMs);
    if (queues === this.#large) this.#largeKeys.set(key, sameKey + 1);
    gated.state = "waiting";
    const waiter: Waiter = { gated, sinceMs: performance.now(), next: undefined };
    const queue = queues.get(gated.client.token);
    if (queue === undefined) queues.set(gated.client.token, { first: waiter, last: waiter });
    else queue.last = queue.last.next = waiter;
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

  #advance(queues: WaiterQueues, now: number): number {
    let moved = 0;
    // A queue that is inserted again is visited again, after the others.
    for (const [token, queue] of queues) {
      const { gated, sinceMs, next } = queue.first;
      const waitedMs = now - sinceMs;
      // A request that starts with little time left would use capacity and then time out.
      const isLate = waitedMs > gated.timeoutMs / 2;
      if (gated.state === "waiting" && !isLate && !this.#canStart(gated)) continue;
      queues.delete(token);
      if (next !== undefined) {
        queue.first = next;
        queues.set(token, queue);
      }
      if (queues === this.#large) this.#releaseKey(gated.request.key);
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
