/**
 * Holds a leader's rounds until all work that was in flight when they arrived has ended. All rounds
 * share the same polls and epoch changes, so a backlog of any size costs two GC epochs.
 *
 *     add ─▶ the next poll: the highest epoch is m ─▶ a later poll: all are in m + 2 ─▶ released
 *
 * In a poll, every member reports its durable GC epoch. Only a poll that starts after a round was
 * added bounds the epoch of earlier work, so a round never uses a poll that is already running.
 *
 * While rounds wait, the leader starts the next epoch as soon as all members have spent the minimum
 * duration in the current one. Leaders need no coordination, since all of them start the same one.
 */
import { assert } from "../../base/assert.ts";
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { GcEpochs } from "./gc-epochs.ts";
import type { GcEpochResponse, GcMessage } from "./messages.ts";

export interface GcEpochBarrierDeps {
  readonly gcEpochs: GcEpochs;
  readonly resendMs: number;
  readonly nextId: () => number;
  readonly members: () => readonly NodeId[];
  readonly advanceGcEpoch: (now: Instant, gcEpoch: number) => void;
  readonly send: (to: NodeId, message: GcMessage) => void;
}

interface Poll<Item> {
  readonly id: number;
  readonly startedAt: Instant;
  /** The items that were added before this poll started, and after the previous one. */
  readonly items: Item[];
  readonly waiting: Set<NodeId>;
  lowest: number;
  highest: number;
  remainingMs: number;
}

const NEVER = Number.POSITIVE_INFINITY;

export class GcEpochBarrier<Item> {
  readonly #deps: GcEpochBarrierDeps;
  #unpolled: Item[] = [];
  /** Items by the GC epoch that all members must reach. */
  readonly #held: Map<number, Item[]> = new Map();
  #poll: Poll<Item> | undefined = undefined;
  /** When to start the next poll, or to resend the running one. */
  #sendAt: Instant = NEVER;

  constructor(deps: GcEpochBarrierDeps) {
    this.#deps = deps;
  }

  get nextDeadline(): Instant {
    return this.#sendAt;
  }

  /** Returns the members that have not responded to a poll that started before `since`. */
  unresponsive(since: Instant): readonly NodeId[] {
    return this.#poll !== undefined && this.#poll.startedAt <= since ? [...this.#poll.waiting] : [];
  }

  /** Returns the GC epoch in which work from up to `highest` is rejected. */
  releaseEpoch(highest: number): number {
    return highest + 2;
  }

  add(now: Instant, item: Item): void {
    this.#unpolled.push(item);
    if (this.#poll === undefined) this.#sendAt = now;
  }

  clear(): void {
    this.#unpolled = [];
    this.#held.clear();
    this.#poll = undefined;
    this.#sendAt = NEVER;
  }

  advance(now: Instant): void {
    if (now < this.#sendAt) return;
    const { gcEpochs, resendMs, nextId, members, send } = this.#deps;
    const { id, waiting } = (this.#poll ??= {
      id: nextId(),
      startedAt: now,
      items: this.#unpolled.splice(0),
      waiting: new Set(members()),
      lowest: NEVER,
      highest: 0,
      remainingMs: 0,
    });
    this.#sendAt = now + resendMs;
    for (const to of waiting) send(to, { kind: "gc-epoch-request", id, gcEpoch: gcEpochs.current });
  }

  /** Returns the items that are now released. */
  onResponse(now: Instant, from: NodeId, response: GcEpochResponse): readonly Item[] {
    const poll = this.#poll;
    // Rule G7: A response to an earlier poll may be from before the watch of a round.
    if (poll?.id !== response.id || !poll.waiting.delete(from)) return [];
    const { current } = this.#deps.gcEpochs;
    assert(response.gcEpoch <= current, "GC epoch {} was not adopted", response.gcEpoch);
    poll.lowest = Math.min(poll.lowest, response.gcEpoch);
    poll.highest = Math.max(poll.highest, response.gcEpoch);
    poll.remainingMs = Math.max(poll.remainingMs, response.remainingMs);
    if (poll.waiting.size > 0) return [];
    this.#poll = undefined;
    const released = this.#release(poll);
    this.#sendAt = this.#held.size === 0 ? NEVER : this.#advanceIfDue(now, poll);
    if (this.#unpolled.length > 0) this.#sendAt = now;
    return released;
  }

  #release({ items, lowest, highest }: Poll<Item>): readonly Item[] {
    if (items.length > 0) {
      const gcEpoch = this.releaseEpoch(highest);
      const held = this.#held.get(gcEpoch) ?? [];
      for (const item of items) held.push(item);
      this.#held.set(gcEpoch, held);
    }
    let released: readonly Item[] = [];
    for (const [gcEpoch, held] of this.#held) {
      // Rule G8: A member in an earlier epoch still accepts messages from before the watch.
      if (gcEpoch > lowest) continue;
      released = released.concat(held);
      this.#held.delete(gcEpoch);
    }
    return released;
  }

  /** Returns the time of the next poll, which also updates the members that are behind. */
  #advanceIfDue(now: Instant, { lowest, remainingMs }: Poll<Item>): Instant {
    const { gcEpochs, advanceGcEpoch } = this.#deps;
    if (lowest < gcEpochs.current) return now;
    if (remainingMs === 0) advanceGcEpoch(now, lowest + 1);
    return now + remainingMs;
  }
}
