/** Describes the changed rows of one write as changes of the keys that users know. */
import type { RecordDigest } from "../model/causality/record-codec.ts";
import { CausalRecord } from "../model/causality/record.ts";
import { type Sibling, siblingsOf } from "../model/causality/register.ts";
import {
  type DataType,
  dataTypeOf,
  dataTypeOfPath,
  isMarker,
  isPartPath,
  partName,
} from "../model/crdt/data-type.ts";
import { effectiveExpiryOf, NO_EXPIRY_CHECK } from "../model/crdt/stored-parts.ts";
import { type Key, kindOf, headerKeyOf } from "../model/ring/key.ts";
import type { FeedRow } from "./change-filter.ts";

interface OfKey {
  readonly key: Key;
  readonly id: RecordDigest;
}

/** The key has these values, newest first. A counter has one. */
export interface ValueChange extends OfKey {
  readonly kind: "value";
  readonly siblings: readonly Sibling[];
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
  /** If set, the caller must replace the values of the parts. See `FeedRow.needsRead`. */
  needsRead: boolean;
}

export type KeyChange = ValueChange | KeyRemoval | PartsChange;

/**
 * Returns the changes in the order in which they apply. The value of a key and its parts change
 * independently, because no row of a large collection knows what the others hold. A collection
 * therefore ends by the removal of its parts.
 */
export function keyChangesOf(rows: readonly FeedRow[]): readonly KeyChange[] {
  const changes: KeyChange[] = [];
  const collections = new Map<string, PartsChange>();
  for (const [at, row] of rows.entries()) {
    // A row appears twice if its write was overtaken, and the rows to read follow all others.
    const before = rows[at - 1];
    if (before?.key === row.key || before?.needsRead !== row.needsRead) collections.clear();
    const value = kindOf(row.key) === "chunk" ? undefined : valueChangeOf(row);
    if (value?.kind === "removal") changes.push(value);
    addParts(row, changes, collections);
    if (value?.kind === "value") changes.push(value);
  }
  return changes;
}

function valueChangeOf(row: FeedRow): ValueChange | KeyRemoval | undefined {
  const { key, id, record, paths, isExpiry } = row;
  const siblings = siblingsOf(record, NO_EXPIRY_CHECK);
  if (siblings.length === 0) {
    // A member that lacked the value has no path for its delete.
    const isRemoved = paths.includes("") || (paths.length === 0 && record.isTombstone);
    return isRemoved ? { kind: "removal", key, id, ...(isExpiry && { isExpiry }) } : undefined;
  }
  if (paths.length > 0 && !paths.some((path) => path === "" || isExpiryPath(path))) {
    return undefined;
  }
  const expiresMs = effectiveExpiryOf(record, NO_EXPIRY_CHECK);
  return { kind: "value", key, id, siblings, expiresMs };
}

function isExpiryPath(path: string): boolean {
  return dataTypeOfPath(path) === undefined;
}

function addParts(
  { key: rowKey, id, record, paths, isWhole, needsRead }: FeedRow,
  changes: KeyChange[],
  collections: Map<string, PartsChange>,
): void {
  const key = headerKeyOf(rowKey);
  const changeOf = (dataType: DataType): PartsChange => {
    let change = collections.get(`${dataType} ${key}`);
    if (change !== undefined) return change;
    change = {
      kind: "collection",
      key,
      id,
      dataType,
      parts: new Map(),
      expiresMs: undefined,
      needsRead,
    };
    collections.set(`${dataType} ${key}`, change);
    changes.push(change);
    return change;
  };
  for (const path of paths) {
    if (path === "" || !isPartPath(path)) continue;
    const dots = record.dots.filter((dot) => dot.path === path);
    const part = new CausalRecord(record.context, dots, record.resets);
    const value = siblingsOf(part, NO_EXPIRY_CHECK, path)[0]?.value;
    const change = changeOf(dataTypeOfPath(path)!);
    const { parts } = change;
    // A counter can be in several rows.
    change.needsRead ||= value !== undefined && parts.get(partName(path)) !== undefined;
    // A write can remove a part from one row and store it in another.
    parts.set(partName(path), value ?? parts.get(partName(path)));
  }
  const headerType = dataTypeOf(record, NO_EXPIRY_CHECK) ?? "text";
  if (key !== rowKey || headerType === "text") return;
  // A write of chunks also renews the marker in the header, which is no change by itself.
  if (isWhole ? paths.some((path) => !isMarker(path)) : paths.some(isExpiryPath)) {
    changeOf(headerType).expiresMs = effectiveExpiryOf(record, NO_EXPIRY_CHECK);
  }
}
