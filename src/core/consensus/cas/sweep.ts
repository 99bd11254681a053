/**
 * Goes through all registers of partitions: who owns them tells their keys, page by page, and each
 * key is visited.
 *
 *     asking ──enough have told all──▶ visiting, 16 at a time ──none is left──▶ finished
 *        └─ who is silent, or does not count yet, is asked again
 *
 * A few partitions at a time. One that has to wait for somebody lets the others pass.
 */
import { Deadline, type DeadlineWheel, type Timed } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { type Ballot, higherBallot, NO_BALLOT } from "../../protocol/ballot.ts";
import type { CasMessage, RegistersTold } from "./messages.ts";

export interface SweepSetup {
  readonly deadlines: DeadlineWheel;
  readonly layout: () => Layout;
  readonly isUp: (peer: NodeId) => boolean;
  readonly send: (to: NodeId, message: CasMessage) => void;
  /** Numbers that no earlier life of this node has used. */
  readonly nextId: () => number;
}

/** A partition to go through, dropped when it comes to another epoch. */
export interface Tour {
  readonly partition: number;
  /** Who is asked for the keys. */
  readonly owners: readonly NodeId[];
  /** So many have told all that no register can be missing. */
  readonly isEnough: (told: ReadonlyMap<NodeId, RegistersTold>) => boolean;
  /** `done` says whether it was of use; otherwise it is visited again, in a while. */
  readonly visit: (now: Instant, key: Key, done: (now: Instant, isDone: boolean) => void) => void;
  /**
   * All were visited, and this is the highest floor that was told. False to be asked again, in a
   * while.
   */
  readonly finish: (now: Instant, floor: Ballot) => boolean;
}

/** The list that an owner is asked for, and its next page; none when it has told all. */
interface Asked {
  readonly id: number;
  readonly page: number | undefined;
  /** How often the page was asked for. */
  tries: number;
}

interface Walk {
  readonly tour: Tour;
  readonly epoch: number;
  readonly asked: Map<NodeId, Asked>;
  readonly told: Map<NodeId, RegistersTold>;
  readonly keys: Set<Key>;
  /** What was visited in vain, until it is tried again. */
  readonly failed: Set<Key>;
  visiting: number;
}

const WALKS_AT_ONCE = 8;
const VISITS_AT_ONCE = 16;
const REPEAT_MS = 250;
/** Who has not answered so often has forgotten the list. */
const TRIES_MAX = 4;

export class Sweep implements Timed {
  readonly #setup: SweepSetup;
  readonly #deadline: Deadline = new Deadline(this);
  /** The first ones are under way. */
  #walks: Walk[] = [];

  constructor(setup: SweepSetup) {
    this.#setup = setup;
  }

  begin(now: Instant, tour: Tour): void {
    const { partition, owners } = tour;
    const epoch = this.#setup.layout().epochOf(partition);
    const sets = { keys: new Set<Key>(), failed: new Set<Key>() };
    const walk = { tour, epoch, asked: new Map(), told: new Map(), ...sets, visiting: 0 };
    for (const owner of owners) this.#askAnew(walk, owner);
    this.#walks.push(walk);
    if (this.#walks.length > WALKS_AT_ONCE) return;
    this.#go(now, walk);
    if (this.#walks.length === 1) this.#setup.deadlines.set(this.#deadline, now + REPEAT_MS);
  }

  /** A partition that has gone on is another one for whoever wanted this. */
  onLayout(): void {
    const { layout } = this.#setup;
    this.#walks = this.#walks.filter(({ tour, epoch }) => {
      return layout().epochOf(tour.partition) === epoch;
    });
  }

  /** It may come back without knowing how far it was. */
  onPeerLost(peer: NodeId): void {
    for (const walk of this.#walks) {
      // What it had lost may be found when it comes back.
      const isLost = walk.told.get(peer)?.isWhole === false;
      if (isLost) walk.told.delete(peer);
      if (isLost || walk.asked.get(peer)?.page !== undefined) this.#askAnew(walk, peer);
    }
  }

  onDeadline(now: Instant): void {
    const active = this.#walks.slice(0, WALKS_AT_ONCE);
    for (const walk of active) {
      for (const key of walk.failed) walk.keys.add(key);
      walk.failed.clear();
      const isEnough = walk.tour.isEnough(walk.told);
      // Who has lost its votes, or does not know yet whether it has, is asked again.
      for (const [owner, { isWhole }] of walk.told) {
        if (!isWhole && !isEnough) this.#askAnew(walk, owner);
      }
      this.#go(now, walk);
    }
    // Whoever has to wait goes behind those who have not had their turn.
    const isWaiting = (walk: Walk): boolean => active.includes(walk) && walk.visiting === 0;
    this.#walks = [
      ...this.#walks.filter((walk) => !isWaiting(walk)),
      ...this.#walks.filter((walk) => isWaiting(walk)),
    ];
    if (this.#walks.length > 0) this.#setup.deadlines.set(this.#deadline, now + REPEAT_MS);
  }

  onTold(now: Instant, from: NodeId, told: RegistersTold): void {
    const { id, page, isLast, keys } = told;
    const walk = this.#walks.find(({ asked }) => asked.get(from)?.id === id);
    if (walk === undefined || walk.asked.get(from)!.page !== page) return;
    for (const key of keys) walk.keys.add(key);
    walk.asked.set(from, { id, page: isLast ? undefined : page + 1, tries: 0 });
    if (isLast) walk.told.set(from, told);
    else this.#askPage(walk, from);
    this.#visit(now, walk);
  }

  #go(now: Instant, walk: Walk): void {
    for (const owner of walk.asked.keys()) {
      if (this.#setup.isUp(owner)) this.#askPage(walk, owner);
    }
    this.#visit(now, walk);
  }

  #askAnew({ asked }: Walk, owner: NodeId): void {
    asked.set(owner, { id: this.#setup.nextId(), page: 0, tries: 0 });
  }

  #askPage(walk: Walk, owner: NodeId): void {
    const { tour, epoch, asked } = walk;
    if (asked.get(owner)!.page === undefined) return;
    if (asked.get(owner)!.tries++ >= TRIES_MAX) this.#askAnew(walk, owner);
    const { id, page } = asked.get(owner)!;
    const { partition } = tour;
    this.#setup.send(owner, { kind: "registers-ask", id, partition, epoch, page: page! });
  }

  #visit(now: Instant, walk: Walk): void {
    const { tour, told, keys, failed } = walk;
    if (!this.#walks.includes(walk) || !tour.isEnough(told)) return;
    for (const key of keys) {
      if (walk.visiting >= VISITS_AT_ONCE) return;
      keys.delete(key);
      walk.visiting++;
      tour.visit(now, key, (at, isDone) => {
        walk.visiting--;
        if (!isDone) failed.add(key);
        else this.#visit(at, walk);
      });
    }
    if (walk.visiting + keys.size + failed.size > 0 || !this.#walks.includes(walk)) return;
    const floors = [...told.values()].map(({ floor }) => floor);
    if (!tour.finish(now, floors.reduce(higherBallot, NO_BALLOT))) return;
    this.#walks = this.#walks.filter((each) => each !== walk);
    const next = this.#walks[WALKS_AT_ONCE - 1];
    if (next !== undefined) this.#go(now, next);
  }
}
