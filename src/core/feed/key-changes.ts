/** Describes the changed rows of one write as changes of the keys that users know. */
import { decodeRecord, digestOf, type RecordDigest } from "../model/causality/record-codec.ts";
import { CausalRecord, compareDots, compareResets } from "../model/causality/record.ts";
import { type Sibling, siblingsOf } from "../model/causality/register.ts";
import {
  type DataType,
  dataTypeOf,
  dataTypeOfPath,
  isCounter,
  isMarker,
  isPartPath,
  partName,
} from "../model/crdt/data-type.ts";
import { effectiveExpiryOf, NO_EXPIRY_CHECK } from "../model/crdt/stored-parts.ts";
import { type Key, kindOf, headerKeyOf } from "../model/keys/key.ts";
import type { JournalRow } from "../journal/entry.ts";

/** The state of a row after a write. */
export interface FeedRow extends Pick<JournalRow, "key" | "paths" | "isExpiry"> {
  readonly id: RecordDigest;
  readonly record: CausalRecord;
}

interface OfKey {
  readonly key: Key;
  readonly id: RecordDigest;
}

/** The key has these values, newest first. A counter has one. */
export interface ValueChange extends OfKey {
  readonly kind: "value";
  readonly siblings: readonly Sibling[];
  readonly isCounter?: boolean;
  /** Infinity if the key does not expire. */
  readonly expiresMs: number;
}

export interface KeyRemoval extends OfKey, Pick<FeedRow, "isExpiry"> {
  readonly kind: "removal";
}

export interface PartsChange extends OfKey {
  readonly kind: "collection";
  readonly dataType: DataType;
  /** The new value of each changed part by its name, or undefined if the part was removed. */
  readonly parts: Map<string, Uint8Array | undefined>;
  /** Undefined if the change does not show the expiry of the key. */
  expiresMs: number | undefined;
}

export type KeyChange = ValueChange | KeyRemoval | PartsChange;

/** Returns undefined if the record is malformed or empty. */
export function decodeFeedRow(row: JournalRow): FeedRow | undefined {
  const { key, paths, writeId, isExpiry = false } = row;
  const record = decodeRecord(row.record);
  if (record === undefined || record.context.length === 0) return undefined;
  return { key, id: writeId ?? digestOf(row.record), record, paths, isExpiry };
}

/**
 * Returns the changes in the order in which they apply. The value of a key and its parts change
 * independently, because no row of a large collection knows what the others hold. A collection
 * therefore ends by the removal of its parts.
 */
export function keyChangesOf(rows: readonly FeedRow[]): readonly KeyChange[] {
  const changes: KeyChange[] = [];
  const collections = new Map<string, PartsChange>();
  const written = new Map<string, CausalRecord>();
  for (const row of rows) {
    const value = kindOf(row.key) === "chunk" ? undefined : valueChangeOf(row);
    if (value?.kind === "removal") changes.push(value);
    addParts(row, changes, collections, written);
    if (value?.kind === "value") changes.push(value);
  }
  return changes;
}

function valueChangeOf(row: FeedRow): ValueChange | KeyRemoval | undefined {
  const { record, paths } = row;
  const change = valueOf(row);
  const isChanged =
    change.kind === "removal"
      ? // A member that lacked the value has no path for its delete.
        paths.includes("") || (paths.length === 0 && record.isTombstone)
      : paths.length === 0 || paths.some((path) => path === "" || isExpiryPath(path));
  return isChanged ? change : undefined;
}

/** Returns the change after which a consumer has the value of the row, or none. */
export function valueOf(row: Omit<FeedRow, "paths">): ValueChange | KeyRemoval {
  const { key, id, record, isExpiry } = row;
  const siblings = siblingsOf(record, NO_EXPIRY_CHECK);
  if (siblings.length === 0) return { kind: "removal", key, id, ...(isExpiry && { isExpiry }) };
  const expiresMs = effectiveExpiryOf(record, NO_EXPIRY_CHECK);
  return {
    kind: "value",
    key,
    id,
    siblings,
    expiresMs,
    ...(isCounter(record) && { isCounter: true }),
  };
}

function isExpiryPath(path: string): boolean {
  return dataTypeOfPath(path) === undefined;
}

function addParts(
  { key: rowKey, id, record, paths }: FeedRow,
  changes: KeyChange[],
  collections: Map<string, PartsChange>,
  written: Map<string, CausalRecord>,
): void {
  const key = headerKeyOf(rowKey);
  const changeOf = (dataType: DataType): PartsChange => {
    let change = collections.get(`${dataType} ${key}`);
    if (change !== undefined) return change;
    change = { kind: "collection", key, id, dataType, parts: new Map(), expiresMs: undefined };
    collections.set(`${dataType} ${key}`, change);
    changes.push(change);
    return change;
  };
  for (const path of paths) {
    if (path === "" || !isPartPath(path)) continue;
    // A write can move a part to another row, and the counts of a counter can be in several.
    const name = `${key.length} ${key}${path}`;
    const { dots: others = [], resets = [] } = written.get(name) ?? {};
    const dots = [...others, ...record.dots.filter((dot) => dot.path === path)].sort(compareDots);
    const own = record.resets.filter((reset) => reset.path === path);
    const part = new CausalRecord(record.context, dots, [...resets, ...own].sort(compareResets));
    written.set(name, part);
    const value = siblingsOf(part, NO_EXPIRY_CHECK, path)[0]?.value;
    changeOf(dataTypeOfPath(path)!).parts.set(partName(path), value);
  }
  const headerType = dataTypeOf(record, NO_EXPIRY_CHECK) ?? "text";
  if (key !== rowKey || headerType === "text") return;
  // A write of chunks also renews the marker in the header, which is no change by itself.
  if (paths.some((path) => !isMarker(path))) {
    changeOf(headerType).expiresMs = effectiveExpiryOf(record, NO_EXPIRY_CHECK);
  }
}
