/**
 * How a queue stores its jobs. See docs/internals/queues.md.
 *
 *     KEY                                a job, as a JSON object
 *     [TENANT, "~gramme", "order"]       the list of a tenant's ordered jobs
 *     [TENANT, "~gramme", "trigger"]     a record that makes a worker look at the head of that list
 *     [TENANT, "~gramme", "lease"]       the lease of a tenant's running ordered job
 *     [NAME, "~gramme", "schedule"]      a schedule
 *
 * A tenant is the first part of a key. All keys of a tenant are in one partition.
 */
import { hash32OfString } from "../../../core/base/hashes/hash.ts";
import { binaryToBytes, bytesToBinary, utf8Decode, utf8Encode } from "../../../core/base/utf8.ts";
import { callOf, redisSignature } from "../../../core/commands/command.ts";
import {
  CLEAR_SIGNATURE,
  REPLACE_SIGNATURE,
  RPUSH_SIGNATURE,
} from "../../../core/commands/signatures.ts";
import { bucketOf, type Key, kindOf, userKeyOf } from "../../../core/model/keys/key.ts";
import { encodePart } from "../../../core/model/keys/tuple.ts";
import { partEnd } from "../../../core/model/keys/tuple-part.ts";
import { type AtomicItem, commandItem } from "../../../core/protocol/atomic-batch.ts";
import type { ClientClock } from "../../request/clock.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import { toFullKey, type UserKey } from "../../request/user-key.ts";
import type { JobState } from "./queue-contract.ts";

/** The encoded value of a job. JSON stays readable for the CLI and the console. */
export interface Payload {
  readonly value?: unknown;
  readonly base64?: string | undefined;
}

/** The queue's index has the first three fields. See `JobInfo` for the public ones. */
export interface JobRecord extends Payload {
  readonly state: JobState;
  /**
   * A hash of the tenant, while a job with a tuple key is ready. Workers take turns among lanes.
   */
  readonly lane?: number | undefined;
  readonly at: number;
  readonly id?: string | undefined;
  readonly failures?: number | undefined;
  /** How many of the failures were leases that expired. */
  readonly expiries?: number | undefined;
  readonly error?: string | undefined;
  /** Identifies the claim of a running job. */
  readonly claim?: string | undefined;
  /** Identifies the entry of an ordered job in its tenant's list. A schedule has any text. */
  readonly entryId?: string | undefined;
  /** Whether an ordered job waits for `at`. Otherwise `at` may come from a wrong clock. */
  readonly isDelayed?: true | undefined;
  readonly cron?: string | undefined;
  readonly timeZone?: string | undefined;
}

type InternalName = "order" | "trigger" | "lease" | "schedule";

export const RESERVED_PART = "~gramme";
const RESERVED = encodePart(RESERVED_PART);
/** This leaves room for the internal keys of a tenant, which are tuples too. */
const KEY_BYTES_MAX = 1_000;
/** Every claim and renewal writes the value again, and adds fields to it. */
const VALUE_BYTES_MAX = 8 * 2 ** 20;
/** JSON with more arrays and objects may be nested too deeply for `JSON.stringify`. */
const CONTAINERS_MAX = 1_000;
/** Without the bit 0x20, this is the opening bracket. */
const OPENING_BRACE = 0x7b;
/** The fields that a worker adds, including the message of an error, fit into this. */
const GROWTH = " ".repeat(4_096);
const SET_IF_ABSENT = redisSignature<number>("setnx", "write");
const ID_LENGTH = 20;

/** Validates the key of a job. */
export function jobKeyOf(queue: string, userKey: UserKey): Key {
  const key = toFullKey(queue, userKey);
  if (isInternal(key)) {
    const problem = `the second part of a job's key cannot be ${RESERVED_PART}`;
    throw new GrammeError("INVALID_ARGUMENT", problem, { key });
  }
  const got = userKeyOf(key).length;
  if (got <= KEY_BYTES_MAX) return key;
  const problem = `the key of a job has at most ${KEY_BYTES_MAX} encoded bytes, got ${got}`;
  throw new GrammeError("INVALID_ARGUMENT", problem);
}

/** Returns the key of the tuple that has only the first part. A plain key is its own tenant. */
export function tenantOf(key: Key): Key {
  if (kindOf(key) !== "tuple") return key;
  return key.slice(0, partEnd(key, key.indexOf("/") + 1)) as Key;
}

export function internalKey(key: Key, name: InternalName): Key {
  return (tenantOf(key) + RESERVED + encodePart(name)) as Key;
}

export function isInternal(key: Key): boolean {
  return key.startsWith(RESERVED, tenantOf(key).length);
}

