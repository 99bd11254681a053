/**
 * S1: no acknowledged write is lost, and none that was replaced comes back.
 *
 * The rule, per key, over the final record of all its owners together (F):
 *
 *     replaceable   what a write that did not fail saw, and was told to replace (C+)
 *     replaced      what an acknowledged write has replaced for certain (C°)
 *     (a)           an acknowledged put that was not replaceable is in F
 *     (b)           what is in F was put to that key by somebody, and is not replaced
 *
 * Who saw what, `write-evidence.ts` says. What an acknowledged write replaced for certain stands in
 * the context of its answer.
 *
 * A put for a time may be replaced by anybody for whom its time is over: (a) does not judge it.
 *
 * Where it holds: in every mode and at every level, as long as memory lasts. When a node forgets
 * durable rows, what the others then know of the key is kept, owners and who keeps something for
 * them, and a put which none of them knew is excused, as is a replacement which none had seen.
 */
import { formatActor } from "../../core/model/causality/actor.ts";
import { contains } from "../../core/model/causality/context.ts";
import type { Dot, CausalRecord } from "../../core/model/causality/record.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { Checker, RunView } from "../cluster/checker.ts";
import type { HistoryEntry } from "../cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";
import { losesDurableData } from "./data-loss-tracker.ts";
import { durableRecord, isSuperseded, mergedRecord, valueOf } from "./stored-records.ts";
import type { MintedDot } from "./write-evidence.ts";
import { WriteEvidence } from "./write-evidence.ts";

/** What the owners of a key still knew, durably, after one of them forgot. */
interface Survivors {
  readonly order: number;
  /** Operations that had begun by then. */
  readonly invokedCount: number;
  readonly record: CausalRecord;
}

export function lostWrites(run: RunView): Checker {
  return new LostWritesChecker(run);
}

class LostWritesChecker extends BaseChecker {
  readonly id = "S1";
  readonly rule =
    "an acknowledged put that nothing may replace is there at the end, a replaced one is not";
  readonly #evidence: WriteEvidence = this.track(new WriteEvidence(this.run));
  readonly #survivors: Map<Key, Survivors[]> = new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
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
      if (put.operation !== "put" || put.status !== "ok" || put.ttlMs > 0) continue;
      this.checked++;
      const value = put.value!;
      if (live.has(value)) continue;
      const prefix = `${key}: put ${put.sequence} of ${value} was acknowledged to ${put.client}`;
      const minted = this.#evidence
        .mintedOf(put)
        .findLast(({ dot }) => contains(put.context!, dot, dot.n));
      if (minted === undefined) {
        this.violations.push(`${prefix} and never stored`);
      } else if (!replaceable.has(value, minted.dot) && !this.#isExcusedByLoss(key, minted)) {
        this.violations.push(
          `${prefix} as ${describeDot(minted.dot)}, nobody who saw it replaced it, and it is gone`,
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
          `${key}: ${value} as ${describeDot(dot)} is stored, and nobody put it there`,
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
