/**
 * Gives a record to some nodes, and counts who holds it. Whoever is silent is asked once more: a
 * record that is stored twice is stored once.
 */
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import type { Asker, Calls } from "./calls.ts";
import type { Contact, Reply, Store } from "./messages.ts";
import type { Destination } from "./seat.ts";

export class Spread implements Asker {
  /** Nodes that said that they hold it. */
  held = 0;
  /** Nodes that said no. */
  refused = 0;
  /** Nodes that have not had their last word. */
  open = 0;
  readonly #calls: Calls;
  readonly #store: Store;
  readonly #onWord: (now: Instant, spread: Spread) => void;
  readonly #askedTwice: Set<NodeId | undefined> = new Set();

  constructor(calls: Calls, store: Store, onWord: (now: Instant, spread: Spread) => void) {
    this.#calls = calls;
    this.#store = store;
    this.#onWord = onWord;
  }

  start(now: Instant, targets: readonly Contact[]): void {
    this.open = targets.length;
    for (const target of targets) this.#calls.ask(now, target, this.#store, this);
    if (targets.length === 0) this.#onWord(now, this);
  }

  onReply(now: Instant, _from: Contact, reply: Reply): void {
    this.open--;
    if (reply.kind === "stored" && reply.result === "held") this.held++;
    else this.refused++;
    this.#onWord(now, this);
  }

  onSilence(now: Instant, asked: Destination): void {
    if (!this.#askedTwice.has(asked.node)) {
      this.#askedTwice.add(asked.node);
      return this.#calls.ask(now, asked, this.#store, this, true);
    }
    this.open--;
    this.#onWord(now, this);
  }
}
