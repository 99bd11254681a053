/**
 * Who is not listened to, and is told so by name.
 *
 *     wrong-cluster     a message of another cluster: mixing two member lists would join them
 *     removed           an id that the layout removed: its keys have other owners now, for ever
 *     old-generation    a boot that is over: a copy, or a disk that was set back
 *     clone             a second process of one id and one generation: which is real, nobody knows
 *
 * A refusal is never answered, so two who refuse each other do not talk for ever. The alarm for
 * each intruder is raised once in a while, not at every knock.
 */
import type {
  GossipUpdate,
  SenderInfo,
  MemberRejectionReason,
  MemberRejection,
} from "./messages.ts";
import { memberRejection } from "./messages.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { ClusterMember } from "./members.ts";
import type { MembershipEnv } from "./membership-env.ts";

/** Alarms remembered; beyond them an intruder is still refused, in silence. */
const ALARMS_MAX = 256;

export class PeerFilter {
  readonly #env: MembershipEnv;
  readonly #alarms: Set<string> = new Set();
  #removed: ReadonlySet<NodeId>;

  constructor(env: MembershipEnv, removed: ReadonlySet<NodeId>) {
    this.#env = env;
    this.#removed = removed;
  }

  set removed(removed: ReadonlySet<NodeId>) {
    this.#removed = removed;
  }

  isRemoved(id: NodeId): boolean {
    return this.#removed.has(id);
  }

  /** True when this speaker is listened to. */
  admits(from: NodeId, sender: SenderInfo): boolean {
    const reason = this.#rejectionReason(from, sender);
    if (reason === undefined) return true;
    const { effects, self } = this.#env;
    if (this.#shouldRaise(`refused ${reason} ${from}`)) {
      effects.emit({ kind: "member-rejected", from, reason });
    }
    effects.send(from, memberRejection(self.sender, sender.boot, reason));
    return false;
  }

  onRejectedBy(peer: NodeId, { boot, reason }: MemberRejection): void {
    if (boot !== this.#env.self.sender.boot) return;
    if (!this.#shouldRaise(`by ${reason} ${peer}`)) return;
    this.#env.effects.emit({ kind: "rejected-by", peer, reason });
  }

  /** Two boots with one number: what is known of the first is kept. */
  isCloneOf(member: ClusterMember, { generation, boot }: GossipUpdate | SenderInfo): boolean {
    if (generation === 0 || generation !== member.generation || boot === member.boot) return false;
    this.#onClone(member.id, generation, generation);
    return true;
  }

  onOwnClone(generation: number, own: number): void {
    this.#onClone(this.#env.self.id, generation, own);
  }

  onMemberLimit(member: NodeId): void {
    if (!this.#shouldRaise(`no room ${member}`)) return;
    const { membersMax } = this.#env.config;
    this.#env.effects.emit({ kind: "member-ignored", member, membersMax });
  }

  /** From now on every alarm is raised again. */
  resetAlarms(): void {
    this.#alarms.clear();
  }

  #rejectionReason(from: NodeId, sender: SenderInfo): MemberRejectionReason | undefined {
    const { self, members } = this.#env;
    if (sender.cluster !== self.sender.cluster) return "wrong-cluster";
    if (this.#removed.has(from)) return "removed";
    if (from === self.id) {
      this.onOwnClone(sender.generation, self.sender.generation);
      return "clone";
    }
    const member = members.get(from);
    if (member === undefined) return undefined;
    if (sender.generation < member.generation) return "old-generation";
    return this.isCloneOf(member, sender) ? "clone" : undefined;
  }

  #onClone(member: NodeId, generation: number, known: number): void {
    if (!this.#shouldRaise(`clone ${member}`)) return;
    this.#env.effects.emit({ kind: "clone-detected", member, generation, known });
  }

  #shouldRaise(alarm: string): boolean {
    if (this.#alarms.has(alarm) || this.#alarms.size >= ALARMS_MAX) return false;
    this.#alarms.add(alarm);
    return true;
  }
}
