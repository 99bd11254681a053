/**
 * The bucket catalogue: the settings of every declared bucket.
 *
 * The catalogue is part of the layout, so it is agreed on, stored and distributed with it, and a
 * request reads it from memory. A bucket that is not declared uses the defaults. The catalogue also
 * has the partition of each bucket in a group (see `groups.ts`), and the bucket of each Redis
 * database.
 */
import { assert } from "../../base/assert.ts";
import {
  changedIndexes,
  checkIndexes,
  checkSamePaths,
  type IndexChanges,
  type IndexDefinitions,
  INDEXES_MAX,
  isQueue,
} from "./index-definition.ts";
import { bucketOf, checkKey, type Key } from "../keys/key.ts";
import { NAMED_LEVELS, type NamedLevel } from "./level.ts";
import type { NodeId } from "../node-id.ts";

/** The index in each of these lists is the stored encoding, so only append to them. */
export const BUCKET_KINDS = ["dynamo", "linearizable"] as const;
export const CONFLICT_RULES = ["newest", "siblings"] as const;
export const QUORUM_KINDS = ["strict", "sloppy"] as const;
export const LIMIT_POLICIES = ["reject", "lru"] as const;

/**
 * A Dynamo bucket stays writable through faults, and keeps concurrent writes. A linearizable bucket
 * acts as one server, and needs a majority of the replicas.
 */
export type BucketKind = (typeof BUCKET_KINDS)[number];
/**
 * What a put without a context does in a Dynamo bucket. With `newest`, it replaces the earlier
 * values. With `siblings`, it is concurrent with all of them.
 */
export type ConflictRule = (typeof CONFLICT_RULES)[number];
/** A strict quorum counts only the replicas of a key. A sloppy one also counts fallback nodes. */
export type QuorumKind = (typeof QUORUM_KINDS)[number];
/** What happens to a write when a bucket is at its size limit. */
export type LimitPolicy = (typeof LIMIT_POLICIES)[number];
/** A number of replicas, or a name that is resolved against the replication factor. */
export type DeclaredLevel = number | NamedLevel;

/** The settings of a declared bucket. Every setting is optional. */
export interface BucketSettings {
  /**
   * The bucket `default` is a Dynamo bucket. Any other is linearizable unless this is set. A change
   * keeps the keys, and is safe while clients write.
   */
  readonly kind?: BucketKind;
  /** The conflict rule of a Dynamo bucket. The default is `newest`. */
  readonly conflicts?: ConflictRule;
  /**
   * The buckets of a group share one partition, so their transactions need only one commit. With
   * false, the bucket is sharded. That is the default, except that the bucket `dbN` is in the group
   * `dbN`. A change moves the existing keys.
   */
  readonly group?: string | false;
  /**
   * The bucket's group has been sharded. The bucket keeps the name of the group, so the handles of
   * that group still open it. Setting this shards all buckets of the group together.
   */
  readonly sharded?: boolean;
  /** The read quorum of requests that specify none. */
  readonly r?: DeclaredLevel;
  /** The write quorum of requests that specify none. */
  readonly w?: DeclaredLevel;
  /**
   * Whether fallback nodes count toward R and W in place of the replicas of a Dynamo bucket that
   * are down. The default is `sloppy`.
   */
  readonly quorums?: QuorumKind;
  /** The time to live, in milliseconds, of keys that are written without one. */
  readonly ttlMs?: number;
  /** The limit on the bytes of live data in the cluster, not counting replication. */
  readonly maxBytes?: number;
  /** The limit on the number of live keys. */
  readonly maxKeys?: number;
  /** Whether a full bucket rejects writes (the default) or evicts the least recently used keys. */
  readonly policy?: LimitPolicy;
  /** Keeps a journal of the bucket's changes, so that a change feed can resume from a cursor. */
  readonly journal?: JournalSettings;
  /** The secondary indexes by name. A change adds to them. */
  readonly indexes?: IndexDefinitions;
  /** The Redis database (0 to 15) that this bucket holds in place of `dbN`. */
  readonly database?: number;
  /** The most jobs of one tenant that a queue runs at once. With 1, the queue is ordered. */
  readonly tenantLimit?: number;
}

