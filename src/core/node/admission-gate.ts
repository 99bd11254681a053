/**
 * Holds back all requests while the node cannot admit any. Without the cluster's layout (see
 * `LayoutFreshness`), they would get the wrong kind, TTL or partition. They also wait while a node
 * that has missed GC epochs stores the current one, because its peers would reject its writes,
 * and while its peers contradict its clock, because TTLs and timestamps could be wrong.
 *
 *     request ──▶ may the node serve? ──yes─────────────▶ run
 *                      └─no──▶ held ──now it may────────▶ run, in the order of arrival
 *                                └─time is nearly up────▶ refused, without any effect
 */
import type { DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { NodeConfig } from "../protocol/config.ts";
import { failed } from "../protocol/outcomes.ts";
import { heldBytes } from "../protocol/request-memory.ts";
import { timeoutMsOf } from "../quorum/request-timeout.ts";
import { type Held, type HeldInputs, type HeldRequest, requestOf } from "./held-inputs.ts";

export interface AdmissionGateDeps {
  readonly config: NodeConfig;
  readonly deadlines: DeadlineWheel;
  readonly layouts: { readonly mayServe: boolean; readonly waitReason: string };
  readonly clocks: { readonly waitReason: string | undefined };
  readonly isGcEpochBehind: () => boolean;
  readonly inputs: HeldInputs;
  readonly run: (now: Instant, input: HeldRequest) => void;
}

/** The rest of the timeout is left for the request to run, or for its refusal to arrive. */
const HOLD_SHARE = 3 / 4;
const GC_EPOCH_REASON = "the node is waiting for its disk to store the GC epoch of the cluster";

export class AdmissionGate {
  readonly #deps: AdmissionGateDeps;
  readonly #held: Set<Held<HeldRequest>> = new Set();
  #bytes = 0;
  #isReleasing = false;

  constructor(deps: AdmissionGateDeps) {
    this.#deps = deps;
  }

  /** A new request must not overtake a held one. */
  get isOpen(): boolean {
    return this.#held.size === 0 && this.#mayServe;
  }

  hold(now: Instant, input: HeldRequest): void {
    const { config, inputs } = this.#deps;
    const request = requestOf(input);
    const timeoutMs = timeoutMsOf(request, config);
    const isFull = this.#bytes >= config.inFlightBytesMax || !inputs.hasCapacity(now, timeoutMs);
    const isValid = timeoutMs > 0 && timeoutMs <= config.requestTimeoutMsMax;
    if (isFull || !isValid) return this.#refuse(input);
    const held = inputs.hold(now, input, timeoutMs * HOLD_SHARE, () =>
      this.#refuse(this.#take(held)),
    );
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
    const { config, run, inputs } = this.#deps;
    for (const held of this.#held) {
      if (!this.#mayServe) break;
      const input = this.#take(held);
      const leftMs = timeoutMsOf(requestOf(input), config) - Math.ceil(now - held.at);
      if (leftMs < 1) this.#refuse(input);
      else run(now, inputs.afterWaiting(input, leftMs));
    }
    this.#isReleasing = false;
  }

  #take(held: Held<HeldRequest>): HeldRequest {
    this.#held.delete(held);
    this.#deps.inputs.release(held);
    this.#bytes -= heldBytes(requestOf(held.input));
    return held.input;
  }

  /** A forwarder tries the next replica after UNAVAILABLE. */
  #refuse(input: HeldRequest): void {
    const code = input.kind === "request" ? "QUORUM_NOT_MET" : "UNAVAILABLE";
    const { layouts, clocks, isGcEpochBehind } = this.#deps;
    const reason = clocks.waitReason ?? (isGcEpochBehind() ? GC_EPOCH_REASON : layouts.waitReason);
    this.#deps.inputs.reject(input, failed(code, reason, { needed: 1, got: 0 }));
  }
}
