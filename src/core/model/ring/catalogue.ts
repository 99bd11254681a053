/**
 * The bucket catalogue: the settings of every declared bucket.
 *
 * The catalogue is part of the layout, so it is agreed on, stored and distributed with it, and a
 * request reads it from memory. A bucket that is not declared uses the defaults.
 */
import { assert } from "../../base/assert.ts";
import { bucketOf, checkKey, type Key } from "./key.ts";
import { NAMED_LEVELS, type NamedLevel } from "./level.ts";

/** The index in each of these lists is the stored encoding, so only append to them. */
export const DECLARED_MODES = ["overwrite", "siblings", "lww", "cas"] as const;
export const LIMIT_POLICIES = ["reject", "lru"] as const;

/** A conflict mode that a bucket can declare. A `merge` bucket is declared as `siblings`. */
export type DeclaredMode = (typeof DECLARED_MODES)[number];
/** What happens to a write when a bucket is at its size limit. */
export type LimitPolicy = (typeof LIMIT_POLICIES)[number];
/** A number of replicas, or a name that is resolved against the replication factor. */
export type DeclaredLevel = number | NamedLevel;

/** The settings of a declared bucket. Every setting is optional. */
export interface BucketSettings {
  /** The conflict mode. Requests in another mode fail with `MODE_MISMATCH`. */
  readonly mode?: DeclaredMode;
  /** The read quorum of requests that specify none. */
  readonly r?: DeclaredLevel;
  /** The write quorum of requests that specify none. */
  readonly w?: DeclaredLevel;
  /** The time to live, in milliseconds, of keys that are written without one. */
  readonly ttlMs?: number;
  /** The limit on the bytes of live data in the cluster, not counting replication. */
  readonly maxBytes?: number;
  /** The limit on the number of live keys. */
  readonly maxKeys?: number;
  /** Whether a full bucket rejects writes (the default) or evicts the least recently used keys. */
  readonly policy?: LimitPolicy;
}

/** A change to a bucket's settings. `null` removes a setting, and omitted settings are kept. */
export type BucketSettingsChange = {
  readonly [Name in keyof BucketSettings]?: BucketSettings[Name] | null | undefined;
};

export const SETTING_NAMES = ["mode", "r", "w", "ttlMs", "maxBytes", "maxKeys", "policy"] as const;
/** Every layout carries the whole catalogue. At this limit it has about 100 kB at most. */
export const DECLARED_BUCKETS_MAX = 1_024;
/** The longest allowed TTL is 100 years. */
export const TTL_MS_MAX: number = 36_525 * 24 * 60 * 60 * 1000;
export const REPLICAS_MAX = 16;

export const KEYSPACE_EVENT_FLAGS: RegExp = /^g?\$?l?s?h?z?x?e?t?d?K?E?$/;

export type CatalogueEntry = readonly [bucket: string, settings: BucketSettings];

/** An immutable catalogue. Layouts that have the same settings may share one object. */
export class Catalogue {
  static readonly EMPTY: Catalogue = new Catalogue([]);
  /** The declared buckets, sorted by name. */
  readonly entries: readonly CatalogueEntry[];
  /** The flags of Redis' `notify-keyspace-events` for all buckets, with `A` spelled out. */
  readonly keyspaceEvents: string;
  readonly #byBucket: ReadonlyMap<string, BucketSettings>;

  /** Takes trusted entries. Use `checkCatalogue` first for other input. */
  constructor(entries: readonly CatalogueEntry[], keyspaceEvents = "") {
    this.keyspaceEvents = keyspaceEvents;
    const problem = checkCatalogue(entries);
    assert(problem === undefined, problem ?? "");
    this.entries = entries.map(([bucket, settings]) => [bucket, changedSettings(settings, {})]);
    this.#byBucket = new Map(this.entries);
  }

  get isEmpty(): boolean {
    return this.entries.length === 0 && this.keyspaceEvents === "";
  }

  /** Whether keyspace events of this class are published. */
  notifies(eventClass: string): boolean {
    return this.keyspaceEvents.includes(eventClass) && /[KE]/.test(this.keyspaceEvents);
  }

  get(bucket: string): BucketSettings | undefined {
    return this.isEmpty ? undefined : this.#byBucket.get(bucket);
  }

  /** Returns the settings of the key's bucket. Without declared buckets, it ignores the key. */
  of(key: Key): BucketSettings | undefined {
    return this.isEmpty ? undefined : this.#byBucket.get(bucketOf(key));
  }