/** How much of a bucket's journal each member keeps. It removes the oldest entries first. */
export interface JournalSettings {
  /** How long an entry is kept, in milliseconds. */
  readonly retentionMs: number;
  /** The limit on the size of the journal on each member. The default is 256 MiB. */
  readonly maxBytes?: number;
}

/** A change to a bucket's settings. `null` removes a setting, and omitted settings are kept. */
export type BucketSettingsChange = {
  readonly [Name in keyof BucketSettings]?:
    | (Name extends "indexes" ? IndexChanges : BucketSettings[Name])
    | null
    | undefined;
};

export const SETTING_NAMES = [
  "kind",
  "conflicts",
  "group",
  "sharded",
  "r",
  "w",
  "quorums",
  "ttlMs",
  "maxBytes",
  "maxKeys",
  "policy",
  "journal",
  "indexes",
  "database",
  "tenantLimit",
] as const;
/** Every layout carries the whole catalogue. At this limit it has about 100 KiB at most. */
export const DECLARED_BUCKETS_MAX = 1_024;
/** The longest allowed TTL is 100 years. */
export const TTL_MS_MAX: number = 36_525 * 24 * 60 * 60 * 1000;
export const JOURNAL_BYTES_DEFAULT: number = 256 * 1024 * 1024;
/** The longest retention of a journal is a year. */
export const JOURNAL_RETENTION_MS_MAX: number = 366 * 24 * 60 * 60 * 1000;
export const REPLICAS_MAX = 16;
/** A worker reads this many jobs of a tenant whenever one of them is added or ends. */
export const TENANT_LIMIT_MAX = 64;

export const KEYSPACE_EVENT_FLAGS: RegExp = /^g?\$?l?s?h?z?x?e?t?d?K?E?$/;

/** The buckets `db0` to `db15` hold the Redis databases. By default, each is its own group. */
export const DATABASES = 16;
const DATABASE_OF_BUCKET = new Map(
  Array.from({ length: DATABASES }, (_, at) => [databaseBucket(at), at]),
);
/** The sharded bucket that is database 0 of the Redis Cluster listener. */
const CLUSTER_DATABASE_BUCKET = "db-cluster";
/** The bucket of the calls that name none. It is always a Dynamo bucket. */
export const DEFAULT_BUCKET = "default";
const DEFAULT_PREFIX = `${DEFAULT_BUCKET}/`;
/** The internal bucket of the named consumers of change feeds. It is always linearizable. */
export const CONSUMERS_BUCKET = "_consumers";
/** The bucket of the intents and decisions of transactions across partitions. */
export const TRANSACTIONS_BUCKET = "_transactions";
export const RESERVED_BUCKET_PROBLEM = "bucket _transactions is internal; use another name";

/** Whether no client may use the key or keyspace, because it is in `TRANSACTIONS_BUCKET`. */
export function isReserved(key: string): boolean {
  return key.charCodeAt(0) === 0x5f && bucketOf(key) === TRANSACTIONS_BUCKET;
}

/** How the nodes run the requests of a bucket, which follows from its name and its settings. */
export interface BucketRules {
  readonly isLinearizable: boolean;
  /** Whether it is a Dynamo bucket with the conflict rule `siblings`. */
  readonly keepsSiblings: boolean;
  /** Whether it is a Dynamo bucket with sloppy quorums. */
  readonly isSloppy: boolean;
}

export const LINEARIZABLE: BucketRules = {
  isLinearizable: true,
  keepsSiblings: false,
  isSloppy: false,
};
/** The rules of the bucket `default`, unless it has settings. */
export const DYNAMO: BucketRules = { isLinearizable: false, keepsSiblings: false, isSloppy: true };

export const MOVE_STAGES = ["copying", "closed", "fenced"] as const;
export const MOVE_FAILURES = ["down", "full", "damaged", "slow", "has-keys"] as const;
/** The kind, and the settings that depend on it. A change of kind replaces all of them at once. */
export const KIND_SETTINGS = ["kind", "conflicts", "r", "w", "quorums"] as const;
export type KindSettings = Pick<BucketSettings, (typeof KIND_SETTINGS)[number]>;

