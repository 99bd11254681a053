/**
 * What is new in a whole cluster: each member is asked again and again, and answers when it has
 * something to tell (`host/news-board.ts`).
 *
 * What one member tells comes in its order, and once. Nothing is left out in silence: a gap is told
 * when a member stops answering, and again when it is back and cannot go on where it was.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { FROM_NOW, type NewsItem } from "../../core/wire/news-codec.ts";
import type { RowDoor } from "../scan/row-door.ts";
import { closed } from "../request/call.ts";
import { GrammeError } from "../request/gramme-error.ts";

export interface Listener {
  onItem(item: NewsItem): void;
  onGap?(): void;
  /** Nothing comes any more. */
  onEnd?(): void;
}

export interface NewsSource {
  /** Resolves when every member has answered or failed to, with the way to end it. */
  listen(under: string, listener: Listener): Promise<() => void>;
}

/** Each has a question open at every node, beside the requests of the same connection. */
const ROUNDS_MAX = 512;
const ANSWER_WITHIN_MS = 3_000;
const AGAIN_MS = 250;

export class News implements NewsSource {
  readonly #door: RowDoor;
  readonly #rounds: Set<Round> = new Set();
  #isClosed = false;

  constructor(door: RowDoor) {
    this.#door = door;
  }

  async listen(under: string, listener: Listener): Promise<() => void> {
    if (this.#isClosed) throw closed();
    if (this.#rounds.size >= ROUNDS_MAX) {
      const problem = `${this.#rounds.size} watches are open, at most ${ROUNDS_MAX}`;
      throw new GrammeError("OVERLOADED", problem, { hint: "Watch a common prefix once" });
    }
    const round = new Round(this.#door, under, listener);
    this.#rounds.add(round);
    await round.start();
    return () => this.#end(round);
  }

  close(): void {
    this.#isClosed = true;
    for (const round of this.#rounds) this.#end(round);
  }

  #end(round: Round): void {
    if (this.#rounds.delete(round)) round.end();
  }
}

/** How far a member was heard. */
interface Teller {
  readonly id: NodeId;
  from: number;
  isSilent: boolean;
}

/** The asking of all members for one listener. */
class Round {
  readonly #door: RowDoor;
  readonly #under: string;
  readonly #listener: Listener;
  readonly #asked: Set<NodeId> = new Set();
  #hasStarted = false;
  #isOver = false;

  constructor(door: RowDoor, under: string, listener: Listener) {
    this.#door = door;
    this.#under = under;
    this.#listener = listener;
  }

  async start(): Promise<void> {
    const tellers = this.#newTellers();
    await Promise.all(tellers.map((teller) => this.#ask(teller)));
    this.#hasStarted = true;
    for (const teller of tellers) void this.#follow(teller);
  }

  end(): void {
    this.#isOver = true;
    this.#listener.onEnd?.();
  }

  #newTellers(): readonly Teller[] {
    const members = this.#door.layout().nodes.filter(({ id }) => !this.#asked.has(id));
    for (const { id } of members) this.#asked.add(id);
    return members.map(({ id }) => ({ id, from: FROM_NOW, isSilent: false }));
  }

  /** One that was removed is heard to its end. */
  async #follow(teller: Teller): Promise<void> {
    while (!this.#isOver) {
      await this.#ask(teller);
      for (const comer of this.#newTellers()) void this.#follow(comer);
      if (!teller.isSilent) continue;
      if (this.#door.layout().node(teller.id) === undefined) return;
      await sleep(AGAIN_MS);
    }
  }

  async #ask(teller: Teller): Promise<void> {
    const { id, from, isSilent: wasSilent } = teller;
    const question = { kind: "news-ask", from, under: this.#under } as const;
    const told = await this.#door.copy(id, question, ANSWER_WITHIN_MS);
    if (this.#isOver) return;
    teller.isSilent = told.kind !== "news-told";
    if (told.kind !== "news-told") return wasSilent ? undefined : this.#listener.onGap?.();
    if (told.hasGap || (from === FROM_NOW && this.#hasStarted)) this.#listener.onGap?.();
    teller.from = told.next;
    for (const item of told.items) this.#listener.onItem(item);
  }
}