export function payloadOf(encoded: Uint8Array, key: Key): Payload {
  const got = encoded.length;
  if (got > VALUE_BYTES_MAX) {
    const problem = `the value of a job has at most ${VALUE_BYTES_MAX} bytes, got ${got}`;
    const remedy = "Store the data in a bucket, and enqueue its key";
    const details = { remedy, key, needed: VALUE_BYTES_MAX, got };
    throw new GrammeError("VALUE_TOO_LARGE", problem, details);
  }
  let containers = 0;
  for (let at = 0; at < got; at++) if ((encoded[at]! | 0x20) === OPENING_BRACE) containers++;
  const text = containers > CONTAINERS_MAX ? undefined : utf8Decode(encoded);
  const value = text === undefined ? undefined : parseJson(text);
  // The codec must get its own bytes back, so JSON with other spacing or numbers is not kept so.
  if (value !== undefined && JSON.stringify(value) === text) return { value };
  return { base64: btoa(bytesToBinary(encoded)) };
}

export function bytesOfPayload({ value = null, base64 }: Payload): Uint8Array {
  return base64 === undefined ? utf8Encode(JSON.stringify(value)) : binaryToBytes(atob(base64));
}

/** Returns undefined for a value that is not a job. Another client may have left out `at`. */
export function decodeRecord(bytes: Uint8Array): JobRecord | undefined {
  const record = parseJson(utf8Decode(bytes)) as Partial<JobRecord> | null | undefined;
  if (typeof record?.state !== "string") return undefined;
  return typeof record.at === "number"
    ? (record as JobRecord)
    : { ...(record as JobRecord), at: Number.NaN };
}

/** Returns the record in another state. */
export function inState(
  key: Key,
  record: Partial<JobRecord>,
  state: JobState,
  at: number,
): JobRecord {
  const hasLane = state === "ready" && kindOf(key) === "tuple";
  const tenant = hasLane ? tenantOf(key).slice(bucketOf(key).length) : undefined;
  const lane = tenant === undefined ? undefined : hash32OfString(tenant, 0) >>> 0;
  return { ...record, state, lane, at, claim: undefined };
}

export function putItem(key: Key, record: JobRecord, ttlMs = Infinity): AtomicItem {
  const value = utf8Encode(JSON.stringify(record));
  return commandItem(key, callOf(REPLACE_SIGNATURE, { value, ttlMs }));
}

export function deleteItem(key: Key): AtomicItem {
  return commandItem(key, callOf(CLEAR_SIGNATURE, undefined));
}

/**
 * Returns the writes that add a job unless its key is taken. The job's own write is the first. If
 * the key is taken, the new entry of the list matches no job, and a worker removes it.
 */
export function addItems(key: Key, record: JobRecord): AtomicItem[] {
  const text = JSON.stringify(record);
  // A node with a low limit must refuse a large job now, and not its claim or its dead letter.
  const padded = text.length > GROWTH.length ? text + GROWTH : text;
  const add = commandItem(key, callOf(SET_IF_ABSENT, [utf8Encode(padded)]));
  if (record.entryId === undefined) return [add];
  const entry = callOf(RPUSH_SIGNATURE, [
    binaryToBytes(record.entryId + key.slice(tenantOf(key).length)),
  ]);
  return [add, commandItem(internalKey(key, "order"), entry), triggerItem(key)];
}

/** Decodes an entry of the list that has this key. */
export function orderEntryOf(list: Key, entry: Uint8Array): { entryId: string; key: Key } {
  const text = bytesToBinary(entry);
  return {
    entryId: text.slice(0, ID_LENGTH),
    key: (tenantOf(list) + text.slice(ID_LENGTH)) as Key,
  };
}

/** Returns the write that must go with every change of a tenant's list, or the end of its head. */
export function triggerItem(key: Key): AtomicItem {
  return putItem(internalKey(key, "trigger"), inState(key, {}, "ready", 0));
}

/** Returns the writes that remove a job, or replace it with a dead letter. */
export function endItems(key: Key, { entryId }: JobRecord, last = deleteItem(key)): AtomicItem[] {
  return entryId === undefined ? [last] : [last, triggerItem(key)];
}

/**
 * Returns the writes of a claim or a renewal. The tenant of an ordered job gets a copy of the
 * lease, which outlasts a cancellation, so its next job waits until the handler has been aborted.
 */
export function leaseItems(key: Key, record: JobRecord, leaseMs: number): AtomicItem[] {
  const { entryId, at, claim } = record;
  const job = putItem(key, record);
  if (entryId === undefined) return [job];
  return [job, putItem(internalKey(key, "lease"), { state: "waiting", at, claim }, leaseMs)];
}

/** Returns the writes that must go with the end of an attempt. */
export function releaseItems(key: Key, { entryId }: JobRecord): AtomicItem[] {
  return entryId === undefined ? [] : [deleteItem(internalKey(key, "lease"))];
}

/** Returns 100 random bits. */
export function newId(clock: ClientClock): string {
  const half = (): string =>
    Math.floor(clock.random() * 2 ** 50)
      .toString(32)
      .padStart(ID_LENGTH / 2, "0");
  return half() + half();
}

function parseJson(text: string | undefined): unknown {
  try {
    return JSON.parse(text!);
  } catch {
    return undefined;
  }
}