/** A bucket move in progress (see `bucket-move.ts`). Its times are layout epochs. */
export interface BucketMove {
  /** The future partition, or undefined if the bucket becomes sharded. */
  readonly partition: number | undefined;
  /** The future group. Without a partition, that group is sharded. */
  readonly group: string | undefined;
  /** The future settings, or undefined if the bucket keeps its kind. */
  readonly newKind: KindSettings | undefined;
  /** Whether a live key cancels the move. */
  readonly ifEmpty: boolean;
  /** Set if the switch makes the bucket a queue. It is the queue's tenant limit, or 0 for none. */
  readonly queueLimit?: number | undefined;
  readonly stage: (typeof MOVE_STAGES)[number];
  readonly startedAt: number;
  readonly stageAt: number;
}

/** The member because of which a move was canceled. */
export interface MoveFailure {
  readonly node: NodeId;
  readonly reason: (typeof MOVE_FAILURES)[number];
}

/** Where a bucket was before a switch, and where the replies of its calls have therefore stayed. */
export interface FormerPlacement {
  /** It is undefined if the bucket was sharded. */
  readonly partition: number | undefined;
  /** The bucket's `logFenceMs` of that time. It accepted only the calls with a later time. */
  readonly logFenceMs: number;
}

/** Where the keys of a bucket are, and what its moves have left behind. */
export interface BucketPlacement {
  /** The partition of the bucket's group, unless that is the group of a Redis database. */
  readonly partition: number | undefined;
  /** The layout epoch of the last switch, or 0. */
  readonly movedAt: number;
  /** The layout epoch at which the last move was switched or canceled, or 0. */
  readonly endedAt: number;
  /** No commit log had a later call or fencing token before the last switch. */
  readonly logFenceMs: number;
  /** The latest one comes first. */
  readonly former: readonly FormerPlacement[];
  readonly move: BucketMove | undefined;
  readonly failure: MoveFailure | undefined;
  /** Whether the owners of the group's partition get no other one. See `placement/isolation.ts`. */
  readonly isIsolated: boolean;
}

const NEVER_MOVED: BucketPlacement = {
  partition: undefined,
  movedAt: 0,
  endedAt: 0,
  logFenceMs: 0,
  former: [],
  move: undefined,
  failure: undefined,
  isIsolated: false,
};
const PLACEMENTS_MAX = 2 * DECLARED_BUCKETS_MAX;

export type CatalogueEntry = readonly [bucket: string, settings: BucketSettings];

/** An immutable catalogue. Layouts that have the same settings may share one object. */
export class Catalogue {
  static readonly EMPTY: Catalogue = new Catalogue([]);
  /** The declared buckets, sorted by name. */
  readonly entries: readonly CatalogueEntry[];
  /** The flags of Redis' `notify-keyspace-events` for all buckets, with `A` spelled out. */
  readonly keyspaceEvents: string;
  /** Sorted by the name of the bucket. */
  readonly placements: ReadonlyMap<string, BucketPlacement>;
  readonly moves: ReadonlyMap<string, BucketMove>;
  /** The latest `logFenceMs` of any bucket. */
  readonly logFenceMs: number;
  readonly hasIndexes: boolean;
  readonly hasQueues: boolean;
  /** The bucket of each Redis database. */
  readonly databases: readonly string[];
  /** The same for the Redis Cluster listener, which has only database 0. */
  readonly clusterDatabases: readonly string[];
  readonly #byBucket: ReadonlyMap<string, BucketSettings>;
  readonly #rules: ReadonlyMap<string, BucketRules>;
  readonly #uniqueIndexes: Map<string, IndexDefinitions> = new Map();