  /** Applies a change to one bucket. A bucket that is left without settings is not declared. */
  with(bucket: string, change: BucketSettingsChange): Catalogue | { readonly problem: string } {
    const settings = changedSettings(this.get(bucket) ?? {}, change);
    const entries = this.entries.filter(([name]) => name !== bucket);
    if (Object.keys(settings).length > 0) entries.push([bucket, settings]);
    entries.sort(([one], [other]) => (one < other ? -1 : 1));
    const problem = checkKey(bucket, "any") ?? checkCatalogue(entries);
    return problem === undefined ? new Catalogue(entries, this.keyspaceEvents) : { problem };
  }

  /** Returns an error message if a bucket's default quorum needs more replicas than these. */
  checkQuorums(replicas: number): string | undefined {
    for (const [bucket, settings] of this.entries) {
      for (const name of ["r", "w"] as const) {
        const level = settings[name];
        if (typeof level !== "number" || level <= replicas) continue;
        return `${name} ${level} of bucket ${bucket} cannot be met by ${replicas} replicas`;
      }
    }
    return undefined;
  }

  equals(other: Catalogue): boolean {
    return this === other || this.toString() === other.toString();
  }

  /** Equal catalogues have equal texts. The text has no line breaks. */
  toString(): string {
    return JSON.stringify(this.entries) + this.keyspaceEvents;
  }
}

export function hasSizeLimit({ maxBytes, maxKeys }: BucketSettings): boolean {
  return maxBytes !== undefined || maxKeys !== undefined;
}

/** Returns the settings after a change, with the fields in the order of `SETTING_NAMES`. */
export function changedSettings(
  settings: BucketSettings,
  change: BucketSettingsChange,
): BucketSettings {
  const fields = SETTING_NAMES.map((name) => {
    return [name, change[name] === undefined ? settings[name] : change[name]] as const;
  });
  return Object.fromEntries(fields.filter(([, value]) => value !== undefined && value !== null));
}

/** Returns the change that replaces any settings with these. */
export function replacementBy(settings: BucketSettings): BucketSettingsChange {
  return Object.fromEntries(SETTING_NAMES.map((name) => [name, settings[name] ?? null]));
}

/** Returns an error message, or undefined if the entries are valid. */
export function checkCatalogue(entries: readonly CatalogueEntry[]): string | undefined {
  if (entries.length > DECLARED_BUCKETS_MAX) {
    return `at most ${DECLARED_BUCKETS_MAX} buckets can have settings: unset another bucket first`;
  }
  let previous = "";
  for (const [bucket, settings] of entries) {
    const problem = checkKey(bucket, "any") ?? checkSettings(settings);
    if (problem !== undefined) return problem;
    if (bucket <= previous) return `buckets must be unique and sorted, got ${bucket} too late`;
    previous = bucket;
  }
  return undefined;
}

function checkSettings(settings: BucketSettings): string | undefined {
  const { mode, r, w, ttlMs, maxBytes, maxKeys, policy } = settings;
  if (SETTING_NAMES.every((name) => settings[name] === undefined)) {
    return "a declared bucket needs at least one setting";
  }
  if (mode === "cas" && (r !== undefined || w !== undefined)) {
    return "a cas bucket always uses a majority of the replicas, so it cannot have r or w";
  }
  if (mode === "cas" && hasSizeLimit(settings)) {
    return "a cas bucket cannot have a size limit";
  }
  return (
    checkChoice("mode", mode, DECLARED_MODES) ??
    checkLevel("r", r) ??
    checkLevel("w", w) ??
    checkCount("ttlMs", ttlMs, TTL_MS_MAX) ??
    checkCount("maxBytes", maxBytes, Number.MAX_SAFE_INTEGER) ??
    checkCount("maxKeys", maxKeys, Number.MAX_SAFE_INTEGER) ??
    checkChoice("policy", policy, LIMIT_POLICIES)
  );
}

function checkLevel(name: string, level: DeclaredLevel | undefined): string | undefined {
  if (typeof level === "number") return checkCount(name, level, REPLICAS_MAX);
  return checkChoice(name, level, NAMED_LEVELS);
}

function checkChoice(
  name: string,
  value: string | undefined,
  choices: readonly string[],
): string | undefined {
  if (value === undefined || choices.includes(value)) return undefined;
  return `${name} must be one of ${choices.join(", ")}, got ${value}`;
}

function checkCount(name: string, value: number | undefined, max: number): string | undefined {
  if (value === undefined || (Number.isInteger(value) && value >= 1 && value <= max)) {
    return undefined;
  }
  return `${name} must be an integer from 1 to ${max}, got ${value}`;
}
