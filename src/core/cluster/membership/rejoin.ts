/**
 * Keeps trying to reach missing members, so that a split cluster merges again.
 *
 * If both sides of a network partition gave up on each other, they would stay apart. Dead layout
 * members are therefore contacted indefinitely, a few at random in every probe interval. The sides
 * merge within about one interval, and the cost does not depend on the number of dead members. A
 * dead member is sent its accusation, which it refutes if it is alive. Members that are suspect or
 * have left are contacted too, because one that returns with an empty disk may know no address.
 *
 * Seeds help when no address is known. While a layout member is missing, every seed without a known
 * live member at its address is contacted with exponential backoff. An isolated node backs off
 * less. No seed is contacted while all layout members are up.
 *
 *     start   1 s   3 s      7 s  …  every 30 s     some member is up
 *     start   1 s   3 s      7 s  …  every 5 s      isolated
 *
 * This class also does periodic housekeeping: it drops long-dead members that are not in the
 * layout, and resets the alarms of `PeerFilter`.
 */
import { type DeadlineTarget, Deadline } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { PeerFilter } from "./peer-filter.ts";
import type { Gossiper } from "./gossiper.ts";
import { type ClusterMember, accusationOf, isUp } from "./members.ts";
import { NO_UPDATES, probe } from "./messages.ts";
import type { MembershipEnv } from "./membership-env.ts";

/** The number of missing members contacted per probe interval. */
const MISSING_CONTACTED = 2;
/** The maximum delay between seed contacts on an isolated node, in probe intervals. */
const ISOLATED_INTERVALS = 5;
/** Spreads out the retries of nodes that started at the same time. */
const JITTER = 0.25;

export class Rejoin implements DeadlineTarget {
  readonly #env: MembershipEnv;
  readonly #contactTimer: Deadline = new Deadline({
    onDeadline: (now) => this.contactMissing(now),
  });
  readonly #seedTimer: Deadline = new Deadline({ onDeadline: (now) => this.contactSeeds(now) });
  readonly #seeds: readonly string[];
  readonly #gossiper: Gossiper;
  readonly #peerFilter: PeerFilter;
  readonly #deadline: Deadline = new Deadline(this);
  #seedDelayMs: number;

  constructor(
    env: MembershipEnv,
    seeds: readonly string[],
    gossiper: Gossiper,
    peerFilter: PeerFilter,
  ) {
    this.#env = env;
    this.#seeds = seeds;
    this.#gossiper = gossiper;
    this.#peerFilter = peerFilter;
    this.#seedDelayMs = env.config.probeIntervalMs;
  }

  start(now: Instant): void {
    const { config, random, deadlines, members, effects } = this.#env;
    // Any member may be coordinating this node's keys, and must connect before it hands them back.
    for (const { id, address, isInLayout } of members.values()) {
      if (isInLayout && address !== "") effects.contact(address, id);
    }
    this.contactSeeds(now);
    deadlines.set(this.#deadline, now + random.fraction() * config.rejoinIntervalMs);
    deadlines.set(this.#contactTimer, now + random.fraction() * config.probeIntervalMs);
  }

  stop(): void {
    this.#env.deadlines.cancel(this.#deadline);
    this.#env.deadlines.cancel(this.#contactTimer);
    this.#env.deadlines.cancel(this.#seedTimer);
  }

  onDeadline(now: Instant): void {
    this.#reapDead(now);
    this.#peerFilter.resetAlarms();
    this.#env.deadlines.set(this.#deadline, now + this.#env.config.rejoinIntervalMs);
  }

  contactMissing(now: Instant): void {
    const { members, effects, self, random, config, deadlines } = this.#env;
    deadlines.set(this.#contactTimer, now + config.probeIntervalMs);
    const isMissing = (each: ClusterMember): boolean => each.state !== "alive" && each.isInLayout;
    for (const member of members.pick(random, MISSING_CONTACTED, isMissing)) {
      if (member.state === "dead") {
        const accusation = accusationOf(member);
        const updates = accusation === undefined ? NO_UPDATES : [accusation];
        effects.send(member.id, probe(self.sender, random.next(), updates));
      }
      if (member.address !== "") effects.contact(member.address, member.id);
    }
  }

  contactSeeds(now: Instant): void {
    if (this.#seeds.length === 0) return;
    const { effects, random, config, deadlines } = this.#env;
    const { liveAddresses, missing } = this.#liveMembers();
    const waitMs = missing ? this.#seedDelayMs : config.rejoinIntervalMs;
    deadlines.set(this.#seedTimer, now + waitMs * (1 - JITTER * random.fraction()));
    if (!missing) {
      this.#seedDelayMs = config.probeIntervalMs;
      return;
    }
    const isolatedMs = ISOLATED_INTERVALS * config.probeIntervalMs;
    const longestMs = liveAddresses.size > 0 ? config.rejoinIntervalMs : isolatedMs;
    this.#seedDelayMs = Math.min(this.#seedDelayMs * 2, longestMs, config.rejoinIntervalMs);
    const { address } = this.#env.self;
    for (const seed of this.#seeds) {
      if (seed !== address && !liveAddresses.has(seed)) effects.contact(seed, undefined);
    }
  }

  /**
   * Returns the addresses of members that were seen and are up, and whether any layout member is
   * missing.
   */
  #liveMembers(): { readonly liveAddresses: ReadonlySet<string>; readonly missing: boolean } {
    const liveAddresses = new Set<string>();
    let ringCount = 0;
    let liveRingCount = 0;
    for (const member of this.#env.members.values()) {
      const isResponsive = isUp(member) && member.generation > 0;
      if (isResponsive) liveAddresses.add(member.address);
      if (!member.isInLayout) continue;
      ringCount++;
      if (isResponsive) liveRingCount++;
    }
    return { liveAddresses, missing: ringCount === 0 || liveRingCount < ringCount };
  }

  #reapDead(now: Instant): void {
    const { members, effects, config } = this.#env;
    for (const member of [...members.values()]) {
      if (member.isInLayout || isUp(member)) continue;
      if (now - member.sinceMs < config.forgetAfterMs) continue;
      members.remove(member);
      this.#gossiper.drop(member.id);
      effects.emit({ kind: "member-reaped", member: member.id });
    }
  }
}
