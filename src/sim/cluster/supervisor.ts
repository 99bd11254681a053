/**
 * Simulates the process supervisor and the operator. It restarts processes that exit on their own,
 * and carries the requests of nodes that are starting, and are not connected yet.
 */
import type { BootstrapReport, MemberReport, PollResult } from "../../core/cluster/startup/poll.ts";
import { hasTargetOf, stepTowards } from "../../core/model/ring/placement/desired-layout.ts";
import type { Network } from "./network.ts";
import type { NodeHandle } from "./node-handle.ts";
import type { Scheduler } from "./scheduler.ts";
import type { SimulatedHost } from "./simulated-host.ts";
import type { JoinRequest } from "./startup-driver.ts";

export interface SupervisorDeps {
  readonly scheduler: Scheduler;
  readonly network: Network;
  readonly hosts: () => readonly SimulatedHost[];
  readonly node: (host: SimulatedHost) => NodeHandle;
  /** The delay until a process notices that it was rejected. */
  readonly disconnectMs: number;
  readonly onSuperseded: () => void;
}

/** The one-way latency of a poll. */
const POLL_LATENCY_MS = 2;
/** The delay before restarting a process after a disk failure, in virtual milliseconds. */
const RESTART_DELAY_MS = 300;

export class Supervisor {
  readonly #deps: SupervisorDeps;

  constructor(deps: SupervisorDeps) {
    this.#deps = deps;
  }

  /** Handles a process that has exited on its own. */
  onFailed(host: SimulatedHost): void {
    const node = this.#deps.node(host);
    node.onDown({ silent: false });
    this.#deps.scheduler.schedule(RESTART_DELAY_MS, () => {
      if (node.isDown) node.restart();
    });
  }

  /** Polls peers outside the normal connections. Unreachable and paused peers do not respond. */
  poll(requester: SimulatedHost, laterThanEpoch: number, done: (result: PollResult) => void): void {
    const { scheduler, network, hosts } = this.#deps;
    const members: MemberReport[] = [];
    const waiting: BootstrapReport[] = [];
    const ifReachable = (other: SimulatedHost, action: () => void): void =>
      scheduler.schedule(POLL_LATENCY_MS, () => {
        if (network.isConnected(requester.index, other.index)) action();
      });
    for (const other of hosts()) {
      if (other === requester) continue;
      ifReachable(other, () => {
        const report = other.startupReport;
        if (report === undefined) return;
        ifReachable(other, () => {
          if ("shape" in report) waiting.push(report);
          else if (report.layoutEpoch > laterThanEpoch) members.push(report);
          else members.push({ ...report, layout: undefined });
        });
      });
    }
    const result = { members, waiting, failures: [], problem: "" };
    scheduler.schedule(3 * POLL_LATENCY_MS, () => done(result));
  }

  /** The joining node learns the result from its next poll. */
  requestJoin({ through, baseEpoch, target }: JoinRequest): void {
    const member = this.#deps.hosts().find(({ id }) => id === through)!;
    member.change(
      (layout) => {
        const next = stepTowards(layout, target, []);
        return !hasTargetOf(layout, baseEpoch) || "problem" in next ? undefined : next;
      },
      () => {},
    );
  }

  /** Acts as the operator by restarting the node with an empty disk and a new identity. */
  onOperatorNeeded(host: SimulatedHost): void {
    const node = this.#deps.node(host);
    node.crash();
    node.restart("new-identity");
  }

  /**
   * Handles a boot that a peer rejected because it knows a newer generation. The process exits and
   * restarts with a new identity.
   */
  onRejected(host: SimulatedHost, generation: number): void {
    const { storage } = host;
    const rejected = storage.generation;
    // The rejection was for a late hello from an earlier process, not for the current one.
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
