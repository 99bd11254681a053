/** The size limits of an atomic batch that writes several buckets. Each sees only its own items. */
import type { Instant } from "../../base/instant.ts";
import type { Failed } from "../../protocol/outcomes.ts";
import type { ClientRequest } from "../../protocol/requests.ts";
import type { LimitedBucket } from "./limited-bucket.ts";

type Part = readonly [limit: LimitedBucket, request: ClientRequest];

export class CombinedLimit {
  readonly #parts: readonly Part[];

  constructor(parts: readonly Part[]) {
    this.#parts = parts;
  }

  check(_whole: ClientRequest, partition: number): Failed | undefined {
    return this.#parts.map(([limit, part]) => limit.check(part, partition)).find(Boolean);
  }

  reserve(_whole: ClientRequest, partition: number): Failed | (() => void) {
    const rooms = this.#parts.map(([limit, part]) => limit.reserve(part, partition));
    const free = (): void => {
      for (const room of rooms) if (typeof room === "function") room();
    };
    const excess = rooms.find((room) => typeof room === "object");
    if (excess !== undefined) free();
    return excess ?? free;
  }

  mustWait(): boolean {
    return this.#parts.some(([limit, part]) => limit.mustWait(part));
  }

  /** Waits for one bucket after the other. */
  wait(now: Instant, _whole: ClientRequest, resume: (now: Instant) => void): () => void {
    const left = this.#parts.filter(([limit, part]) => limit.mustWait(part));
    let cancel: (() => void) | undefined;
    const next = (at: Instant): void => {
      const [limit, part] = left.pop() ?? [];
      if (limit === undefined) resume(at);
      else cancel = limit.wait(at, part!, next);
    };
    next(now);
    return () => cancel?.();
  }
}