  /** Takes trusted entries. Use `checkCatalogue` first for other input. */
  constructor(
    entries: readonly CatalogueEntry[],
    keyspaceEvents = "",
    placements: Iterable<readonly [string, BucketPlacement]> = [],
  ) {
    this.placements = new Map([...placements].sort(([one], [other]) => (one < other ? -1 : 1)));
    const placed = [...this.placements];
    this.moves = new Map(placed.flatMap(([bucket, { move }]) => (move ? [[bucket, move]] : [])));
    this.logFenceMs = Math.max(0, ...placed.map(([, { logFenceMs }]) => logFenceMs));
    this.keyspaceEvents = keyspaceEvents;
    const problem = checkCatalogue(entries);
    assert(problem === undefined, problem ?? "");
    this.entries = entries.map(([bucket, settings]) => [bucket, changedSettings(settings, {})]);
    this.#byBucket = new Map(this.entries);
    this.#rules = new Map(this.entries.map(([name, each]) => [name, rulesFor(name, each)]));
    const mapped = new Map(this.entries.map(([bucket, { database }]) => [database, bucket]));
    this.databases = [...DATABASE_OF_BUCKET].map(([bucket, at]) => mapped.get(at) ?? bucket);
    this.clusterDatabases = [mapped.get(0) ?? CLUSTER_DATABASE_BUCKET];
    this.hasIndexes = this.entries.some(([, { indexes }]) => indexes !== undefined);
    this.hasQueues = this.entries.some(([, settings]) => isQueue(settings));
    for (const [bucket, { indexes = {} }] of this.entries) {
      const unique = Object.entries(indexes).filter(([, each]) => each.unique === true);
      if (unique.length > 0) this.#uniqueIndexes.set(bucket, Object.fromEntries(unique));
    }
  }

  /** Whether keyspace events of this class are published. */
  notifies(eventClass: string): boolean {
    return this.keyspaceEvents.includes(eventClass) && /[KE]/.test(this.keyspaceEvents);
  }

  /** Returns the settings that have been declared for a bucket. */
  get(bucket: string): BucketSettings | undefined {
    return this.#byBucket.get(bucket);
  }

  /** Like `get`, for the key's bucket. Without declared buckets, it needs no lookup. */
  of(key: Key): BucketSettings | undefined {
    return this.entries.length === 0 ? undefined : this.#byBucket.get(bucketOf(key));
  }

  kindOf(bucket: string): BucketKind {
    return this.rules(bucket).isLinearizable ? "linearizable" : "dynamo";
  }

  rules(bucket: string): BucketRules {
    return this.#rules.get(bucket) ?? (bucket === DEFAULT_BUCKET ? DYNAMO : LINEARIZABLE);
  }

  /** Like `rules`, for the key's bucket. */
  rulesOf(key: Key): BucketRules {
    if (this.entries.length === 0) {
      if (!key.startsWith(DEFAULT_BUCKET)) return LINEARIZABLE;
      if (key.startsWith(DEFAULT_PREFIX)) return DYNAMO;
    }
    return this.rules(bucketOf(key));
  }

  /** Returns the unique indexes of the key's bucket, or undefined if it has none. */
  uniqueIndexesOf(key: Key): IndexDefinitions | undefined {
    return this.#uniqueIndexes.size === 0 ? undefined : this.#uniqueIndexes.get(bucketOf(key));
  }

