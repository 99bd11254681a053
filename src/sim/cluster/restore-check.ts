/**
 * Simulates the restore check that a host runs on a restored disk before it starts its node. The
 * host polls its peers until `RestoreCheck` decides whether the data is safe to use.
 *
 *     opened ──▶ poll ──responses──▶ keep       mark the data as verified, then start the node
 *                 ▲                  discard    discard the data, as if the disk were lost
 *                 └── wait           operator   keep polling, then escalate to the operator
 */
import { type GcEpochReport, RestoreCheck } from "../../core/cluster/identity/restore-check.ts";
import { GcEpochs } from "../../core/replication/tombstone-gc/gc-epochs.ts";
import type { SimulatedStorage, OpenedStorage } from "../storage/simulated-storage.ts";
import type { EventName } from "./recorder.ts";

export interface SimulatedRestoreCheckDeps {
  readonly storage: SimulatedStorage;
  /** The number of other members. */
  readonly peerCount: number;
  later(delayMs: number, action: () => void): void;
  count(name: EventName): void;
  /** Polls the peers, which leads to a call of `onResponses`. */
  poll(): void;
  startNode(opened: OpenedStorage): void;
  discardData(): void;
  /** Called when the peers cannot decide the check and an operator has to intervene. */
  escalate(): void;
}

const POLL_INTERVAL_MS = 200;
/** The number of consecutive inconclusive polls before the operator intervenes. */
const FAILED_POLLS_MAX = 25;

export class SimulatedRestoreCheck {
  readonly #deps: SimulatedRestoreCheckDeps;
  #opened: OpenedStorage | undefined = undefined;
  #failedPolls = 0;
  /** Identifies the current check, so that callbacks from an earlier one are ignored. */
  #round = 0;

  constructor(deps: SimulatedRestoreCheckDeps) {
    this.#deps = deps;
  }

  get isWaiting(): boolean {
    return this.#opened !== undefined;
  }

  /** This host's own response to polls from its peers. */
  get response(): GcEpochReport | undefined {
    return this.isWaiting ? { gcEpoch: this.#ownGcEpoch, isVerified: false } : undefined;
  }

  start(opened: OpenedStorage): void {
    this.#opened = opened;
    this.#failedPolls = 0;
    this.#round++;
    this.#deps.poll();
  }

  /** Abandons the check, for example because the process ends. */
  cancel(): void {
    this.#opened = undefined;
    this.#round++;
  }

  /** Handles the responses that arrived for one poll. */
  onResponses(responses: readonly GcEpochReport[]): void {
    const opened = this.#opened!;
    const deps = this.#deps;
    const verdict = new RestoreCheck(this.#ownGcEpoch, deps.peerCount).verdict(responses);
    this.#failedPolls = verdict === "operator" ? this.#failedPolls + 1 : 0;
    if (verdict !== "wait") deps.count(`restore-check/${verdict}`);
    if (verdict === "keep") this.#markVerified(opened);
    else if (verdict === "discard") deps.discardData();
    else if (this.#failedPolls > FAILED_POLLS_MAX) deps.escalate();
    else this.#schedulePoll();
  }

  get #ownGcEpoch(): number {
    return new GcEpochs(this.#deps.storage).durable;
  }

  #markVerified(opened: OpenedStorage): void {
    const round = this.#round;
    this.#deps.storage.markVerified((isDurable) => {
      if (round !== this.#round) return;
      if (!isDurable) return this.#schedulePoll();
      this.cancel();
      // Observers have already been notified of the restart.
      this.#deps.startNode({ ...opened, restart: undefined });
    });
  }

  #schedulePoll(): void {
    const round = this.#round;
    this.#deps.later(POLL_INTERVAL_MS, () => {
      if (round === this.#round) this.#deps.poll();
    });
  }
}
