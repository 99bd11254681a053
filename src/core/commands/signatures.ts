/**
 * The signatures of the internal commands, and of the Redis commands that the TypeScript client
 * sends. Clients load this module, so it must not import the implementation of any command.
 */
import {
  binary,
  blob,
  bool,
  optional,
  struct,
  oneOf,
  varint,
  type WireField,
} from "../codec/schema.ts";
import type { DataType } from "../model/crdt/data-type.ts";
import { partsBytes, type Part } from "../model/crdt/part.ts";
import {
  DATA_TYPE,
  DOUBLE,
  HISTORY,
  KEY_SUMMARY,
  type KeySummary,
  NOTHING,
  FOUND_PARTS,
  foundBytes,
  type FoundParts,
  GIVEN_PARTS,
  namesSize,
  PART_NAME,
  PART_NAMES,
  PART_RANGE,
} from "./fields.ts";
import type { PartRange } from "../model/crdt/part-range.ts";
import {
  type InputSize,
  totalLength,
  type CommandSignature,
  type ReplySignature,
  type RedisSignature,
  redisSignature,
} from "./command.ts";
import { type RespReply, REPLY, replyBytes, type DoubleReply } from "./reply.ts";
import { decodeId, encodeId, ID_BYTES } from "../model/crdt/stream-entries.ts";

interface Typed {
  readonly dataType: DataType;
}

interface MaybeTyped {
  readonly dataType: DataType | undefined;
}

export interface FoundRange extends FoundParts {
  /** The number of parts within the bounds, whatever the offset and the limit. */
  readonly count: number;
}

export interface FoundRows extends FoundParts {
  /** The cursor of the next page, or 0 after the last one. */
  readonly cursor: number;
}

export interface WholeKey extends FoundRows {
  /** See `key-version.ts`. */
  readonly history: Uint8Array;
}

export interface Picked extends Typed {
  /** An end of the collection, or the seed of a random choice. */
  readonly from: "first" | "last" | number;
  readonly count: number;
}

export interface PartsWrite extends Typed {
  readonly parts: readonly Part[];
  /** `replace` first deletes the key, whatever its type. `put-new` keeps the parts that exist. */
  readonly mode: "replace" | "put" | "put-new";
  readonly expiresAtMs?: number | undefined;
  /** The key stays unchanged unless it meets these conditions. */
  readonly ifExists?: boolean | undefined;
  readonly ifHistory?: Uint8Array | undefined;
}

/** What a backup has of a key. The only part of a text has an empty name. */
export interface KeyContent extends Typed {
  readonly parts: readonly Part[];
  /** Whether the text is the total of a counter. */
  readonly isCounter: boolean;
  /** Infinity if the key does not expire. */
  readonly expiresAtMs: number;
}

export interface StoredParts {
  readonly isStored: boolean;
  readonly before: KeySummary;
  /** The size of the key afterwards. */
  readonly size: number;
}

const READS_PARTS = { effect: "read", replyBytes: foundBytes } as const;

const REMOVES_PARTS = {
  effect: "remove",
  reply: struct<FoundParts>(FOUND_PARTS),
  replyBytes: foundBytes,
} as const;

const ENDS = ["first", "last"] as const;

const PICKED = struct<Picked>({
  dataType: DATA_TYPE,
  from: {
    write(writer, from) {
      writer.varint(typeof from === "number" ? ENDS.length + from : ENDS.indexOf(from));
    },
    read(reader) {
      const code = reader.varint();
      return ENDS[code] ?? code - ENDS.length;
    },
  },
  count: varint,
});

const STREAM_ID: WireField<bigint> = {
  write: (writer, id) => writer.binary(encodeId(id)),
  read(reader) {
    const id = reader.binary();
    if (id.length !== ID_BYTES) reader.fail();
    return decodeId(id);
  },
};

interface GroupRead {
  readonly group: Uint8Array;
  readonly consumer: string;
  /** `>`, or the ID after which the consumer's history starts. */
  readonly id: Uint8Array;
  /** 0 sets no limit. */
  readonly count: number;
  readonly isNoAck: boolean;
}

