/**
 * Enforces the unique indexes of the written buckets around another plan.
 *
 *     prepare the entries of the new values ──▶ prepare the keys that may hold them ──▶ plan
 *                               UNIQUE_VIOLATION ◀── another key holds one ──┘
 *
 * As with the checks of a batch, the check and the local commit happen in one step, on the one node
 * that coordinates all keys in the scope of the index.
 */
import type { Instant } from "../base/instant.ts";
import type { CausalRecord } from "../model/causality/record.ts";
import { siblingsOf } from "../model/causality/register.ts";
import type { Catalogue } from "../model/buckets/catalogue.ts";
import { type JsonObject, objectOf } from "../base/json-fields.ts";
import {
  choicesOf,
  firstEntryOf,
  objectsOf,
  uniqueEntriesOf,
  VALUE_ENTRIES_MAX,
} from "../model/buckets/index-entry.ts";
import { UNIQUE_ENTRY_BYTES_MAX } from "../model/buckets/index-definition.ts";
import { boundAfter, type Key, kindOf } from "../model/keys/key.ts";
import type { AtomicItem } from "../protocol/atomic-batch.ts";
import type { IndexLookup } from "../protocol/messages.ts";
import { type Failed, failed, type Outcome } from "../protocol/outcomes.ts";
import { type ClientRequest } from "../protocol/requests.ts";
import type { RowChange } from "../protocol/row-change.ts";
import { DAMAGED } from "../storage/engine.ts";
import { damagedRow } from "./local-rows.ts";
import { entryId } from "./open-keys.ts";
import { type Commit, type Plan, type PlannedWrite, planTimeOf } from "./plan.ts";
import type { Reads } from "./prepare.ts";

interface NamedEntry extends IndexLookup {
  readonly index: string;
  readonly entry: string;
}

type WrittenItem = ClientRequest | AtomicItem;

/** Each entry needs a quorum read. This allows a full batch in a bucket with four indexes. */
const ENTRIES_MAX = 4_000;
const TOO_MANY: Failed = failed(
  "VALUE_TOO_LARGE",
  `a value may have ${VALUE_ENTRIES_MAX} entries of ${UNIQUE_ENTRY_BYTES_MAX} bytes in a unique ` +
    `index, and a write ${ENTRIES_MAX}; nothing was written, so use smaller values or batches`,
);

export class UniquePlan implements Plan {
  readonly plan: Plan;
  readonly #unique: UniqueCheck;

  /** Returns the plan itself if the request writes no bucket with a unique index. */
  static around(plan: Plan, request: ClientRequest, catalogue: Catalogue): Plan {
    const unique = UniqueCheck.of(request, catalogue);
    return unique === undefined ? plan : new UniquePlan(plan, unique);
  }

  constructor(plan: Plan, unique: UniqueCheck) {
    this.plan = plan;
    this.#unique = unique;
  }

  reads(now: Instant, write: PlannedWrite): Reads {
    return this.#unique.extend(write, this.plan.reads(now, write), this.plan.writes(write));
  }

  writes(write: PlannedWrite): readonly Key[] {
    return this.plan.writes(write);
  }

