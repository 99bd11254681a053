/**
 * The state machine that takes a node from its opened disk to its start. It returns one step at a
 * time. Its driver, which is the server or the simulator, performs the step and reports the result.
 *
 *     begin ─┬─ a member that can add itself ─▶ membership check ──member──┐
 *            │                                        │ removed            │
 *            ├─ no member ────────────────────▶ join or bootstrap ─────────┤
 *            └─ any other member ──────────────────────────────────────────┤
 *                                 start ◀── restore check, if unverified ◀─┘
 *
 * Each phase polls the other nodes until it can decide, without a time limit. See
 * docs/internals/startup.md.
 */
import { assert } from "../../base/assert.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { isReturning, Join, type JoinSettings, type JoinStep, type StoredMember } from "./join.ts";
import { MembershipCheck } from "./membership-check.ts";
import type { BootstrapReport, MemberReport, PollResult } from "./poll.ts";
import { RestorePhase } from "./restore-phase.ts";

export interface StartupSettings extends JoinSettings {
  /** The layout that follows from the settings. */
  readonly configured: Layout;
  /** Whether the node takes its layout from other nodes instead. */
  readonly isJoining: boolean;
  readonly skipMembershipCheck: boolean;
  readonly trustRestoredData: boolean;
  readonly discardRestoredData: boolean;
}

export interface StoredState extends StoredMember {
  /** False if the rows may be restored data that has not passed the restore check. */
  readonly isVerified: boolean;
  /** Returns the GC epoch of the rows, or 0 if it is unknown. Only the restore check calls it. */
  readonly gcEpoch: () => number;
}

export type StartupPhase = "membership-check" | "join" | "restore-check";

/** Wait, poll the other nodes, and call `onPoll`. */
export interface PollStep {
  readonly kind: "poll";
  readonly phase: StartupPhase;
  readonly delayMs: number;
  /** Tells the operator why the last poll decided nothing. It may be empty. */
  readonly reason: string;
  /** The restored data is too old, and only an operator may decide what happens to it. */
  readonly needsOperator: boolean;
}

/** Mark the restored data as verified or set it aside, if there is any, and start the node. */
export interface StartStep {
  readonly kind: "start";
  readonly restoredData: "keep" | "discard" | undefined;
}

export type StartupStep = PollStep | JoinStep | StartStep;

const POLL_INTERVALS_MS: Readonly<Record<StartupPhase, number>> = {
  "membership-check": 250,
  join: 500,
  "restore-check": 1_000,
};

export class Startup {
  readonly #settings: StartupSettings;
  #stored: StoredState;
  #state: MembershipCheck | Join | RestorePhase | undefined = undefined;
  #joined: Layout | undefined = undefined;

  constructor(settings: StartupSettings, stored: StoredState) {
    this.#settings = settings;
    this.#stored = stored;
  }

  /** The layout that makes this node a member, unless its settings do. The node must adopt it. */
  get joined(): Layout | undefined {
    return this.#joined;
  }

  /** The layout whose members are polled. A poll fetches later ones, or all of them for a join. */
  get layout(): Layout | undefined {
    return this.#state?.phase === "join" ? undefined : this.#state?.layout;
  }

  /** The latest layout that the node knew before it began to join. */
  get storedLayout(): Layout | undefined {
    return this.#stored.layout;
  }

  /** The addresses of `Join.contacts`. */
  get contacts(): readonly string[] {
    const contacts = this.#state?.phase === "join" ? this.#state.contacts : [];
    return contacts.map(({ address }) => address).filter((address) => address !== "");
  }

  /** This node's response to polls while it waits for the bootstrap. */
  get bootstrapReport(): BootstrapReport | undefined {
    return this.#state?.phase === "join" ? this.#state.bootstrap?.report : undefined;
  }

  begin(): StartupStep {
    const { member, isJoining, autoJoin, skipMembershipCheck } = this.#settings;
    const { id, layout } = this.#stored;
    if (layout?.node(id) === undefined || !(isJoining || id !== member.id)) {
      return isJoining || isReturning(this.#stored) ? this.#join() : this.#checkData();
    }
    this.#joined = layout;
    const check = new MembershipCheck(id, layout);
    const isNeeded = autoJoin && !skipMembershipCheck && !check.isConfirmed;
    return isNeeded ? this.#enter(check) : this.#checkData();
  }

  /** Whether a poll can end early with these responses, because no further one could matter. */
  isDecidedBy(reports: readonly MemberReport[]): boolean {
    return this.#state?.phase === "membership-check" && this.#state.isDecidedBy(reports);
  }

  onPoll(result: PollResult): StartupStep {
    const state = this.#state;
    assert(state !== undefined, "startup has not requested a poll");
    if (state.phase === "join") {
      const step = state.onPoll(result);
      return typeof step === "string" ? this.#pollAgain(step) : step;
    }
    if (state.phase === "restore-check") {
      const { verdict, reason } = state.onPoll(result, this.#stored.gcEpoch());
      // The data may be the only copy of some keys, so only an operator may decide to discard it.
      if (verdict === "keep" || (verdict === "discard" && this.#settings.discardRestoredData)) {
        return { kind: "start", restoredData: verdict };
      }
      return { ...this.#pollAgain(reason), needsOperator: verdict !== "wait" };
    }
    const reason = state.onPoll(result);
    if (!state.isRemoved) return state.isConfirmed ? this.#checkData() : this.#pollAgain(reason);
    this.#stored = { ...this.#stored, layout: state.layout };
    return this.#join();
  }

  /** `problem` is empty if the voters have agreed. */
  onJoinRequested(problem: string): StartupStep {
    const { clusterId } = this.#settings;
    return this.#pollAgain(
      problem && `the request to join cluster ${clusterId} failed: ${problem}`,
    );
  }

  onOffered({ reason }: Extract<JoinStep, { kind: "offer-standby" }>): StartupStep {
    return this.#pollAgain(reason);
  }

  /** Call this once the disk belongs to the member of the step `become-member`. */
  onMember(layout: Layout, stored: StoredState): StartupStep {
    this.#joined = layout;
    this.#stored = stored;
    return this.#checkData();
  }

  #join(): StartupStep {
    this.#joined = undefined;
    return this.#enter(new Join(this.#settings, this.#stored));
  }

  #checkData(): StartupStep {
    const { configured, trustRestoredData } = this.#settings;
    const { id, layout, isVerified } = this.#stored;
    if (isVerified) return { kind: "start", restoredData: undefined };
    const check = new RestorePhase(id, this.#joined ?? layout ?? configured);
    if (trustRestoredData || check.isAlone) return { kind: "start", restoredData: "keep" };
    return this.#enter(check);
  }

  #enter(state: MembershipCheck | Join | RestorePhase): PollStep {
    this.#state = state;
    return { ...this.#pollAgain(""), delayMs: 0 };
  }

  #pollAgain(reason: string): PollStep {
    const { phase } = this.#state!;
    return { kind: "poll", phase, delayMs: POLL_INTERVALS_MS[phase], reason, needsOperator: false };
  }
}
