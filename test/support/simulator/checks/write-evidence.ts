/**
 * Collects evidence for checker `lost-writes`: the dot of each put, and the values that each write
 * may replace.
 *
 * A write may replace a value only if it observed it. A context claims more, namely everything ever
 * seen, and a node that lost data can get that claim wrong. This class therefore relies on the
 * values that accompanied a context, not on the context itself. The first write that replaces a
 * value always observed it live, as listed below. A missing value that no write observed has been
 * lost.
 *
 *     a write with a context     the values of the reads or the put that returned this context
 *     a blind overwrite          the coordinator's row just before the put, the rows that its full
 *                                disk has rejected, and those of replicas that report a conflict
 *     a blind put of a sibling   nothing
 *     a blind delete             the rows and hints of all replicas when the coordinator sent it,
 *                                and the rows that its full disk has rejected
 *
 * A context that comes with a rejection is trusted as it is, because clients do not receive its
 * values. A blind delete that reaches no peer only leaves a row without values, so the previous
 * values of that row count as deleted.
 *
 * The dot of a put is captured when it is minted. Values are unique, so the value in a delta or in
 * the coordinator's row identifies the put.
 *
 * A blind write is a put or delete that carries no context.
 */
import type { Instant } from "#src/core/base/instant.ts";
import { formatActor } from "#src/core/model/causality/actor.ts";
import {
  type CausalContext,
  contains,
  EMPTY_CONTEXT,
  joinContexts,
} from "#src/core/model/causality/context.ts";
import { type Dot, type CausalRecord, EMPTY_RECORD } from "#src/core/model/causality/record.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { CoreEvent } from "#src/core/node/events.ts";
import type { Message } from "#src/core/node/messages.ts";
import { rowsOf } from "#src/core/protocol/messages.ts";
import { DAMAGED, type RowWrite } from "#src/core/storage/engine.ts";
import type { RunView } from "#src/sim/cluster/checker.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import type { Observer } from "#src/sim/cluster/observer.ts";
import { ConflictedPuts, isOverwrite } from "./conflicted-puts.ts";
import {
  deltaOf,
  hintOf,
  isSuperseded,
  recordOf,
  sameDot,
  valueOf,
} from "./storage/stored-records.ts";

/** The dot that a coordinator minted for a put. */
export interface MintedDot {
  readonly dot: Dot;
  /** The position among all dots minted in the run. */
  readonly order: number;
  /** The values in the coordinator's row just before the put. */
  readonly priorValues: readonly string[];
  /**
   * The values that rows rejected by the coordinator's full disk would have added to that row, or
   * removed from it, and those of a damaged row. The coordinator may still have known those rows.
   */
  readonly unstoredValues: readonly string[];
}

/** The values that the writes to one key were allowed to replace. */
export interface Replaceable {
  has(value: string, dot: Dot): boolean;
}

type DotMinted = Extract<CoreEvent, { readonly kind: "dot-minted" }>;

interface DroppedValues {
  readonly at: Instant;
  readonly values: readonly string[];
}

type SeenValues = Pick<MintedDot, "priorValues" | "unstoredValues">;

interface PendingDot extends SeenValues {
  readonly at: Instant;
  readonly event: DotMinted;
}

export class WriteEvidence {
  readonly observer: Observer;
  readonly #run: RunView;
  readonly #conflicted: ConflictedPuts;
  readonly #minted: Map<string, MintedDot[]> = new Map();
  /**
   * Dots whose value has not been seen yet, by `placeOf` the node that minted them. A batch on a
   * full disk can have several, because its messages are sent at its end.
   */
  readonly #pendingDots: Map<string, readonly PendingDot[]> = new Map();
  /** The values that were live on some replica when a delete of the key ran. */
  readonly #deleted: Map<Key, Set<string>> = new Map();
  readonly #rows: Map<NodeId, Map<Key, CausalRecord>> = new Map();
  /** The rows that a full disk has rejected, by `placeOf`. */
  readonly #rejected: Map<string, readonly CausalRecord[]> = new Map();
  /** The values that the last disk write dropped from each row, by `placeOf`. */
  readonly #dropped: Map<string, DroppedValues> = new Map();
  /** The number of blind deletes with no known outcome, which may still run at any time. */
  readonly #undecided: Map<Key, number> = new Map();
  /** The values that were returned with each context. */
  readonly #returnedValues: Map<string, Set<string>> = new Map();
  readonly #trusted: Map<Key, CausalContext> = new Map();
  #order = 0;

