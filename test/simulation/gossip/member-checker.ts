/**
 * Checks the invariants of the membership protocol.
 *
 * - `member-views`: after faults end, every member has a correct view of every other member
 * - `false-deaths`: an observer does not declare a member dead that has been up, running and
 *   reachable since before the suspicion, or long enough to refute it, however long the observer
 *   stalled
 * - `stale-deaths`: a death is accepted only from recent gossip. A member that learns of it later
 *   has possibly stale state and may only suspect.
 * - `message-sizes`: no message exceeds its size limit
 * - `gossip-ends`: after faults end, no member has pending gossip updates
 * - `crash-detection`: all members detect a crash in a healthy cluster in time
 *
 * `false-deaths` and `stale-deaths` need the ground truth, so the scenario reports each fault that
 * it injects to the checker.
 *
 * In rule `message-sizes`, a sync is a message that exchanges the full membership state, and a
 * packet is any other message.
 */
import type { Instant } from "#src/core/base/instant.ts";
import { SYNC_BYTES_MAX } from "#src/core/cluster/membership/messages.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { MemberCluster, ObservedEvent } from "./member-cluster.ts";
import type { NetworkCut } from "#src/sim/subsystems/member-network.ts";

export type MemberRule =
  | "member-views"
  | "false-deaths"
  | "stale-deaths"
  | "message-sizes"
  | "gossip-ends"
  | "crash-detection";

export interface MemberFinding {
  readonly rule: MemberRule;
  readonly at: Instant;
  readonly detail: string;
}

/** A direct probe that started during a fault may fail after it. This bounds its duration. */
const PROBE_MS = 1_500;
/** Within this time, a suspect is probed and learns of the suspicion. */
const REFUTED_MS_MAX = 12_000;
/** Within this time, an update is gossiped, unless the node that holds it stalls. */
const GOSSIP_MS_MAX = 25_000;
export const STALL_MS_MAX = 20_000;
const QUIET_MS_MAX = 120_000;
const DETECTED_MS_MAX = 20_000;

interface Fault {
  readonly index: number;
  readonly cut: NetworkCut | undefined;
  readonly from: Instant;
  until: Instant;
}

export class MemberChecker {
  readonly findings: MemberFinding[] = [];
  /**
   * Set if messages are lost at random, which makes `false-deaths`, `gossip-ends` and
   * `crash-detection` probabilistic, so they are skipped.
   */
  isLossy = false;
  readonly #cluster: MemberCluster;
  readonly #faults: Fault[] = [];
  readonly #suspectedAt: Map<string, Instant> = new Map();
  readonly #declaredAt: Map<string, Instant> = new Map();

  constructor(cluster: MemberCluster) {
    this.#cluster = cluster;
    cluster.onEvent = (observed) => this.#onEvent(observed);
  }

  /** Records that a member is stalled or down during this interval. */
  onUnavailable(index: number, from: Instant, until: Instant): void {
    this.#faults.push({ index, cut: undefined, from, until });
  }

  onCut(cut: NetworkCut): void {
    const from = this.#cluster.now;
    this.#faults.push({ index: -1, cut, from, until: Number.POSITIVE_INFINITY });
  }

  onHealed(): void {
    const { now } = this.#cluster;
    for (const fault of this.#faults) {
      if (fault.cut !== undefined) fault.until = Math.min(fault.until, now);
    }
  }

  /**
   * Call after all faults end. Runs the cluster until it converges, then checks that gossip stops.
   */
  checkConverged(): void {
    const cluster = this.#cluster;
    if (!cluster.runUntil(() => this.#findMismatch() === undefined, QUIET_MS_MAX)) {
      this.#report(
        "member-views",
        `${this.#findMismatch()} after ${QUIET_MS_MAX / 1_000} s without faults`,
      );
    }
    cluster.runFor(30_000);
    if (this.isLossy) return;
    for (const { index, isUp, membership } of cluster.processes) {
      if (!isUp || membership.pendingUpdates === 0) continue;
      this.#report(
        "gossip-ends",
        `n${index} has ${membership.pendingUpdates} pending gossip updates`,
      );
    }
  }

  checkDetection(index: number): void {
    const cluster = this.#cluster;
    cluster.crash(index);
    this.onUnavailable(index, cluster.now, Number.POSITIVE_INFINITY);
    if (cluster.runUntil(() => cluster.allSee(index, "dead"), DETECTED_MS_MAX)) return;
    this.#report(
      "crash-detection",
      `not all members detected the crash of n${index} in ${DETECTED_MS_MAX / 1_000} s`,
    );
  }

  checkSizes(): void {
    const { traffic, config } = this.#cluster;
    if (traffic.packetBytesMax > config.packetBytesMax) {
      this.#report(
        "message-sizes",
        `a packet of ${traffic.packetBytesMax} bytes exceeds ${config.packetBytesMax}`,
      );
    }
    if (traffic.syncBytesMax > SYNC_BYTES_MAX) {
      this.#report(
        "message-sizes",
        `a sync of ${traffic.syncBytesMax} bytes exceeds ${SYNC_BYTES_MAX}`,
      );
    }
  }

  #onEvent({ at, by, event }: ObservedEvent): void {
    if (event.kind !== "member-changed") return;
    const { member, state, generation, incarnation } = event;
    const pair = `${by} ${member}`;
    if (state === "suspect") this.#suspectedAt.set(pair, at);
    if (state !== "dead") return;
    const claim = `${member} ${generation}.${incarnation}`;
    if (event.by === "self") {
      this.#declaredAt.set(claim, at);
      this.#checkVerdict(at, by, member, this.#suspectedAt.get(pair) ?? at);
      return;
    }
    const declaredAt = this.#declaredAt.get(claim) ?? Number.NEGATIVE_INFINITY;
    if (at - declaredAt <= GOSSIP_MS_MAX + STALL_MS_MAX) return;
    const ageMs = at - declaredAt;
    this.#report(
      "stale-deaths",
      `n${by} marked ${claim} dead ${ageMs} ms after it was last declared dead`,
    );
  }

  #checkVerdict(at: Instant, observer: number, member: NodeId, suspectedAt: Instant): void {
    const subject = this.#cluster.indexOf(member);
    const since = Math.max(suspectedAt - PROBE_MS, at - REFUTED_MS_MAX);
    const isExempt = this.#faults.some(({ index, cut, from, until }) => {
      if (until < since || from > at) return false;
      if (cut === undefined) return index === subject;
      return separates(cut, observer, subject) || separates(cut, subject, observer);
    });
    if (isExempt || this.isLossy) return;
    this.#report(
      "false-deaths",
      `n${observer} declared ${member} dead, but it was healthy since ${since}`,
    );
  }

  #findMismatch(): string | undefined {
    for (const one of this.#cluster.processes) {
      if (!one.isUp) continue;
      for (const other of this.#cluster.processes) {
        if (one === other) continue;
        const view = one.membership.view(other.id);
        const isCorrect = other.isUp
          ? view?.state === "alive" && view.generation === other.generation
          : view?.state === "dead" || (view?.state === "left" && other.hasLeft);
        if (isCorrect) continue;
        const actual = `${other.isUp ? "up" : "down"} in generation ${other.generation}`;
        const believed = `${view?.state} in generation ${view?.generation}`;
        return `n${one.index} sees n${other.index} as ${believed}, but it is ${actual}`;
      }
    }
    return undefined;
  }

  #report(rule: MemberRule, detail: string): void {
    this.findings.push({ rule, at: this.#cluster.now, detail });
  }
}

function separates({ from, to }: NetworkCut, one: number, other: number): boolean {
  return from.has(one) && to.has(other);
}
