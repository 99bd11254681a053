/**
 * Changes the indexes of a bucket. A unique index is enforced only once it is complete, so that
 * writes go on while it is built:
 *
 *     declare it without unique ─▶ wait ─▶ search duplicates ─▶ set unique ─▶ search again
 *
 * The second search finds a duplicate that was written during the first.
 */
import {
  type BucketSettings,
  type BucketSettingsChange,
  stagedChange,
} from "../../../core/model/ring/catalogue.ts";
import {
  type IndexDefinitions,
  newUniqueIndexes,
  normalizedIndexes,
} from "../../../core/model/ring/index-definition.ts";
import { objectOf } from "../../../core/base/json-fields.ts";
import {
  choicesOf,
  entryAt,
  keyAt,
  uniqueEntriesOf,
} from "../../../core/model/ring/index-entry.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { INDEX_PAGE_MAX } from "../../../core/protocol/index-page.ts";
import { checkAdminParams } from "../../../net/admin-methods.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import { mapConcurrent } from "../../request/map-concurrent.ts";
import type { IndexReadyOptions, IndexSource } from "./index-contract.ts";
import { awaitReady, readPage, selectionOf } from "./index-reader.ts";

export async function configureIndexes<V>(
  source: IndexSource<V>,
  change: BucketSettingsChange,
  apply: (change: BucketSettingsChange, isStaged?: boolean) => Promise<BucketSettings>,
  options: IndexReadyOptions,
): Promise<BucketSettings> {
  const { bucket } = source;
  const { catalogue } = source.rows().layout();
  const isInvalid =
    "problem" in checkAdminParams("bucket.change", { bucket, change }) ||
    "problem" in catalogue.with(bucket, change);
  // The change itself reports what is wrong with it.
  if (isInvalid) return apply(change);
  const indexes = change.indexes!;
  const added = newUniqueIndexes(catalogue.get(bucket)?.indexes ?? {}, indexes);
  if (added.length === 0) return apply(change);
  // The cluster decides what is new, because another client may have completed these steps.
  await apply(change, true);
  for (const name of added) await awaitReady(source, name, options);
  for (const name of added) await assertUnique(source, name, options);
  const settings = await apply({ indexes });
  try {
    for (const name of added) await assertUnique(source, name, options);
  } catch (error) {
    const hasDuplicate = GrammeError.is(error, "UNIQUE_VIOLATION");
    if (hasDuplicate) await apply(stagedChange(catalogue.get(bucket), { indexes }));
    throw error;
  }
  return settings;
}

/** Whether the bucket has exactly these indexes. Invalid definitions never match. */
export function hasIndexes<V>(
  { bucket, rows }: IndexSource<V>,
  indexes: IndexDefinitions,
): boolean {
  if ("problem" in checkAdminParams("bucket.change", { bucket, change: { indexes } })) return false;
  const declared = rows().layout().catalogue.get(bucket)?.indexes;
  return JSON.stringify(declared) === JSON.stringify(normalizedIndexes(indexes));
}

/** Equal entries are adjacent, so only the keys of adjacent, equal entries are read. */
async function assertUnique<V>(
  source: IndexSource<V>,
  name: string,
  { signal }: IndexReadyOptions,
): Promise<void> {
  const selection = selectionOf(source, name, {});
  const entriesOf = async (key: Key): Promise<readonly string[]> => {
    const stored = await source.read(key, { signal });
    const object = stored && objectOf(source.encoded(stored.siblings, key));
    return (object && uniqueEntriesOf(choicesOf(key, object, selection.paths))) ?? [];
  };
  let after: string | undefined;
  let last: string[] = [];
  const holders = new Map<string, Key>();
  do {
    const wanted = { selection, after, limit: INDEX_PAGE_MAX };
    const { positions, next } = (await readPage(source, name, wanted, { signal })).candidates();
    const all = [...last, ...positions];
    const repeated = all.filter((position, at) => {
      return [all[at - 1], all[at + 1]].some((other) => entryAt(other ?? "") === entryAt(position));
    });
    const keys = repeated.map((position) => keyAt(source.bucket, position));
    for (const [at, entries] of (await mapConcurrent(keys, entriesOf)).entries()) {
      if (at > 0 && entryAt(repeated[at]!) !== entryAt(repeated[at - 1]!)) holders.clear();
      for (const entry of entries) {
        if ((holders.get(entry) ?? keys[at]) !== keys[at]) throw duplicate(name, keys[at]!);
        holders.set(entry, keys[at]!);
      }
    }
    [last, after] = [all.slice(-1), next];
  } while (after !== undefined);
}

function duplicate(name: string, key: Key): GrammeError {
  const problem = `two keys have the same values in index ${name}, so it was added without unique`;
  const hint = "Change or delete one of them, and repeat the call. The error's key is one of them";
  return new GrammeError("UNIQUE_VIOLATION", problem, { key, hint });
}
