/**
 * Checker `lost-writes`: no acknowledged write is lost, and no replaced value comes back.
 *
 * For each key, let F be the merged final record of all replicas:
 *
 *     replaceable   a value that a non-failed write observed and was meant to replace (C+)
 *     replaced      a value that an acknowledged write definitely replaced (C°)
 *     (a)           an acknowledged put that is not replaceable is in F
 *     (b)           every value in F was put to that key by a client and is not replaced
 *
 * `write-evidence.ts` determines the values that each write observed. The context in the response
 * to a write identifies the values that it definitely replaced.
 *
 * Rule (a) skips puts with a TTL, because any node on which they have expired may replace them. It
 * also skips puts that a node has evicted. The same holds for those of `inherited-expiries.ts`.
 *
 * Applies in every Dynamo bucket and at every level. When a node loses durable rows, the checker
 * records the surviving state of the key across replicas and hints. A put or a replacement that is
 * missing from that state is excused.
 */
import { formatActor } from "#src/core/model/causality/actor.ts";
import { type CausalContext, contains, joinContexts } from "#src/core/model/causality/context.ts";
import type { Dot, CausalRecord } from "#src/core/model/causality/record.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";
import { losesDurableData } from "./storage/data-loss-tracker.ts";
import { InheritedExpiries } from "./storage/inherited-expiries.ts";
import { durableRecord, isSuperseded, mergedRecord, valueOf } from "./storage/stored-records.ts";
import type { MintedDot } from "./write-evidence.ts";
import { WriteEvidence } from "./write-evidence.ts";

/** The durable state of a key that survived a data loss. */
interface Survivors {
  readonly order: number;
  /** The number of operations that had started at the time of the loss. */
  readonly invokedCount: number;
  readonly record: CausalRecord;
}

export function lostWrites(run: RunView): Checker {
  return new LostWritesChecker(run);
}

class LostWritesChecker extends BaseChecker {
  readonly id = "lost-writes";
  readonly rule =
    "an acknowledged put survives unless a write may replace it, and a replaced put does not";
  readonly #evidence: WriteEvidence = this.track(new WriteEvidence(this.run));
  readonly #inherited: InheritedExpiries = this.track(new InheritedExpiries(this.run));
  readonly #survivors: Map<Key, Survivors[]> = new Map();
  readonly #evicted: Map<Key, CausalContext> = new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onEvent: (_node, event) => {
        if (event.kind !== "key-evicted" || event.context === undefined) return;
        const { key, context } = event;
        this.#evicted.set(key, joinContexts(this.#evicted.get(key) ?? context, context));
      },
      onRestart: (_node, kind) => {
        if (!losesDurableData(kind)) return;
        for (const key of run.keys) this.#onLoss(key);
      },
      onFault: (kind, _node, key) => {
        if (kind === "row-damaged" && key !== undefined) this.#onLoss(key);
      },
    });
  }

  protected override checkFinalState(run: RunView): void {
    const writes = new Map<Key, HistoryEntry[]>();
    for (const key of run.keys) writes.set(key, []);
    for (const entry of run.history) {
      if (entry.operation !== "get") writes.get(entry.key)!.push(entry);
    }
    for (const [key, keyWrites] of writes) {
      const final = mergedRecord(run, key);
      this.#findLost(key, keyWrites, final);
      this.#findResurrected(key, keyWrites, final);
    }
  }

  /** Rule (a). */
  #findLost(key: Key, writes: readonly HistoryEntry[], final: CausalRecord): void {
    const live = new Set(final.dots.map(valueOf));
    const replaceable = this.#evidence.replaceableOf(key, writes);
    for (const put of writes) {
      if (put.operation !== "put" || put.status !== "ok") continue;
      const hasExpired = put.ttlMs > 0 && put.invokedAt + put.ttlMs <= this.run.now;
      if (hasExpired || !this.counts(put.ttlMs === 0)) continue;
      const value = put.value!;
      if (live.has(value)) continue;
      const prefix = `${key}: put ${put.sequence} of ${value} was acknowledged to ${put.client}`;
      const minted = this.#evidence
        .mintedOf(put)
        .findLast(({ dot }) => contains(put.context!, dot, dot.n));
      if (minted === undefined) {
        this.violations.push(`${prefix} but never stored`);
      } else if (
        !replaceable.has(value, minted.dot) &&
        !this.#isEvicted(key, minted.dot) &&
        !this.#inherited.explainsRemoval(key, minted.dot) &&
        !this.#isExcusedByLoss(key, minted)
      ) {
        this.violations.push(
          `${prefix} as ${describeDot(minted.dot)} and is missing, but no write that ` +
            "observed it replaced it",
        );
      }
    }
  }

  /** Rule (b). */
  #findResurrected(key: Key, writes: readonly HistoryEntry[], final: CausalRecord): void {
    for (const dot of final.dots) {
      const value = valueOf(dot);
      const put = writes.find((write) => write.value === value);
      if (put === undefined || put.status === "fail") {
        this.violations.push(
          `${key}: ${value} as ${describeDot(dot)} is stored, but no successful put wrote it`,
        );
        continue;
      }
      const replacer = writes.find((write) => this.#replaced(write, put, dot));
      if (replacer === undefined) continue;
      this.violations.push(
        `${key}: ${value} as ${describeDot(dot)} is stored, though ${replacer.operation}` +
          ` ${replacer.sequence} replaced it and was acknowledged`,
      );
    }
  }

  #replaced(write: HistoryEntry, put: HistoryEntry, dot: Dot): boolean {
    if (write === put || write.status !== "ok" || write.context === undefined) return false;
    if (!contains(write.context, dot, dot.n)) return false;
    const survivors = this.#survivors.get(write.key) ?? [];
    return !survivors.some(
      (loss) => loss.invokedCount > write.sequence && !isSuperseded(loss.record, dot),
    );
  }

  #isEvicted(key: Key, dot: Dot): boolean {
    const evicted = this.#evicted.get(key);
    return evicted !== undefined && contains(evicted, dot, dot.n);
  }

  #isExcusedByLoss(key: Key, { dot, order }: MintedDot): boolean {
    const survivors = this.#survivors.get(key) ?? [];
    return survivors.some(
      (loss) => loss.order >= order && !contains(loss.record.context, dot, dot.n),
    );
  }

  #onLoss(key: Key): void {
    const loss = {
      order: this.#evidence.order,
      invokedCount: this.run.history.length,
      record: durableRecord(this.run, key),
    };
    const survivors = this.#survivors.get(key);
    if (survivors === undefined) this.#survivors.set(key, [loss]);
    else survivors.push(loss);
  }
}

function describeDot(dot: Dot): string {
  return `${formatActor(dot)}#${dot.n}`;
}
