/** The declaration of a secondary index in the catalogue, and its rules. */

/** A secondary index over fields of the JSON objects in a bucket. */
export interface IndexDefinition {
  /**
   * The fields by which the index is sorted, such as `"status"` or `"address.city"`. A field that
   * is an array has an entry for each element. The first path can be `"@partitionKey"`, which is
   * the first part of a tuple key.
   */
  readonly paths: readonly string[];
  /**
   * Refuses a write that would give two keys the same values. The bucket must be in a group, or the
   * first path must be `"@partitionKey"`. Entries with a null or missing field are exempt.
   */
  readonly unique?: boolean;
  /** Gramme sets this while `unique` applies to writes, but older values may have duplicates. */
  readonly isUnverified?: boolean;
}

/** The secondary indexes of a bucket, by name. */
export type IndexDefinitions = Readonly<Record<string, IndexDefinition>>;

/** The indexes to add to a bucket, by name. `null` removes one, and omitted ones are kept. */
export type IndexChanges = Readonly<Record<string, IndexDefinition | null>>;

export const PARTITION_KEY_PATH = "@partitionKey";
/** A bucket that has this index is a queue. See docs/internals/queues.md. */
export const QUEUE_INDEX = "queue";
export const QUEUE_INDEXES: IndexDefinitions = {
  [QUEUE_INDEX]: { paths: ["state", "lane", "rank", "at"] },
};
const INDEX_PATHS_MAX = 4;
export const INDEX_PATH_LENGTH_MAX = 100;
const BUCKET_INDEXES_MAX = 16;
/** Every layout carries all definitions. */
export const INDEXES_MAX = 256;
/** A position (`index-entry.ts`) has this many bytes of its entry. */
export const ENTRY_BYTES_MAX = 512;
/** The check of a unique index sends each entry whole. */
export const UNIQUE_ENTRY_BYTES_MAX = 16_384;

const NAME = /^[A-Za-z][A-Za-z0-9_-]{0,63}$/;
const PATH = /^[^\p{C}.@,[\]][^\p{C}.,[\]]*(?:\.[^\p{C}.,[\]]+)*$/u;

/** The stages of a unique index, in order. The position in this list is the stored encoding. */
export const UNIQUE_STAGES: readonly Omit<IndexDefinition, "paths">[] = [
  {},
  { unique: true, isUnverified: true },
  { unique: true },
];

export function isQueue(settings: { readonly indexes?: IndexDefinitions } | undefined): boolean {
  return (
    settings?.indexes?.[QUEUE_INDEX]?.paths.join() === QUEUE_INDEXES[QUEUE_INDEX]!.paths.join()
  );
}

/** Returns a position in `UNIQUE_STAGES`. */
export function stageOf(index: IndexDefinition | undefined): number {
  return Number(index?.unique === true) + Number(isVerified(index));
}

export function isVerified(index: IndexDefinition | undefined): boolean {
  return index?.unique === true && index.isUnverified !== true;
}

/**
 * Returns the definitions after a change, sorted by name, or undefined for none. An index never
 * returns to an earlier stage, so the declaration of an old process cannot weaken it.
 */
export function changedIndexes(
  current: IndexDefinitions = {},
  changes: IndexChanges = {},
): IndexDefinitions | undefined {
  const entries = Object.entries({ ...current, ...changes }).flatMap(([name, index]) => {
    if (index === null) return [];
    const stage = Math.max(stageOf(index), stageOf(current[name]));
    return [[name, { paths: index.paths, ...UNIQUE_STAGES[stage] }] as const];
  });
  entries.sort(([one], [other]) => (one < other ? -1 : 1));
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}

/** Returns an error message if a declaration has other paths than the index of that name. */
export function checkSamePaths(
  current: IndexDefinitions,
  changes: IndexChanges,
): string | undefined {
  for (const [name, { paths }] of Object.entries(current)) {
    if ((changes[name]?.paths ?? paths).join() === paths.join()) continue;
    return (
      `index ${name} exists with other paths (${paths.join(", ")}): declare yours under another ` +
      "name, and remove the old index once no process uses it"
    );
  }
  return undefined;
}

/** Returns an error message, or undefined if the definitions are valid. */
export function checkIndexes(indexes: IndexDefinitions, isSharded: boolean): string | undefined {
  const entries = Object.entries(indexes);
  if (entries.length > BUCKET_INDEXES_MAX) {
    return `a bucket has at most ${BUCKET_INDEXES_MAX} indexes, got ${entries.length}`;
  }
  for (const [name, { paths, unique }] of entries) {
    if (!NAME.test(name)) {
      return "the name of an index starts with a letter, and has at most 64 of A-Z a-z 0-9 _ -";
    }
    const problem = checkPaths(paths);
    if (problem !== undefined) return `index ${name} ${problem}`;
    if (unique !== true || !isSharded || paths[0] === PARTITION_KEY_PATH) continue;
    return (
      `index ${name} cannot be unique, because its check cannot cover all keys of a sharded ` +
      `bucket: put it in a group, or start the paths with ${PARTITION_KEY_PATH} to make the ` +
      "index unique among the keys with the same first part"
    );
  }
  return undefined;
}

export function checkPaths(paths: readonly string[]): string | undefined {
  const fields = paths[0] === PARTITION_KEY_PATH ? paths.slice(1) : paths;
  if (fields.length === 0 || paths.length > INDEX_PATHS_MAX) {
    return `needs a field, and has at most ${INDEX_PATHS_MAX} paths`;
  }
  if (fields.every((path) => path.length <= INDEX_PATH_LENGTH_MAX && PATH.test(path))) {
    return undefined;
  }
  return (
    `needs paths of at most ${INDEX_PATH_LENGTH_MAX} characters, such as status or address.city. ` +
    `An array needs no brackets, and ${PARTITION_KEY_PATH} can only come first`
  );
}
