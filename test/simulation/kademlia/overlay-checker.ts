/**
 * Checks the invariants of the Kademlia overlay. Each rule has an injected bug that it must find.
 *
 * - `stored-values`: after faults end, FIND_VALUE returns the value that was stored last
 * - `call-bounds`: every call ends, in bounded time and with a bounded number of queries
 * - `contact-limits`: no reply or bucket has more than k contacts
 * - `phantom-contacts`: every contact is a node that really existed at that address
 * - `closest-nodes`: after faults end, a lookup finds exactly the closest nodes
 *
 * A bucket here is a k-bucket of the routing table, not a set of keys.
 */
import type { Instant } from "#src/core/base/instant.ts";
import type { LookupResult } from "#src/core/kademlia/lookup.ts";
import type { OverlayId } from "#src/core/kademlia/overlay-id.ts";
import type {
  OverlayCluster,
  OverlayMessage,
  OverlayProcess,
} from "#src/sim/subsystems/overlay-cluster.ts";

export const OVERLAY_RULES = [
  "stored-values",
  "call-bounds",
  "contact-limits",
  "phantom-contacts",
  "closest-nodes",
] as const;
export type OverlayRule = (typeof OVERLAY_RULES)[number];

export interface OverlayFinding {
  readonly rule: OverlayRule;
  readonly at: Instant;
  readonly detail: string;
}

export class OverlayChecker {
  readonly findings: OverlayFinding[] = [];
  readonly #cluster: OverlayCluster;
  readonly #realContacts: Set<string> = new Set();

  constructor(cluster: OverlayCluster) {
    this.#cluster = cluster;
  }

  onJoined({ contact }: OverlayProcess): void {
    this.#realContacts.add(`${contact.node}@${contact.address}`);
  }

  onMessage({ body }: OverlayMessage): void {
    if (body.kind !== "nodes" || body.contacts.length <= this.#cluster.config.bucketSize) return;
    this.#report("contact-limits", `a reply has ${body.contacts.length} contacts`);
  }

  onNoResponse(kind: string, since: Instant): void {
    this.#report("call-bounds", `the ${kind} started at ${since} has not ended`);
  }

  checkValue(expected: string, { record }: LookupResult): void {
    if (record?.value === expected) return;
    this.#report(
      "stored-values",
      `${expected} was stored last, but the lookup found ${record?.value ?? "nothing"}`,
    );
  }

  checkTables(): void {
    const { bucketSize } = this.#cluster.config;
    for (const { isUp, overlay, contact } of this.#cluster.processes) {
      if (!isUp) continue;
      for (const { contact: known } of overlay.table.entries()) {
        const name = `${known.node}@${known.address}`;
        if (!this.#realContacts.has(name)) {
          this.#report("phantom-contacts", `${contact.node} has the nonexistent contact ${name}`);
        }
        const { length } = overlay.table.bucketOf(known.id).entries;
        if (length > bucketSize) this.#report("contact-limits", `a bucket has ${length} contacts`);
      }
    }
  }

  checkLookup(
    target: OverlayId,
    count: number,
    client: OverlayProcess,
    { closest, queried }: LookupResult,
  ): void {
    const expected = this.#cluster
      .closest(target, count + 1)
      .filter((process) => process !== client)
      .slice(0, count)
      .map(({ contact }) => contact.node)
      .join();
    const found = closest.map(({ node }) => node).join();
    if (found !== expected) {
      this.#report("closest-nodes", `${client.contact.node} found ${found}, not ${expected}`);
    }
    if (queried.length > this.#cluster.config.lookupQueriesMax) {
      this.#report("call-bounds", `a lookup queried ${queried.length} nodes`);
    }
  }

  #report(rule: OverlayRule, detail: string): void {
    this.findings.push({ rule, at: this.#cluster.now, detail });
  }
}