  /** Whether this catalogue enforces a unique index that the earlier one does not. */
  addsUniqueIndex(before: Catalogue): boolean {
    return [...this.#uniqueIndexes].some(([bucket, indexes]) => {
      const known = before.#uniqueIndexes.get(bucket) ?? {};
      return Object.keys(indexes).some((name) => !Object.hasOwn(known, name));
    });
  }

  /** Returns undefined if the bucket is sharded. */
  groupOf(bucket: string): string | undefined {
    return this.get(bucket)?.sharded ? undefined : this.namedGroupOf(bucket);
  }

  /** Like `groupOf`, and also returns a group that has been sharded. */
  namedGroupOf(bucket: string): string | undefined {
    return groupFor(bucket, this.get(bucket)?.group);
  }

  /** Returns the buckets that have this group, including the sharded ones. */
  bucketsOf(group: string): readonly string[] {
    const names = databaseOf(group) === undefined ? this.entries.map(([name]) => name) : [group];
    return names.filter((bucket) => this.namedGroupOf(bucket) === group);
  }

  isSharded(bucket: string): boolean {
    return this.groupOf(bucket) === undefined;
  }

  placementOf(bucket: string): BucketPlacement {
    return this.placements.get(bucket) ?? NEVER_MOVED;
  }

  /** Returns the layout epoch since which the keys of a bucket have their partitions. */
  movedAt(bucket: string): number {
    return this.placementOf(bucket).movedAt;
  }

  moveOf(key: Key): BucketMove | undefined {
    return this.moves.size === 0 ? undefined : this.moves.get(bucketOf(key));
  }

  /** Whether the key's bucket refuses writes, because its move is about to end. */
  isClosed(key: Key): boolean {
    return (this.moveOf(key)?.stage ?? "copying") !== "copying";
  }

  /** Whether the bucket refuses reads too, because other nodes may have ended its move. */
  isFenced(bucket: string): boolean {
    return this.moves.get(bucket)?.stage === "fenced";
  }

  /** At the limit, this forgets the sharded bucket whose move has ended first. */
  withPlacement(bucket: string, change: Partial<BucketPlacement>): Catalogue {
    const placements = new Map(this.placements);
    placements.set(bucket, { ...this.placementOf(bucket), ...change });
    if (placements.size > PLACEMENTS_MAX) {
      const idle = [...placements].filter(
        ([, each]) => (each.move ?? each.partition) === undefined,
      );
      placements.delete(idle.sort(([, one], [, other]) => one.endedAt - other.endedAt)[0]![0]);
    }
    return new Catalogue(this.entries, this.keyspaceEvents, placements);
  }

  /** Applies a change to one bucket. A bucket that is left without settings is not declared. */
  with(bucket: string, change: BucketSettingsChange): Catalogue | { readonly problem: string } {
    const settings = changedSettings(this.get(bucket) ?? {}, this.#withSharding(bucket, change));
    const entries = this.entries.filter(([name]) => name !== bucket);
    if (Object.keys(settings).length > 0) entries.push([bucket, settings]);
    entries.sort(([one], [other]) => (one < other ? -1 : 1));
    const problem =
      checkKey(bucket, "any") ??
      checkSamePaths(this.get(bucket)?.indexes ?? {}, change.indexes ?? {}) ??
      checkCatalogue(entries);
    return problem === undefined
      ? new Catalogue(entries, this.keyspaceEvents, this.placements)
      : { problem };
  }

  /** A bucket that joins a group is sharded if all buckets of that group are. */
  #withSharding(bucket: string, change: BucketSettingsChange): BucketSettingsChange {
    const group = groupFor(bucket, change.group);
    const joins = change.group !== undefined && group !== this.namedGroupOf(bucket);
    if (!joins || change.sharded !== undefined) return change;
    const others = group === undefined ? [] : this.bucketsOf(group);
    return {
      ...change,
      sharded: others.length > 0 && others.every((each) => this.get(each)?.sharded),
    };
  }

  /** Whether the change names another group or kind than the one to which the bucket is moving. */
  contradictsMove(bucket: string, { group, sharded, kind }: BucketSettingsChange): boolean {
    const move = this.moves.get(bucket);
    if (move === undefined) return false;
    const becomesSharded = move.partition === undefined;
    if (move.group !== this.namedGroupOf(bucket)) {
      if (group !== undefined && groupFor(bucket, group) !== move.group) return true;
    } else if (becomesSharded !== this.isSharded(bucket)) {
      if (sharded !== undefined && (sharded === true) !== becomesSharded) return true;
    }
    if (move.newKind === undefined || kind === undefined) return false;
    return (kind ?? "linearizable") === this.kindOf(bucket);
  }

  /** Whether the change names settings, and the bucket has all of them already. */
  satisfies(bucket: string, change: BucketSettingsChange): boolean {
    const current = this.get(bucket) ?? {};
    return (
      Object.keys(change).length > 0 &&
      !this.contradictsMove(bucket, change) &&
      JSON.stringify(withDefaults(bucket, changedSettings(current, change))) ===
        JSON.stringify(withDefaults(bucket, current))
    );
  }

  /** Describes the first setting that the change would alter, even if it is only a default. */
  differenceFrom(bucket: string, change: BucketSettingsChange): string | undefined {
    const implied: BucketSettings = { conflicts: "newest", quorums: "sloppy" };
    const current = withDefaults(bucket, { ...implied, ...this.get(bucket) });
    const name = SETTING_NAMES.find(
      (each) => change[each] !== undefined && change[each] !== current[each],
    );
    if (name === undefined) return undefined;
    if (current[name] === undefined) return `without the setting ${name}`;
    return `with the setting ${name}: ${JSON.stringify(current[name])}`;
  }

  /**
   * Returns an error message if a declaration would change a bucket that exists, because other
   * clients rely on it. A bucket without a stated kind or group exists if it has keys, which only a
   * move detects. Indexes can always be added, and a queue exists once it has its index.
   */
  checkDeclaration(bucket: string, change: BucketSettingsChange): string | undefined {
    const { indexes: _, tenantLimit, ...ofBucket } = change;
    const current = this.get(bucket) ?? {};
    const exists = bucket === DEFAULT_BUCKET || (current.kind ?? current.group) !== undefined;
    const difference = this.differenceFrom(bucket, {
      ...(exists && ofBucket),
      ...(isQueue(current) && { tenantLimit }),
    });
    return difference && `bucket ${bucket} already exists ${difference}`;
  }

  /** Returns an error message if a bucket's default quorum needs more replicas than these. */
  checkQuorums(replicas: number, onlyBucket?: string): string | undefined {
    for (const [bucket, settings] of this.entries) {
      if (bucket !== (onlyBucket ?? bucket)) continue;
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
    return (
      JSON.stringify(this.entries) +
      this.keyspaceEvents +
      [...this.placements].map((each) => JSON.stringify(each)).join()
    );
  }
}

