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
import type { Checker, RunView } from "../cluster/checker.ts";
import { BaseChecker } from "./base-checker.ts";

const PER_SECOND_MAX = 500;
const SECOND_MS = 1_000;

export function layoutTraffic(run: RunView): Checker {
  return new LayoutTrafficChecker(run);
}

class LayoutTrafficChecker extends BaseChecker {
  readonly id = "B4";
  readonly rule = `in a second a node tells another of the layout ${PER_SECOND_MAX} times at most`;
  readonly #countsByPair: Map<string, number> = new Map();
  #second = 0;

  constructor(run: RunView) {
    super(run);
    this.observe({
      onSend: (from, to, message, at) => {
        const isLayoutMessage =
          message.kind === "layout-response" ||
          (message.kind === "rebalance" && message.payload.kind === "progress-report");
        if (isLayoutMessage) this.#count(from, to, Math.floor(at / SECOND_MS));
      },
    });
  }

  #count(from: NodeId, to: NodeId, second: number): void {
    this.checked++;
    if (second !== this.#second) this.#countsByPair.clear();
    this.#second = second;
    const pair = `${from} → ${to}`;
    const count = (this.#countsByPair.get(pair) ?? 0) + 1;
    this.#countsByPair.set(pair, count);
    // Once for each pair and second.
    if (count !== PER_SECOND_MAX + 1) return;
    this.violations.push(`${pair}: more than ${PER_SECOND_MAX} times in second ${second}`);
  }
}
