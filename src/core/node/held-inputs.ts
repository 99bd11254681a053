/**
 * The inputs that wait before the node handles them. `AdmissionGate` and `RowLoader` decide which
 * ones wait, and in which order they continue.
 *
 * A held request has not been admitted, but it counts toward the limit on requests in flight.
 */
import { Deadline, type DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/node-id.ts";
import type { Forwarded } from "../protocol/messages.ts";
import type { Failed } from "../protocol/outcomes.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import type { Coordinator } from "../routing/coordinator.ts";
import type { Message } from "./messages.ts";

export type HeldRequest =
  | { readonly kind: "request"; readonly request: ClientRequest }
  | { readonly kind: "forwarded"; readonly forwarded: Forwarded };

export type HeldInput =
  | HeldRequest
  | { readonly kind: "message"; readonly from: NodeId; readonly message: Message };

export interface Held<Input extends HeldInput = HeldInput> {
  readonly input: Input;
  readonly at: Instant;
  readonly deadline: Deadline;
}

export function requestOf(input: HeldRequest): ClientRequest {
  return input.kind === "request" ? input.request : input.forwarded.request;
}

export class HeldInputs {
  /** The number of held inputs that are not messages. */
  requestCount = 0;
  readonly #deadlines: DeadlineWheel;
  readonly #coordinator: () => Coordinator;

  constructor(deadlines: DeadlineWheel, coordinator: () => Coordinator) {
    this.#deadlines = deadlines;
    this.#coordinator = coordinator;
  }

  /** Whether the limit on requests in flight admits one more. */
  hasCapacity(now: Instant, timeoutMs: number): boolean {
    return this.#coordinator().capacity.admits(now, timeoutMs);
  }

  /** Calls `onDeadline` after `holdMs`, unless the input has been released by then. */
  hold<Input extends HeldInput>(
    now: Instant,
    input: Input,
    holdMs: number,
    onDeadline: (now: Instant) => void,
  ): Held<Input> {
    if (input.kind !== "message") {
      this.#coordinator().makeRoom(now);
      this.requestCount++;
    }
    const deadline = new Deadline({ onDeadline });
    this.#deadlines.set(deadline, now + holdMs);
    return { input, at: now, deadline };
  }

  release({ input, deadline }: Held): void {
    this.#deadlines.cancel(deadline);
    if (input.kind !== "message") this.requestCount--;
  }

  /** A plan sees values as of the time in its request, so that time must not be stale. */
  afterWaiting(input: HeldRequest, timeoutMs: number): HeldRequest {
    const request = { ...requestOf(input), wallMs: this.#coordinator().wall.ms, timeoutMs };
    if (input.kind === "request") return { kind: "request", request };
    return { kind: "forwarded", forwarded: { ...input.forwarded, request } };
  }

  /** Fails a request, or drops a message. */
  reject(input: HeldInput, failure: Failed): void {
    const coordinator = this.#coordinator();
    if (input.kind === "message") {
      coordinator.effects.emit({ kind: "message-dropped", from: input.from, reason: "expired" });
    } else if (input.kind === "request") coordinator.rejectHeld(input.request, undefined, failure);
    else coordinator.rejectHeld(input.forwarded.request, input.forwarded.from, failure);
  }
}
