/**
 * A write.
 *
 *     ──too few nodes reachable──▶ QUORUM_NOT_MET, nothing stored anywhere
 *     ──dot minted──▶ spreading ──W owners hold it──▶ answered: stored ──last owner spoke──▶ closed
 *                         ├─ too few can still hold it ──▶ OUTCOME_UNKNOWN
 *                         └─ deadline ──▶ OUTCOME_UNKNOWN
 *
 * Once a delta has left, the write may surface at any later time, so "failed" would be a lie (law
 * 4). What a put covers, that is replaces, depends on the bucket's mode and on whether it brings a
 * context; see `coveredBy`.
 */
import { unreachable } from "../../base/assert.ts";
import type { Instant } from "../../base/instant.ts";
import type { Actor } from "../../model/causality/actor.ts";
import { type Context, contains, EMPTY_CONTEXT, joinContexts } from "../../model/causality/context.ts";
import { resetsOfOthers } from "../../model/causality/count.ts";
import { type Dot, type Record, EXPIRING, putDelta, REGISTER } from "../../model/causality/record.ts";
import { expiringPayload, nextTime, registerPayload, remainder, withExpired } from "../../model/causality/register.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { Refusal } from "../../protocol/messages.ts";
import { type Failed, type Outcome, type Receipt, failed } from "../../protocol/outcomes.ts";
import type { BucketMode } from "../../protocol/requests.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { Desk, EncodedRecord, OwnRow } from "./desk.ts";
import { Operation, type Admitted } from "./operation.ts";
import { Spread } from "./spread.ts";

export class PutOperation extends Operation {
  readonly #spread: Spread;
  /** The dot with what it covers, once it is minted. */
  #delta: EncodedRecord | undefined;

  /** `delta`: of a put that began when others owned the key. */
  constructor(desk: Desk, admitted: Admitted, delta?: EncodedRecord) {
    super(desk, admitted);
    this.#spread = new Spread(desk, admitted);
    this.#delta = delta;
  }

  start(now: Instant): void {
    const refusal =
      this.#delta === undefined ? this.#mintAndSpread(now) : this.#spreadOn(now, this.#delta);
    if (refusal !== undefined) {
      this.answerWith(now, refusal);
      return this.close(now);
    }
    const { deadlineAt } = this.admitted;
    const standInAt = now + this.desk.config.standInAfterMs;
    this.desk.deadlines.set(this.deadline, Math.min(standInAt, deadlineAt));
    this.#proceed(now);
  }

  override successor(admitted: Admitted): Operation | undefined {
    const delta = this.#delta;
    return delta === undefined ? undefined : this.goingOn(admitted, delta);
  }

  protected goingOn(admitted: Admitted, delta: EncodedRecord): Operation {
    return new PutOperation(this.desk, admitted, delta);
  }

  override onWritten(now: Instant, owner: number): void {
    this.#spread.onWritten(now, owner);
    this.#proceed(now);
  }

  override onRefused(now: Instant, owner: number, _reason: Refusal): void {
    this.#spread.onRefused(now, owner);
    this.#proceed(now);
  }

  onLost(now: Instant, owner: number): void {
    this.#spread.onLost(now, owner);
    this.#proceed(now);
  }

  override hasStandIn(node: NodeId): boolean {
    return this.#spread.hasStandIn(node);
  }

  override onHinted(now: Instant, node: NodeId): void {
    this.#spread.onHinted(node);
    this.#proceed(now);
  }

  override onStandInLost(now: Instant, node: NodeId): void {
    this.#spread.onStandInLost(now, node);
    this.#proceed(now);
  }

  onDeadline(now: Instant): void {
    const { deadlineAt } = this.admitted;
    if (now < deadlineAt) {
      const againAt = this.isAnswered ? deadlineAt : now + this.desk.config.standInAfterMs;
      this.desk.deadlines.set(this.deadline, Math.min(againAt, deadlineAt));
      if (!this.isAnswered) this.#spread.replaceSilent(now);
      return this.#proceed(now);
    }
    this.expire(now);
  }

  expire(now: Instant): void {
    if (!this.isAnswered) this.#unknown(now, "owners did not confirm in time");
    this.close(now);
  }

  protected override giveUpOnSilent(now: Instant): void {
    this.#spread.giveUpOnSilent(now);
  }

