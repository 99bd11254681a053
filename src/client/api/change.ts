/** The items of a change feed, and how they are built from the changes of keys. */
import { binaryToBytes, fromBinary, toBinary } from "../../core/base/utf8.ts";
import type { PartsChange, KeyChange } from "../../core/feed/key-changes.ts";
import { parseNumber } from "../../core/model/causality/counter.ts";
import { TYPE_NAMES } from "../../core/model/crdt/data-type.ts";
import type { Part } from "../../core/model/crdt/part.ts";
import { ENTRIES } from "../../core/model/crdt/stream-entries.ts";
import { decodeFields, entryIdOf, readableEntries } from "./collections/entry-fields.ts";
import { scoreOf } from "../../core/model/crdt/score.ts";
import { type Codec, counterTotalOf, decodeWith, UNTYPED } from "../request/codec.ts";
import { type Resolver, resolveWith } from "../request/resolver.ts";
import { toUserKey, type UserKey } from "../request/user-key.ts";
import type { CollectionType } from "./collections/collection-reader.ts";
import { withValue } from "./listed-entry.ts";

/** The place of a change in the commit order. In a partition, (sequence, index) only rises. */
export interface ChangePosition {
  /** The partition of the key. */
  readonly partition: number;
  /** The fencing token of the write. Concurrent writes of different keys can share one. */
  readonly sequence: number;
  /** Counts the changes with this sequence from 0. It depends on the prefix of the feed. */
  readonly index: number;
}

/** The fields of every change of a key. */
export interface ChangeOfKey<K extends UserKey = UserKey> {
  /** Identifies the write of this key. In a Dynamo bucket, a repeated state may get a new ID. */
  readonly id: string;
  /** The key that has changed. */
  readonly key: K;
  /** Resumes the feed after this change, or before it if `endsWrite` is false. */
  readonly cursor: string;
  /** False if the next change belongs to the same transaction, and to the same slot or group. */
  readonly endsWrite: boolean;
  /** True for the contents with which a feed with `snapshot` begins. */
  readonly isSnapshot: boolean;
  /** Set in a linearizable bucket, except for a snapshot. */
  readonly position?: ChangePosition | undefined;
}

/** A key has a new value. A counter has its total, if that is a value of the codec. */
export interface PutChange<V, K extends UserKey = UserKey> extends ChangeOfKey<K> {
  /** The kind of change. */
  readonly type: "put";
  /** What `get` returns after the write. Reading it throws if the codec rejects the value. */
  readonly value: V;
  /** All concurrent values, newest first, if there are several. */
  readonly siblings?: readonly V[];
  /** When the key expires, in milliseconds since 1970, if it does. */
  readonly expiresAt: number | undefined;
}

/** A counter has changed, and its number is not a value of the bucket's codec. */
export interface CounterChange<K extends UserKey = UserKey> extends ChangeOfKey<K> {
  /** The kind of change. */
  readonly type: "counter";
  /** The total after the write. */
  readonly total: number;
  /** When the key expires, in milliseconds since 1970, if it does. */
  readonly expiresAt: number | undefined;
  /** The total is not a value of the bucket. */
  readonly value?: undefined;
}

/** A key's value or counter no longer exists. A collection ends with a {@link MembersChange}. */
export interface DeleteChange<K extends UserKey = UserKey> extends ChangeOfKey<K> {
  /** An expiry is reported when the value is removed, some seconds after its time. */
  readonly type: "delete" | "expire";
  /** A deleted key has no value. */
  readonly value?: undefined;
}

/** One member of a collection. */
export interface ChangedMember<V> {
  /**
   * A member or field, as bytes if it is not UTF-8. For a list it is the element's position, as
   * text that sorts in the order of the list. For a stream it is the ID of an entry.
   */
  readonly name: string | Uint8Array;
  /** The value of a field or a list element. Reading it throws if the codec rejects the value. */
  readonly value?: V;
  /** Replaces `value` for a field that is a counter, if the codec rejects its number. */
  readonly total?: number;
  /** The score in a sorted set. */
  readonly score?: number;
  /** The fields of a stream's entry. Reading them throws if the codec rejects a value. */
  readonly fields?: Record<string, V>;
  /** The fields of a stream's entry and their encoded values, as a JSON array. */
  readonly bytes?: Uint8Array;
}

/**
 * Members of a set, map, sorted set, list or stream have changed. When a collection is deleted,
 * replaced or has expired, all of its members are removed.
 */
export interface MembersChange<V, K extends UserKey = UserKey> extends ChangeOfKey<K> {
  /** The kind of change. */
  readonly type: "collection";
  /** The type of the collection. */
  readonly collection: CollectionType;
  /** The members that were added or changed. */
  readonly members: readonly ChangedMember<V>[];
  /** The names of the members that were removed. */
  readonly removed: readonly (string | Uint8Array)[];
  /** When the key expires, or null if it does not. It is undefined if the change does not say. */
  readonly expiresAt: number | null | undefined;
  /** A collection has no value of its own. */
  readonly value?: undefined;
}

