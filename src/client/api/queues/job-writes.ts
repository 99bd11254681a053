/**
 * The keys of a queue, and the writes that change them. See docs/internals/queues.md.
 *
 *     KEY                                a job (`core/commands/job-record.ts`)
 *     [...KEY, "~gramme", "dead"]        the dead letter of that key
 *     [TENANT, "~gramme", "order"]       the list of a tenant's jobs, under a tenant limit
 *     [TENANT, "~gramme", "trigger"]     a record that makes a worker look at the head of that list
 *     [NAME, "~gramme", "schedule"]      a schedule
 *
 * A tenant is the first part of a key. All keys of a tenant are in one partition.
 */
import { utf8Encode } from "../../../core/base/utf8.ts";
import { callOf } from "../../../core/commands/command.ts";
import {
  DEAD_SUFFIX,
  isInternalKey,
  type JobRecord,
  RESERVED_PART,
  tenantOf,
} from "../../../core/commands/job-record.ts";
import {
  CLEAR_SIGNATURE,
  END_JOB_SIGNATURE,
  UPDATE_JOB_SIGNATURE,
} from "../../../core/commands/signatures.ts";
import { type Key, userKeyOf } from "../../../core/model/keys/key.ts";
import { type AtomicItem, commandItem } from "../../../core/protocol/atomic-batch.ts";
import { JOB_KEY_BYTES_MAX, ID_LENGTH } from "../../../core/protocol/enqueue-items.ts";
import type { ClientClock } from "../../request/clock.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import { toFullKey, toUserKey, type UserKey } from "../../request/user-key.ts";

export type JobFields = Partial<JobRecord>;

/** A change of a job, which takes effect only if the job has the expected fields. */
export interface JobStep {
  readonly key: Key;
  /** A field that is undefined must be absent. */
  readonly expected: JobFields;
  /** Without it, the step removes the job, and the job's successor takes the key. */
  readonly change?: JobFields | undefined;
  /** Writes that take effect together with the step. */
  readonly others?: readonly AtomicItem[] | undefined;
}

/** Every claim and renewal writes the value again, and adds fields to it. */
const VALUE_BYTES_MAX = 8 * 2 ** 20;

/** Validates the key of a job. */
export function jobKeyOf(queue: string, userKey: UserKey): Key {
  const key = toFullKey(queue, userKey);
  if (isInternalKey(key)) {
    const problem = `the key of a job cannot have the part ${RESERVED_PART} in this place`;
    throw new GrammeError("INVALID_ARGUMENT", problem, { key });
  }
  const got = userKeyOf(key).length;
  if (got <= JOB_KEY_BYTES_MAX) return key;
  const problem = `the key of a job has at most ${JOB_KEY_BYTES_MAX} encoded bytes, got ${got}`;
  throw new GrammeError("INVALID_ARGUMENT", problem);
}

export function deadKeyOf(key: Key): Key {
  return (key + DEAD_SUFFIX) as Key;
}

/** Returns the key under which a job, a dead letter or a schedule is shown. */
export function shownKeyOf(key: Key): UserKey {
  if (key.endsWith(DEAD_SUFFIX)) return toUserKey(key.slice(0, -DEAD_SUFFIX.length) as Key);
  return toUserKey(isInternalKey(key) ? tenantOf(key) : key);
}

export function checkValueSize(encoded: Uint8Array, key: Key): Uint8Array {
  const got = encoded.length;
  if (got <= VALUE_BYTES_MAX) return encoded;
  const problem = `the value of a job has at most ${VALUE_BYTES_MAX} bytes, got ${got}`;
  const remedy = "Store the data in a bucket, and enqueue its key";
  throw new GrammeError("VALUE_TOO_LARGE", problem, { remedy, key, needed: VALUE_BYTES_MAX, got });
}

export function deleteItem(key: Key): AtomicItem {
  return commandItem(key, callOf(CLEAR_SIGNATURE, undefined));
}

/** Returns the writes of a step. With `isRequired`, a job that has changed refuses their batch. */
export function stepItems(step: JobStep, isRequired: boolean): AtomicItem[] {
  const { key, change, others = [] } = step;
  const condition = { expected: encodeFields(step.expected), isRequired };
  const call =
    change === undefined
      ? callOf(END_JOB_SIGNATURE, condition)
      : callOf(UPDATE_JOB_SIGNATURE, { ...condition, change: encodeFields(change) });
  return [commandItem(key, call), ...others];
}

/** Returns the fields that every step of a worker changes at least one of, but no merge does. */
export function asRead({ id, state, at, claim, entryId }: JobRecord): JobFields {
  return { id, state, at, claim, entryId };
}

/** Returns 100 random bits. */
export function newId(clock: ClientClock): string {
  const half = (): string =>
    Math.floor(clock.random() * 2 ** 50)
      .toString(32)
      .padStart(ID_LENGTH / 2, "0");
  return half() + half();
}

function encodeFields(fields: JobFields): Uint8Array {
  const entries = Object.entries(fields).map(([name, value]) => [name, value ?? null]);
  return utf8Encode(JSON.stringify(Object.fromEntries(entries)));
}
