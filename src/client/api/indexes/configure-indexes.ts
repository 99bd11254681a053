/**
 * Declares the indexes of a bucket. A unique index is enforced only once it is complete, so that
 * writes go on while it is built:
 *
 *     not unique ──wait, search duplicates──▶ unique, unverified ──search again──▶ unique
 *
 * The second search finds a duplicate that was written during the first. The catalogue lets an
 * index move only to the right, so any number of clients can run or resume these steps.
 */
import { objectOf } from "../../../core/base/json-fields.ts";
import type {
  BucketSettings,
  BucketSettingsChange,
} from "../../../core/model/buckets/catalogue.ts";
import {
  type IndexDefinition,
  isVerified,
  ENTRY_BYTES_MAX,
} from "../../../core/model/buckets/index-definition.ts";
import {
  choicesOf,
  entryAt,
  keyAt,
  uniqueEntriesOf,
  valuesOfEntry,
} from "../../../core/model/buckets/index-entry.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import { INDEX_PAGE_MAX } from "../../../core/protocol/index-query.ts";
import { checkAdminParams } from "../../../net/admin-methods.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import { isSameJson } from "../../request/json-codec.ts";
import { mapConcurrent } from "../../request/map-concurrent.ts";
import { toUserKey } from "../../request/user-key.ts";
import type { BucketAccess } from "../buckets/bucket-access.ts";
import { warnOfOldValues } from "./backfill.ts";
import type { IndexReadyOptions, IndexSource } from "./index-contract.ts";
import { awaitReady, readPage, selectionOf } from "./index-reader.ts";

/** The keys that have one entry. */
interface Holders {
  readonly values: readonly unknown[];
  readonly keys: Set<Key>;
}

/** A search ends with the page in which it has found this many keys with duplicates. */
const REPORTED_KEYS = 10_000;

export async function configureIndexes<V>(
  access: BucketAccess<V>,
  change: BucketSettingsChange,
  apply: (change: BucketSettingsChange) => Promise<BucketSettings>,
  options: IndexReadyOptions,
): Promise<BucketSettings> {
  const source = access.indexSource();
  const { bucket } = source;
  const isInvalid =
    "problem" in checkAdminParams("bucket.change", { bucket, change }) ||
    "problem" in source.rows().layout().catalogue.with(bucket, change);
  // The change itself reports what is wrong with it.
  if (isInvalid) return apply(change);
  const unique = Object.entries(change.indexes!).flatMap(([name, index]) => {
    return index?.unique === true ? [[name, { paths: index.paths }] as const] : [];
  });
  const indexes = { ...change.indexes, ...Object.fromEntries(unique) };
  const before = source.rows().layout().catalogue.get(bucket)?.indexes;
  const added = Object.entries(indexes).flatMap(([name, index]) => {
    return index && !isSameJson(index.paths, before?.[name]?.paths)
      ? [[name, index.paths] as const]
      : [];
  });
  let settings = await apply({ ...change, indexes });
  await warnOfOldValues(access, added, options.signal);
  for (const [name, { paths }] of unique) {
    const stages: readonly IndexDefinition[] = [
      { paths, unique: true, isUnverified: true },
      { paths, unique: true },
    ];
    for (const stage of stages) {
      if (isVerified(settings.indexes?.[name])) break;
      await awaitReady(source, name, options);
      await assertUnique(source, name, options);
      settings = await apply({ indexes: { [name]: stage } });
    }
  }
  return settings;
}

/** Whether the bucket has these indexes already. Invalid definitions never match. */
export function hasIndexes<V>({ bucket, rows, declared: indexes }: IndexSource<V>): boolean {
  if ("problem" in checkAdminParams("bucket.change", { bucket, change: { indexes } })) return false;
  return rows().layout().catalogue.satisfies(bucket, { indexes });
}

/** Equal entries are adjacent, so only the keys of adjacent, equal entries are read. */
async function assertUnique<V>(
  source: IndexSource<V>,
  name: string,
  { signal }: IndexReadyOptions,
): Promise<void> {
  const selection = selectionOf(source, name, {});
  const { paths } = selection;
  const byEntry = new Map<string, Holders>();
  /** Records the entries of a key, and returns them as a position has them. */
  const read = async (key: Key): Promise<readonly string[]> => {
    const stored = await source.read(key, { signal });
    const object = stored && objectOf(source.encoded(stored.siblings, key));
    if (object === undefined) return [];
    return (uniqueEntriesOf(choicesOf(key, object, paths)) ?? []).map((entry) => {
      const keys = byEntry.get(entry)?.keys.add(key) ?? new Set([key]);
      byEntry.set(entry, { values: valuesOfEntry(key, object, paths, entry), keys });
      return entry.slice(0, ENTRY_BYTES_MAX);
    });
  };
  const keyOf = (position: string): Key => keyAt(source.bucket, position);
  let after: string | undefined;
  let found: readonly Holders[];
  do {
    const wanted = { selection, after, limit: INDEX_PAGE_MAX };
    const page = (await readPage(source, name, wanted, { signal })).candidates();
    const indexed = new Set(page.positions.map(keyOf));
    const unindexed = page.keys.filter((key) => !indexed.has(key));
    const unlisted = new Set((await mapConcurrent(unindexed, read)).flat());
    const positions = after === undefined ? page.positions : [after, ...page.positions];
    const entries = positions.map(entryAt);
    const repeated = positions.filter((_, at) => {
      const entry = entries[at]!;
      return entry === entries[at - 1] || entry === entries[at + 1] || unlisted.has(entry);
    });
    await mapConcurrent([...new Set(repeated.map(keyOf))], read);
    for (const [entry, { keys }] of byEntry) {
      // Only the last entry can continue on the next page.
      if (keys.size === 1 && !entry.startsWith(entries.at(-1) ?? "")) byEntry.delete(entry);
    }
    found = [...byEntry.keys()].sort().map((entry) => byEntry.get(entry)!);
    found = found.filter(({ keys }) => keys.size > 1);
    after = page.next;
  } while (after !== undefined && keyCountOf(found) < REPORTED_KEYS);
  if (found.length > 0) throw violation(name, found, after === undefined);
}

function keyCountOf(found: readonly Holders[]): number {
  return found.reduce((sum, { keys }) => sum + keys.size, 0);
}

function violation(name: string, found: readonly Holders[], isComplete: boolean): GrammeError {
  const count = `${isComplete ? "" : "at least "}${keyCountOf(found)}`;
  const problem = `index ${name} cannot be unique, because ${count} keys have duplicate values`;
  const remedy =
    "Change or delete the duplicates, and repeat the call. The error's field duplicates lists " +
    "them, and so does gramme index add";
  const duplicates = found.map(({ values, keys }) => {
    return { values, keys: [...keys].sort().map((key) => toUserKey(key)) };
  });
  const [key] = found[0]!.keys;
  return new GrammeError("UNIQUE_VIOLATION", problem, { key: key!, remedy, duplicates });
}