export const SUMMARY_SIGNATURE: CommandSignature<undefined, KeySummary> = {
  name: "internal|summary",
  effect: "read",
  input: NOTHING,
  reply: KEY_SUMMARY,
};

export const POLL_SIGNATURE: typeof SUMMARY_SIGNATURE = {
  ...SUMMARY_SIGNATURE,
  name: "internal|poll",
};

export const READ_HISTORY_SIGNATURE: CommandSignature<
  undefined,
  { readonly exists: boolean; readonly history: Uint8Array }
> = {
  name: "internal|history",
  effect: "read",
  input: NOTHING,
  reply: struct({ exists: bool, history: HISTORY }),
};

export const READ_RECORD_SIGNATURE: CommandSignature<undefined, Uint8Array> = {
  name: "internal|record",
  effect: "read",
  input: NOTHING,
  reply: blob,
  replyBytes: ({ length }) => length,
};

export const REPLACE_SIGNATURE: CommandSignature<
  { readonly value: Uint8Array; readonly ttlMs: number | undefined },
  undefined
> = {
  name: "internal|replace",
  effect: "write",
  input: struct({ value: blob, ttlMs: optional(DOUBLE) }),
  reply: NOTHING,
  inputSize: ({ value }) => ({ parts: 1, bytes: value.length }),
  replacement: ({ value }) => value,
};

export const CLEAR_SIGNATURE: CommandSignature<undefined, boolean> = {
  name: "internal|clear",
  effect: "remove",
  input: NOTHING,
  reply: bool,
  replacement: () => null,
};

/** See `JobRecord` and `JobTime` for the fields. */
export interface NewJob {
  readonly id: string;
  readonly value: Uint8Array;
  readonly tenant: number | undefined;
  readonly entryId: string | undefined;
  readonly priority: number;
  readonly delayMs: number;
  readonly at: number | undefined;
}

export interface JobCondition {
  /** A JSON object with the fields that the stored job must have. */
  readonly expected: Uint8Array;
  /** Whether the command fails otherwise, and so refuses its whole atomic batch. */
  readonly isRequired: boolean;
}

const JOB_ID = binary(64);

export const ENQUEUE_SIGNATURE: CommandSignature<NewJob, undefined> = {
  name: "internal|enqueue",
  effect: "write",
  input: struct({
    id: JOB_ID,
    value: blob,
    tenant: optional(varint),
    entryId: optional(JOB_ID),
    priority: varint,
    delayMs: DOUBLE,
    at: optional(DOUBLE),
  }),
  reply: NOTHING,
  inputSize: ({ value }) => ({ parts: 1, bytes: value.length }),
};

export const UPDATE_JOB_SIGNATURE: CommandSignature<
  JobCondition & { readonly change: Uint8Array },
  number | undefined
> = {
  name: "internal|update-job",
  effect: "write",
  input: struct({ expected: blob, isRequired: bool, change: blob }),
  reply: optional(DOUBLE),
  inputSize: ({ expected, change }) => ({ parts: 1, bytes: expected.length + change.length }),
};

export const END_JOB_SIGNATURE: CommandSignature<JobCondition, boolean> = {
  name: "internal|end-job",
  effect: "remove",
  input: struct({ expected: blob, isRequired: bool }),
  reply: bool,
  inputSize: ({ expected }) => ({ parts: 1, bytes: expected.length }),
};

export const CANCEL_JOB_SIGNATURE: CommandSignature<undefined, undefined> = {
  name: "internal|cancel-job",
  effect: "remove",
  input: NOTHING,
  reply: NOTHING,
};

export const CLEAR_IF_UNCHANGED_SIGNATURE: CommandSignature<
  { readonly history: Uint8Array | undefined; readonly onlyExpires: boolean },
  boolean
> = {
  name: "internal|clear-if-unchanged",
  effect: "remove",
  input: struct({ history: optional(HISTORY), onlyExpires: bool }),
  reply: bool,
};

export const CHECK_MARKER_SIGNATURE: CommandSignature<undefined, undefined> = {
  name: "internal|check-marker",
  effect: "remove",
  input: NOTHING,
  reply: NOTHING,
};

