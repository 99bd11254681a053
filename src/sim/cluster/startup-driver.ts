/** Drives the startup state machine of one boot in virtual time. */
import { assert } from "../../core/base/assert.ts";
import { readPersistedLayout } from "../../core/cluster/rebalance/persisted-layout.ts";
import type { JoinStep } from "../../core/cluster/startup/join.ts";
import type { BootstrapReport, MemberReport, PollResult } from "../../core/cluster/startup/poll.ts";
import {
  Startup,
  type StartupSettings,
  type StartupStep,
  type StoredState,
} from "../../core/cluster/startup/startup.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { GcEpochs } from "../../core/replication/tombstone-gc/gc-epochs.ts";
import type { SimulatedStorage } from "../storage/simulated-storage.ts";
import type { EventName } from "./recorder.ts";

/** The flags of a simulated node that affect its startup. */
export type StartupFlags = Partial<Pick<StartupSettings, "isJoining" | "autoJoin" | "bootstrap">>;

export type JoinRequest = Extract<JoinStep, { kind: "request-join" }>;

/** No callback may be called after the process has ended. */
export interface SimulatedStartupDeps {
  readonly settings: StartupSettings;
  readonly storage: SimulatedStorage;
  readonly isVerified: boolean;
  later(delayMs: number, action: () => void): void;
  count(name: EventName): void;
  poll(laterThanEpoch: number, done: (result: PollResult) => void): void;
  requestJoin(request: JoinRequest): void;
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
    // A simulated node cannot take a new id. Once removed, it runs on and only forwards requests.
    const isRetired = !settings.isJoining && stored?.removed.includes(id) === true;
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
    this.#perform(this.#startup.begin());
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
      case "become-member":
        return this.#perform(startup.onMember(step.layout, this.#stored));
      case "wrong-cluster":
        return assert(false, "a simulation has only one cluster");
      case "start":
        if (step.restoredData === undefined) return deps.startNode(startup.joined);
        deps.count(`restore-check/${step.restoredData}`);
        return step.restoredData === "keep" ? this.#keepData() : deps.discardData();
    }
  }

  #keepData(): void {
    this.#deps.markVerified((isDurable) => {
      if (isDurable) this.#deps.startNode(this.#startup.joined);
      else this.#deps.later(FULL_DISK_RETRY_MS, () => this.#keepData());
    });
  }
}
