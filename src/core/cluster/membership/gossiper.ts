/**
 * Disseminates gossip updates. They are piggybacked on every packet that has space, and sent to a
 * few random members in every gossip interval while any are queued.
 *
 * Dead members also receive gossip for a while, so that a member that was wrongly declared dead can
 * refute it.
 */
import { type DeadlineTarget, Deadline } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/node-id.ts";
import { type ClusterMember, isUp } from "./members.ts";
import { type GossipUpdate, gossip, MESSAGE_HEADER_BYTES_MAX, updateBytes } from "./messages.ts";
import { BroadcastQueue } from "./broadcast-queue.ts";
import { retransmitLimit } from "./scale.ts";
import type { MembershipEnv } from "./membership-env.ts";

export class Gossiper implements DeadlineTarget {
  readonly #env: MembershipEnv;
  readonly #queue: BroadcastQueue = new BroadcastQueue();
  readonly #deadline: Deadline = new Deadline(this);

  constructor(env: MembershipEnv) {
    this.#env = env;
  }

  /** The number of updates that are still to be sent. */
  get pending(): number {
    return this.#queue.size;
  }

  broadcast(now: Instant, update: GossipUpdate): void {
    const { config, random, deadlines } = this.#env;
    this.#queue.add(update);
    if (this.#deadline.isSet) return;
    deadlines.set(this.#deadline, now + random.fraction() * config.gossipIntervalMs);
  }

  drop(id: NodeId): void {
    this.#queue.drop(id);
  }

  /** Returns the updates to attach to a packet, starting with `first` if it is given. */
  piggyback(first: GossipUpdate | undefined): readonly GossipUpdate[] {
    const { config, members } = this.#env;
    const limit = retransmitLimit(config.retransmitMult, members.clusterSize);
    const bytesLeft = config.packetBytesMax - MESSAGE_HEADER_BYTES_MAX;
    if (first === undefined) return this.#queue.take(bytesLeft, limit);
    return [first, ...this.#queue.take(bytesLeft - updateBytes(first), limit)];
  }

  /** Sends a gossip packet to each of a few random members. */
  gossipRound(now: Instant): void {
    const { config, random, members, effects, self } = this.#env;
    const isTarget = (member: ClusterMember): boolean =>
      isUp(member) || (member.state === "dead" && now - member.sinceMs < config.gossipToDeadMs);
    for (const { id } of members.pick(random, config.gossipNodes, isTarget)) {
      const updates = this.piggyback(undefined);
      if (updates.length === 0) return;
      effects.send(id, gossip(self.sender, updates));
    }
  }

  onDeadline(now: Instant): void {
    this.gossipRound(now);
    if (this.#queue.size === 0) return;
    this.#env.deadlines.set(this.#deadline, now + this.#env.config.gossipIntervalMs);
  }
}