export const SET_TTL_SIGNATURE: CommandSignature<
  { readonly dataType: DataType | undefined; readonly ttlMs: number },
  boolean
> = {
  name: "internal|set-ttl",
  effect: "remove",
  input: struct({ dataType: optional(DATA_TYPE), ttlMs: DOUBLE }),
  reply: bool,
};

export const READ_PARTS_SIGNATURE: CommandSignature<
  Typed & { readonly names: readonly string[] },
  FoundParts
> = {
  ...READS_PARTS,
  name: "internal|parts",
  input: struct({ dataType: DATA_TYPE, names: PART_NAMES }),
  reply: struct(FOUND_PARTS),
  inputSize: namesSize,
};

export const READ_RANGE_SIGNATURE: CommandSignature<
  MaybeTyped & { readonly range: PartRange },
  FoundRange
> = {
  ...READS_PARTS,
  name: "internal|range",
  input: struct({ dataType: optional(DATA_TYPE), range: PART_RANGE }),
  reply: struct({ ...FOUND_PARTS, count: varint }),
  inputSize: rangeSize,
};

export const READ_RANK_SIGNATURE: CommandSignature<
  MaybeTyped & { readonly name: string },
  FoundParts & { readonly rank: number | undefined }
> = {
  ...READS_PARTS,
  name: "internal|rank",
  input: struct({ dataType: optional(DATA_TYPE), name: PART_NAME }),
  reply: struct({ ...FOUND_PARTS, rank: optional(varint) }),
  inputSize: ({ name }) => ({ parts: 1, bytes: name.length }),
};

export const READ_ROWS_SIGNATURE: CommandSignature<
  MaybeTyped & { readonly cursor: number },
  FoundRows
> = {
  ...READS_PARTS,
  name: "internal|rows",
  input: struct({ dataType: optional(DATA_TYPE), cursor: varint }),
  reply: struct({ ...FOUND_PARTS, cursor: varint }),
};

export const READ_WHOLE_KEY_SIGNATURE: CommandSignature<undefined, WholeKey> = {
  ...READS_PARTS,
  name: "internal|key",
  input: NOTHING,
  reply: struct({ ...FOUND_PARTS, cursor: varint, history: HISTORY }),
};

export const PEEK_SIGNATURE: CommandSignature<Picked, FoundParts> = {
  ...READS_PARTS,
  name: "internal|peek",
  input: PICKED,
  reply: struct(FOUND_PARTS),
};

export const POP_SIGNATURE: CommandSignature<Picked, FoundParts> = {
  ...REMOVES_PARTS,
  name: "internal|pop",
  input: PICKED,
};

export const REMOVE_PARTS_SIGNATURE: CommandSignature<
  Typed & { readonly names: readonly string[]; readonly ifValue?: Uint8Array | undefined },
  FoundParts
> = {
  ...REMOVES_PARTS,
  name: "internal|remove",
  input: struct({ dataType: DATA_TYPE, names: PART_NAMES, ifValue: optional(blob) }),
  inputSize: ({ names, ifValue }) => ({
    parts: names.length,
    bytes: Math.max(totalLength(names), ifValue?.length ?? 0),
  }),
};

export const REMOVE_RANGE_SIGNATURE: CommandSignature<
  Typed & { readonly range: PartRange },
  number
> = {
  name: "internal|remove-range",
  effect: "remove",
  input: struct({ dataType: DATA_TYPE, range: PART_RANGE }),
  reply: varint,
  inputSize: rangeSize,
};

export const STORE_PARTS_SIGNATURE: CommandSignature<PartsWrite, StoredParts> = {
  name: "internal|store",
  effect: "write",
  input: struct({
    dataType: DATA_TYPE,
    parts: GIVEN_PARTS,
    mode: oneOf(["replace", "put", "put-new"]),
    expiresAtMs: optional(DOUBLE),
    ifExists: optional(bool),
    ifHistory: optional(HISTORY),
  }),
  reply: struct({ isStored: bool, before: KEY_SUMMARY, size: varint }),
  inputSize: givenSize,
};

