/**
 * Delays a write while background work cannot keep up (see `BackgroundScheduler`), and then while
 * the eviction in its bucket is behind.
 */
import type { BackgroundScheduler } from "../base/background-scheduler.ts";
import type { Instant } from "../base/instant.ts";
import { EVICTION_BEHIND_DETAIL, type Failed, failed } from "../protocol/outcomes.ts";
import { resolvesHold } from "../protocol/requests.ts";
import type { AdmittedRequest } from "../quorum/operation.ts";
import type { AdmissionEnv } from "./admission.ts";
import { WaitingRequest, type WaitReason } from "./waiting-request.ts";

/** A write may wait for this fraction of its timeout. It needs the rest for replication. */
const WAIT_TIMEOUT_RATIO = 3 / 4;

export interface WriteStallEnv extends AdmissionEnv {
  readonly scheduler: BackgroundScheduler;
}

export class WriteStall {
  readonly #env: WriteStallEnv;
  /** The number and size of the writes that wait. */
  #count = 0;
  #bytes = 0;

  constructor(env: WriteStallEnv) {
    this.#env = env;
  }

  /**
   * Returns the failure of a write, its wait, or undefined if it may run at once. A new write
   * counts toward the write stall. One that restarts waits only for eviction.
   */
  check(
    now: Instant,
    admitted: AdmittedRequest,
    isNew: boolean,
  ): WaitingRequest | Failed | undefined {
    if (admitted.skipsStall === true || resolvesHold(admitted.request)) return undefined;
    const { scheduler, sizeLimits, capacity } = this.#env;
    const { request, rowId, startedAt, deadlineAt, bytes } = admitted;
    const delayMs = isNew ? scheduler.writeDelayMs(now) : 0;
    const limit = sizeLimits.ofWrite(request);
    // A resent write may have filled the bucket itself. Its commit is checked in any case.
    const excess = request.call?.isResent ? undefined : limit?.check(request, rowId.partition);
    if (excess !== undefined) return excess;
    const mustWait = delayMs > 0 || limit?.mustWait(request) === true;
    const waitMsMax = (deadlineAt - startedAt) * WAIT_TIMEOUT_RATIO;
    // Waiting writes must leave capacity for reads.
    if (mustWait && (capacity.exceedsHalf(this.#count, this.#bytes) || delayMs > waitMsMax)) {
      return this.#rejection(delayMs);
    }
    if (isNew) scheduler.onClientWrite(now, bytes);
    if (!mustWait) return undefined;
    const stalled = { ...admitted, runsAt: now + delayMs };
    return new WaitingRequest(this.#env, stalled, this.#stall(stalled, startedAt + waitMsMax));
  }

  #stall({ request, runsAt, bytes }: AdmittedRequest, giveUpAt: Instant): WaitReason {
    let leaveEvictionQueue: (() => void) | undefined;
    this.#count++;
    this.#bytes += bytes;
    return {
      check: (now, resume) => {
        if (now < runsAt) return runsAt;
        if (leaveEvictionQueue !== undefined) return "fail";
        const limit = this.#env.sizeLimits.ofWrite(request);
        if (limit?.mustWait(request) !== true) return "run";
        if (now >= giveUpAt) return "fail";
        leaveEvictionQueue = limit.wait(now, request, resume);
        return giveUpAt;
      },
      failure: (now) => this.#rejection(runsAt - now),
      changes: { runsHere: true, skipsStall: true },
      onEnded: () => {
        this.#count--;
        this.#bytes -= bytes;
        leaveEvictionQueue?.();
      },
    };
  }

  /** `needed` keeps a forwarder from trying a second coordinator. */
  #rejection(delayMs: number): Failed {
    const { self } = this.#env;
    const work = delayMs > 0 ? "its background work" : EVICTION_BEHIND_DETAIL;
    const detail =
      `node ${self} is slowing down writes until ${work} catches up, ` +
      "and this write cannot wait that long: write less, or see the backlog in gramme status";
    const retryAfterMs = Math.max(1, Math.ceil(delayMs));
    return failed("OVERLOADED", detail, { needed: 1, retryAfterMs });
  }
}
