/** A scan that cannot go on, in the words of a request that failed. */
import type { CallFailure } from "../../core/retry/call-outcome.ts";

export class ScanFailure extends Error {
  override readonly name = "ScanFailure";
  readonly failure: CallFailure;

  constructor(failure: CallFailure) {
    super(`${failure.code}: ${failure.detail}`);
    this.failure = failure;
  }
}
