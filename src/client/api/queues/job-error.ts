/** The error with which a handler decides what happens to its job. */
import { TTL_MS_MAX } from "../../../core/model/buckets/catalogue.ts";
import { checkNames, invalidOption } from "../../request/call-options.ts";

/** Options for {@link JobError}. */
export interface JobErrorOptions {
  /** The pause before the next attempt, in place of the backoff. The attempt uses up a retry. */
  readonly delayMs?: number | undefined;
  /** Makes the job a dead letter at once. */
  readonly permanent?: boolean | undefined;
  /** The error that has caused this one. */
  readonly cause?: unknown;
}

const OPTIONS: ReadonlySet<string> = new Set(["delayMs", "permanent", "cause"]);

/**
 * A handler throws this to set the time of its retry, or to have none.
 *
 * @example
 * ```ts
 * if (response.status === 429) throw new JobError("rate limited", { delayMs: 30_000 });
 * if (response.status === 400) throw new JobError("invalid address", { permanent: true });
 * ```
 */
export class JobError extends Error {
  /** The name of the class. */
  override readonly name = "JobError";
  /** See {@link JobErrorOptions.delayMs}. */
  readonly delayMs: number | undefined;
  /** See {@link JobErrorOptions.permanent}. */
  readonly permanent: boolean;

  /** Throws `INVALID_ARGUMENT` for an invalid option. */
  constructor(message: string, options: JobErrorOptions = {}) {
    checkNames("a JobError", options, OPTIONS);
    const { delayMs, permanent = false } = options;
    if (delayMs !== undefined && !(Number.isFinite(delayMs) && delayMs <= TTL_MS_MAX)) {
      throw invalidOption("delayMs", `a number up to ${TTL_MS_MAX}`, delayMs);
    }
    super(message, options);
    this.delayMs = delayMs;
    this.permanent = permanent;
  }
}
