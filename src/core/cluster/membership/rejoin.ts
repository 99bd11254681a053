/**
 * The search for those who are missing, which never ends.
 *
 * A cluster that fell apart and whose halves forgot each other stays apart. So members of the ring
 * that are thought dead are contacted for ever: at every probe interval a few of them by lot, which
 * is how soon the halves are one again, and however many are dead it costs no more. A dead member
 * is sent what is held against it: if it lives it refutes.
 *
 * Where nobody knows the way, seeds do. While a member of the ring is missing, every seed at whose
 * address nobody is known to be alive is contacted: after 1, 2, 4 … s and then at a slow pace, but
 * never seldom by a node that hears nobody at all. When the ring is complete no seed is asked.
 *
 *     start   1 s   3 s      7 s  …  every 30 s     in company
 *     start   1 s   3 s      7 s  …  every 5 s      alone
 *
 * Housekeeping goes along: the dead that no layout names are forgotten in the end, and alarms may
 * be raised again.
 */
import { type DeadlineTarget, Deadline } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { PeerFilter } from "./peer-filter.ts";
import type { Gossiper } from "./gossiper.ts";
import { type ClusterMember, accusationOf, isUp } from "./members.ts";
import { NO_UPDATES, probe } from "./messages.ts";
import type { MembershipEnv } from "./membership-env.ts";

/** Of the dead, at every probe interval. */
const DEAD_CONTACTED = 2;
/** Members who are told of a start at the address that was written down for them. */
const FIRST_CONTACTED = 3;
/** Probe intervals between two looks at the seeds, at most, of a node that hears nobody. */
const ISOLATED_INTERVALS = 5;
/** Nodes that started at one moment need not come back at one. */
const JITTER = 0.25;

export class Rejoin implements DeadlineTarget {
  readonly #env: MembershipEnv;
  readonly #deadContactTimer: Deadline = new Deadline({
    onDeadline: (now) => this.contactDead(now),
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
    const hasAddress = (member: ClusterMember): boolean =>
      member.isInLayout && member.address !== "";
    for (const { id, address } of members.pick(random, FIRST_CONTACTED, hasAddress)) {
      effects.contact(address, id);
    }
    this.contactSeeds(now);
    deadlines.set(this.#deadline, now + random.fraction() * config.rejoinIntervalMs);
    deadlines.set(this.#deadContactTimer, now + random.fraction() * config.probeIntervalMs);
  }

  stop(): void {
    this.#env.deadlines.cancel(this.#deadline);
    this.#env.deadlines.cancel(this.#deadContactTimer);
    this.#env.deadlines.cancel(this.#seedTimer);
  }

  onDeadline(now: Instant): void {
    this.#reapDead(now);
    this.#peerFilter.resetAlarms();
    this.#env.deadlines.set(this.#deadline, now + this.#env.config.rejoinIntervalMs);
  }

  contactDead(now: Instant): void {
    const { members, effects, self, random, config, deadlines } = this.#env;
    deadlines.set(this.#deadContactTimer, now + config.probeIntervalMs);
    const isDead = (member: ClusterMember): boolean => member.state === "dead" && member.isInLayout;
    for (const member of members.pick(random, DEAD_CONTACTED, isDead)) {
      const accusation = accusationOf(member);
      const updates = accusation === undefined ? NO_UPDATES : [accusation];
      effects.send(member.id, probe(self.sender, random.next(), updates));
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

  /** Where those are that were heard of and are up, and whether a member of the ring is not. */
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
