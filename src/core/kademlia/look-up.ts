/**
 * Finds the nodes closest to a target, from a few contacts to begin with.
 *
 *     ask the closest that are known, alpha at a time ◀─────────────┐
 *     each names k that it knows nearer ── the closest of all change┘
 *     until the closest have all answered
 *
 * It ends, whatever it is told: it asks so many times at most, and no longer than its deadline. Of
 * one answer no more than k contacts are taken, and none is believed: only who answers itself is in
 * the result.
 *
 * With several disjoint paths the first contacts are dealt out, and no node is asked by two of
 * them: a liar can lead astray the one path that meets it (S/Kademlia, Baumgart and Mies 2007). The
 * result is the closest that any of them found.
 */
import { type Timed, Deadline } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { Asker, Calls } from "./calls.ts";
import { compareDistance } from "./distance.ts";
import type { Contact, FindNode, FindValue, Reply } from "./messages.ts";
import type { OverlayId } from "./overlay-id.ts";
import type { Destination, Seat } from "./seat.ts";
import { type Candidate, Shortlist } from "./shortlist.ts";

export interface LookUpOrder {
  readonly question: FindNode | FindValue;
  /** How many of the closest must have answered. */
  readonly wanted: number;
  readonly paths: number;
}

export interface LookUpResult {
  /** Everybody who answered, closest first: the first `wanted` are the closest there are. */
  readonly answered: readonly Candidate[];
  readonly hops: number;
  readonly asked: number;
}

/** Candidates of one path, in buckets. */
const SHORTLIST_BUCKETS = 5;

export class LookUp implements Asker, Timed {
  readonly #seat: Seat;
  readonly #calls: Calls;
  readonly #order: LookUpOrder;
  readonly #target: OverlayId;
  readonly #onDone: (now: Instant, result: LookUpResult) => void;
  readonly #deadline: Deadline = new Deadline(this);
  readonly #paths: Path[] = [];
  #asks = 0;
  /** By which path. */
  readonly #asked: Map<OverlayId, Path> = new Map();
  #startedAt: Instant = 0;
  #silent = 0;
  #isDone = false;

  constructor(
    seat: Seat,
    calls: Calls,
    order: LookUpOrder,
    onDone: (now: Instant, result: LookUpResult) => void,
  ) {
    this.#seat = seat;
    this.#calls = calls;
    this.#order = order;
    this.#target = order.question.target;
    this.#onDone = onDone;
  }

  start(now: Instant): void {
    const { config, table, deadlines } = this.#seat;
    const { paths } = this.#order;
    const lengthMax = config.bucketSize * SHORTLIST_BUCKETS;
    for (let i = 0; i < paths; i++) this.#paths.push(new Path(this.#target, lengthMax));
    const first = table.closest(this.#target, config.bucketSize * paths);
    for (const [i, contact] of first.entries()) this.#paths[i % paths]!.shortlist.add(contact, 1);
    this.#startedAt = now;
    deadlines.set(this.#deadline, now + config.lookUpTimeoutMs);
    this.#goOn(now);
  }

  onReply(now: Instant, from: Contact, reply: Reply): void {
    if (this.#isDone) return;
    const path = this.#asked.get(from.id)!;
    path.underWay--;
    const candidate = path.shortlist.get(from.id);
    if (candidate !== undefined) {
      candidate.state = "answered";
      candidate.reply = kept(reply);
    }
    if (reply.kind === "nodes" || reply.kind === "value") {
      this.#hear(path, reply.contacts, (candidate?.hops ?? 1) + 1);
    }
    this.#goOn(now);
  }

  onSilence(now: Instant, asked: Destination): void {
    if (this.#isDone || asked.node === undefined) return;
    const { id } = asked;
    const path = this.#asked.get(id)!;
    path.underWay--;
    this.#silent++;
    const candidate = path.shortlist.get(id);
    if (candidate !== undefined) {
      // Dead, or a message was lost: one of the closest that is left out is an owner left out.
      candidate.state = candidate.isDoubted ? "silent" : "fresh";
      candidate.isDoubted = true;
    }
    this.#goOn(now);
  }

  /** Out of time: what was found is what there is. */
  onDeadline(now: Instant): void {
    this.#finish(now);
  }

  #hear(path: Path, contacts: readonly Contact[], hops: number): void {
    const { config, self } = this.#seat;
    const count = Math.min(contacts.length, config.bucketSize);
    for (let i = 0; i < count; i++) {
      const contact = contacts[i]!;
      const isUseful = contact.id !== self.id && contact.address !== "";
      if (isUseful && !this.#asked.has(contact.id)) path.shortlist.add(contact, hops);
    }
  }

  #goOn(now: Instant): void {
    const { parallelAsks, lookUpAsksMax } = this.#seat.config;
    const { wanted, paths } = this.#order;
    const widthMax = Math.max(1, Math.floor(parallelAsks / paths));
    let underWay = 0;
    let isSettled = true;
    for (const path of this.#paths) {
      while (path.underWay < widthMax && this.#asks < lookUpAsksMax) {
        const next = path.shortlist.next(wanted);
        if (next === undefined) break;
        this.#ask(now, path, next);
      }
      underWay += path.underWay;
      isSettled &&= path.shortlist.isSettled(wanted);
    }
    if (isSettled || underWay === 0) this.#finish(now);
  }

  #ask(now: Instant, path: Path, candidate: Candidate): void {
    const { contact } = candidate;
    if (!candidate.isDoubted && this.#asked.has(contact.id)) {
      // Another path was faster: here it is as if it were silent.
      candidate.state = "silent";
      return;
    }
    candidate.state = "asked";
    path.underWay++;
    this.#asks++;
    this.#asked.set(contact.id, path);
    this.#calls.ask(now, contact, this.#order.question, this, candidate.isDoubted);
  }

  #finish(now: Instant): void {
    this.#isDone = true;
    const { deadlines, effects } = this.#seat;
    deadlines.cancel(this.#deadline);
    const target = this.#target;
    const answered = this.#paths.flatMap(({ shortlist }) => shortlist.answered());
    answered.sort((left, right) => compareDistance(target, left.contact.id, right.contact.id));
    const hops = answered[0]?.hops ?? 0;
    const asked = this.#asks;
    const elapsedMs = now - this.#startedAt;
    const silent = this.#silent;
    effects.note({ kind: "look-up-finished", target, hops, asked, silent, elapsedMs });
    this.#onDone(now, { answered, hops, asked });
  }
}

class Path {
  readonly shortlist: Shortlist;
  underWay = 0;

  constructor(target: OverlayId, lengthMax: number) {
    this.shortlist = new Shortlist(target, lengthMax);
  }
}

/** What came in a frame is a view of it, and gone with the next one. */
function kept(reply: Reply): Reply {
  if (reply.kind !== "value" || reply.record.length === 0) return reply;
  return { ...reply, record: reply.record.slice() };
}
