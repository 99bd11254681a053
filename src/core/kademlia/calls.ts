/**
 * Questions that wait for an answer. Each gets exactly one end: the answer, or silence after so
 * long, or at once when nobody can be reached there.
 *
 * An answer counts when it names the question's number and comes from the node that was asked. Of
 * whoever was asked by its address alone, a seed, the answer is the first that is known of it: only
 * then, and by its own name, it can become a contact.
 */
import { type Timed, Deadline } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import { Numbered } from "../base/numbered.ts";
import type { Contact, KademliaMessage, Question, Reply } from "./messages.ts";
import { Patience } from "./patience.ts";
import type { Destination, Seat } from "./seat.ts";

export interface Asker {
  onReply(now: Instant, from: Contact, reply: Reply): void;
  onSilence(now: Instant, asked: Destination): void;
}

/** Numbers fit into the four bytes that they have in a message. */
const NUMBERS_END = 0xffff_ffff;

export class Calls {
  readonly #seat: Seat;
  /** Hears of every end before the one who asked does. */
  readonly #witness: Asker;
  readonly #open: Numbered<Call>;
  readonly #patience: Patience;

  constructor(seat: Seat, witness: Asker) {
    this.#seat = seat;
    this.#witness = witness;
    this.#patience = new Patience(seat.config.answerTimeoutMs);
    // An answer to a question of an earlier boot names a number that means nothing now.
    this.#open = new Numbered(seat.random.integer(NUMBERS_END - 1), NUMBERS_END);
  }

  get size(): number {
    return this.#open.size;
  }

  /** The second time more patiently: silence then has consequences. */
  ask(now: Instant, to: Destination, question: Question, asker: Asker, isSecond = false): void {
    const { deadlines, effects, self } = this.#seat;
    const { waitMs, longerMs } = this.#patience;
    const id = this.#open.next();
    const call = new Call(this, id, to, asker, now);
    this.#open.set(id, call);
    deadlines.set(call.deadline, now + (isSecond ? longerMs : waitMs));
    effects.send(to, { id, speaker: self, body: question });
  }

  onReply(now: Instant, { id, speaker }: KademliaMessage, reply: Reply): void {
    const call = this.#open.get(id);
    if (call === undefined) return;
    if (call.to.node !== undefined && call.to.node !== speaker.node) return;
    this.#open.take(id);
    this.#seat.deadlines.cancel(call.deadline);
    this.#patience.onAnswer(now - call.askedAt);
    this.#witness.onReply(now, speaker, reply);
    call.asker.onReply(now, speaker, reply);
  }

  /** Of whoever was asked at this address, the silence begins now. */
  onUnreached(now: Instant, address: string): void {
    for (const id of this.#open.numbers()) {
      const call = this.#open.get(id);
      if (call?.to.address !== address) continue;
      this.#seat.deadlines.cancel(call.deadline);
      this.#end(now, call);
    }
  }

  onSilence(now: Instant, call: Call): void {
    this.#patience.onSilence();
    this.#end(now, call);
  }

  #end(now: Instant, call: Call): void {
    this.#open.take(call.id);
    this.#witness.onSilence(now, call.to);
    call.asker.onSilence(now, call.to);
  }
}

class Call implements Timed {
  readonly id: number;
  readonly to: Destination;
  readonly asker: Asker;
  readonly askedAt: Instant;
  readonly deadline: Deadline = new Deadline(this);
  readonly #calls: Calls;

  constructor(calls: Calls, id: number, to: Destination, asker: Asker, askedAt: Instant) {
    this.#calls = calls;
    this.id = id;
    this.to = to;
    this.asker = asker;
    this.askedAt = askedAt;
  }

  onDeadline(now: Instant): void {
    this.#calls.onSilence(now, this);
  }
}
