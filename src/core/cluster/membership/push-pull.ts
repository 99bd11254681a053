/**
 * Push-pull sync: exchanges the full member table with another node.
 *
 * Gossip sends an update a few times and then drops it. A node that missed updates while it was
 * down or partitioned catches up here. It syncs with a random member in every interval, with a
 * member that has just returned, and after a local stall before it accuses any member.
 *
 * The table is large in large clusters. It is therefore split into messages of bounded size, the
 * interval grows with the cluster, and only a few members are synced when many return at once.
 */
import { Deadline } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/node-id.ts";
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

/** The maximum number of scheduled syncs. One of them runs per probe interval. */
const WAITING_MAX = 4;

export class PushPull {
  readonly #env: MembershipEnv;
  readonly #roundTimer: Deadline = new Deadline({
    onDeadline: (now) => this.#onRound(now),
  });
  readonly #pendingTimer: Deadline = new Deadline({
    onDeadline: (now) => this.#onPendingTimer(now),
  });
  readonly #waiting: Set<NodeId> = new Set();
  #isStarted = false;

  constructor(env: MembershipEnv) {
    this.#env = env;
  }

  start(now: Instant): void {
    this.#env.deadlines.set(this.#roundTimer, now + this.#env.random.fraction() * this.#intervalMs);
    this.#isStarted = true;
    for (const id of this.#waiting) this.schedule(now, id);
  }

  stop(): void {
    this.#env.deadlines.cancel(this.#roundTimer);
    this.#env.deadlines.cancel(this.#pendingTimer);
    this.#waiting.clear();
  }

  /** Schedules a sync with a member in the near future. */
  schedule(now: Instant, id: NodeId): void {
    const { config, random, deadlines } = this.#env;
    if (this.#waiting.size < WAITING_MAX) this.#waiting.add(id);
    if (this.#pendingTimer.isSet || !this.#isStarted) return;
    deadlines.set(this.#pendingTimer, now + random.fraction() * config.gossipIntervalMs);
  }

  /** Syncs immediately with `count` random live members. */
  syncNow(count: number): void {
    const { members, random } = this.#env;
    const isAlive = (member: ClusterMember): boolean => member.state === "alive";
    for (const { id } of members.pick(random, count, isAlive)) this.#sendState(id, true);
  }

  onSync(from: NodeId, { wantsReply }: PushPullMessage): void {
    if (wantsReply) this.#sendState(from, false);
  }

  #onRound(now: Instant): void {
    this.syncNow(1);
    this.#env.deadlines.set(this.#roundTimer, now + this.#intervalMs);
  }

  #onPendingTimer(now: Instant): void {
    for (const id of this.#waiting) {
      this.#waiting.delete(id);
      this.#sendState(id, true);
      break;
    }
    if (this.#waiting.size === 0) return;
    this.#env.deadlines.set(this.#pendingTimer, now + this.#env.config.probeIntervalMs);
  }

  get #intervalMs(): number {
    const { config, members } = this.#env;
    return config.pushPullIntervalMs * pushPullScale(members.clusterSize);
  }

  /** Sends the full table. Only the first part requests a reply. */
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
