/** Drives the startup state machine of one boot in virtual time. */
import { assert } from "../../core/base/assert.ts";
import { readPersistedLayout } from "../../core/cluster/rebalance/persisted-layout.ts";
import { joinsAgain, type JoinStep } from "../../core/cluster/startup/join.ts";
import type { BootstrapReport, MemberReport, PollResult } from "../../core/cluster/startup/poll.ts";
import {
  Startup,
  type StartupSettings,
  type StartupStep,
  type StoredState,
} from "../../core/cluster/startup/startup.ts";
import { reservationLeftMs } from "../../core/journal/read-handler.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { nodeName } from "../../core/model/node-id.ts";
import { GcEpochs } from "../../core/repair/tombstone-gc/gc-epochs.ts";
import type { SimulatedStorage } from "../storage/simulated-storage.ts";
import type { EventName } from "./recorder.ts";

/** The flags of a simulated node that affect its startup. */
export type StartupFlags = Partial<Pick<StartupSettings, "isJoining" | "autoJoin" | "bootstrap">>;

export type JoinRequest = Extract<JoinStep, { kind: "request-join" }>;
export type StandbyOffer = Extract<JoinStep, { kind: "offer-standby" }>;

/** No callback may be called after the process has ended. */
export interface SimulatedStartupDeps {
  readonly settings: StartupSettings;
  readonly storage: SimulatedStorage;
  readonly isVerified: boolean;
  clockMs(): number;
  later(delayMs: number, action: () => void): void;
  count(name: EventName): void;
  poll(laterThanEpoch: number, done: (result: PollResult) => void): void;
  requestJoin(request: JoinRequest): void;
  offerStandby(offer: StandbyOffer): void;
  /** The node has joined under a new id, which another host simulates with an empty disk. */
  onSucceeded(): void;
  markVerified(done: (isDurable: boolean) => void): void;
  startNode(joined: Layout | undefined): void;
  discardData(): void;
  /** Called when the peers cannot decide the restore check and an operator has to intervene. */
  escalate(): void;
}

/** The number of consecutive inconclusive polls before the operator intervenes. */
const FAILED_POLLS_MAX = 5;
const FULL_DISK_RETRY_MS = 200;

export class SimulatedStartup {
  readonly #deps: SimulatedStartupDeps;
  readonly #stored: StoredState;
  readonly #startup: Startup;
  #failedPolls = 0;

  constructor(deps: SimulatedStartupDeps) {
    const { settings, storage, isVerified } = deps;
    this.#deps = deps;
    const stored = readPersistedLayout(storage);
    const { id } = settings.member;
    // A node that an operator has removed runs on, and only forwards requests.
    const isRemoved = stored?.removed.includes(id) === true && !joinsAgain(stored, id);
    const isRetired = isRemoved && !settings.isJoining;
    const gcEpoch = (): number => new GcEpochs(storage).durable;
    const layout = isRetired ? undefined : stored;
    this.#stored = { id, layout, hasDirectory: true, isVerified, gcEpoch };
    this.#startup = new Startup(settings, this.#stored);
  }

  /** This host's response to the polls of other nodes. */
  get report(): MemberReport | BootstrapReport | undefined {
    if (this.#startup.layout === undefined) return this.#startup.bootstrapReport;
    const { id, isVerified, gcEpoch, layout = this.#deps.settings.configured } = this.#stored;
    return { id, layout, layoutEpoch: layout.epoch, gcEpoch: gcEpoch(), isVerified };
  }

  start(): void {
    const { id, isVerified } = this.#stored;
    // The successor of a returning node runs empty until that node has asked to join.
    const atOnce = { kind: "start", restoredData: isVerified ? undefined : "keep" } as const;
    this.#perform(id === nodeName(id) ? this.#startup.begin() : atOnce);
  }

  #perform(step: StartupStep): void {
    const [deps, startup] = [this.#deps, this.#startup];
    switch (step.kind) {
      case "poll":
        this.#failedPolls = step.needsOperator ? this.#failedPolls + 1 : 0;
        if (step.needsOperator) deps.count("restore-check/operator");
        if (this.#failedPolls > FAILED_POLLS_MAX) return deps.escalate();
        return deps.later(step.delayMs, () => {
          deps.poll(startup.layout?.epoch ?? 0, (result) => this.#perform(startup.onPoll(result)));
        });
      case "request-join":
        deps.requestJoin(step);
        return this.#perform(startup.onJoinRequested(""));
      case "offer-standby":
        deps.offerStandby(step);
        return this.#perform(startup.onOffered(step));
      case "become-member":
        if (step.member.id !== this.#stored.id) return deps.onSucceeded();
        return this.#perform(startup.onMember(step.layout, this.#stored));
      case "wrong-cluster":
        return assert(false, "a simulation has only one cluster");
      case "start":
        if (step.restoredData === undefined) return this.#startNode();
        deps.count(`restore-check/${step.restoredData}`);
        return step.restoredData === "keep" ? this.#keepData() : deps.discardData();
    }
  }

  #startNode(): void {
    const leftMs = reservationLeftMs(this.#deps.storage, this.#deps.clockMs());
    const start = (): void => this.#deps.startNode(this.#startup.joined);
    if (leftMs > 0) this.#deps.later(leftMs, start);
    else start();
  }

  #keepData(): void {
    this.#deps.markVerified((isDurable) => {
      if (isDurable) this.#startNode();
      else this.#deps.later(FULL_DISK_RETRY_MS, () => this.#keepData());
    });
  }
}
