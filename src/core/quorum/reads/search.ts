/**
 * The search of a delete. With sloppy quorums, an acknowledged write may be on one replica and in
 * one hint, so R replicas can all lack it. A read may miss such a write for a while. A delete that
 * missed it would be without effect for good, because it removes only the dots that it has seen.
 *
 *     1. read all replicas ── all have responded ──────────────────────────────▶ plan
 *                          └─ 2. read the hints of all fallbacks ─▶ 3. read the replicas again ─┘
 *
 * The search thus finds each write that a responsive node has. It needs no more responses than a
 * read. `SearchRead` in `plans/prepare-reads.ts` has steps 1 and 3.
 * docs/internals/causality.md explains why no timestamp can do better.
 */
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/node-id.ts";
import { hintRead } from "../../protocol/messages.ts";
import type { CoordinatorEnv } from "../env.ts";
import { type AdmittedRequest, CoordinatorOperation, readTracker } from "../operation.ts";
import { ReplicaRecord } from "./record-read.ts";

export interface FoundHints {
  /** The merge of the hints. */
  readonly record: ReplicaRecord;
  /** The number of fallbacks that have not responded. */
  readonly missing: number;
}

/**
 * Whether a write that may remove data searches for it. A put does not, because it ranks before
 * the values that it has missed. Neither does a request with R = 1, which waits for no other node.
 */
export function isSearch(env: CoordinatorEnv, admitted: AdmittedRequest): boolean {
  const { rules, request, readNeeded, rowId } = admitted;
  if (!rules.isSloppy || rules.keepsSiblings || request.operation === "put") return false;
  if (readNeeded === 1 || !env.config.hintedHandoff) return false;
  return env.fallbacks.of(env.layout(), rowId.partition).length > 0;
}

/**
 * The waits of all searches of one write. A node gets each kind of wait only once, or one silent
 * node would use up the time of a write of many keys.
 */
export class SearchWaits {
  /** The nodes for which a wait has ended in vain, and whether no later step has asked them. */
  readonly #late: Map<NodeId, boolean> = new Map();

  /**
   * Returns the end of a wait that has begun at `since`, or undefined once it is over. It leaves
   * most of the time to the later steps. A node gets that long only if it is responsive and no
   * later step will ask it again, because one slow or failed node must not delay every delete.
   */
  endOf(
    now: Instant,
    { env, admitted }: CoordinatorOperation,
    since: Instant,
    awaited: readonly NodeId[],
    isLast: boolean,
  ): Instant | undefined {
    const late = this.#late;
    const mayRespond = (node: NodeId): boolean =>
      late.get(node) !== true && env.liveness.isResponsive(node);
    const briefMs = awaited.every((node) => late.has(node))
      ? 0
      : Math.max(env.config.speculativeReadDelayMs, since - admitted.startedAt);
    const waitMs = isLast && awaited.some(mayRespond) ? Infinity : briefMs;
    const until = since + Math.min(waitMs, (admitted.deadlineAt - since) / 4);
    if (now < until) return until;
    for (const node of awaited) if (isLast || !late.has(node)) late.set(node, isLast);
    return undefined;
  }
}

/** Step 1 has had the read quorum, so step 3 must not fail for the lack of another one. */
export function withoutQuorum(part: AdmittedRequest): AdmittedRequest {
  const { regions } = part;
  const readSets = regions?.readSets?.map((set) => ({ ...set, needed: 1, primaries: 1 }));
  return { ...part, readNeeded: 1, readPrimaries: 1, regions: regions && { ...regions, readSets } };
}

/** Step 2. Any fallback can have a hint, because a write skips those that seem to have failed. */
export class HintsRead extends CoordinatorOperation {
  readonly #waits: SearchWaits;
  readonly #onRead: (now: Instant, hints: FoundHints) => void;
  readonly #awaited: Set<NodeId> = new Set();
  #record: ReplicaRecord = ReplicaRecord.EMPTY;
  #missing = 0;

  constructor(
    env: CoordinatorEnv,
    admitted: AdmittedRequest,
    waits: SearchWaits,
    onRead: (now: Instant, hints: FoundHints) => void,
  ) {
    super(env, admitted);
    this.#waits = waits;
    this.#onRead = onRead;
  }

  start(now: Instant): void {
    const { env, admitted } = this;
    const { id, epoch, rowId, replicas, writeReplicas, readPrimaries } = admitted;
    const layout = env.layout();
    // A fallback is in the region of its replica, and a local level reads only one region.
    const { counted } = readTracker(admitted, readPrimaries);
    const read = replicas.filter((_, replica) => (counted & (1 << replica)) !== 0);
    const regions = new Set(read.map((node) => layout.regionOf(node)));
    for (const node of env.fallbacks.of(layout, rowId.partition)) {
      if (writeReplicas.includes(node) || !regions.has(layout.regionOf(node))) continue;
      this.#missing++;
      if (!env.liveness.isConnected(node)) continue;
      this.#awaited.add(node);
      env.effects.send(node, hintRead(id, epoch, this.remainingMs(now), rowId.key));
    }
    this.onDeadline(now);
  }

  override hasFallback(node: NodeId): boolean {
    return this.#awaited.has(node);
  }

  override onHintReadResponse(now: Instant, node: NodeId, bytes: Uint8Array): void {
    const record = bytes.length === 0 ? ReplicaRecord.EMPTY : ReplicaRecord.of(bytes.slice());
    if (record !== undefined) {
      this.#record = this.#record.join(record);
      this.#missing--;
    }
    this.onFallbackLost(now, node);
  }

  override onFallbackLost(now: Instant, node: NodeId): void {
    this.#awaited.delete(node);
    this.onDeadline(now);
  }

  onDeadline(now: Instant): void {
    const until = this.#waits.endOf(now, this, this.admitted.startedAt, [...this.#awaited], true);
    if (until === undefined) this.expire(now);
    else this.env.deadlines.set(this.deadline, until);
  }

  expire(now: Instant): void {
    this.retire(now);
    this.#onRead(now, { record: this.#record, missing: this.#missing });
  }

  giveUp(now: Instant): void {
    this.retire(now);
  }

  /** The write is rerouted instead, and searches again. */
  override get isOutdated(): boolean {
    return false;
  }

  onLost(): void {}

  protected abandonPending(): void {}
}
