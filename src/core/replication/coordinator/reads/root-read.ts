/**
 * Compares the root of a partition with those of a read quorum. No replica reads a row for this.
 * If the roots differ, or anything else goes wrong, the caller reads its rows from a quorum.
 *
 * Other replicas store a proposal before its coordinator does, and connections keep their order.
 * The own root is therefore taken when the last proposal from before the request has ended. The
 * roots then match during continuous writes too. See docs/internals/agreement.md.
 */
import type { Instant } from "../../../base/instant.ts";
import type { ReadResponse, ReplicationMessage } from "../../../protocol/messages.ts";
import { decodeRoot, isSameRoot, type PartitionRoot } from "../../../protocol/partition-root.ts";
import type { CoordinatorEnv } from "../env.ts";
import { type AdmittedRequest, readTracker, remainingMs } from "../operation.ts";
import { type Mergeable, QuorumRead } from "./quorum-read.ts";
import { ReadOperation } from "./read-operation.ts";

/** The reads of the rows need the rest of the time. */
const TIMEOUT_RATIO = 1 / 4;

/** Whether a comparison may save work. With another region, a mismatch would take too long. */
export function shouldCompareRoots(
  now: Instant,
  env: CoordinatorEnv,
  admitted: AdmittedRequest,
): boolean {
  const { readNeeded, regions, rowId } = admitted;
  if (readNeeded === 1 || env.agreements.isPaused(now, rowId.partition)) return false;
  if (regions?.remote.some((mask) => (mask & readTracker(admitted, 1).counted) !== 0)) return false;
  return env.rootOf(rowId.partition) !== undefined;
}

export abstract class RootRead extends ReadOperation<NoRows> {
  readonly #comparison: number = ++this.env.agreements.comparisons;
  readonly #layoutEpoch: number = this.env.layout().epoch;
  readonly #theirs: PartitionRoot[] = [];
  #own: PartitionRoot = undefined;
  #awaitsProposal = false;
  #endsAt: Instant = 0;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest) {
    super(env, admitted, new RootRequests(env, admitted, NO_ROWS));
  }

  /** It must respond or retire. */
  protected abstract onCompared(now: Instant, isMatch: boolean): void;

  /** It is called once. The local rows of this moment are those that a match confirms. */
  takeRoot(): PartitionRoot {
    return this.env.rootOf(this.admitted.rowId.partition);
  }

  override start(now: Instant): void {
    const { env, admitted } = this;
    this.#endsAt = now + (admitted.deadlineAt - now) * TIMEOUT_RATIO;
    const proposal = env.proposals.lastIn(admitted.rowId.partition);
    if (proposal === undefined) this.#own = this.takeRoot();
    else {
      this.#awaitsProposal = true;
      env.proposals.after([proposal], (at) => {
        if (this.hasResponded) return;
        this.#awaitsProposal = false;
        this.#own = this.takeRoot();
        this.proceed(at);
      });
    }
    super.start(now);
  }

  override onReadResponse(now: Instant, replica: number, { record }: ReadResponse): void {
    this.#theirs.push(decodeRoot(record));
    super.onDigestMatch(now, replica);
  }

  /** A replica counts only with its root. */
  override onDigestMatch(): void {}

  override onRejected(now: Instant, replica: number): void {
    super.onRejected(now, replica, "late");
  }

  override onDeadline(now: Instant): void {
    if (now >= this.admitted.deadlineAt || this.hasResponded) return super.onDeadline(now);
    if (now >= this.#endsAt) return this.#giveUp(now);
    if (!this.quorumRead.tracker.isMet) super.onDeadline(now);
    this.proceed(now);
  }

  protected override proceed(now: Instant): void {
    const { env, deadline } = this;
    if (!this.hasResponded && this.quorumRead.tracker.isImpossible) return this.#giveUp(now);
    super.proceed(now);
    if (this.hasResponded || (deadline.isSet && deadline.dueMs <= this.#endsAt)) return;
    env.deadlines.set(deadline, this.#endsAt);
  }

  protected succeed(now: Instant): void {
    const { agreements, config } = this.env;
    if (this.#awaitsProposal) {
      // A slow disk must not delay a read for long.
      this.#endsAt = Math.min(this.#endsAt, now + config.speculativeReadDelayMs);
      return;
    }
    if (!this.#theirs.every((root) => isSameRoot(root, this.#own))) return this.#giveUp(now);
    agreements.onMatch(this.admitted.rowId.partition, {
      comparison: this.#comparison,
      layoutEpoch: this.#layoutEpoch,
      replicas: this.quorumRead.tracker.acked,
    });
    this.onCompared(now, true);
  }

  #giveUp(now: Instant): void {
    this.env.agreements.onMismatch(now, this.admitted.rowId.partition);
    this.onCompared(now, false);
  }
}

interface NoRows extends Mergeable<NoRows> {}

const NO_ROWS: NoRows = { join: () => NO_ROWS, absorbs: () => true };

/** Chooses the replicas and counts their responses, with nothing to merge or repair. */
class RootRequests extends QuorumRead<NoRows> {
  protected override fallbackReadsLeft = 0;

  protected request(now: Instant): ReplicationMessage {
    const { id, epoch, rowId } = this.admitted;
    const { partition } = rowId;
    return {
      kind: "root-read",
      id,
      epoch,
      remainingMs: remainingMs(this.admitted, now),
      partition,
    };
  }

  protected readLocal(): NoRows {
    return NO_ROWS;
  }

  protected rereadLocal(): NoRows {
    return NO_ROWS;
  }

  protected decode(): NoRows {
    return NO_ROWS;
  }

  protected repair(): void {}
}