export const IMPORT_PARTS_SIGNATURE: CommandSignature<
  Typed & {
    readonly parts: readonly Part[];
    readonly offset: number;
    readonly ttlMs: number | undefined;
  },
  undefined
> = {
  name: "internal|import",
  effect: "write",
  input: struct({
    dataType: DATA_TYPE,
    parts: GIVEN_PARTS,
    offset: varint,
    ttlMs: optional(DOUBLE),
  }),
  reply: NOTHING,
  inputSize: givenSize,
};

export const RESTORE_SIGNATURE: CommandSignature<
  KeyContent & { readonly ifAbsent: boolean },
  boolean
> = {
  name: "internal|restore",
  effect: "write",
  input: struct({
    dataType: DATA_TYPE,
    parts: GIVEN_PARTS,
    isCounter: bool,
    expiresAtMs: DOUBLE,
    ifAbsent: bool,
  }),
  reply: bool,
  inputSize: givenSize,
  replacement: ({ dataType, parts }) => (dataType === "text" ? parts.at(-1)?.[1] : undefined),
};

export const ADD_SIGNATURE: CommandSignature<
  {
    readonly dataType: DataType;
    readonly name: string;
    readonly amount: number;
    readonly ttlMs?: number | undefined;
  },
  number
> = {
  name: "internal|add",
  effect: "write",
  input: struct({ dataType: DATA_TYPE, name: PART_NAME, amount: DOUBLE, ttlMs: optional(DOUBLE) }),
  reply: DOUBLE,
  inputSize: ({ name }) => ({ parts: 1, bytes: name.length }),
};

export const IMPORT_COUNTER_SIGNATURE: CommandSignature<
  { readonly total: Uint8Array; readonly ttlMs: number | undefined },
  undefined
> = {
  name: "internal|import-counter",
  effect: "write",
  input: struct({ total: blob, ttlMs: optional(DOUBLE) }),
  reply: NOTHING,
  inputSize: ({ total }) => ({ parts: 1, bytes: total.length }),
};

export const MERGE_SKETCH_SIGNATURE: CommandSignature<Uint8Array, undefined> = {
  name: "internal|pfmerge",
  effect: "write",
  input: blob,
  reply: NOTHING,
  inputSize: ({ length }) => ({ parts: 1, bytes: length }),
};

export const CLAIM_SIGNATURE: CommandSignature<
  { readonly from: "first" | "last"; readonly count: number; readonly claimMs: number },
  FoundParts
> = {
  name: "internal|claim",
  effect: "remove",
  input: struct({ from: oneOf(["first", "last"]), count: varint, claimMs: varint }),
  reply: struct(FOUND_PARTS),
  replyBytes: foundBytes,
};

export const RELEASE_SIGNATURE: CommandSignature<
  { readonly names: readonly string[]; readonly isDelivered: boolean },
  undefined
> = {
  name: "internal|release",
  effect: "remove",
  input: struct({ names: PART_NAMES, isDelivered: bool }),
  reply: NOTHING,
  inputSize: namesSize,
};

export const READ_LAST_ID_SIGNATURE: CommandSignature<undefined, bigint> = {
  name: "internal|last-id",
  effect: "read",
  input: NOTHING,
  reply: STREAM_ID,
};

export const TRIM_STREAM_SIGNATURE: CommandSignature<
  { readonly maxLength: number; readonly minId: bigint },
  number
> = {
  name: "internal|trim-stream",
  effect: "remove",
  input: struct({ maxLength: varint, minId: STREAM_ID }),
  reply: varint,
};

export const READ_GROUP_SIGNATURE: CommandSignature<GroupRead, RespReply> = {
  name: "internal|xreadgroup",
  effect: "write",
  input: struct({ group: blob, consumer: PART_NAME, id: blob, count: varint, isNoAck: bool }),
  reply: REPLY,
  inputSize: ({ group, consumer, id }) => ({ parts: 1, bytes: totalLength([group, consumer, id]) }),
  replyBytes,
};