  constructor(run: RunView) {
    this.#run = run;
    this.#conflicted = new ConflictedPuts(run);
    this.observer = {
      onInvoke: (entry, at) => {
        this.#conflicted.observer.onInvoke!(entry, at);
        if (isBlindDeletion(entry)) this.#addUndecided(entry.key, 1);
      },
      onReply: (entry) => this.#onReply(entry),
      onEvent: (node, event, at) => {
        if (event.kind === "dot-minted") this.#onMinted(node, event, at);
      },
      onPersist: (node, writes, _token, at) => this.#onPersist(node, writes, at),
      onRejected: (node, { key, row }) => {
        const place = placeOf(node, key);
        this.#rejected.set(place, [
          ...(this.#rejected.get(place) ?? []),
          recordOf(row) ?? EMPTY_RECORD,
        ]);
      },
      onSend: (from, to, message, at) => {
        this.#conflicted.observer.onSend!(from, to, message, at);
        this.#onSend(from, message, at);
      },
    };
  }

  /** The number of dots minted so far. */
  get order(): number {
    return this.#order;
  }

  /** Returns the dots of a put. There are several if it ran more than once. */
  mintedOf(put: HistoryEntry): readonly MintedDot[] {
    return this.#minted.get(put.value!) ?? [];
  }

  replaceableOf(key: Key, writes: readonly HistoryEntry[]): Replaceable {
    const values = new Set(this.#deleted.get(key));
    for (const write of writes) {
      if (write.status === "fail") continue;
      const { inputContext } = write;
      if (inputContext !== undefined) {
        for (const value of this.#returnedValues.get(nameOf(key, inputContext)) ?? []) {
          values.add(value);
        }
      }
      if (!isOverwrite(write)) continue;
      const seen = this.mintedOf(write).flatMap(({ priorValues, unstoredValues }) => {
        return [...priorValues, ...unstoredValues];
      });
      // A put that commits twice replaces itself, which does not excuse the loss of its value.
      for (const value of [...seen, ...this.#conflicted.valuesMetBy(write.value!)]) {
        if (value !== write.value) values.add(value);
      }
    }
    const trusted = this.#trusted.get(key) ?? EMPTY_CONTEXT;
    return {
      has: (value, dot) => values.has(value) || contains(trusted, dot, dot.n),
    };
  }

  #onReply(entry: HistoryEntry): void {
    const { key, context, status } = entry;
    const isDecided = status === "fail" || status === "ok";
    if (isDecided && isBlindDeletion(entry)) this.#addUndecided(key, -1);
    if (context === undefined) return;
    if (status !== "ok" && entry.returned === undefined) {
      this.#trusted.set(key, joinContexts(this.#trusted.get(key) ?? EMPTY_CONTEXT, context));
      return;
    }
    const name = nameOf(key, context);
    let returnedValues = this.#returnedValues.get(name);
    if (returnedValues === undefined) {
      returnedValues = new Set();
      this.#returnedValues.set(name, returnedValues);
    }
    if (status === "ok" && entry.value !== undefined) returnedValues.add(entry.value);
    for (const value of entry.returned ?? []) returnedValues.add(value);
  }

  /** The event is emitted before the put is stored, so the row still has its previous values. */
  #onMinted(node: NodeId, event: DotMinted, at: Instant): void {
    const place = placeOf(node, event.key);
    const others = this.#pendingDots.get(place)?.filter((other) => other.at === at) ?? [];
    const seen = this.#seenBy(node, event.key);
    this.#pendingDots.set(place, [...others, { at, event, ...seen }]);
  }

  #seenBy(node: NodeId, key: Key): SeenValues {
    const place = placeOf(node, key);
    const stored = recordOf(this.#run.row(node, key)) ?? EMPTY_RECORD;
    const priorValues = stored.dots.map(valueOf);
    const rejected = this.#rejected.get(place)?.filter((record) => !stored.absorbs(record)) ?? [];
    this.#rejected.set(place, rejected);
    const unstoredValues = rejected.flatMap((record) => {
      const added = record.dots.filter((dot) => !contains(stored.context, dot, dot.n));
      return [...added, ...stored.dots.filter((dot) => isSuperseded(record, dot))].map(valueOf);
    });
    // The coordinator may have read the row just before it was damaged.
    if (this.#run.row(node, key) === DAMAGED) {
      unstoredValues.push(...(this.#rowsOf(node).get(key)?.dots.map(valueOf) ?? []));
    }
    return { priorValues, unstoredValues };
  }

  #onPersist(node: NodeId, writes: readonly RowWrite[], at: Instant): void {
    const rows = this.#rowsOf(node);
    for (const { key, row } of writes) {
      const record = recordOf(row)!;
      const before = rows.get(key) ?? EMPTY_RECORD;
      rows.set(key, record);
      const gone = before.dots.filter((dot) => isSuperseded(record, dot));
      const values = gone.map(valueOf);
      this.#dropped.set(placeOf(node, key), { at, values });
      if (record.isTombstone && (this.#undecided.get(key) ?? 0) > 0) this.#addDeleted(key, values);
      this.#resolvePendingDot(placeOf(node, key), record);
      const { isLinearizable } = this.#run.layout.catalogue.rulesOf(key);
      if (isLinearizable) this.#onChosen(key, record, before);
    }
  }

  /** No node reports the dot of a log entry whose leader has lost its term before applying it. */
  #onChosen(key: Key, record: CausalRecord, before: CausalRecord): void {
    for (const dot of record.dots.filter((each) => !this.#isKnown(each))) {
      const rows = this.#run.holders(key).all.map((node) => this.#rowsOf(node).get(key));
      const dots = [before, ...rows].flatMap((row) => row?.dots ?? []);
      const priorValues = dots.filter((each) => isSuperseded(record, each)).map(valueOf);
      this.#addMinted(dot, { priorValues, unstoredValues: [] });
    }
  }

  #onSend(from: NodeId, message: Message, at: Instant): void {
    if (message.kind !== "write" && message.kind !== "hint") return;
    for (const { key, delta: bytes } of rowsOf(message)) {
      const delta = deltaOf(bytes);
      if (!delta.isTombstone) {
        this.#resolvePendingDot(placeOf(from, key), delta);
        continue;
      }
      // The coordinator has already removed the values from its own row.
      const last = this.#dropped.get(placeOf(from, key));
      const dropped = last?.at === at ? last.values : [];
      const rejected = this.#rejected.get(placeOf(from, key))?.flatMap(({ dots }) => dots) ?? [];
      const unstored = rejected.filter((dot) => isSuperseded(delta, dot));
      this.#onDelete(key, [...dropped, ...unstored.map(valueOf)]);
    }
  }

  #onDelete(key: Key, dropped: readonly string[]): void {
    this.#addDeleted(key, dropped);
    for (const replica of this.#run.holders(key).all) {
      this.#addDeleted(key, recordOf(this.#run.row(replica, key))?.dots.map(valueOf) ?? []);
    }
    for (const node of this.#run.nodes) {
      const hint = hintOf(this.#run.hint(node, key));
      if (hint !== undefined) this.#addDeleted(key, hint.record.dots.map(valueOf));
    }
  }

  /**
   * Finds the value of a pending dot in a row or delta. The coordinator's row comes first, but it
   * lacks the dot if its context already covered it or the disk was full.
   */
  #resolvePendingDot(place: string, record: CausalRecord): void {
    const all = this.#pendingDots.get(place) ?? [];
    const pending = all.find(({ event }) => record.dots.some((each) => sameDot(each, event)));
    if (pending === undefined) return;
    const { event } = pending;
    const dot = record.dots.find((candidate) => sameDot(candidate, event))!;
    this.#pendingDots.set(
      place,
      all.filter((other) => other !== pending),
    );
    if (!this.#isKnown(dot)) this.#addMinted(dot, pending);
  }

  #isKnown(dot: Dot): boolean {
    return this.#minted.get(valueOf(dot))?.some((minted) => sameDot(minted.dot, dot)) === true;
  }

  #addMinted(dot: Dot, { priorValues, unstoredValues }: SeenValues): void {
    const before = this.#minted.get(valueOf(dot)) ?? [];
    const minted = { dot, order: ++this.#order, priorValues, unstoredValues };
    this.#minted.set(valueOf(dot), [...before, minted]);
  }

  #addDeleted(key: Key, values: readonly string[]): void {
    let deleted = this.#deleted.get(key);
    if (deleted === undefined) {
      deleted = new Set();
      this.#deleted.set(key, deleted);
    }
    for (const value of values) deleted.add(value);
  }

  #rowsOf(node: NodeId): Map<Key, CausalRecord> {
    let rows = this.#rows.get(node);
    if (rows === undefined) {
      rows = new Map();
      this.#rows.set(node, rows);
    }
    return rows;
  }

  #addUndecided(key: Key, change: 1 | -1): void {
    this.#undecided.set(key, (this.#undecided.get(key) ?? 0) + change);
  }
}

function placeOf(node: NodeId, key: Key): string {
  return `${node} ${key}`;
}

function isBlindDeletion(entry: HistoryEntry): boolean {
  return entry.operation === "delete" && entry.inputContext === undefined;
}

/** Formats a key and a context as a map key. */
function nameOf(key: Key, context: CausalContext): string {
  const entries = context.map((entry) => `${formatActor(entry)}:${entry.n}+${entry.ahead.join()}`);
  return `${key}\n${entries.join(" ")}`;
}
