/** The state shared by all parts of the failure detector, such as the member table and timers. */
import type { Random } from "../../base/random.ts";
import type { DeadlineWheel } from "../../base/deadlines.ts";
import type { MembershipEvent } from "./events.ts";
import type { MembershipMessage } from "./messages.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { Awareness } from "./awareness.ts";
import type { Members } from "./members.ts";
import type { MembershipConfig } from "./membership-config.ts";
import type { LocalMember } from "./local-member.ts";
import type { ClockReading } from "../../base/clock-reading.ts";
import type { Instant } from "../../base/instant.ts";

/** The detector's outputs. They only record the call, return nothing and never call back in. */
export interface MembershipEffects {
  /** Sends a message on a best-effort basis. */
  send(to: NodeId, message: MembershipMessage): void;
  /**
   * Connects to an address, optionally expecting a specific member there. The result arrives
   * through `Membership.onAddress` and `Membership.onConnected`.
   */
  contact(address: string, member: NodeId | undefined): void;
  emit(event: MembershipEvent): void;
}

/** Probes also measure wall clocks. The failure detector itself does not use them. */
export interface ProbedClocks {
  /** Returns this node's reading, for an ack. */
  reading(): ClockReading;
  onProbed(now: Instant, peer: NodeId, reading: ClockReading, askedAt: Instant): void;
}

export interface MembershipEnv {
  readonly clocks: ProbedClocks;
  readonly config: MembershipConfig;
  readonly random: Random;
  readonly effects: MembershipEffects;
  readonly deadlines: DeadlineWheel;
  readonly self: LocalMember;
  readonly members: Members;
  readonly awareness: Awareness;
}
