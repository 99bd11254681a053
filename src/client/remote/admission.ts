/**
 * Limits a client's pending requests by count and by size, so that its memory use is bounded. The
 * size limit never applies to a sole request, which could otherwise never be sent.
 */
import type { Outcome } from "../../core/protocol/outcomes.ts";
import { failed } from "../../core/protocol/outcomes.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { excessValueBytes } from "../../core/protocol/value-size.ts";
import type { RemoteOptions } from "./remote-options.ts";

/** Roughly the time that a saturated client needs to receive some responses. */
export const OVERLOADED_RETRY_MS = 50;

export class ClientAdmission {
  readonly #limits: RemoteOptions;
  #count = 0;
  #bytes = 0;

  constructor(limits: RemoteOptions) {
    this.#limits = limits;
  }

  get isEmpty(): boolean {
    return this.#count === 0;
  }

  /** Returns the failure if the request cannot be admitted now, or undefined. */
  rejection(request: ClientRequest): Outcome | undefined {
    const { inFlightMax, inFlightBytesMax, valueBytesMax } = this.#limits;
    const length = excessValueBytes(request, valueBytesMax);
    if (length !== undefined) {
      const detail =
        `the value has ${length} bytes, ` +
        `but the client option valueBytesMax is ${valueBytesMax}`;
      return failed("VALUE_TOO_LARGE", detail, { needed: valueBytesMax, got: length });
    }
    const retryAfterMs = OVERLOADED_RETRY_MS;
    if (this.#count >= inFlightMax) {
      const numbers = { needed: inFlightMax, got: this.#count + 1, retryAfterMs };
      return failed(
        "OVERLOADED",
        `this client already has ${inFlightMax} pending requests; wait for some to complete, ` +
          "or raise the client option inFlightMax",
        numbers,
      );
    }
    const bytes = this.#bytes + sizeOf(request);
    if (bytes <= inFlightBytesMax || this.#count === 0) return undefined;
    const numbers = { needed: inFlightBytesMax, got: bytes, retryAfterMs };
    return failed(
      "OVERLOADED",
      `this client's pending requests would exceed ${inFlightBytesMax} bytes; wait for some to ` +
        "complete, or raise the client option inFlightBytesMax",
      numbers,
    );
  }

  add(request: ClientRequest): void {
    this.#count++;
    this.#bytes += sizeOf(request);
  }

  remove(request: ClientRequest): void {
    this.#count--;
    this.#bytes -= sizeOf(request);
  }
}

function sizeOf({ key, value, context }: ClientRequest): number {
  return key.length + value.length + context.length;
}
