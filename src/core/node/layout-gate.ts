/**
 * Holds back requests while the node does not know the cluster's layout (see `LayoutFreshness`).
 * They would otherwise run with the wrong kind, TTL or partition. It also holds them while a node
 * that has missed GC epochs stores the current one, because its peers would reject its writes,
 * and while its peers contradict its clock, because TTLs and timestamps could be wrong.
 *
 *     request ──▶ layout known? ──yes───────────────────▶ run
 *                      └─no──▶ held ──layout arrives────▶ run, in the order of arrival
 *                                └─time is nearly up────▶ refused, without any effect
 */
import { Deadline, type DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/node-id.ts";
import type { NodeConfig } from "../protocol/config.ts";
import { type Failed, failed } from "../protocol/outcomes.ts";
import { heldBytes } from "../protocol/request-memory.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import { timeoutMsOf } from "../quorum/request-timeout.ts";
import { afterWaiting, type HeldRequest, requestOf } from "./held-input.ts";

export interface LayoutGateDeps {
  readonly config: NodeConfig;
  readonly deadlines: DeadlineWheel;
  readonly layouts: { readonly mayServe: boolean; readonly waitReason: string };
  readonly clocks: { readonly waitReason: string | undefined };
  readonly isGcEpochBehind: () => boolean;
  /** Whether the limit on requests in flight admits one more. */
  readonly hasCapacity: (now: Instant, timeoutMs: number) => boolean;
  /** Called before a request is held, because it then counts as open. */
  readonly makeRoom: (now: Instant) => void;
  /** The latest reading of the wall clock. */
  readonly wallMs: () => number;
  readonly reject: (request: ClientRequest, forwarder: NodeId | undefined, failure: Failed) => void;
  readonly run: (now: Instant, input: HeldRequest) => void;
}

interface Held {
  readonly input: HeldRequest;
  readonly at: Instant;
  readonly deadline: Deadline;
}

/** The rest of the timeout is left for the request to run, or for its refusal to arrive. */
const HOLD_SHARE = 3 / 4;
const GC_EPOCH_REASON = "the node is waiting for its disk to store the GC epoch of the cluster";

export class LayoutGate {
  readonly #deps: LayoutGateDeps;
  readonly #held: Set<Held> = new Set();
  #bytes = 0;
  #isReleasing = false;

  constructor(deps: LayoutGateDeps) {
    this.#deps = deps;
  }

  /** A new request must not overtake a held one. */
  get isOpen(): boolean {
    return this.#held.size === 0 && this.#mayServe;
  }

  get heldRequests(): number {
    return this.#held.size;
  }

  hold(now: Instant, input: HeldRequest): void {
    const { config, deadlines, hasCapacity, makeRoom } = this.#deps;
    const request = requestOf(input);
    const timeoutMs = timeoutMsOf(request, config);
    const isFull = this.#bytes >= config.inFlightBytesMax || !hasCapacity(now, timeoutMs);
    const isValid = timeoutMs > 0 && timeoutMs <= config.requestTimeoutMsMax;
    if (isFull || !isValid) return this.#refuse(input);
    makeRoom(now);
    const deadline = new Deadline({ onDeadline: () => this.#refuse(this.#take(held)) });
    const held: Held = { input, at: now, deadline };
    deadlines.set(deadline, now + timeoutMs * HOLD_SHARE);
    this.#held.add(held);
    this.#bytes += heldBytes(request);
  }

  /** Call this after each input. The requests run from a timer, which reads the wall clock. */
  update(now: Instant): void {
    if (this.#held.size === 0 || this.#isReleasing || !this.#mayServe) return;
    this.#isReleasing = true;
    this.#deps.deadlines.defer(now, { onDeadline: (at) => this.#release(at) });
  }

  get #mayServe(): boolean {
    const { layouts, clocks, isGcEpochBehind } = this.#deps;
    return layouts.mayServe && clocks.waitReason === undefined && !isGcEpochBehind();
  }

  #release(now: Instant): void {
    const { config, run, wallMs } = this.#deps;
    for (const held of this.#held) {
      if (!this.#mayServe) break;
      const input = this.#take(held);
      const leftMs = timeoutMsOf(requestOf(input), config) - Math.ceil(now - held.at);
      if (leftMs < 1) this.#refuse(input);
      else run(now, afterWaiting(input, leftMs, wallMs()));
    }
    this.#isReleasing = false;
  }

  #take(held: Held): HeldRequest {
    this.#held.delete(held);
    this.#deps.deadlines.cancel(held.deadline);
    this.#bytes -= heldBytes(requestOf(held.input));
    return held.input;
  }

  /** A forwarder tries the next replica after UNAVAILABLE. */
  #refuse(input: HeldRequest): void {
    const forwarder = input.kind === "forwarded" ? input.forwarded.from : undefined;
    const code = forwarder === undefined ? "QUORUM_NOT_MET" : "UNAVAILABLE";
    const { layouts, clocks, isGcEpochBehind } = this.#deps;
    const reason = clocks.waitReason ?? (isGcEpochBehind() ? GC_EPOCH_REASON : layouts.waitReason);
    const failure = failed(code, reason, { needed: 1, got: 0 });
    this.#deps.reject(requestOf(input), forwarder, failure);
  }
}
