/** A scan that cannot go on, in the words of a request that failed. */
import type { DoorFailed } from "../../core/retry/door-outcome.ts";

export class ScanFailure extends Error {
  override readonly name = "ScanFailure";
  readonly failure: DoorFailed;

  constructor(failure: DoorFailed) {
    super(`${failure.code}: ${failure.detail}`);
    this.failure = failure;
  }
}
