/**
 * What the parts of membership share: one table, one wheel of deadlines, one view of themselves.
 */
import type { Random } from "../../base/random.ts";
import type { DeadlineWheel } from "../../base/deadlines.ts";
import type { MembershipEvent } from "./events.ts";
import type { MembershipMessage } from "./messages.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { Awareness } from "./awareness.ts";
import type { Members } from "./members.ts";
import type { MembershipConfig } from "./membership-config.ts";
import type { LocalMember } from "./local-member.ts";

/** The doors out: they record, return nothing, and never call back in. */
export interface MembershipEffects {
  /** Best effort. */
  send(to: NodeId, message: MembershipMessage): void;
  /** Connect to this member, or to whoever is at this address: `onLocated` says who it was. */
  contact(address: string, member: NodeId | undefined): void;
  emit(event: MembershipEvent): void;
}

export interface MembershipEnv {
  readonly config: MembershipConfig;
  readonly random: Random;
  readonly effects: MembershipEffects;
  readonly deadlines: DeadlineWheel;
  readonly self: LocalMember;
  readonly members: Members;
  readonly awareness: Awareness;
}