export const GET_SIGNATURE: RedisSignature<Uint8Array | null> = redisSignature("get", "read");
export const GETDEL_SIGNATURE: RedisSignature<Uint8Array | null> = {
  ...redisSignature<Uint8Array | null>("getdel", "remove"),
  replacement: () => null,
};
export const HSET_SIGNATURE: RedisSignature<number> = redisSignature("hset", "write", 2);
export const HGET_SIGNATURE: RedisSignature<Uint8Array | null> = redisSignature("hget", "read");
export const HDEL_SIGNATURE: RedisSignature<number> = redisSignature("hdel", "remove");
export const SADD_SIGNATURE: RedisSignature<number> = redisSignature("sadd", "write");
export const SREM_SIGNATURE: RedisSignature<number> = redisSignature("srem", "remove");
export const SISMEMBER_SIGNATURE: RedisSignature<number> = redisSignature("sismember", "read");
export const ZADD_SIGNATURE: RedisSignature = redisSignature("zadd", "write", 2);
export const ZREM_SIGNATURE: RedisSignature<number> = redisSignature("zrem", "remove");
export const ZSCORE_SIGNATURE: RedisSignature<DoubleReply | null> = redisSignature(
  "zscore",
  "read",
);
export const LPUSH_SIGNATURE: RedisSignature<number> = redisSignature("lpush", "write");
export const RPUSH_SIGNATURE: RedisSignature<number> = redisSignature("rpush", "write");
export const LINDEX_SIGNATURE: RedisSignature<Uint8Array | null> = redisSignature("lindex", "read");
export const LTRIM_SIGNATURE: RedisSignature = redisSignature("ltrim", "remove");
export const XADD_SIGNATURE: RedisSignature<string | null> = redisSignature("xadd", "write");

const INTERNAL_SIGNATURES = new Map<string, CommandSignature>(
  [
    SUMMARY_SIGNATURE,
    POLL_SIGNATURE,
    READ_HISTORY_SIGNATURE,
    READ_RECORD_SIGNATURE,
    REPLACE_SIGNATURE,
    CLEAR_SIGNATURE,
    ENQUEUE_SIGNATURE,
    UPDATE_JOB_SIGNATURE,
    END_JOB_SIGNATURE,
    CANCEL_JOB_SIGNATURE,
    CLEAR_IF_UNCHANGED_SIGNATURE,
    CHECK_MARKER_SIGNATURE,
    SET_TTL_SIGNATURE,
    READ_PARTS_SIGNATURE,
    READ_RANGE_SIGNATURE,
    READ_RANK_SIGNATURE,
    READ_ROWS_SIGNATURE,
    READ_WHOLE_KEY_SIGNATURE,
    PEEK_SIGNATURE,
    POP_SIGNATURE,
    REMOVE_PARTS_SIGNATURE,
    REMOVE_RANGE_SIGNATURE,
    STORE_PARTS_SIGNATURE,
    IMPORT_PARTS_SIGNATURE,
    RESTORE_SIGNATURE,
    ADD_SIGNATURE,
    IMPORT_COUNTER_SIGNATURE,
    MERGE_SKETCH_SIGNATURE,
    CLAIM_SIGNATURE,
    RELEASE_SIGNATURE,
    READ_LAST_ID_SIGNATURE,
    TRIM_STREAM_SIGNATURE,
    READ_GROUP_SIGNATURE,
  ].map((signature) => [signature.name, signature]),
);

/** All Redis commands share one codec for replies, so only internal names can be unknown. */
export function replySignatureNamed(name: string): ReplySignature | undefined {
  return name.startsWith("internal|")
    ? INTERNAL_SIGNATURES.get(name)
    : { name, reply: REPLY, replyBytes };
}

function givenSize({ parts }: { readonly parts: readonly Part[] }): InputSize {
  return { parts: parts.length, bytes: partsBytes(parts) };
}

function rangeSize({ range }: { readonly range: PartRange }): InputSize {
  const bounds = range.by === "rank" ? [] : [range.min?.name ?? "", range.max?.name ?? ""];
  return { parts: 0, bytes: totalLength(bounds) };
}