  #mintAndSpread(now: Instant): Outcome | undefined {
    const { desk, admitted } = this;
    const { place, writeNeeded } = admitted;
    const reachable = Spread.reachable(desk, admitted);
    if (reachable < writeNeeded) {
      const numbers = { needed: writeNeeded, got: reachable };
      return failed("QUORUM_NOT_MET", "too few nodes can be reached; nothing was written", numbers);
    }
    const row = desk.replica.load(place.partition, place.key);
    if (row === DAMAGED) {
      return failed("DAMAGED", `the row of this key at ${desk.self} is unreadable`);
    }
    const delta = this.deltaOver(row);
    if ("kind" in delta) return delta;
    for (const { high, low, epoch, n } of delta.dots) {
      desk.effects.note({ kind: "dot-minted", key: place.key, high, low, epoch, n });
    }
    const waiting = { to: desk.self, id: admitted.id };
    const bytes = desk.replica.storeOwn(place, row, delta, waiting);
    this.#delta = { record: delta, bytes };
    this.#spread.start(now, bytes);
    return undefined;
  }

  /** What is written over the own row, with a dot of its own; or the answer, when nothing is. */
  deltaOver(row: OwnRow): Record | Outcome {
    const { request, context } = this.admitted;
    const covered = withExpired(
      coveredBy(request.mode, row.record, context),
      row.record,
      this.wallMs,
    );
    const refusal = this.#tooMuch(row.record, covered);
    if (refusal !== undefined) return refusal;
    const next = this.nextDot(row);
    if ("kind" in next) return next;
    const replaced = row.record.dots.filter((dot) => contains(covered, dot, dot.n));
    // Field by field: to spread them took a tenth of a coordinator's time.
    const { high, low, epoch, n } = next;
    const { kind, payload } = this.#valueAfter(row);
    return putDelta(
      covered,
      { high, low, epoch, n, kind, path: "", payload },
      resetsOfOthers(row.record, replaced, next),
    );
  }

  /**
   * What has expired is in nobody's way any more; what a clock that was ahead for a moment calls
   * expired, may be.
   */
  protected get wallMs(): number {
    return Math.min(this.desk.wall.ms, this.admitted.request.wallMs);
  }

  protected nextDot(row: OwnRow): (Actor & { readonly n: number }) | Failed {
    const { desk, admitted } = this;
    const next = desk.replica.nextDot(admitted.place.key, row, admitted.context);
    const { high, low } = desk.identity;
    if (next !== undefined) return { high, low, epoch: next.epoch, n: next.n };
    const detail = `${desk.self} can hand out no dot: no epoch is leased, or its disk is full`;
    return failed("OVERLOADED", detail, { retryAfterMs: 50 });
  }

  protected answerStored(now: Instant, context: Uint8Array, receipt: Receipt): void {
    this.answerWith(now, { kind: "stored", context, receipt });
  }

  /** The dot is out already: nothing of it may be refused any more. */
  #spreadOn(now: Instant, delta: EncodedRecord): undefined {
    this.#spread.storeOwn(delta);
    this.#spread.start(now, delta.bytes);
  }

  #valueAfter({ record }: OwnRow): Pick<Dot, "kind" | "payload"> {
    const { value, ttlMs, wallMs } = this.admitted.request;
    const time = nextTime(record, wallMs);
    if (ttlMs === 0) return { kind: REGISTER, payload: registerPayload(time, value) };
    return { kind: EXPIRING, payload: expiringPayload(time, wallMs + ttlMs, value) };
  }

  /**
   * The siblings that the put would leave together; replication is never refused, so it is refused
   * here.
   */
  #tooMuch(current: Record, covered: Context): Outcome | undefined {
    const { siblingsMax, recordBytesMax } = this.desk.config;
    const left = remainder(current, covered);
    const count = left.count + 1;
    const bytes = left.bytes + this.admitted.request.value.length;
    if (count <= siblingsMax && bytes <= recordBytesMax) return undefined;
    const [unit, got, needed] =
      count > siblingsMax
        ? (["siblings", count, siblingsMax] as const)
        : (["bytes of siblings", bytes, recordBytesMax] as const);
    return failed(
      "TOO_MANY_SIBLINGS",
      `the put would leave ${got} ${unit}, the limit is ${needed}; ` +
        "read, merge, and put with the context",
      { needed, got, context: this.seal(current.context) },
    );
  }

  #proceed(now: Instant): void {
    const { tally } = this.#spread;
    if (!this.isAnswered) {
      const lost = "too few owners stored it: others were lost meanwhile, or have no room";
      if (tally.isMet) this.#succeed(now);
      else if (tally.isImpossible) this.#unknown(now, lost);
    }
    if (this.isAnswered) this.linger(now, tally.isComplete);
  }

  #succeed(now: Instant): void {
    const { tally } = this.#spread;
    const context = this.seal(this.#delta!.record.context);
    this.answerStored(now, context, this.receipt(tally, tally.yes, 1));
  }

  #unknown(now: Instant, detail: string): void {
    const { needed, got } = this.#spread.tally;
    this.answerWith(now, failed("OUTCOME_UNKNOWN", detail, { needed, got }));
  }
}

/** What a put replaces of `current`, and of what others may hold. */
export function coveredBy(
  mode: BucketMode,
  current: Record,
  context: Context | undefined,
): Context {
  switch (mode) {
    case "overwrite":
      return context ?? current.context;
    case "lww":
      return context === undefined ? current.context : joinContexts(current.context, context);
    case "siblings":
    case "merge":
      return context ?? EMPTY_CONTEXT;
    case "cas":
      return unreachable(mode as never);
  }
}
