/**
 * What a host does whose rows were put back, before there is a node: it asks the others, again and
 * again, until it knows whether they count (`core/identity/settling.ts`).
 *
 *     opened ──▶ asks ──answers──▶ keep       durable that they are settled, then the node begins
 *                 ▲                give up    as a disk that is lost
 *                 └── wait         operator   after a while somebody comes
 */
import { type GcEpochReport, RestoreCheck } from "../../core/cluster/identity/restore-check.ts";
import { GcEpochs } from "../../core/replication/tombstone-gc/gc-epochs.ts";
import type { SimulatedStorage, OpenedStorage } from "../storage/simulated-storage.ts";
import type { EventName } from "./recorder.ts";

export interface SimulatedRestoreCheckDeps {
  readonly storage: SimulatedStorage;
  /** How many further members there are. */
  readonly peerCount: number;
  later(delayMs: number, action: () => void): void;
  count(name: EventName): void;
  /** Leads to `hear`. */
  poll(): void;
  startNode(opened: OpenedStorage): void;
  discardData(): void;
  /** Nobody who could say more is going to. */
  escalate(): void;
}

const POLL_INTERVAL_MS = 200;
/** So often is it asked in vain before somebody comes. */
const FAILED_POLLS_MAX = 25;

export class SimulatedRestoreCheck {
  readonly #deps: SimulatedRestoreCheckDeps;
  #opened: OpenedStorage | undefined = undefined;
  #failedPolls = 0;
  /** Of the asking: what belongs to an earlier one is void. */
  #round = 0;

  constructor(deps: SimulatedRestoreCheckDeps) {
    this.#deps = deps;
  }

  get isWaiting(): boolean {
    return this.#opened !== undefined;
  }

  /** What it says itself to others who ask. */
  get response(): GcEpochReport | undefined {
    return this.isWaiting ? { gcEpoch: this.#ownGcEpoch, isVerified: false } : undefined;
  }

  start(opened: OpenedStorage): void {
    this.#opened = opened;
    this.#failedPolls = 0;
    this.#round++;
    this.#deps.poll();
  }

  /** The process ends. */
  cancel(): void {
    this.#opened = undefined;
    this.#round++;
  }

  /** What the others have answered, those that have. */
  onResponses(responses: readonly GcEpochReport[]): void {
    const opened = this.#opened!;
    const deps = this.#deps;
    const verdict = new RestoreCheck(this.#ownGcEpoch, deps.peerCount).verdict(responses);
    this.#failedPolls = verdict === "operator" ? this.#failedPolls + 1 : 0;
    if (verdict !== "wait") deps.count(`restore-check/${verdict}`);
    if (verdict === "keep") this.#markVerified(opened);
    else if (verdict === "give-up") deps.discardData();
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
      // Whoever watches knows already what the restart has found.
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
