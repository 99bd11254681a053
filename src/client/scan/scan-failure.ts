/** The error for a scan that cannot continue. It wraps the equivalent request failure. */
import type { CallFailure } from "../../core/retry/call-outcome.ts";

export class ScanFailure extends Error {
  override readonly name = "ScanFailure";
  readonly failure: CallFailure;

  constructor(failure: CallFailure) {
    super(`${failure.code}: ${failure.detail}`);
    this.failure = failure;
  }
}
