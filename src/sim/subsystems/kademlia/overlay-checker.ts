/**
 * What must hold of an overlay, whatever happened. Each rule has a planted bug that it must find.
 *
 *     K1  when a write is acknowledged, W nodes hold it
 *     K2  an acknowledged write is found, once things are quiet, unless W or more of those who
 *         held it failed within one republish interval
 *     K3  every request is answered once, in bounded time and with bounded questions
 *     K4  what a write has replaced, or a deletion has deleted, does not come back, as in K2
 *     K5  no answer and no bucket is larger than k
 *     K6  every contact is somebody who was there, at the address that he had
 *     K7  once things are quiet, a look-up finds exactly the closest there are
 *
 * K2 is all that the open mode promises of a write. In a cluster, where a layout says who owns
 * what, it does not take W failures within an interval but W lost disks.
 */
import type { Instant } from "../../../core/base/instant.ts";
import type { KademliaFact } from "../../../core/kademlia/events.ts";
import type { KademliaMessage } from "../../../core/kademlia/messages.ts";
import type { OverlayId } from "../../../core/kademlia/overlay-id.ts";
import type { OverlayOutcome } from "../../../core/kademlia/overlay-outcomes.ts";
import { descends, type Context } from "../../../core/model/causality/context.ts";
import type { OverlayCluster } from "./overlay-cluster.ts";
import type { OverlayProcess } from "./overlay-process.ts";

export const OVERLAY_RULES = ["K1", "K2", "K3", "K4", "K5", "K6", "K7"] as const;
export type OverlayRule = (typeof OVERLAY_RULES)[number];

export interface OverlayFinding {
  readonly rule: OverlayRule;
  readonly at: Instant;
  readonly detail: string;
}

/** What somebody did to one key, one thing after the other. */
export interface KeyStory {
  readonly place: OverlayId;
  /** The value written last, if that was acknowledged and nothing was tried since. */
  expected: string | undefined;
  /** Values that an acknowledged write or deletion had seen and covered. */
  readonly replaced: Set<string>;
}

interface AckedWrite {
  readonly place: OverlayId;
  readonly context: Context;
  readonly at: Instant;
  /** When one of those crashed who held it. */
  readonly failures: Instant[];
}

/** A republication takes its time too. */
const INTERVAL_SLACK = 1.25;

export class OverlayChecker {
  readonly findings: OverlayFinding[] = [];
  readonly needed: number;
  /** Writes that were acknowledged, and those of them that were not promised to survive. */
  readonly counts: { acked: number; excused: number } = { acked: 0, excused: 0 };
  readonly #cluster: OverlayCluster;
  readonly #writes: AckedWrite[] = [];
  readonly #real: Set<string> = new Set();

  constructor(cluster: OverlayCluster, needed: number) {
    this.#cluster = cluster;
    this.needed = needed;
    cluster.onFact = (_by, fact) => this.#onFact(fact);
  }

  onJoined({ contact }: OverlayProcess): void {
    this.#real.add(`${contact.node}@${contact.address}`);
  }

  onMessage({ body }: KademliaMessage): void {
    if (body.kind !== "nodes" && body.kind !== "value") return;
    const { bucketSize } = this.#cluster.config;
    const { length } = body.contacts;
    if (length > bucketSize) this.#find("K5", `an answer with ${length} contacts`);
  }

  onStored(place: OverlayId, context: Context): void {
    const { now } = this.#cluster;
    const write: AckedWrite = { place, context, at: now, failures: [] };
    const count = this.#cluster.processes.filter((process) => this.#holds(process, write)).length;
    if (count < this.needed) this.#find("K1", `held by ${count} nodes of ${this.needed}`);
    this.#writes.push(write);
    this.counts.acked++;
  }

  beforeCrash(process: OverlayProcess): void {
    for (const write of this.#writes) {
      if (this.#holds(process, write)) write.failures.push(this.#cluster.now);
    }
  }

  onUnanswered(kind: string, since: Instant): void {
    this.#find("K3", `a ${kind} of ${since} has no answer`);
  }

  /** What a key holds at last, by somebody who asked for it. */
  checkKey(story: KeyStory, outcome: OverlayOutcome): void {
    const { place, expected, replaced } = story;
    if (outcome.kind !== "found" && outcome.kind !== "not-found") {
      return this.#find("K2", `a read ended as ${JSON.stringify(outcome)}`);
    }
    let isExcused = false;
    for (const write of this.#writes) {
      if (write.place !== place || descends(outcome.context, write.context)) continue;
      if (this.#isExcused(write)) {
        isExcused = true;
        this.counts.excused++;
      } else {
        const failures = write.failures.join(", ");
        this.#find("K2", `the write of ${write.at} is lost; holders failed at ${failures}`);
      }
    }
    if (isExcused) return;
    const siblings = outcome.kind === "found" ? outcome.siblings : [];
    const values = siblings.map(({ value }) => fromBinary(value));
    if (expected !== undefined && !values.includes(expected)) {
      this.#find("K2", `${expected} was written last, and there is ${values.join()}`);
    }
    for (const value of values) {
      if (replaced.has(value)) this.#find("K4", `${value} was replaced, and is back`);
    }
  }

  checkTables(): void {
    const { bucketSize } = this.#cluster.config;
    for (const { isUp, overlay, contact } of this.#cluster.processes) {
      if (!isUp) continue;
      for (const { contact: known } of overlay.table.acquaintances()) {
        const name = `${known.node}@${known.address}`;
        if (!this.#real.has(name)) this.#find("K6", `${contact.node} knows ${name}`);
        const { length } = overlay.table.bucketOf(known.id).held;
        if (length > bucketSize) this.#find("K5", `a bucket with ${length} contacts`);
      }
    }
  }

  checkLocated(target: OverlayId, asker: OverlayProcess, outcome: OverlayOutcome): void {
    if (outcome.kind !== "located") return this.#find("K7", `a look-up ended as ${outcome.kind}`);
    const truth = this.#cluster
      .closest(target, outcome.closest.length + 1)
      .filter((process) => process !== asker)
      .slice(0, outcome.closest.length);
    const found = outcome.closest.map(({ node }) => node).join();
    const there = truth.map(({ contact }) => contact.node).join();
    if (found !== there) this.#find("K7", `${asker.contact.node} found ${found}, not ${there}`);
  }

  #onFact(fact: KademliaFact): void {
    if (fact.kind !== "look-up-finished") return;
    const { lookUpAsksMax, lookUpTimeoutMs } = this.#cluster.config;
    if (fact.asked > lookUpAsksMax) this.#find("K3", `a look-up asked ${fact.asked} times`);
    if (fact.elapsedMs > lookUpTimeoutMs + 1) this.#find("K3", `it took ${fact.elapsedMs} ms`);
  }

  #holds(process: OverlayProcess, { place, context }: AckedWrite): boolean {
    if (process.life === 0) return false;
    const held = process.overlay.records.get(this.#cluster.now, place);
    return held !== undefined && descends(held.record.context, context);
  }

  #isExcused({ failures }: AckedWrite): boolean {
    const windowMs = this.#cluster.config.republishIntervalMs * INTERVAL_SLACK;
    return failures.some((from, index) => {
      const last = failures[index + this.needed - 1];
      return last !== undefined && last - from <= windowMs;
    });
  }

  #find(rule: OverlayRule, detail: string): void {
    this.findings.push({ rule, at: this.#cluster.now, detail });
  }
}

function fromBinary(bytes: Uint8Array): string {
  return String.fromCharCode(...bytes);
}