export function databaseBucket(database: number): string {
  return `db${database}`;
}

/** Returns the number of the Redis database whose default bucket this is. */
export function databaseOf(bucket: string): number | undefined {
  return DATABASE_OF_BUCKET.get(bucket);
}

/** Adds the kind and the group that the bucket has if its settings name none. */
export function withDefaults(bucket: string, settings: BucketSettings): BucketSettings {
  return changedSettings(settings, {
    kind: rulesFor(bucket, settings).isLinearizable ? "linearizable" : "dynamo",
    group: groupFor(bucket, settings.group) ?? null,
  });
}

/** Returns the group that a bucket has with this value of the setting `group`. */
function groupFor(bucket: string, setting: BucketSettingsChange["group"]): string | undefined {
  return (setting ?? (databaseOf(bucket) !== undefined && bucket)) || undefined;
}

function rulesFor(bucket: string, { kind, conflicts, quorums }: BucketSettings): BucketRules {
  if (kind !== "dynamo" && bucket !== DEFAULT_BUCKET) return LINEARIZABLE;
  const keepsSiblings = conflicts === "siblings";
  return { isLinearizable: false, keepsSiblings, isSloppy: quorums !== "strict" };
}

/** Returns the message that refuses a feature in a Dynamo bucket, with its remedy. */
export function needsLinearizable(bucket: string, feature: string): string {
  const remedy =
    bucket === DEFAULT_BUCKET
      ? "Use a bucket with another name, which is linearizable"
      : `Use another bucket, or run gramme bucket set ${bucket} --kind linearizable`;
  return `${feature} needs a linearizable bucket, but ${bucket} is a Dynamo bucket. ${remedy}`;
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
    const value = change[name] === undefined ? settings[name] : change[name];
    if (name === "sharded") return [name, value || undefined] as const;
    if (typeof value !== "object" || value === null) return [name, value] as const;
    if (name === "indexes") {
      return [name, changedIndexes(settings.indexes, value as IndexChanges)] as const;
    }
    const { retentionMs, maxBytes } = value as JournalSettings;
    return [name, maxBytes === undefined ? { retentionMs } : { retentionMs, maxBytes }] as const;
  });
  return Object.fromEntries(fields.filter(([, value]) => value !== undefined && value !== null));
}

