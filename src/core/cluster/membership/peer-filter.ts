/**
 * Rejects membership messages from nodes that must not take part, and sends them the reason.
 *
 *     wrong-cluster     from another cluster; mixing the member lists would merge the clusters
 *     removed           an ID that the layout removed; its keys have other owners permanently
 *     old-generation    an outdated boot, from a copied or rolled-back disk
 *     clone             a second process with the same ID and generation; either may be genuine
 *
 * A rejection never gets a response, so two nodes that reject each other do not loop. The alarm for
 * each offending node is raised periodically rather than for every message.
 */
import type {
  GossipUpdate,
  SenderInfo,
  MemberRejectionReason,
  MemberRejection,
} from "./messages.ts";
import { memberRejection } from "./messages.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { ClusterMember } from "./members.ts";
import type { MembershipEnv } from "./membership-env.ts";

/** The number of alarms remembered. Beyond it, nodes are still rejected but no event is emitted. */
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

  /** Returns true if the sender's message should be processed. Otherwise it sends a rejection. */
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

  /** Detects a second boot with the member's generation. The state of the first one is kept. */
  isCloneOf(member: ClusterMember, { generation, boot }: GossipUpdate | SenderInfo): boolean {
    if (generation === 0 || generation !== member.generation || boot === member.boot) return false;
    this.#onClone(member.id, generation, generation);
    return true;
  }

  onOwnClone(generation: number, own: number): void {
    this.#onClone(this.#env.self.id, generation, own);
  }

  onMemberLimit(member: NodeId): void {
    if (!this.#shouldRaise(`member-limit ${member}`)) return;
    const { membersMax } = this.#env.config;
    this.#env.effects.emit({ kind: "member-ignored", member, membersMax });
  }

  /** Allows every alarm to be raised again. */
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
