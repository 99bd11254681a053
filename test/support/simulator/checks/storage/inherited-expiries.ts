/**
 * guarantees.md says: "Under `newest`, an older sibling expires no later than a newer one." This
 * tracker tells which values may have expired in that way.
 *
 * An expiry explains only what has happened after it. A checker must therefore ask about the moment
 * at which a read lacked a value, and not about a later one. The time is the one by which the nodes
 * judge expiry, and not that of their own clocks, because "a wrong clock on a minority of the nodes
 * expires no key".
 */
import { formatActor } from "#src/core/model/causality/actor.ts";
import { compareTimes } from "#src/core/model/causality/hybrid-time.ts";
import { type CausalRecord, type Dot, EXPIRING } from "#src/core/model/causality/record.ts";
import { expiryOf, isValue, registerTime } from "#src/core/model/causality/register.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { RunView } from "#src/sim/cluster/checker.ts";
import type { Observer } from "#src/sim/cluster/observer.ts";
import { observeSentRows } from "./sent-rows.ts";
import { deltaOf, isSuperseded, recordOf, sameDot } from "./stored-records.ts";

export class InheritedExpiries {
  readonly observer: Observer = {
    onPersist: (_node, writes) => {
      for (const { key, row } of writes) this.#onRecord(key, row && recordOf(row));
    },
    // A restart resets the latest wall time of a node.
    onEvent: (node) => this.#readTime(node),
    ...observeSentRows(({ key, delta }) => this.#onRecord(key, deltaOf(delta))),
  };
  readonly #run: RunView;
  /** The values with a TTL, each with the first record in which a node had it. */
  readonly #expiring: Map<Key, { readonly dot: Dot; readonly record: CausalRecord }[]> = new Map();
  /** The values that no node has removed yet. */
  readonly #live: Map<Key, readonly Dot[]> = new Map();
  /** For each removed value, whether it may have expired before a node first removed it. */
  readonly #removed: Map<string, boolean> = new Map();
  #reachedMs = 0;

  constructor(run: RunView) {
    this.#run = run;
  }

  /** The latest wall time that any node has had so far. */
  get wallMs(): number {
    for (const node of this.#run.nodes) this.#readTime(node);
    return this.#reachedMs;
  }

  /** Whether a newer value that has not replaced this one has expired by now, or by `wallMs`. */
  mayHaveExpired(key: Key, value: Dot, wallMs?: number): boolean {
    return (this.#expiring.get(key) ?? []).some(({ dot, record }) => {
      const isNewer = compareTimes(registerTime(dot.payload), registerTime(value.payload)) >= 0;
      return isNewer && !isSuperseded(record, value) && (wallMs ?? this.wallMs) >= expiryOf(dot);
    });
  }

  /** Whether such an expiry explains why a value is gone. It explains no earlier removal. */
  explainsRemoval(key: Key, value: Dot): boolean {
    return this.#removed.get(nameOf(key, value)) === true;
  }

  #readTime(node: NodeId): void {
    this.#reachedMs = Math.max(this.#reachedMs, this.#run.latestWallMs(node));
  }

  #onRecord(key: Key, record: CausalRecord | undefined): void {
    const { isLinearizable, keepsSiblings } = this.#run.layout.catalogue.rulesOf(key);
    if (record === undefined || isLinearizable || keepsSiblings) return;
    const live = (this.#live.get(key) ?? []).filter((dot) => {
      if (!isSuperseded(record, dot)) return true;
      this.#removed.set(nameOf(key, dot), this.mayHaveExpired(key, dot));
      return false;
    });
    this.#live.set(key, live);
    for (const dot of record.dots) {
      if (!isValue(dot, "")) continue;
      const isKnown =
        live.some((each) => sameDot(each, dot)) || this.#removed.has(nameOf(key, dot));
      if (!isKnown) live.push(dot);
      if (dot.kind !== EXPIRING) continue;
      const known = this.#expiring.get(key) ?? [];
      if (known.some((each) => sameDot(each.dot, dot))) continue;
      this.#expiring.set(key, [...known, { dot, record }]);
    }
  }
}

function nameOf(key: Key, dot: Dot): string {
  return `${formatActor(dot)}#${dot.n} ${key}`;
}
