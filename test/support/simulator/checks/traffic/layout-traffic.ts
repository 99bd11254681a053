/**
 * Checker `layout-traffic`: the rate of layout messages between two members is bounded.
 *
 * Each message can trigger a response, which can trigger further messages. Such a loop loses no
 * data and shows in no other checker, but it overloads nodes during a layout change. A node that
 * reports every step of a change sends about 150 messages in its busiest second.
 *
 * Applies always.
 */
import type { NodeId } from "#src/core/model/node-id.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "../base-checker.ts";

const PER_SECOND_MAX = 500;
const SECOND_MS = 1_000;

export function layoutTraffic(run: RunView): Checker {
  return new LayoutTrafficChecker(run);
}

class LayoutTrafficChecker extends BaseChecker {
  readonly id = "layout-traffic";
  readonly rule = `a node sends a peer at most ${PER_SECOND_MAX} layout messages per second`;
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
    // Report once per pair and second.
    if (count !== PER_SECOND_MAX + 1) return;
    this.violations.push(
      `${pair}: more than ${PER_SECOND_MAX} layout messages in second ${second}`,
    );
  }
}