/** Returns the change that replaces any settings with these. Their indexes are only added. */
export function replacementBy(settings: BucketSettings): BucketSettingsChange {
  return Object.fromEntries(SETTING_NAMES.map((name) => [name, settings[name] ?? null]));
}

/**
 * Returns the change that removes all settings except those that a handle can declare, on which the
 * clients of the bucket rely. It removes those too if they only state the default.
 */
export function removalOf(bucket: string, settings: BucketSettings): BucketSettingsChange {
  const { kind, group = false } = withDefaults(bucket, {});
  return {
    ...replacementBy({}),
    kind: settings.kind === kind ? null : undefined,
    conflicts: settings.conflicts === "newest" ? null : undefined,
    r: undefined,
    w: undefined,
    quorums: settings.quorums === "sloppy" ? null : undefined,
    group: settings.group === group ? null : undefined,
    sharded: undefined,
  };
}

/** Returns an error message unless exactly the buckets in declared groups have a partition. */
export function checkPlacements(catalogue: Catalogue, partitionCount: number): string | undefined {
  const { entries, placements } = catalogue;
  if (placements.size > PLACEMENTS_MAX) return "too many buckets have a placement";
  for (const bucket of [...placements.keys(), ...entries.map(([name]) => name)]) {
    const { partition, former, move } = catalogue.placementOf(bucket);
    if ([move, ...former].some((each) => (each?.partition ?? 0) >= partitionCount)) {
      return `bucket ${bucket} is misplaced`;
    }
    const needsPartition = !catalogue.isSharded(bucket) && databaseOf(bucket) === undefined;
    const isValid =
      partition === undefined ? !needsPartition : needsPartition && partition < partitionCount;
    const problem = checkKey(bucket, "any");
    if (problem !== undefined || !isValid) return problem ?? `bucket ${bucket} is misplaced`;
  }
  return undefined;
}

/** Returns an error message, or undefined if the entries are valid. */
export function checkCatalogue(entries: readonly CatalogueEntry[]): string | undefined {
  if (entries.length > DECLARED_BUCKETS_MAX) {
    return `at most ${DECLARED_BUCKETS_MAX} buckets can have settings: unset another bucket first`;
  }
  if (entries.flatMap(([, { indexes = {} }]) => Object.keys(indexes)).length > INDEXES_MAX) {
    return `a cluster has at most ${INDEXES_MAX} indexes: remove another index first`;
  }
  let previous = "";
  for (const [bucket, settings] of entries) {
    if (SETTING_NAMES.every((name) => settings[name] === undefined)) {
      return "a declared bucket needs at least one setting";
    }
    const isSharded = settings.sharded === true || groupFor(bucket, settings.group) === undefined;
    const problem =
      checkKey(bucket, "any") ??
      checkSettings(settings) ??
      checkKind(bucket, settings) ??
      checkQueue(bucket, settings) ??
      checkGroup(bucket, settings) ??
      checkDatabase(bucket, settings, entries) ??
      checkIndexes(settings.indexes ?? {}, isSharded);
    if (problem !== undefined) return problem;
    if (bucket <= previous) return `buckets must be unique and sorted, got ${bucket} too late`;
    previous = bucket;
  }
  return undefined;
}

/** Rule Q9: These settings would remove jobs, refuse their claims, or let writes replace them. */
function checkQueue(bucket: string, settings: BucketSettings): string | undefined {
  const { ttlMs, database, tenantLimit } = settings;
  if (!isQueue(settings)) {
    return tenantLimit === undefined ? undefined : "only a queue can have a tenantLimit";
  }
  const conflict =
    (ttlMs !== undefined && "a ttlMs") ||
    (hasSizeLimit(settings) && "a size limit") ||
    (Object.values(settings.indexes!).some(({ unique }) => unique) && "a unique index") ||
    (database !== undefined && "a Redis database") ||
    (!rulesFor(bucket, settings).isLinearizable && "the kind dynamo");
  if (!conflict) return checkCount("tenantLimit", tenantLimit, TENANT_LIMIT_MAX);
  return (
    `bucket ${bucket} cannot both be a queue and have ${conflict}, which would lose or stop ` +
    "jobs: give the queue and the bucket different names"
  );
}

