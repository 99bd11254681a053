/**
 * Sees to it that records are where they are looked for, while nodes come and go.
 *
 *     once an interval     the closest are looked up, and given the record again
 *     a new neighbour      is given what it is close to, by the closest of those who hold it
 *     before leaving       everything is given to the next ones
 *
 * Whoever is not among the N closest any more gives its copy up, when N that are closer have said
 * that they hold it, and nothing was added to it meanwhile. A republication that did not reach all
 * of the closest is repeated soon.
 */
import { type Timed, Deadline } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { Calls } from "./calls.ts";
import { compareDistance, sharedBits } from "./distance.ts";
import { LookUp } from "./look-up.ts";
import type { Contact, Store } from "./messages.ts";
import type { OverlayId } from "./overlay-id.ts";
import type { HeldRecord, RecordStore } from "./record-store.ts";
import type { Seat } from "./seat.ts";
import { Spread } from "./spread.ts";

/** Looks at the clock of every record so many times an interval. */
const LOOKS = 64;
const REPUBLISHED_AT_A_TIME = 16;
/** A republication that failed is repeated after this part of an interval. */
const REPEAT_PART = 16;
/** To one new neighbour; it gets the rest when they are republished. */
const HANDED_OVER_MAX = 64;

export class Republisher implements Timed {
  readonly #seat: Seat;
  readonly #calls: Calls;
  readonly #records: RecordStore;
  readonly #deadline: Deadline = new Deadline(this);
  #underWay = 0;
  /** More are due than can be under way: the next ones follow at once. */
  #isBehind = false;

  constructor(seat: Seat, calls: Calls, records: RecordStore) {
    this.#seat = seat;
    this.#calls = calls;
    this.#records = records;
  }

  start(now: Instant): void {
    const { deadlines, config } = this.#seat;
    deadlines.set(this.#deadline, now + config.republishIntervalMs / LOOKS);
  }

  onDeadline(now: Instant): void {
    this.start(now);
    this.#isBehind = false;
    for (const [place, held] of this.#records.entries()) {
      if (held.expiresAt <= now) this.#drop(place, "expired");
      else if (held.republishAt > now) continue;
      else if (this.#underWay < REPUBLISHED_AT_A_TIME) this.#republish(now, place, held);
      else this.#isBehind = true;
    }
  }

  /** Somebody new is known: what it is close to should be with it before anybody asks. */
  onMet(now: Instant, contact: Contact): void {
    let count = 0;
    for (const [place, held] of this.#records.entries()) {
      if (count === HANDED_OVER_MAX) break;
      if (held.expiresAt <= now || !this.#isItsTurn(place, contact)) continue;
      this.#give(now, place, held, [contact], () => {});
      count++;
    }
    if (count === 0) return;
    this.#seat.effects.note({ kind: "records-handed-over", to: contact.node, count });
  }

  /** The last thing that this node does: nobody is looked up, and nothing waited for. */
  leave(now: Instant): void {
    const { table, config, deadlines } = this.#seat;
    deadlines.cancel(this.#deadline);
    this.#isBehind = false;
    for (const [place, held] of this.#records.entries()) {
      this.#give(now, place, held, table.closest(place, config.ownersCount), () => {});
    }
  }

  /** True when the newcomer belongs to the closest, and of those before it this one is closest. */
  #isItsTurn(place: OverlayId, { id }: Contact): boolean {
    const { table, config, self } = this.#seat;
    // Far fewer bits in common than this node has: not worth a look into the table.
    if (sharedBits(place, id) + config.ownersCount < sharedBits(place, self.id)) return false;
    const closest = table.closest(place, config.ownersCount);
    if (!closest.some((contact) => contact.id === id)) return false;
    const first = closest.find((contact) => contact.id !== id);
    return first === undefined || compareDistance(place, self.id, first.id) < 0;
  }

  #republish(now: Instant, place: OverlayId, held: HeldRecord): void {
    const { ownersCount, republishIntervalMs } = this.#seat.config;
    held.republishAt = now + republishIntervalMs / REPEAT_PART;
    this.#underWay++;
    const question = { kind: "find-node", target: place } as const;
    const order = { question, wanted: ownersCount, paths: 1 };
    const lookUp = new LookUp(this.#seat, this.#calls, order, (at, { answered }) => {
      const closest = answered.slice(0, ownersCount).map(({ contact }) => contact);
      this.#giveAgain(at, place, closest);
    });
    lookUp.start(now);
  }

  #giveAgain(now: Instant, place: OverlayId, closest: readonly Contact[]): void {
    const { ownersCount, republishIntervalMs } = this.#seat.config;
    const { id } = this.#seat.self;
    const held = this.#records.get(now, place);
    if (held === undefined || closest.length === 0) return this.#onEnd(now);
    const isCloser = ({ id: other }: Contact): boolean => compareDistance(place, other, id) < 0;
    const isOwner = closest.length < ownersCount || !closest.every(isCloser);
    const targets = isOwner ? closest.slice(0, ownersCount - 1) : closest;
    this.#give(now, place, held, targets, (at, spread) => {
      if (spread.open > 0) return;
      this.#onEnd(at);
      this.#seat.effects.note({ kind: "record-republished", place, held: spread.held });
      if (spread.held + spread.refused < targets.length) return;
      const isSame = this.#records.get(at, place)?.record === held.record;
      if (!isOwner && isSame && spread.refused === 0) return this.#drop(place, "handed-on");
      held.republishAt = Math.max(held.republishAt, at + republishIntervalMs * 0.75);
    });
  }

  #onEnd(now: Instant): void {
    this.#underWay--;
    if (!this.#isBehind || this.#underWay > REPUBLISHED_AT_A_TIME / 2) return;
    this.#seat.deadlines.set(this.#deadline, now);
  }

  #give(
    now: Instant,
    place: OverlayId,
    { bytes, expiresAt }: HeldRecord,
    targets: readonly Contact[],
    onWord: (now: Instant, spread: Spread) => void,
  ): void {
    const remainingMs = Math.ceil(expiresAt - now);
    const store: Store = { kind: "store", place, remainingMs, record: bytes };
    new Spread(this.#calls, store, onWord).start(now, targets);
  }

  #drop(place: OverlayId, reason: "handed-on" | "expired"): void {
    this.#records.remove(place);
    this.#seat.effects.note({ kind: "record-dropped", place, reason });
  }
}
