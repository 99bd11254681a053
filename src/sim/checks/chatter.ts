/**
 * B4: what members tell each other of the layout stays little.
 *
 * Each telling may be answered, and an answer told on: a mistake there harms no write and is seen
 * nowhere else, but takes the nodes' time when they have the least. A node that has news at every
 * step of a change sends some 150 in the busiest second.
 *
 * Where it holds: always.
 */
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Checker } from "../cluster/checker.ts";
import type { Observer } from "../cluster/observer.ts";

const IN_A_SECOND_MAX = 500;
const SECOND_MS = 1_000;

export function chatter(): Checker {
  return new Chatter();
}

class Chatter implements Checker {
  readonly id = "B4";
  readonly rule = `in a second a node tells another of the layout ${IN_A_SECOND_MAX} times at most`;
  readonly observer: Observer;
  readonly #told: Map<string, number> = new Map();
  readonly #problems: string[] = [];
  #second = 0;
  #checked = 0;

  constructor() {
    this.observer = {
      onSend: (from, to, message, at) => {
        const isTold =
          message.kind === "layout-told" ||
          (message.kind === "layout-talk" && message.talk.kind === "progress-told");
        if (isTold) this.#count(from, to, Math.floor(at / SECOND_MS));
      },
    };
  }

  get checked(): number {
    return this.#checked;
  }

  finish(): readonly string[] {
    return this.#problems;
  }

  #count(from: NodeId, to: NodeId, second: number): void {
    this.#checked++;
    if (second !== this.#second) this.#told.clear();
    this.#second = second;
    const pair = `${from} → ${to}`;
    const count = (this.#told.get(pair) ?? 0) + 1;
    this.#told.set(pair, count);
    // Once for each pair and second.
    if (count !== IN_A_SECOND_MAX + 1) return;
    this.#problems.push(`${pair}: more than ${IN_A_SECOND_MAX} times in second ${second}`);
  }
}
