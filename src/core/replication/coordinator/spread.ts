/**
 * The writing part of an operation: send a delta to the other owners, count who holds it durably.
 *
 * Every owner is sent the write, whatever W is; W only says when the client is answered. The
 * operation stores the own row itself; it is counted when it is durable, like everybody else's.
 *
 * For an owner that is out, another node is asked to keep the write until it is back. Out is who
 * has no connection, or loses it, or refuses; one that is only slow is not, unless the write would
 * fail without it. Where nobody can stand in, this node keeps the write itself, which counts for
 * nothing here.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { hint, write } from "../../protocol/messages.ts";
import type { Desk, EncodedRecord } from "./desk.ts";
import { type Admitted, remainingMs, writeTally } from "./operation.ts";
import { bitCount, type Tally } from "./quorum.ts";
import { Substitutes } from "./substitutes.ts";

export class Spread {
  readonly tally: Tally;
  readonly #desk: Desk;
  readonly #admitted: Admitted;
  /** Made when the first is needed. */
  #substitutes: Substitutes | undefined = undefined;
  /** Owners that were sent the write, as bits. */
  #sent = 0;
  /** Owners for which this node keeps it itself, as bits. */
  #keptHere = 0;
  #delta: Uint8Array = EMPTY_BYTES;

  constructor(desk: Desk, admitted: Admitted) {
    this.#desk = desk;
    this.#admitted = admitted;
    this.tally = writeTally(admitted);
  }

  /**
   * Nodes that could take the write now. Fewer than needed: refuse before anything is stored
   * anywhere. On the move: of the set that lacks most.
   */
  static reachable(desk: Desk, admitted: Admitted): number {
    const { holders, sides, writeNeeded, writeProper } = admitted;
    let linked = 0;
    for (let owner = 0; owner < holders.length; owner++) {
      const node = holders[owner]!;
      if (node === desk.self || desk.liveness.isLinked(node)) linked |= 1 << owner;
    }
    const whole = { mask: (1 << holders.length) - 1, needed: writeNeeded, proper: writeProper };
    let least = Number.POSITIVE_INFINITY;
    for (const { mask, needed, proper } of sides ?? [whole]) {
      let count = bitCount(linked & mask);
      if (count < needed && count >= proper) {
        const missing = bitCount(mask) - count;
        count += Math.min(missing, Substitutes.available(desk, admitted));
      }
      least = Math.min(least, writeNeeded + count - needed);
    }
    return least;
  }

  start(now: Instant, delta: Uint8Array): void {
    const { id, epoch, era, place, holders } = this.#admitted;
    const { self, effects, liveness } = this.#desk;
    this.#delta = delta;
    const message = write(id, epoch, era, remainingMs(this.#admitted, now), place.key, delta);
    for (let owner = 0; owner < holders.length; owner++) {
      const target = holders[owner]!;
      if (target === self) continue;
      if (liveness.isLinked(target)) {
        this.#sent |= 1 << owner;
        liveness.onAsked(target);
        effects.send(target, message);
      } else {
        this.#reject(now, owner);
      }
    }
  }

  /**
   * Joins what others are sent into the own row, where this node is to hold it. Not `storeOwn` of
   * the replica: no dot is minted here, and a context may know more of this node's dots than its
   * row does.
   */
  storeOwn(delta: EncodedRecord): void {
    const { replica, self } = this.#desk;
    const { place, id, holders } = this.#admitted;
    const owner = holders.indexOf(self);
    if (owner < 0) return;
    const refusal = replica.apply(place, delta, { to: self, id });
    if (refusal !== undefined) this.tally.reject(owner);
  }

  giveUpOnSilent(now: Instant): void {
    if (this.tally.isComplete) return;
    const { holders, startedAt, deadlineAt } = this.#admitted;
    // What ends early, to make way for others, says nothing of who was asked just now.
    const isOver = now >= deadlineAt;
    for (let owner = 0; owner < holders.length; owner++) {
      if (isOver && this.tally.isAwaited(owner)) this.#substitutes?.onSilent(owner);
      if ((this.#sent & (1 << owner)) === 0 || !this.tally.isSilent(owner)) continue;
      this.#desk.liveness.onGivenUp(holders[owner]!, now - startedAt);
    }
  }

  /**
   * Owners are silent for so long that the write may fail: others stand in for them. One that is
   * asked to and is silent itself makes way for the next, if there is one: a node that hears and is
   * not heard would hold up every write that it is the first to stand in for.
   */
  replaceSilent(now: Instant): void {
    for (let owner = 0; owner < this.#admitted.holders.length; owner++) {
      const isReplaced = this.#substitutes?.has(owner) === true;
      const mayBeReplaced = isReplaced
        ? this.tally.isAwaited(owner) && this.#substitutes!.hasMore
        : this.tally.isSilent(owner);
      if (!mayBeReplaced) continue;
      if (isReplaced) this.#substitutes!.onSilent(owner);
      this.#replace(now, owner);
    }
  }

  onWritten(now: Instant, owner: number): void {
    this.#onReply(now, owner);
    this.tally.accept(owner);
  }

  onRefused(now: Instant, owner: number): void {
    this.#onReply(now, owner);
    this.onLost(now, owner);
  }

  onLost(now: Instant, owner: number): void {
    const bit = 1 << owner;
    if (((this.tally.yes | this.tally.no) & bit) === 0) this.#reject(now, owner);
  }

  hasStandIn(node: NodeId): boolean {
    return this.#substitutes?.isAwaited(node) === true;
  }

  onHinted(node: NodeId): void {
    this.tally.standIn(this.#substitutes!.onKept(node));
  }

  onStandInLost(now: Instant, node: NodeId): void {
    const owner = this.#substitutes!.onLost(node);
    if ((this.tally.stoodIn & (1 << owner)) !== 0) return;
    this.tally.forsake(owner);
    this.#replace(now, owner);
    if (this.#substitutes!.isAnyAwaited(owner)) this.tally.expect(owner);
  }

  #reject(now: Instant, owner: number): void {
    this.tally.reject(owner);
    if (this.#substitutes?.has(owner) !== true) this.#replace(now, owner);
  }

  #replace(now: Instant, owner: number): void {
    const { id, epoch, era, place, holders } = this.#admitted;
    const { effects, hints, self } = this.#desk;
    const target = holders[owner]!;
    this.#substitutes ??= new Substitutes(this.#desk, this.#admitted);
    const node = this.#substitutes.next(owner);
    if (node !== undefined) {
      this.tally.expect(owner);
      const left = remainingMs(this.#admitted, now);
      effects.send(node, hint(id, epoch, era, left, target, place.key, this.#delta));
    } else if (target !== self && (this.#keptHere & (1 << owner)) === 0) {
      this.#keptHere |= 1 << owner;
      hints.keepOwn(now, place.key, target, this.#delta);
    }
  }

  #onReply(now: Instant, owner: number): void {
    const { holders, startedAt } = this.#admitted;
    const peer = holders[owner]!;
    if (peer === this.#desk.self || !this.tally.isSilent(owner)) return;
    const elapsedMs = now - startedAt;
    this.#desk.liveness.onAnswered(peer, elapsedMs);
    this.#desk.effects.note({ kind: "owner-answered", peer, part: "write", elapsedMs });
  }
}
