/**
 * Where a node is asked for another layout: it plans that from its own, and proposes it.
 *
 *     change        ─▶ the same epoch, nothing under way, all of it possible ─▶ voters ─▶ agreed
 *     back          ─▶ from where the change is now ─▶ voters ─▶ agreed, or it has gone on:
 *     pause, resume                                                         once more
 *
 * Whoever asks for what is so already is told that it is: an order whose answer was lost can be
 * given again. That does not hold for `back`, which is forth when it is given twice.
 */
import type { Agreement } from "../../core/cluster/rebalance/layout-register.ts";
import type { LayoutAnswer, LayoutOrder } from "../../core/cluster/rebalance/admin.ts";
import { beginChange, turnBack, withPause } from "../../core/model/ring/change-steps.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { isReached, planChange } from "../../core/model/ring/planned-change.ts";
import type { Host } from "../runtime/host.ts";

export type TellAnswer = (answer: LayoutAnswer) => void;

/** Partitions take their steps all the time, and each is another layout. */
const STEER_TRIES = 50;
const STEER_AGAIN_MS = 50;

export class LayoutDesk {
  readonly #host: Host;

  constructor(host: Host) {
    this.#host = host;
  }

  /** `tell` may be called at once, and while the node runs: it only records. */
  obey(order: LayoutOrder, tell: TellAnswer): void {
    const layout = this.#host.layout();
    switch (order.kind) {
      case "look":
        return tell({ kind: "report", report: this.#host.layoutReport() });
      case "change":
        return this.#change(layout, order, tell);
      case "back":
      case "pause":
      case "resume":
        return this.#steer(order.kind, STEER_TRIES, tell);
    }
  }

  #change(
    layout: Layout,
    { baseEpoch, goal }: Extract<LayoutOrder, { kind: "change" }>,
    tell: TellAnswer,
  ): void {
    const { epoch } = layout;
    if (isReached(layout, goal)) return tell({ kind: "agreed", epoch });
    if (epoch !== baseEpoch) return tell({ kind: "outdated", epoch });
    const planned = planChange(layout, goal);
    if ("problem" in planned) return tell({ kind: "refused", problem: planned.problem });
    this.#host.changeLayout(beginChange(layout, planned), (agreement) => tell(answerOf(agreement)));
  }

  #steer(kind: "back" | "pause" | "resume", tries: number, tell: TellAnswer): void {
    const layout = this.#host.layout();
    const { change, epoch } = layout;
    if (change === undefined) {
      return tell({ kind: "refused", problem: `no change is under way, at epoch ${epoch}` });
    }
    const isPause = kind === "pause";
    if (kind !== "back" && change.isPaused === isPause) return tell({ kind: "agreed", epoch });
    const next = kind === "back" ? turnBack(layout) : withPause(layout, isPause);
    this.#host.changeLayout(next, (agreement) => {
      const answer = answerOf(agreement);
      if (answer.kind !== "outdated" || tries === 0) return tell(answer);
      // It is known here in a moment.
      setTimeout(() => this.#steer(kind, tries - 1, tell), STEER_AGAIN_MS).unref();
    });
  }
}

function answerOf(agreement: Agreement): LayoutAnswer {
  switch (agreement.kind) {
    case "agreed": {
      const { epoch } = agreement.layout;
      return agreement.isOurs ? { kind: "agreed", epoch } : { kind: "outdated", epoch };
    }
    case "unavailable":
      return { kind: "unavailable", needed: agreement.needed, got: agreement.got };
    case "unknown":
      return { kind: "unknown" };
  }
}
