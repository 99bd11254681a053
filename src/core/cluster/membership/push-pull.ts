/**
 * Push and pull: everything this node knows, for everything another one knows.
 *
 * Gossip tells the news and forgets it. What a node missed while it was away, or while a partition
 * lasted, it learns here: from a member at random in every interval, at once from a member that has
 * come back, and after a stall of its own before it accuses anybody.
 *
 * In large clusters everything is much. It is cut into messages of bounded size, the interval grows
 * with the size of the cluster, and of many that come back at once only a few are asked.
 */
import { Deadline } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { type ClusterMember, updateOf } from "./members.ts";
import {
  type GossipUpdate,
  type PushPullMessage,
  MESSAGE_HEADER_BYTES_MAX,
  updateBytes,
  sync,
  SYNC_BYTES_MAX,
} from "./messages.ts";
import { pushPullScale } from "./scale.ts";
import type { MembershipEnv } from "./membership-env.ts";

/** Members that are to be asked as soon as it is their turn, one in each probe interval. */
const WAITING_MAX = 4;

export class PushPull {
  readonly #env: MembershipEnv;
  readonly #roundTimer: Deadline = new Deadline({
    onDeadline: (syncNow) => this.#onRound(syncNow),
  });
  readonly #pendingTimer: Deadline = new Deadline({
    onDeadline: (syncNow) => this.#onPendingTimer(syncNow),
  });
  readonly #waiting: Set<NodeId> = new Set();

  constructor(env: MembershipEnv) {
    this.#env = env;
  }

  start(syncNow: Instant): void {
    this.#env.deadlines.set(
      this.#roundTimer,
      syncNow + this.#env.random.fraction() * this.#intervalMs,
    );
  }

  stop(): void {
    this.#env.deadlines.cancel(this.#roundTimer);
    this.#env.deadlines.cancel(this.#pendingTimer);
    this.#waiting.clear();
  }

  /** With this member, in a moment. */
  schedule(syncNow: Instant, id: NodeId): void {
    const { config, random, deadlines } = this.#env;
    if (this.#waiting.size >= WAITING_MAX) return;
    this.#waiting.add(id);
    if (this.#pendingTimer.isSet) return;
    deadlines.set(this.#pendingTimer, syncNow + random.fraction() * config.gossipIntervalMs);
  }

  /** With this many members that are alive, now. */
  syncNow(count: number): void {
    const { members, random } = this.#env;
    const isAlive = (member: ClusterMember): boolean => member.state === "alive";
    for (const { id } of members.pick(random, count, isAlive)) this.#sendState(id, true);
  }

  onSync(from: NodeId, { wantsReply }: PushPullMessage): void {
    if (wantsReply) this.#sendState(from, false);
  }

  #onRound(syncNow: Instant): void {
    this.syncNow(1);
    this.#env.deadlines.set(this.#roundTimer, syncNow + this.#intervalMs);
  }

  #onPendingTimer(syncNow: Instant): void {
    for (const id of this.#waiting) {
      this.#waiting.delete(id);
      this.#sendState(id, true);
      break;
    }
    if (this.#waiting.size === 0) return;
    this.#env.deadlines.set(this.#pendingTimer, syncNow + this.#env.config.probeIntervalMs);
  }

  get #intervalMs(): number {
    const { config, members } = this.#env;
    return config.pushPullIntervalMs * pushPullScale(members.clusterSize);
  }

  /** The first part alone asks for an answer. */
  #sendState(to: NodeId, wantsReply: boolean): void {
    const { self, members, effects } = this.#env;
    let part: GossipUpdate[] = [self.update];
    let bytesLeft = SYNC_BYTES_MAX - MESSAGE_HEADER_BYTES_MAX - updateBytes(self.update);
    let requestsReply = wantsReply;
    for (const member of members.values()) {
      if (member.generation === 0) continue;
      const update = updateOf(member);
      bytesLeft -= updateBytes(update);
      if (bytesLeft < 0) {
        effects.send(to, sync(self.sender, requestsReply, part));
        requestsReply = false;
        part = [];
        bytesLeft = SYNC_BYTES_MAX - MESSAGE_HEADER_BYTES_MAX - updateBytes(update);
      }
      part.push(update);
    }
    effects.send(to, sync(self.sender, requestsReply, part));
  }
}
