/**
 * Checker `transactions`: the scripts of one coordinator are isolated, and every script is atomic.
 *
 *     isolated     of two acknowledged additions to a counter, one has seen the other
 *     seen whole   a script sees both the addition and the log entry of another script, or neither
 *     ends whole   the same holds for the final state, even if a script's outcome is unknown
 *
 * The first two rules apply to requests that had the same coordinator while no replica lost rows.
 * The third applies if none ever did. A script that was not acknowledged may be only in hints, so
 * for it, no node may lose a hint of its keys either. `collections` checks that a script sees all
 * earlier acknowledged writes, and that discarded runs leave no trace. Applies to
 * `runner/transaction-run.ts`.
 */
import { headerKeyOf, type Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Checker, RunView } from "../cluster/checker.ts";
import type { CollectionEntry } from "../cluster/collection-history.ts";
import type { HistoryEntry } from "../cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";
import { DataLossTracker, losesDurableData } from "./data-loss-tracker.ts";

const COUNTER = ".counter";

type Fields = CollectionEntry["fields"];

/** What a request has seen of a counter and its log. */
interface View {
  readonly counter: Fields;
  readonly log: Fields;
}

interface Addition extends View {
  readonly entry: HistoryEntry;
  readonly bit: number;
}

export function transactions(run: RunView): Checker {
  return new TransactionsChecker(run);
}

class TransactionsChecker extends BaseChecker {
  readonly id = "transactions";
  readonly rule = "the scripts of one coordinator are isolated, and every script is atomic";
  readonly #losses = this.track(new DataLossTracker(this.run));
  /** The coordinator of each acknowledged request, with the number of losses before it. */
  readonly #terms: Map<HistoryEntry, string> = new Map();
  /** The nodes that have stored a hint of each key, and the keys whose hints a fault has hit. */
  readonly #hintHolders: Map<Key, Set<NodeId>> = new Map();
  readonly #lostHints: Set<Key> = new Set();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onHint: (node, { key }) => {
        const header = headerKeyOf(key);
        this.#hintHolders.set(header, (this.#hintHolders.get(header) ?? new Set()).add(node));
      },
      onRestart: (node, kind) => {
        if (losesDurableData(kind)) this.#loseHints(node, [...this.#hintHolders.keys()]);
      },
      onFault: (kind, node, key) => {
        if (kind === "row-damaged" && key !== undefined) this.#loseHints(node!, [headerKeyOf(key)]);
      },
      onReply: (entry) => {
        if (entry.status !== "ok" || this.#losses.anyLossSince(entry)) return;
        const term = `${entry.receipt!.coordinator} ${this.#losses.anyLosses(entry.key)}`;
        this.#terms.set(entry, term);
      },
    });
  }

  #loseHints(node: NodeId, keys: readonly Key[]): void {
    for (const key of keys) if (this.#hintHolders.get(key)?.has(node)) this.#lostHints.add(key);
  }

  #hasLostHint(key: Key): boolean {
    const isMember = (node: NodeId): boolean => this.run.layout.nodes.some(({ id }) => id === node);
    return this.#lostHints.has(key) || ![...(this.#hintHolders.get(key) ?? [])].every(isMember);
  }

  protected override checkFinalState({ collectionHistory: history }: RunView): void {
    const counters = new Set(history.map(({ key }) => key).filter((key) => key.endsWith(COUNTER)));
    for (const counter of counters) {
      const log = counter.replace(COUNTER, ".log") as Key;
      const reads = (key: Key): CollectionEntry[] =>
        history.filter((each) => each.key === key && each.size !== undefined);
      const logReads = new Map(reads(log).map(({ entry, fields }) => [entry, fields]));
      const additions = history.flatMap(({ key, entry, actions: [action], fields }) => {
        if (key !== counter || action?.kind !== "add") return [];
        return [{ entry, bit: action.bit, counter: fields, log: logReads.get(entry) }];
      });
      // The run ends with a read of every key, which a tiny limit on requests may reject.
      const lastRead = (key: Key): Fields =>
        reads(key).find(({ entry }) => entry.invokedAt === history.at(-1)!.entry.invokedAt)?.fields;
      const final = { counter: lastRead(counter), log: lastRead(log) };
      const isIntact = this.#losses.anyLosses(counter) + this.#losses.anyLosses(log) === 0;
      const hasLostHint = [counter, log].some((key) => this.#hasLostHint(key));
      for (const one of additions) {
        const mayBeLost = one.entry.status !== "ok" && hasLostHint;
        if (isIntact && !mayBeLost) this.#checkWhole(one, final, "the final state");
        for (const other of additions) if (other !== one) this.#checkPair(one, other);
      }
    }
  }

  #checkPair(one: Addition, other: Addition): void {
    const term = this.#terms.get(one.entry);
    if (term === undefined || term !== this.#terms.get(other.entry)) return;
    this.#checkWhole(one, other, `request ${other.bit}`);
    if (one.bit >= other.bit || hasBit(one, other.bit) || hasBit(other, one.bit)) return;
    this.violations.push(
      `${one.entry.key}: the requests ${one.bit} and ${other.bit} did not see each other, ` +
        `although ${one.entry.receipt!.coordinator} coordinated both`,
    );
  }

  #checkWhole({ entry, bit }: Addition, view: View, reader: string): void {
    if (entry.operation !== "transaction" || !view.log || !view.counter) return;
    this.checked++;
    if (hasBit(view, bit) === view.log.has(`${bit}`)) return;
    this.violations.push(`${entry.key}: ${reader} has only a part of script ${bit}`);
  }
}

function hasBit({ counter }: View, bit: number): boolean {
  return ((BigInt(counter?.get("n") ?? 0) >> BigInt(bit)) & 1n) === 1n;
}
