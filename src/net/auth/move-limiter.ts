/**
 * Limits the bucket moves that the declarations of a token start. Each move costs the cluster
 * several layouts. A bucket completes only one, but a token can cancel any number of them with its
 * own writes. A move therefore counts for a minute, unless it completes.
 */
import type { Catalogue } from "../../core/model/buckets/catalogue.ts";
import { type Failed, failed } from "../../core/protocol/outcomes.ts";
import { type BucketChange, statesQueue } from "./grant.ts";

const MOVES_MAX = 16;
const WINDOW_MS = 60_000;

interface StartedMove {
  readonly bucket: string;
  /** The layout epoch at which the bucket's previous move has ended, which identifies this one. */
  readonly after: number;
  readonly startedMs: number;
}

export class MoveLimiter {
  readonly #byToken: Map<string, readonly StartedMove[]> = new Map();

  /** Counts the move that the change may start, or returns OVERLOADED. */
  tryAcquire(
    token: string,
    now: number,
    { bucket, change }: BucketChange,
    catalogue: Catalogue,
  ): Failed | undefined {
    if ((change.kind ?? change.group) === undefined && !statesQueue(change)) return undefined;
    const { endedAt: after } = catalogue.placementOf(bucket);
    const moves = (this.#byToken.get(token) ?? []).filter((each) => {
      return now < each.startedMs + WINDOW_MS && catalogue.movedAt(each.bucket) <= each.after;
    });
    // Clients that declare a bucket at the same time share one move.
    if (moves.some((each) => each.bucket === bucket && each.after === after)) return undefined;
    if (moves.length < MOVES_MAX) {
      this.#byToken.set(token, [...moves, { bucket, after, startedMs: now }]);
      return undefined;
    }
    const detail =
      `token ${token} has started ${MOVES_MAX} declarations within a minute that have not ` +
      "succeeded; correct the cause of their errors, and repeat this one later";
    const retryAfterMs = Math.ceil(moves[0]!.startedMs + WINDOW_MS - now);
    return failed("OVERLOADED", detail, { retryAfterMs });
  }
}