/** Changes were lost before the feed could read them. Read the keys that you depend on again. */
export interface Gap {
  /** The kind of change. */
  readonly type: "gap";
  /** Resumes the feed after the gap. */
  readonly cursor: string;
}

/** An item of a change feed. */
export type Change<V, K extends UserKey = UserKey> =
  | PutChange<V, K>
  | CounterChange<K>
  | DeleteChange<K>
  | MembersChange<V, K>
  | Gap;

/** One read of a snapshot of a linearizable bucket. Without bounds, it covers the whole key. */
export interface SnapshotRead {
  /** The fencing token of the read. */
  readonly readAt: number;
  /** The paths of a page of a large collection are after the first bound, and up to the second. */
  readonly after?: string | undefined;
  readonly upTo?: string | undefined;
}

/** A change before it is decoded. */
export type EncodedChange = KeyChange & { readonly read?: SnapshotRead | undefined };

export interface ValueDecoding<V> {
  readonly codec: Codec<V>;
  readonly merge: Resolver<V> | undefined;
  /** Receives the origin of each change, from which `consume` makes its job. */
  readonly encodings?: WeakMap<object, EncodedChange>;
}

export interface ChangeContext extends Pick<ChangeOfKey, "endsWrite" | "isSnapshot" | "position"> {
  /** Most cursors are never read, so they are built on demand. */
  readonly cursor: () => string;
}

export function toChange<V>(
  change: KeyChange,
  { endsWrite, isSnapshot, position, cursor }: ChangeContext,
  rules: ValueDecoding<V>,
): Change<V> {
  const common = {
    type: "delete",
    id: hex(change.id.high) + hex(change.id.low),
    key: toUserKey(change.key),
    endsWrite,
    isSnapshot,
    ...(position && { position }),
    get cursor(): string {
      return cursor();
    },
  } as const;
  rules.encodings?.set(common, change);
  if (change.kind === "removal") {
    return change.isExpiry ? Object.assign(common as ChangeOfKey, EXPIRE) : common;
  }
  if (change.kind === "collection") {
    return Object.assign(common as ChangeOfKey, collectionFields(change, rules.codec));
  }
  const { key, siblings, expiresMs } = change;
  const fields = {
    type: "put",
    expiresAt: expiresMs === Infinity ? undefined : expiresMs,
  } as const;
  const decoded = withValue({}, () => {
    if (siblings.length === 1) {
      return { value: decodeWith(rules.codec, siblings[0]!.value, key) };
    }
    const values = siblings.map(({ value }) => decodeWith(rules.codec, value, key));
    return {
      value: rules.merge ? resolveWith(rules.merge, values, key) : values[0]!,
      siblings: values,
    };
  });
  const put = Object.assign(common as ChangeOfKey, fields);
  const isUntyped = change.isCounter === true && UNTYPED.has(rules.codec);
  const rejected = siblings.length === 1 ? counterTotalOf(decoded) : undefined;
  const total = isUntyped ? parseNumber(siblings[0]!.value) : rejected;
  if (total === undefined) return withValue(put, () => ({ ...decoded }));
  return Object.assign(put as Omit<typeof put, "type">, { type: "counter", total } as const);
}

const EXPIRE = { type: "expire" } as const;

function collectionFields<V>(
  { key, dataType, parts, expiresMs }: PartsChange,
  codec: Codec<V>,
): Omit<MembersChange<V>, keyof ChangeOfKey> {
  const members: ChangedMember<V>[] = [];
  const removed: (string | Uint8Array)[] = [];
  for (const [binary, bytes] of parts) {
    if (dataType === "stream") {
      // The metadata and the consumer groups of a stream are parts too, but not members.
      if (!binary.startsWith(ENTRIES)) continue;
      if (bytes === undefined) removed.push(entryIdOf(binary));
      else members.push(changedEntry([binary, bytes], codec));
      continue;
    }
    const name = dataType === "list" ? positionText(binary) : textOrBytes(binary);
    if (bytes === undefined) removed.push(name);
    else if (dataType === "set") members.push({ name });
    else if (dataType === "sorted-set") members.push({ name, score: scoreOf(bytes) });
    else {
      const member = withValue({ name }, () => ({ value: decodeWith(codec, bytes, key) }));
      const total = dataType === "hash" ? counterTotalOf(member) : undefined;
      members.push(total === undefined ? member : { name, total });
    }
  }
  const collection = TYPE_NAMES[dataType] as CollectionType;
  const expiresAt = expiresMs === Infinity ? null : expiresMs;
  return { type: "collection", collection, members, removed, expiresAt };
}

function changedEntry<V>(part: Part, codec: Codec<V, never>): ChangedMember<V> {
  return {
    name: entryIdOf(part[0]),
    get fields() {
      return decodeFields(codec, part[1]);
    },
    get bytes() {
      return readableEntries([part])[0]![1];
    },
  };
}

function textOrBytes(binary: string): string | Uint8Array {
  const text = fromBinary(binary);
  return toBinary(text) === binary ? text : binaryToBytes(binary);
}

function positionText(binary: string): string {
  return Array.from(binary, (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0")).join("");
}

function hex(word: number): string {
  return (word >>> 0).toString(16).padStart(8, "0");
}
