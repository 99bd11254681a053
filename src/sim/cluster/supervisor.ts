/**
 * Whoever looks after the machines: starts again what has ended by itself, and carries questions
 * between nodes that are not connected yet.
 */
import type { GcEpochReport } from "../../core/cluster/identity/restore-check.ts";
import type { Network } from "./network.ts";
import type { NodeHandle } from "./node-handle.ts";
import type { Scheduler } from "./scheduler.ts";
import type { SimulatedHost } from "./simulated-host.ts";

export interface SupervisorDeps {
  readonly scheduler: Scheduler;
  readonly network: Network;
  readonly hosts: () => readonly SimulatedHost[];
  readonly node: (host: SimulatedHost) => NodeHandle;
  /** Until a process notices that it is refused. */
  readonly disconnectMs: number;
  readonly onSuperseded: () => void;
}

/** From a question to its answer, half of it for each way. */
const POLL_LATENCY_MS = 2;
/** A process that its disk failed is started again after this, in virtual milliseconds. */
const RESTART_DELAY_MS = 300;

export class Supervisor {
  readonly #deps: SupervisorDeps;

  constructor(deps: SupervisorDeps) {
    this.#deps = deps;
  }

  /** A process has ended by itself. */
  onFailed(host: SimulatedHost): void {
    const node = this.#deps.node(host);
    node.onDown({ silent: false });
    this.#deps.scheduler.schedule(RESTART_DELAY_MS, () => {
      if (node.isDown) node.restart();
    });
  }

  /** Over connections of their own: who cannot be reached, or is asleep, says nothing. */
  pollGcEpochs(requester: SimulatedHost): void {
    const { scheduler, network, hosts } = this.#deps;
    const { bootId } = requester;
    const responses: GcEpochReport[] = [];
    const ifReachable = (other: SimulatedHost, action: () => void): void =>
      scheduler.schedule(POLL_LATENCY_MS, () => {
        if (network.isConnected(requester.index, other.index)) action();
      });
    for (const other of hosts()) {
      if (other === requester) continue;
      ifReachable(other, () => {
        const { gcEpochAnswer } = other;
        if (gcEpochAnswer !== undefined) {
          ifReachable(other, () => void responses.push(gcEpochAnswer));
        }
      });
    }
    scheduler.schedule(3 * POLL_LATENCY_MS, () => {
      if (requester.bootId === bootId) requester.restoreCheck.onResponses(responses);
    });
  }

  /** Somebody looks at who has which rows, and lets this node begin without any. */
  onOperatorNeeded(host: SimulatedHost): void {
    const node = this.#deps.node(host);
    node.crash();
    node.restart("new-identity");
  }

  /**
   * A peer refuses a boot for an older one than it knows: a transport says so, and the process
   * ends, to begin again as somebody else.
   */
  onRejected(host: SimulatedHost, generation: number): void {
    const { storage } = host;
    const rejected = storage.generation;
    // It was a late hello of an earlier process, whose connection this one does not have.
    if (generation < rejected) return;
    this.#deps.scheduler.schedule(this.#deps.disconnectMs, () => {
      const node = this.#deps.node(host);
      if (!node.isUp || storage.generation !== rejected) return;
      this.#deps.onSuperseded();
      storage.onSuperseded(generation);
      node.crash();
      node.restart();
    });
  }
}
