/**
 * What must hold of every run, whatever happens in it.
 *
 *     M1  when all is quiet, everybody holds of everybody what is so
 *     M2  who is up, awake and connected to an observer since before it was suspected, or for so
 *         long that it must have heard and refuted, is not declared dead by that observer, however
 *         long the observer itself was away
 *     M3  news of a death travels by gossip, soon or never: whoever learns of it later learns it
 *         from a state that may be old, and only suspects
 *     M4  no message is larger than it may be
 *     M5  when all is quiet, nobody has anything left to tell
 *     M6  a crash in a quiet cluster is known to all in time
 *
 * M2 and M3 need to know what was really so: the story that makes the trouble says it here as well.
 */
import type { Instant } from "../../../core/base/instant.ts";
import { SYNC_BYTES_MAX } from "../../../core/cluster/membership/messages.ts";
import type { NodeId } from "../../../core/model/ring/node-id.ts";
import type { MemberCluster, ObservedEvent } from "./member-cluster.ts";
import type { NetworkCut } from "./member-network.ts";

export type MemberRule = "M1" | "M2" | "M3" | "M4" | "M5" | "M6";

export interface MemberFinding {
  readonly rule: MemberRule;
  readonly at: Instant;
  readonly detail: string;
}

/** A direct probe that began before the trouble may end after it. */
const PROBE_MS = 1_500;
/** A suspect is probed by somebody, and hears what is held against it. */
const REFUTED_MS_MAX = 12_000;
/** A rumour is told within seconds, unless its bearer stalls. */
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
  /** Messages get lost for no reason: then M2 and M6 are only likely. */
  isLossy = false;
  readonly #cluster: MemberCluster;
  readonly #faults: Fault[] = [];
  readonly #suspectedAt: Map<string, Instant> = new Map();
  readonly #declaredAt: Map<string, Instant> = new Map();

  constructor(cluster: MemberCluster) {
    this.#cluster = cluster;
    cluster.onEvent = (observed) => this.#onEvent(observed);
  }

  /** Away: stalled, or down. */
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

  /** The trouble is over: runs the cluster until it is at rest, then some more. */
  checkConverged(): void {
    const cluster = this.#cluster;
    if (!cluster.runUntil(() => this.#findMismatch() === undefined, QUIET_MS_MAX)) {
      this.#report("M1", `${this.#findMismatch()} after ${QUIET_MS_MAX / 1_000} s of quiet`);
    }
    cluster.runFor(30_000);
    if (this.isLossy) return;
    for (const { index, isUp, membership } of cluster.processes) {
      if (!isUp || membership.pendingUpdates === 0) continue;
      this.#report("M5", `n${index} has ${membership.pendingUpdates} rumours to tell`);
    }
  }

  checkDetection(index: number): void {
    const cluster = this.#cluster;
    cluster.crash(index);
    this.onUnavailable(index, cluster.now, Number.POSITIVE_INFINITY);
    if (cluster.runUntil(() => cluster.allSee(index, "dead"), DETECTED_MS_MAX)) return;
    this.#report("M6", `not all know of the crash of n${index} after ${DETECTED_MS_MAX / 1_000} s`);
  }

  checkSizes(): void {
    const { traffic, config } = this.#cluster;
    if (traffic.packetBytesMax > config.packetBytesMax) {
      this.#report("M4", `a packet of ${traffic.packetBytesMax} of ${config.packetBytesMax} bytes`);
    }
    if (traffic.syncBytesMax > SYNC_BYTES_MAX) {
      this.#report("M4", `a sync of ${traffic.syncBytesMax} of ${SYNC_BYTES_MAX} bytes`);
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
    this.#report("M3", `n${by} believes that ${claim} is dead, ${ageMs} ms after anybody saw it`);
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
    this.#report("M2", `n${observer} declares ${member} dead, which was well since ${since}`);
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
        return `n${one.index} holds n${other.index} ${believed}, it is ${actual}`;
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
