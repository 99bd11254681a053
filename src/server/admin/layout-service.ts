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
import type { LayoutAgreement } from "../../core/cluster/rebalance/layout-register.ts";
import type { LayoutCommandResult, LayoutCommand } from "../../core/cluster/rebalance/admin.ts";
import { startChange, revertChange, withPause } from "../../core/model/ring/change-steps.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { matchesTarget, planChange } from "../../core/model/ring/desired-layout.ts";
import type { Host } from "../runtime/host.ts";

export type LayoutResponder = (response: LayoutCommandResult) => void;

/** Partitions take their steps all the time, and each is another layout. */
const CONTROL_RETRIES_MAX = 50;
const CONTROL_RETRY_MS = 50;

export class LayoutService {
  readonly #host: Host;

  constructor(host: Host) {
    this.#host = host;
  }

  /** `tell` may be called at once, and while the node runs: it only records. */
  execute(command: LayoutCommand, respond: LayoutResponder): void {
    const layout = this.#host.layout();
    switch (command.kind) {
      case "status":
        return respond({ kind: "report", report: this.#host.layoutReport() });
      case "change":
        return this.#change(layout, command, respond);
      case "revert":
      case "pause":
      case "resume":
        return this.#controlChange(command.kind, CONTROL_RETRIES_MAX, respond);
    }
  }

  #change(
    layout: Layout,
    { baseEpoch, goal }: Extract<LayoutCommand, { kind: "change" }>,
    respond: LayoutResponder,
  ): void {
    const { epoch } = layout;
    if (matchesTarget(layout, goal)) return respond({ kind: "agreed", epoch });
    if (epoch !== baseEpoch) return respond({ kind: "outdated", epoch });
    const planned = planChange(layout, goal);
    if ("problem" in planned) return respond({ kind: "refused", problem: planned.problem });
    this.#host.changeLayout(startChange(layout, planned), (agreement) =>
      respond(toLayoutResponse(agreement)),
    );
  }

  #controlChange(
    kind: "revert" | "pause" | "resume",
    retriesLeft: number,
    respond: LayoutResponder,
  ): void {
    const layout = this.#host.layout();
    const { change, epoch } = layout;
    if (change === undefined) {
      return respond({ kind: "refused", problem: `no change is under way, at epoch ${epoch}` });
    }
    const isPause = kind === "pause";
    if (kind !== "revert" && change.isPaused === isPause) return respond({ kind: "agreed", epoch });
    const next = kind === "revert" ? revertChange(layout) : withPause(layout, isPause);
    this.#host.changeLayout(next, (agreement) => {
      const response = toLayoutResponse(agreement);
      if (response.kind !== "outdated" || retriesLeft === 0) return respond(response);
      // It is known here in a moment.
      setTimeout(
        () => this.#controlChange(kind, retriesLeft - 1, respond),
        CONTROL_RETRY_MS,
      ).unref();
    });
  }
}

function toLayoutResponse(agreement: LayoutAgreement): LayoutCommandResult {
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
