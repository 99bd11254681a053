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
import { type Key, kindOf, plainOrOwnKey } from "../model/ring/key.ts";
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

export interface KeyRemoval extends OfKey {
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

/**
 * Returns the changes in the order in which they apply. The header of a large collection says
 * nothing about its chunks, so such a collection ends only by the removal of its parts.
 */
export function keyChangesOf(rows: readonly FeedRow[]): readonly KeyChange[] {
  const changes: KeyChange[] = [];
  const collections = rows.length > 1 ? new Map<string, PartsChange>() : undefined;
  const seen = rows.length > 1 ? new Set<Key>() : undefined;
  for (const row of rows) {
    const { key, id, record, paths, isWhole } = row;
    const isHeader = isWhole && kindOf(key) !== "chunk";
    const dataType = dataTypeOf(record, NO_EXPIRY_CHECK);
    // A row appears twice if its write was overtaken.
    if (seen?.has(key)) collections!.clear();
    seen?.add(key);
    if (isHeader && dataType === "text") {
      const siblings = siblingsOf(record, NO_EXPIRY_CHECK);
      const expiresMs = effectiveExpiryOf(record, NO_EXPIRY_CHECK);
      changes.push({ kind: "value", key, id, siblings, expiresMs });
    } else if (isHeader && dataType === undefined && !paths.some(isMarker)) {
      changes.push({ kind: "removal", key, id });
    } else {
      addParts(row, isHeader ? dataType : undefined, changes, collections);
    }
  }
  return changes;
}

function addParts(
  { key: rowKey, id, record, paths }: FeedRow,
  headerType: DataType | undefined,
  changes: KeyChange[],
  collections: Map<string, PartsChange> | undefined,
): void {
  const key = plainOrOwnKey(rowKey);
  const known = collections ?? new Map<string, PartsChange>();
  const changeOf = (dataType: DataType): PartsChange => {
    let change = known.get(`${dataType} ${key}`);
    if (change !== undefined) return change;
    change = { kind: "collection", key, id, dataType, parts: new Map(), expiresMs: undefined };
    known.set(`${dataType} ${key}`, change);
    changes.push(change);
    return change;
  };
  const visibleType = dataTypeOf(record, NO_EXPIRY_CHECK);
  for (const path of paths) {
    if (!isPartPath(path)) continue;
    const dataType = dataTypeOfPath(path)!;
    const dots = dataType === visibleType ? record.dots.filter((dot) => dot.path === path) : [];
    const part = new CausalRecord(record.context, dots, record.resets);
    const value = siblingsOf(part, NO_EXPIRY_CHECK, path)[0]?.value;
    const { parts } = changeOf(dataType);
    // A write can remove a part from one row and store it in another.
    parts.set(partName(path), value ?? parts.get(partName(path)));
  }
  // A write of chunks also renews the marker in the header, which is no change by itself.
  if (headerType !== undefined && paths.some((path) => !isMarker(path))) {
    changeOf(headerType).expiresMs = effectiveExpiryOf(record, NO_EXPIRY_CHECK);
  }
}
