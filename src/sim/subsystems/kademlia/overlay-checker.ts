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
import type { KademliaEvent } from "../../../core/kademlia/events.ts";
import type { KademliaMessage } from "../../../core/kademlia/messages.ts";
import type { OverlayId } from "../../../core/kademlia/overlay-id.ts";
import type { OverlayOutcome } from "../../../core/kademlia/overlay-outcomes.ts";
import { descends, type CausalContext } from "../../../core/model/causality/context.ts";
import type { OverlayCluster, OverlayProcess } from "./overlay-cluster.ts";

export const OVERLAY_RULES = ["K1", "K2", "K3", "K4", "K5", "K6", "K7"] as const;
export type OverlayRule = (typeof OVERLAY_RULES)[number];

export interface OverlayFinding {
  readonly rule: OverlayRule;
  readonly at: Instant;
  readonly detail: string;
}

/** What somebody did to one key, one thing after the other. */
export interface KeyScenario {
  readonly keyId: OverlayId;
  /** The value written last, if that was acknowledged and nothing was tried since. */
  expected: string | undefined;
  /** Values that an acknowledged write or deletion had seen and covered. */
  readonly replaced: Set<string>;
}

interface AckedWrite {
  readonly keyId: OverlayId;
  readonly context: CausalContext;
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
  readonly counts: { acked: number; exempt: number } = { acked: 0, exempt: 0 };
  readonly #cluster: OverlayCluster;
  readonly #writes: AckedWrite[] = [];
  readonly #realContacts: Set<string> = new Set();

  constructor(cluster: OverlayCluster, needed: number) {
    this.#cluster = cluster;
    this.needed = needed;
    cluster.onEvent = (_by, event) => this.#onEvent(event);
  }

  onJoined({ contact }: OverlayProcess): void {
    this.#realContacts.add(`${contact.node}@${contact.address}`);
  }

  onMessage({ body }: KademliaMessage): void {
    if (body.kind !== "nodes" && body.kind !== "value") return;
    const { bucketSize } = this.#cluster.config;
    const { length } = body.contacts;
    if (length > bucketSize) this.#report("K5", `an answer with ${length} contacts`);
  }

  onStored(keyId: OverlayId, context: CausalContext): void {
    const { now } = this.#cluster;
    const write: AckedWrite = { keyId, context, at: now, failures: [] };
    const count = this.#cluster.processes.filter((process) => this.#holds(process, write)).length;
    if (count < this.needed) this.#report("K1", `held by ${count} nodes of ${this.needed}`);
    this.#writes.push(write);
    this.counts.acked++;
  }

  beforeCrash(process: OverlayProcess): void {
    for (const write of this.#writes) {
      if (this.#holds(process, write)) write.failures.push(this.#cluster.now);
    }
  }

  onNoResponse(kind: string, since: Instant): void {
    this.#report("K3", `a ${kind} of ${since} has no answer`);
  }

  /** What a key holds at last, by somebody who asked for it. */
  checkKey(scenario: KeyScenario, outcome: OverlayOutcome): void {
    const { keyId, expected, replaced } = scenario;
    if (outcome.kind !== "found" && outcome.kind !== "not-found") {
      return this.#report("K2", `a read ended as ${JSON.stringify(outcome)}`);
    }
    let hasExemptLoss = false;
    for (const write of this.#writes) {
      if (write.keyId !== keyId || descends(outcome.context, write.context)) continue;
      if (this.#isExempt(write)) {
        hasExemptLoss = true;
        this.counts.exempt++;
      } else {
        const failures = write.failures.join(", ");
        this.#report("K2", `the write of ${write.at} is lost; holders failed at ${failures}`);
      }
    }
    if (hasExemptLoss) return;
    const siblings = outcome.kind === "found" ? outcome.siblings : [];
    const values = siblings.map(({ value }) => fromBinary(value));
    if (expected !== undefined && !values.includes(expected)) {
      this.#report("K2", `${expected} was written last, and there is ${values.join()}`);
    }
    for (const value of values) {
      if (replaced.has(value)) this.#report("K4", `${value} was replaced, and is back`);
    }
  }

  checkTables(): void {
    const { bucketSize } = this.#cluster.config;
    for (const { isUp, overlay, contact } of this.#cluster.processes) {
      if (!isUp) continue;
      for (const { contact: known } of overlay.table.entries()) {
        const name = `${known.node}@${known.address}`;
        if (!this.#realContacts.has(name)) this.#report("K6", `${contact.node} knows ${name}`);
        const { length } = overlay.table.bucketOf(known.id).entries;
        if (length > bucketSize) this.#report("K5", `a bucket with ${length} contacts`);
      }
    }
  }

  checkLocated(target: OverlayId, client: OverlayProcess, outcome: OverlayOutcome): void {
    if (outcome.kind !== "located") return this.#report("K7", `a look-up ended as ${outcome.kind}`);
    const expected = this.#cluster
      .closest(target, outcome.closest.length + 1)
      .filter((process) => process !== client)
      .slice(0, outcome.closest.length);
    const found = outcome.closest.map(({ node }) => node).join();
    const expectedNames = expected.map(({ contact }) => contact.node).join();
    if (found !== expectedNames) {
      this.#report("K7", `${client.contact.node} found ${found}, not ${expectedNames}`);
    }
  }

  #onEvent(event: KademliaEvent): void {
    if (event.kind !== "lookup-finished") return;
    const { lookupQueriesMax, lookupTimeoutMs } = this.#cluster.config;
    if (event.queries > lookupQueriesMax) {
      this.#report("K3", `a look-up asked ${event.queries} times`);
    }
    if (event.elapsedMs > lookupTimeoutMs + 1) this.#report("K3", `it took ${event.elapsedMs} ms`);
  }

  #holds(process: OverlayProcess, { keyId, context }: AckedWrite): boolean {
    if (process.bootCount === 0) return false;
    const entry = process.overlay.records.get(this.#cluster.now, keyId);
    return entry !== undefined && descends(entry.record.context, context);
  }

  #isExempt({ failures }: AckedWrite): boolean {
    const windowMs = this.#cluster.config.republishIntervalMs * INTERVAL_SLACK;
    return failures.some((from, index) => {
      const last = failures[index + this.needed - 1];
      return last !== undefined && last - from <= windowMs;
    });
  }

  #report(rule: OverlayRule, detail: string): void {
    this.findings.push({ rule, at: this.#cluster.now, detail });
  }
}

function fromBinary(bytes: Uint8Array): string {
  return String.fromCharCode(...bytes);
}
