/** Counts the requests that have no response yet, and refuses those that would exceed a limit. */
import { assert } from "../base/assert.ts";
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/node-id.ts";
import type { NodeConfig } from "../protocol/config.ts";
import { type Failed, failed } from "../protocol/outcomes.ts";
import { hasTransactionTiming, type RequestTiming } from "../protocol/request-timing.ts";
import { resolvesHold } from "../protocol/requests.ts";
import type { RequestSpan } from "../quorum/env.ts";
import { InFlightLimit } from "./in-flight-limit.ts";

export class Capacity {
  /** When a request was last refused. */
  refusedAt: Instant = Number.NEGATIVE_INFINITY;
  readonly #self: NodeId;
  readonly #config: NodeConfig;
  readonly #limit: InFlightLimit;
  readonly #heldRequests: () => number;
  #inFlight = 0;
  #inFlightBytes = 0;

  /** The requests that the node holds back count toward the limit too. */
  constructor(self: NodeId, config: NodeConfig, heldRequests: () => number) {
    this.#self = self;
    this.#config = config;
    this.#limit = new InFlightLimit(config.inFlightMax);
    this.#heldRequests = heldRequests;
  }

  get inFlight(): number {
    return this.#inFlight;
  }

  /** The number of further requests that fit the limit. */
  get free(): number {
    return this.#limit.value - this.#inFlight - this.#heldRequests();
  }

  /** The recent mean request latency. */
  get latencyMs(): number {
    return this.#limit.latencyMs;
  }

  get bestLatencyMs(): number {
    return this.#limit.bestMs;
  }

  get isBusy(): boolean {
    return this.exceedsHalf(this.#inFlight, this.#inFlightBytes);
  }

  /** The current adaptive limit. */
  inFlightLimit(now: Instant): number {
    return this.#limit.valueAt(now);
  }

  /** Whether the limit admits one more request. A timeout of 0 selects the default. */
  admits(now: Instant, timeoutMs = 0): boolean {
    const count = this.#inFlight + this.#heldRequests();
    return this.#limit.admits(now, count, timeoutMs || this.#config.requestTimeoutMs);
  }

  fits(bytes: number): boolean {
    return this.#inFlightBytes + bytes <= this.#config.inFlightBytesMax;
  }

  exceedsHalf(requests: number, bytes: number): boolean {
    return requests * 2 > this.#limit.value || bytes * 2 > this.#config.inFlightBytesMax;
  }

  onReconfigured(): void {
    this.#limit.setMax(this.#config.inFlightMax);
  }

  /**
   * Each command of a run counts as a request, because it takes as much work. A step that resolves
   * a hold does not count, or the questions to a home that is down would keep out other requests.
   */
  onAdmitted({ request, laterCount = 0, bytes }: RequestSpan): void {
    if (resolvesHold(request)) return;
    this.#limit.onAdmitted((this.#inFlight += 1 + laterCount));
    this.#inFlightBytes += bytes;
  }

  onResponded(now: Instant, span: RequestSpan, timing: RequestTiming): void {
    const { request, laterCount = 0, runsAt, deadlineAt, bytes } = span;
    if (resolvesHold(request)) return;
    this.#inFlight -= 1 + laterCount;
    this.#inFlightBytes -= bytes;
    // An immediate rejection is not a latency sample, and neither is the wait in a write stall.
    // A wait for a hold or for participants says nothing about the load of this node either.
    const isSample = now > runsAt && !hasTransactionTiming(timing);
    if (isSample) this.#limit.onCompleted(now, now - runsAt, deadlineAt - runsAt);
    assert(
      this.#inFlight >= 0 && this.#inFlightBytes >= 0,
      "the coordinator has counted more responses than requests",
    );
  }

  check(now: Instant, bytes: number, timeoutMs: number): Failed | undefined {
    const { inFlightMax, inFlightBytesMax } = this.#config;
    if (!this.admits(now, timeoutMs)) {
      const count = this.#inFlight + this.#heldRequests();
      const value = count >= inFlightMax ? inFlightMax : this.#limit.value;
      const limitText =
        value === inFlightMax
          ? `request.inFlightMax is ${value}`
          : `its limit is temporarily reduced from ${inFlightMax} (request.inFlightMax) to ` +
            `${value}, because more would not complete within the timeout of ${timeoutMs} ms`;
      const detail =
        `node ${this.#self} is already coordinating ${count} requests for all of its ` +
        `clients, and ${limitText}`;
      return this.#overloaded(now, detail, value, count);
    }
    const after = this.#inFlightBytes + bytes;
    if (after <= inFlightBytesMax || this.#inFlight === 0) return undefined;
    const detail =
      `the concurrent requests of all clients of node ${this.#self} would total ${after} bytes, ` +
      `but request.inFlightBytesMax is ${inFlightBytesMax}`;
    return this.#overloaded(now, detail, inFlightBytesMax, after);
  }

  #overloaded(now: Instant, detail: string, needed: number, got: number): Failed {
    this.refusedAt = now;
    this.#limit.onRejected();
    return failed("OVERLOADED", detail, { needed, got, retryAfterMs: this.#limit.retryAfterMs });
  }
}
