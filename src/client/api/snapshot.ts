/** Reads the present state of a key for a change feed: for its snapshot, or after an old entry. */
import { type KeyChange, keyChangesOf } from "../../core/feed/key-changes.ts";
import type { PartsRead } from "../../core/feed/part-reads.ts";
import { digestOf, encodeRecord } from "../../core/model/causality/record-codec.ts";
import type { CausalRecord } from "../../core/model/causality/record.ts";
import { type DataType, dataTypeOf, hasMarker } from "../../core/model/crdt/data-type.ts";
import { effectiveExpiryOf, NO_EXPIRY_CHECK } from "../../core/model/crdt/stored-parts.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { GetOptions } from "../request/call-options.ts";
import { GrammeError } from "../request/gramme-error.ts";
import type { EncodedChange } from "./change.ts";
import type { CollectionHandle } from "./collections/collection-handle.ts";

/** A large collection arrives in changes with this many members. */
const MEMBERS_PER_CHANGE = 1_000;

/** `record` is the live part of the key's own row, and `readAt` the fencing token of its read. */
export async function* snapshotOf(
  key: Key,
  { record, readAt }: { readonly record: CausalRecord; readonly readAt: number | undefined },
  handleFor: (dataType: DataType) => CollectionHandle,
  options: GetOptions,
): AsyncGenerator<readonly EncodedChange[], void> {
  const dataType = dataTypeOf(record, NO_EXPIRY_CHECK);
  if (dataType === undefined) return;
  const id = digestOf(encodeRecord(record));
  if (dataType === "text" || !hasMarker(record)) {
    const paths = [...new Set(record.dots.map(({ path }) => path))];
    const changes = keyChangesOf([{ key, id, record, paths, isWhole: true, needsRead: false }]);
    return yield changes.map((change) => ({ ...change, readAt }));
  }
  const expiresMs = effectiveExpiryOf(record, NO_EXPIRY_CHECK);
  let parts = new Map<string, Uint8Array>();
  let count = 0;
  const take = (): readonly KeyChange[] => {
    const own = { high: id.high, low: (id.low + count++) >>> 0 };
    const change = {
      kind: "collection",
      key,
      id: own,
      dataType,
      parts,
      expiresMs,
      needsRead: false,
    } as const;
    parts = new Map();
    return [change];
  };
  try {
    for await (const [name, value] of handleFor(dataType).scan({}, options, (part) => part)) {
      if (parts.set(name, value).size === MEMBERS_PER_CHANGE) yield take();
    }
  } catch (error) {
    // The key has been replaced since, and the feed will report that.
    if (!GrammeError.is(error, "WRONG_TYPE")) throw error;
  }
  if (parts.size > 0) yield take();
}

/** Sets the parts to the values that their collection has now. */
export async function readParts(
  { parts }: PartsRead,
  handle: CollectionHandle,
  options: GetOptions,
): Promise<void> {
  const names = [...parts.keys()];
  for (let from = 0, count = MEMBERS_PER_CHANGE; from < names.length;) {
    const page = names.slice(from, from + count);
    let stored: ReadonlyMap<string, Uint8Array> | undefined;
    try {
      stored = await handle.parts(page, options);
    } catch (error) {
      if (GrammeError.is(error, "VALUE_TOO_LARGE") && page.length > 1) {
        count = page.length >> 1;
        continue;
      }
      // A key that has another type now has none of the parts.
      if (!GrammeError.is(error, "WRONG_TYPE")) throw error;
    }
    for (const name of page) parts.set(name, stored?.get(name));
    from += page.length;
  }
}