  run(now: Instant, write: PlannedWrite): Commit | Outcome | undefined {
    if (this.#unique.hasTooManyEntries) return TOO_MANY;
    const result = this.plan.run(now, write);
    return (result?.kind === "commit" && this.#unique.check(write, result.changes)) || result;
  }

  onCommitted(now: Instant): void {
    this.plan.onCommitted?.(now);
  }

  end(now: Instant, outcome: Outcome | undefined): void {
    this.plan.end?.(now, outcome);
  }
}

/** The check of one request, or of one later command of a run. */
export class UniqueCheck {
  readonly #catalogue: Catalogue;
  /** The entries of the values in the request, by ID. Undefined if there are too many. */
  readonly #entries: ReadonlyMap<string, NamedEntry> | undefined;

  /** Returns undefined if the request writes no bucket with a unique index. */
  static of(request: ClientRequest, catalogue: Catalogue): UniqueCheck | undefined {
    if (!catalogue.hasIndexes) return undefined;
    const items: readonly WrittenItem[] =
      request.operation === "batch" ? request.body.items : [request];
    const indexed = items.filter(({ key }) => catalogue.uniqueIndexesOf(key) !== undefined);
    return indexed.length === 0 ? undefined : new UniqueCheck(indexed, catalogue);
  }

  constructor(items: readonly WrittenItem[], catalogue: Catalogue) {
    this.#catalogue = catalogue;
    const entries = new Map<string, NamedEntry>();
    const fits = items.every((item) => {
      const value = plainValueOf(item);
      const object = value && objectOf(value);
      const some = this.#entriesOf(item.key, object ? [object] : []);
      for (const entry of some ?? []) entries.set(entryId(entry), entry);
      return some !== undefined && entries.size <= ENTRIES_MAX;
    });
    this.#entries = fits ? entries : undefined;
  }

  get hasTooManyEntries(): boolean {
    return this.#entries === undefined;
  }

  /** Adds the entries, and the keys that may hold them, to the reads of a write. */
  extend(write: PlannedWrite, reads: Reads, written: readonly Key[]): Reads {
    const entries = [...(this.#entries?.values() ?? [])];
    if (entries.length === 0) return reads;
    const keys = new Set([...reads.keys, ...written]);
    for (const entry of entries) for (const key of write.keys.entries.holders(entry)) keys.add(key);
    const lookups = [...(reads.entries ?? []), ...entries];
    return { ...reads, keys: [...keys], entries: lookups, needsQuorum: true };
  }

  /** Returns a failure, or else records the keys of the commit as holders of their entries. */
  check(write: PlannedWrite, changes: readonly RowChange[]): Failed | undefined {
    if (this.#entries === undefined) return TOO_MANY;
    const deltas = new Map(changes.map(({ key, delta }) => [key, delta]));
    const claims = new Map<string, readonly [Key, NamedEntry]>();
    for (const [key, delta] of deltas) {
      const entries = kindOf(key) === "chunk" ? [] : this.#entriesOf(key, objectsOf(delta));
      if (entries === undefined) return TOO_MANY;
      for (const entry of entries) {
        const id = entryId(entry);
        if (this.#entries.has(id)) {
          if ((claims.get(id)?.[0] ?? key) !== key) return violation(entry);
          claims.set(id, [key, entry]);
        } else if (holds(write, key, undefined, entry) !== true) return unchecked(entry);
      }
    }
    for (const [key, entry] of claims.values()) {
      for (const other of write.keys.entries.holders(entry)) {
        const isHeld = other !== key && holds(write, other, deltas.get(other), entry);
        if (isHeld === DAMAGED) return damagedRow(write.env);
        if (isHeld) return violation(entry);
      }
    }
    for (const [key, entry] of claims.values()) write.keys.entries.addHolder(entry, key);
    return undefined;
  }

  #entriesOf(key: Key, objects: readonly JsonObject[]): readonly NamedEntry[] | undefined {
    const named: NamedEntry[] = [];
    for (const [index, { paths }] of Object.entries(this.#catalogue.uniqueIndexesOf(key) ?? {})) {
      for (const object of objects) {
        const entries = uniqueEntriesOf(choicesOf(key, object, paths));
        if (!entries?.every(({ length }) => length <= UNIQUE_ENTRY_BYTES_MAX)) return undefined;
        for (const entry of entries) named.push({ key, index, paths, entry });
      }
    }
    return named;
  }
}

/** The value that a request or an item of a batch would store. A transaction sends mutations. */
function plainValueOf(item: WrittenItem): Uint8Array | null | undefined {
  if (item.operation === "mutate") return item.body.command.replacement?.(item.body.input);
  return item.operation === "put" ? item.value : undefined;
}

/** Whether a value that a read could return has the entry, after the delta if there is one. */
function holds(
  { env, admitted, keys }: PlannedWrite,
  key: Key,
  delta: CausalRecord | undefined,
  { paths, entry }: NamedEntry,
): boolean | typeof DAMAGED {
  const row = keys.row(key);
  if (row === DAMAGED) return DAMAGED;
  const record = delta === undefined ? row.record : row.record.join(delta);
  const siblings = siblingsOf(record, planTimeOf(env, admitted));
  const bounds = { from: entry, to: boundAfter(entry) };
  return siblings.slice(0, 1).some(({ value }) => {
    const object = objectOf(value);
    return object && firstEntryOf(choicesOf(key, object, paths), bounds, false) !== undefined;
  });
}

function violation({ index }: NamedEntry): Failed {
  const detail = `another key has the same values in unique index ${index}; nothing was written`;
  return failed("UNIQUE_VIOLATION", detail);
}

function unchecked({ index }: NamedEntry): Failed {
  const detail =
    `a script or a command that computes its value cannot change the fields of the unique index ` +
    `${index}; nothing was written, so use a put or a transaction`;
  return failed("INVALID_REQUEST", detail);
}