function checkGroup(bucket: string, { group, sharded }: BucketSettings): string | undefined {
  if (sharded === true && groupFor(bucket, group) === undefined) {
    return `bucket ${bucket} has no group, so it is sharded without the setting sharded`;
  }
  if (group === undefined || group === false) return undefined;
  if (checkKey(group, "any") !== undefined) {
    return "group must have 1 to 64 letters, digits, dots, dashes or underscores";
  }
  if (group === bucket) return undefined;
  if (databaseOf(bucket) !== undefined) {
    return (
      `bucket ${bucket} can only be in its own group, ${bucket}: give the setting database to ` +
      `a bucket in group ${group}`
    );
  }
  if (databaseOf(group) === undefined) return undefined;
  return `group ${group} is reserved for the bucket ${group}: use another name`;
}

function checkDatabase(
  bucket: string,
  { database }: BucketSettings,
  entries: readonly CatalogueEntry[],
): string | undefined {
  if (database === undefined) return undefined;
  if (!(Number.isInteger(database) && database >= 0 && database < DATABASES)) {
    return `database must be an integer from 0 to ${DATABASES - 1}, got ${database}`;
  }
  if ((databaseOf(bucket) ?? database) !== database) {
    return `bucket ${bucket} cannot hold Redis database ${database}: use another bucket`;
  }
  const other = entries.find(([name, each]) => name !== bucket && each.database === database);
  if (other === undefined) return undefined;
  return (
    `buckets ${bucket} and ${other[0]} cannot both hold Redis database ${database}: first unset ` +
    "database in the one that holds it"
  );
}

/** Refuses the settings that only the other kind of bucket has. */
function checkKind(bucket: string, settings: BucketSettings): string | undefined {
  const { kind, indexes = {} } = settings;
  if (bucket === DEFAULT_BUCKET && kind === "linearizable") {
    return `bucket ${bucket} is always a Dynamo bucket: use a bucket with another name`;
  }
  if (bucket === TRANSACTIONS_BUCKET) return RESERVED_BUCKET_PROBLEM;
  if (bucket === CONSUMERS_BUCKET && kind === "dynamo") {
    return `the internal bucket ${bucket} is always linearizable`;
  }
  if (rulesFor(bucket, settings).isLinearizable) {
    const names = KIND_SETTINGS.filter((name) => name !== "kind" && settings[name] !== undefined);
    if (names.length === 0) return undefined;
    return (
      `only a Dynamo bucket can have ${names.join(", ")}, but bucket ${bucket} would be ` +
      "linearizable: set kind to dynamo, or remove those settings in the same change"
    );
  }
  const [unique] = Object.entries(indexes).find(([, each]) => each.unique === true) ?? [];
  if (unique === undefined) return undefined;
  return (
    `a Dynamo bucket cannot have the unique index ${unique}: remove it from bucket ` +
    `${bucket} or make it a plain index, or use a linearizable bucket`
  );
}

function checkSettings(settings: BucketSettings): string | undefined {
  const { kind, conflicts, r, w, quorums, ttlMs, maxBytes, maxKeys, policy, journal } = settings;
  return (
    checkChoice("kind", kind, BUCKET_KINDS) ??
    checkChoice("conflicts", conflicts, CONFLICT_RULES) ??
    checkLevel("r", r) ??
    checkLevel("w", w) ??
    checkChoice("quorums", quorums, QUORUM_KINDS) ??
    checkCount("ttlMs", ttlMs, TTL_MS_MAX) ??
    checkCount("maxBytes", maxBytes, Number.MAX_SAFE_INTEGER) ??
    checkCount("maxKeys", maxKeys, Number.MAX_SAFE_INTEGER) ??
    checkChoice("policy", policy, LIMIT_POLICIES) ??
    checkCount("journal.retentionMs", journal?.retentionMs, JOURNAL_RETENTION_MS_MAX) ??
    checkCount("journal.maxBytes", journal?.maxBytes, Number.MAX_SAFE_INTEGER)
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
