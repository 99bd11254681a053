/**
 * Who gets to know whom: every answer, every silence and every stranger's question ends here.
 *
 *     answer of anybody       known, or in waiting when the bucket is full of the living
 *     question of a stranger  pinged, if there is room: a name in a message is only a claim.
 *                             Else it waits, and who was heard least is pinged
 *     silence                 pinged again; silent again: its place is free, who waits is pinged
 *     nothing to do           the contact left alone for longest is pinged
 *
 * Names that others mention are never contacts. They are asked by look-ups, and who answers is.
 */
import { type Timed, Deadline } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import { type Acquaintance, isSilent } from "./bucket.ts";
import { type Asker, Calls } from "./calls.ts";
import { type Contact, FAREWELL, PING } from "./messages.ts";
import type { OverlayId } from "./overlay-id.ts";
import type { Destination, Seat } from "./seat.ts";

/** Strangers and doubtful contacts pinged at a time. */
const PINGS_MAX = 32;
/** Who left so many questions in a row unanswered is forgotten, when others do answer. */
const FAILURES_MAX = 5;
/** A stranger who finds no room is reason to doubt who was left alone for so many intervals. */
const DOUBTED_INTERVALS = 30;

export class ContactKeeper implements Asker, Timed {
  /** Told of everybody who is new. */
  onMet: (now: Instant, contact: Contact) => void = () => {};
  readonly calls: Calls;
  readonly #seat: Seat;
  readonly #deadline: Deadline = new Deadline(this);
  readonly #pinged: Set<OverlayId> = new Set();
  #answeredAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(seat: Seat) {
    this.#seat = seat;
    this.calls = new Calls(seat, this);
  }

  start(now: Instant): void {
    const { config, random, deadlines } = this.#seat;
    deadlines.set(this.#deadline, now + random.fraction() * config.pingIntervalMs);
  }

  /** Tells its neighbours, who would go on naming it. */
  leave(): void {
    const { deadlines, table, config, self, effects } = this.#seat;
    deadlines.cancel(this.#deadline);
    for (const neighbour of table.closest(self.id, config.bucketSize)) {
      effects.send(neighbour, { id: 0, speaker: self, body: FAREWELL });
    }
  }

  onFarewell(id: OverlayId): void {
    this.#seat.table.bucketOf(id).remove(id);
  }

  onReply(now: Instant, from: Contact): void {
    const { table, effects, self } = this.#seat;
    this.#answeredAt = now;
    this.#pinged.delete(from.id);
    if (from.address === "" || from.id === self.id || !table.admit(now, from)) return;
    effects.note({ kind: "contact-met", node: from.node });
    this.onMet(now, from);
  }

  /** Somebody asks this node something. */
  onQuestion(now: Instant, from: Contact): void {
    if (from.address === "") return;
    const bucket = this.#seat.table.bucketOf(from.id);
    const known = bucket.get(from.id);
    if (known === undefined) {
      if (bucket.hasRoomFor(from)) return this.#ping(now, from);
      bucket.wait(from);
      this.#pingLongest(now, bucket.held, DOUBTED_INTERVALS);
    } else if (known.contact.address !== from.address || known.failures > 0) {
      this.#ping(now, from);
    } else {
      known.heardAt = now;
      known.triedAt = now;
    }
  }

  onSilence(now: Instant, asked: Destination): void {
    if (asked.node === undefined) return;
    const { table, effects } = this.#seat;
    const { id } = asked;
    this.#pinged.delete(id);
    const known = table.get(id);
    if (known === undefined) return;
    const wasSilent = isSilent(known);
    known.failures++;
    if (!isSilent(known)) return this.#ping(now, known.contact, true);
    if (wasSilent) return this.#forget(known);
    effects.note({ kind: "contact-silent", node: asked.node });
    const next = table.bucketOf(id).takeWaiting();
    if (next !== undefined) this.#ping(now, next);
  }

  onDeadline(now: Instant): void {
    const { config, deadlines, table } = this.#seat;
    deadlines.set(this.#deadline, now + config.pingIntervalMs);
    this.#pingLongest(now, table.acquaintances(), 1);
  }

  /** Whoever was left alone for longest, if that was so many intervals. */
  #pingLongest(now: Instant, among: Iterable<Acquaintance>, intervals: number): void {
    let longest: Acquaintance | undefined;
    for (const acquaintance of among) {
      if (longest === undefined || acquaintance.triedAt < longest.triedAt) longest = acquaintance;
    }
    if (longest === undefined) return;
    if (now - longest.triedAt < intervals * this.#seat.config.pingIntervalMs) return;
    longest.triedAt = now;
    this.#ping(now, longest.contact);
  }

  #ping(now: Instant, contact: Contact, isSecond = false): void {
    if (this.#pinged.size >= PINGS_MAX || this.#pinged.has(contact.id)) return;
    this.#pinged.add(contact.id);
    this.calls.ask(now, contact, PING, NOBODY, isSecond);
  }

  /** If nobody else answers either, it is this node that is cut off. */
  #forget({ contact, failures, heardAt }: Acquaintance): void {
    if (failures < FAILURES_MAX || this.#answeredAt <= heardAt) return;
    this.#seat.table.bucketOf(contact.id).remove(contact.id);
  }
}

/** The keeper hears of every end anyway. */
const NOBODY: Asker = { onReply: () => {}, onSilence: () => {} };
