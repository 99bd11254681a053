/**
 * Checks the invariants of the Kademlia overlay. Each rule has an injected bug that it must find.
 *
 *     K1  W nodes hold a write when it is acknowledged, on their disks if they have any
 *     K2  after faults end, an acknowledged write is found, unless W or more of its holders failed
 *         within one republish interval
 *     K3  every request gets one response, in bounded time and with a bounded number of queries
 *     K4  a replaced or deleted value does not come back, with the same exception as K2
 *     K5  no response or bucket has more than k contacts
 *     K6  every contact is a node that really existed at that address
 *     K7  after faults end, a lookup finds exactly the closest nodes
 *
 * K2 is the only durability guarantee of the open mode. In a cluster with a layout, losing a write
 * takes W lost disks, not W failures within an interval.
 *
 * The open mode is the overlay itself, which any node may join. A bucket here is a k-bucket of the
 * routing table, not a set of keys.
 */
import type { Instant } from "../../../core/base/instant.ts";
import type { KademliaEvent } from "../../../core/kademlia/events.ts";
import type { KademliaMessage } from "../../../core/kademlia/messages.ts";
import type { OverlayId } from "../../../core/kademlia/overlay-id.ts";
import type { OverlayOutcome } from "../../../core/kademlia/overlay-outcomes.ts";
import { descends, type CausalContext } from "../../../core/model/causality/context.ts";
import { decodeRecord } from "../../../core/model/causality/record-codec.ts";
import type { OverlayCluster, OverlayProcess } from "./overlay-cluster.ts";

export const OVERLAY_RULES = ["K1", "K2", "K3", "K4", "K5", "K6", "K7"] as const;
export type OverlayRule = (typeof OVERLAY_RULES)[number];

export interface OverlayFinding {
  readonly rule: OverlayRule;
  readonly at: Instant;
  readonly detail: string;
}

/** The expected state of one key, whose operations run sequentially. */
export interface KeyScenario {
  readonly keyId: OverlayId;
  /** The last value written, if it was acknowledged and no write was attempted since. */
  expected: string | undefined;
  /** Values that an acknowledged write or delete observed and replaced. */
  readonly replaced: Set<string>;
}

interface AckedWrite {
  readonly keyId: OverlayId;
  readonly context: CausalContext;
  readonly at: Instant;
  /** The times at which holders of the write crashed. */
  readonly failures: Instant[];
}

/** Allows for the time that republishing itself takes. */
const INTERVAL_SLACK = 1.25;

export class OverlayChecker {
  readonly findings: OverlayFinding[] = [];
  readonly needed: number;
  /** The number of acknowledged writes, and of lost ones that K2 exempts. */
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
    if (length > bucketSize) this.#report("K5", `a response has ${length} contacts`);
  }

  onStored(keyId: OverlayId, context: CausalContext): void {
    const { now } = this.#cluster;
    const write: AckedWrite = { keyId, context, at: now, failures: [] };
    const count = this.#cluster.processes.filter((process) => this.#holds(process, write)).length;
    if (count < this.needed) {
      this.#report("K1", `a write is held by ${count} of the ${this.needed} required nodes`);
    }
    this.#writes.push(write);
    this.counts.acked++;
  }

  beforeCrash(process: OverlayProcess): void {
    for (const write of this.#writes) {
      if (this.#holds(process, write)) write.failures.push(this.#cluster.now);
    }
  }

  onNoResponse(kind: string, since: Instant): void {
    this.#report("K3", `the ${kind} started at ${since} has no response`);
  }

  /** Checks the result of the final read of a key. */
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
        this.#report(
          "K2",
          `the write acknowledged at ${write.at} is lost; holders failed at ${failures}`,
        );
      }
    }
    if (hasExemptLoss) return;
    const siblings = outcome.kind === "found" ? outcome.siblings : [];
    const values = siblings.map(({ value }) => fromBinary(value));
    if (expected !== undefined && !values.includes(expected)) {
      this.#report("K2", `${expected} was written last, but the read returned ${values.join()}`);
    }
    for (const value of values) {
      if (replaced.has(value)) this.#report("K4", `${value} was replaced but has come back`);
    }
  }

  checkTables(): void {
    const { bucketSize } = this.#cluster.config;
    for (const { isUp, overlay, contact } of this.#cluster.processes) {
      if (!isUp) continue;
      for (const { contact: known } of overlay.table.entries()) {
        const name = `${known.node}@${known.address}`;
        if (!this.#realContacts.has(name)) {
          this.#report("K6", `${contact.node} has the nonexistent contact ${name}`);
        }
        const { length } = overlay.table.bucketOf(known.id).entries;
        if (length > bucketSize) this.#report("K5", `a bucket has ${length} contacts`);
      }
    }
  }

  checkLocated(target: OverlayId, client: OverlayProcess, outcome: OverlayOutcome): void {
    if (outcome.kind !== "located") return this.#report("K7", `a lookup ended as ${outcome.kind}`);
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
      this.#report("K3", `a lookup sent ${event.queries} queries`);
    }
    if (event.elapsedMs > lookupTimeoutMs + 1) {
      this.#report("K3", `a lookup took ${event.elapsedMs} ms`);
    }
  }

  #holds(process: OverlayProcess, { keyId, context }: AckedWrite): boolean {
    if (process.bootCount === 0) return false;
    if (process.disk !== undefined) {
      const saved = process.disk.get(keyId);
      return saved !== undefined && descends(decodeRecord(saved.bytes)!.context, context);
    }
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
