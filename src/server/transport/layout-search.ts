/**
 * For a node that others do not take for a member: it may have been removed while it was away, and
 * nobody tells those who are none. So it asks the members that it knows for their layout, as a
 * client does.
 */
import type { Layout } from "../../core/model/ring/layout.ts";
import type { Plant } from "../../net/tcp/frame-socket.ts";
import { parseAddress } from "../../net/tcp/address.ts";
import { LAYOUT, NodeQuestion } from "./node-question.ts";

export interface LayoutSearchSetup {
  readonly plant: Plant;
  readonly timeoutMs: number;
  /** By which it goes itself. */
  layout(): Layout;
  onFound(layout: Layout): void;
}

const ASK_EVERY_MS = 1_000;

export class LayoutSearch {
  readonly #setup: LayoutSearchSetup;
  #open: NodeQuestion<Layout> | undefined = undefined;
  #isAsking = false;
  #isOver = false;
  #askAt = 0;

  constructor(setup: LayoutSearchSetup) {
    this.#setup = setup;
  }

  /** Until one of them knows a later one. */
  ask(addresses: readonly string[]): void {
    if (this.#isAsking || this.#isOver || performance.now() < this.#askAt) return;
    this.#isAsking = true;
    void this.#askAll(addresses).finally(() => {
      this.#isAsking = false;
      this.#askAt = performance.now() + ASK_EVERY_MS;
    });
  }

  stop(): void {
    this.#isOver = true;
    this.#open?.recall("the node is being closed");
  }

  async #askAll(addresses: readonly string[]): Promise<void> {
    const setup = this.#setup;
    const { plant, timeoutMs } = setup;
    const { clusterId, epoch } = setup.layout();
    for (const text of addresses) {
      const address = parseAddress(text);
      if (this.#isOver || "problem" in address) continue;
      this.#open = new NodeQuestion(LAYOUT, address, { plant, clusterId, timeoutMs });
      const answer = await this.#open.answer;
      if ("told" in answer && answer.told.epoch > epoch) return setup.onFound(answer.told);
    }
  }
}
