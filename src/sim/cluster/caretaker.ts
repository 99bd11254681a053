/**
 * Whoever looks after the machines: starts again what has ended by itself, and carries questions
 * between nodes that are not connected yet.
 */
import type { EraAnswer } from "../../core/cluster/identity/settling.ts";
import type { Network } from "./network.ts";
import type { NodeHandle } from "./node-handle.ts";
import type { Scheduler } from "./scheduler.ts";
import type { SimulatedHost } from "./simulated-host.ts";

export interface CaretakerSetup {
  readonly scheduler: Scheduler;
  readonly network: Network;
  readonly hosts: () => readonly SimulatedHost[];
  readonly node: (host: SimulatedHost) => NodeHandle;
  /** Until a process notices that it is refused. */
  readonly goodbyeMs: number;
  readonly onOutlived: () => void;
}

/** From a question to its answer, half of it for each way. */
const ASK_MS = 2;
/** A process that its disk failed is started again after this, in virtual milliseconds. */
const RESTARTED_AFTER_MS = 300;

export class Caretaker {
  readonly #setup: CaretakerSetup;

  constructor(setup: CaretakerSetup) {
    this.#setup = setup;
  }

  /** A process has ended by itself. */
  onFailed(host: SimulatedHost): void {
    const node = this.#setup.node(host);
    node.onDown({ silent: false });
    this.#setup.scheduler.act(RESTARTED_AFTER_MS, () => {
      if (node.isDown) node.restart();
    });
  }

  /** Over connections of their own: who cannot be reached, or is asleep, says nothing. */
  askEras(asker: SimulatedHost): void {
    const { scheduler, network, hosts } = this.#setup;
    const { life } = asker;
    const answers: EraAnswer[] = [];
    const whenReached = (other: SimulatedHost, action: () => void): void =>
      scheduler.act(ASK_MS, () => {
        if (network.isConnected(asker.index, other.index)) action();
      });
    for (const other of hosts()) {
      if (other === asker) continue;
      whenReached(other, () => {
        const { eraAnswer } = other;
        if (eraAnswer !== undefined) whenReached(other, () => void answers.push(eraAnswer));
      });
    }
    scheduler.act(3 * ASK_MS, () => {
      if (asker.life === life) asker.putBack.hear(answers);
    });
  }

  /** Somebody looks at who has which rows, and lets this node begin without any. */
  onOperatorNeeded(host: SimulatedHost): void {
    const node = this.#setup.node(host);
    node.crash();
    node.restart("new-identity");
  }

  /**
   * A peer refuses a boot for an older one than it knows: a transport says so, and the process
   * ends, to begin again as somebody else.
   */
  onRefused(host: SimulatedHost, generation: number): void {
    const { storage } = host;
    const refused = storage.generation;
    // It was a late hello of an earlier process, whose connection this one does not have.
    if (generation < refused) return;
    this.#setup.scheduler.act(this.#setup.goodbyeMs, () => {
      const node = this.#setup.node(host);
      if (!node.isUp || storage.generation !== refused) return;
      this.#setup.onOutlived();
      storage.outlived(generation);
      node.crash();
      node.restart();
    });
  }
}
