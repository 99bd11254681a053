/**
 * Answers leave in the order of their commands, and are ready in any order.
 *
 *     GET a ─▶ place 1 ……………… ready ─▶ written
 *     PING  ─▶ place 2   ready ………………… written behind it
 */
import type { Caller, Done } from "../../../client/request/call.ts";
import type { ClientRequest } from "../../../core/protocol/requests.ts";
import type { Ask } from "../session/command.ts";
import { failureOf } from "./refusal.ts";
import type { Reply } from "./reply.ts";
import type { Session } from "../session/session.ts";
import { ReplySize } from "./reply-size.ts";

/** Where the replies go. */
export interface Listener {
  /** Else they wait here, where a value that is stored in this process takes no room. */
  readonly isTaking: boolean;
  hear(reply: Reply): void;
  /** There are fewer replies to come now. */
  onShorter(): void;
}

/** Where the reply of one command will be: who waits for it is this, and no promise. */
export class ReplyPlace implements Caller<Reply> {
  readonly isSilent: boolean;
  /** Of a command that takes a while. */
  readonly begunAt: number | undefined;
  reply: Reply | undefined = undefined;
  next: ReplyPlace | undefined = undefined;
  readonly #line: ReplyLine;
  readonly #ask: Ask | undefined;

  constructor(
    line: ReplyLine,
    isSilent: boolean,
    ask: Ask | undefined,
    begunAt: number | undefined,
  ) {
    this.#line = line;
    this.begunAt = begunAt;
    this.isSilent = isSilent;
    this.#ask = ask;
  }

  read(done: Done, request: ClientRequest): Reply {
    this.#line.session.receipts.add(done, request);
    return this.#ask!.read(done);
  }

  resolve(reply: Reply): void {
    try {
      this.reply = Array.isArray(reply) ? new ReplySize().add(reply) : reply;
    } catch (error) {
      this.reply = failureOf(error);
    }
    this.#line.onReady(this);
  }

  reject(error: unknown): void {
    this.resolve(failureOf(error));
  }
}

export class ReplyLine {
  readonly session: Session;
  length = 0;
  readonly #listener: Listener;
  #first: ReplyPlace | undefined = undefined;
  #last: ReplyPlace | undefined = undefined;

  constructor(session: Session, listener: Listener) {
    this.session = session;
    this.#listener = listener;
  }

  add(isSilent: boolean, ask?: Ask, begunAt?: number): ReplyPlace {
    const place = new ReplyPlace(this, isSilent, ask, begunAt);
    if (this.#last === undefined) this.#first = place;
    else this.#last.next = place;
    this.#last = place;
    this.length++;
    return place;
  }

  onReady(ready: ReplyPlace): void {
    if (ready.begunAt !== undefined) this.session.server.pace.onAnswered(ready.begunAt);
    if (ready === this.#first) this.goOn();
  }

  /** Tells what is ready, as far as the listener takes it. */
  goOn(): void {
    const { length } = this;
    let place = this.#first;
    while (place?.reply !== undefined && this.#listener.isTaking) {
      if (!place.isSilent) this.#listener.hear(place.reply);
      place = place.next;
      this.length--;
    }
    this.#first = place;
    if (place === undefined) this.#last = undefined;
    if (this.length < length) this.#listener.onShorter();
  }
}
