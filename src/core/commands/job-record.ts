/** The JSON object that holds a job of a queue. See docs/internals/queues.md. */
import { binaryToBytes, bytesToBinary, utf8Decode, utf8Encode } from "../base/utf8.ts";
import { type Key, kindOf } from "../model/keys/key.ts";
import { encodePart } from "../model/keys/tuple.ts";
import { partEnd } from "../model/keys/tuple-part.ts";

/**
 * - `delayed`: the job waits for its time, or for its next retry.
 * - `waiting`: the job waits for other jobs of its tenant, because the queue has a tenant limit.
 * - `ready`: the job waits for a worker.
 * - `running`: a worker has claimed the job.
 * - `stopping`: the job was canceled while it ran, and its handler has not been aborted yet.
 * - `dead`: this is a dead letter.
 * - `scheduled`: this is a schedule, and its key is `[name]`.
 */
export type JobState =
  | "delayed"
  | "waiting"
  | "ready"
  | "running"
  | "stopping"
  | "dead"
  | "scheduled";

/** The encoded value of a job. JSON stays readable for the CLI and the console. */
export interface Payload {
  readonly value?: unknown;
  readonly base64?: string | undefined;
}

/** The queue's index has the first four fields. See `JobInfo` for the public ones. */
export interface JobRecord extends Payload {
  readonly state: JobState;
  /** A ready job has its `tenant` here. Workers take turns among lanes. */
  readonly lane?: number | undefined;
  /** A ready job has its negated priority here, so that the most urgent job is listed first. */
  readonly rank?: number | undefined;
  readonly at: number;
  /** A hash of the tenant. A job with a plain key has none. */
  readonly tenant?: number | undefined;
  readonly priority?: number | undefined;
  readonly id?: string | undefined;
  /** The number of later enqueues that were merged into the job. */
  readonly merges?: number | undefined;
  /** The ID of the last of them. The application sees it, because an ID must have one value. */
  readonly mergedId?: string | undefined;
  /** Whether the job has failed for good, and only `onFinalFailure` has yet to commit. */
  readonly isFinal?: true | undefined;
  /** Whether a handler may have got the job. Its value no longer changes then. */
  readonly isStarted?: true | undefined;
  /** The job that takes this key once this one has ended. */
  readonly successor?: JobRecord | undefined;
  readonly failures?: number | undefined;
  /** How many of the failures were leases that expired. */
  readonly expiries?: number | undefined;
  readonly error?: string | undefined;
  /** When a worker first found that its codec rejects the value. */
  readonly rejectedAt?: number | undefined;
  /** Identifies the claim of a job that is running or stopping. */
  readonly claim?: string | undefined;
  /** Identifies the entry of the job in its tenant's list. */
  readonly entryId?: string | undefined;
  /** Whether a waiting job also waits for `at`. Otherwise `at` may come from a wrong clock. */
  readonly isDelayed?: true | undefined;
  readonly cron?: string | undefined;
  readonly timeZone?: string | undefined;
}

/** Every runtime has these two pure functions. */
declare const btoa: (binary: string) => string;
declare const atob: (base64: string) => string;

/** The keys of a queue that are not jobs have this part. */
export const RESERVED_PART = "~gramme";
export const RESERVED: string = encodePart(RESERVED_PART);
/** The key of a dead letter is that of its job with this suffix. */
export const DEAD_SUFFIX: string = RESERVED + encodePart("dead");
/** The detail of the failure with which a step of a job refuses its atomic batch. */
export const JOB_HAS_CHANGED = "the job has changed since its worker read it";

/** JSON with more arrays and objects may be nested too deeply for `JSON.stringify`. */
const CONTAINERS_MAX = 1_000;
/** Without the bit 0x20, this is the opening bracket. */
const OPENING_BRACE = 0x7b;

/** Returns the key of the tuple that has only the first part. A plain key is its own tenant. */
export function tenantOf(key: Key): Key {
  if (kindOf(key) !== "tuple") return key;
  return key.slice(0, partEnd(key, key.indexOf("/") + 1)) as Key;
}

/** Whether the key holds something other than a job. */
export function isInternalKey(key: Key): boolean {
  return key.startsWith(RESERVED, tenantOf(key).length) || key.endsWith(DEAD_SUFFIX);
}

export function payloadOf(encoded: Uint8Array): Payload {
  let containers = 0;
  for (const byte of encoded) if ((byte | 0x20) === OPENING_BRACE) containers++;
  const text = containers > CONTAINERS_MAX ? undefined : utf8Decode(encoded);
  const value = parseJson(text);
  // The codec must get its own bytes back, so JSON with other spacing or numbers is not kept so.
  if (value !== undefined && JSON.stringify(value) === text) return { value };
  return { base64: btoa(bytesToBinary(encoded)) };
}

export function idOf({ id = "", mergedId = id }: JobRecord): string {
  return mergedId;
}

export function bytesOfPayload({ value = null, base64 }: Payload): Uint8Array {
  return base64 === undefined ? utf8Encode(JSON.stringify(value)) : binaryToBytes(atob(base64));
}

/** Returns undefined for a value that is not a record. */
export function decodeRecord(bytes: Uint8Array): JobRecord | undefined {
  const record = parseJson(utf8Decode(bytes)) as JobRecord;
  const isValid = isRecord(record) && (!record.successor || isRecord(record.successor));
  return isValid ? record : undefined;
}

/** A node computes with these fields, and no stored value may make it throw. */
function isRecord(found: unknown): boolean {
  const { state, at, priority = 0, merges = 0 } = (found ?? {}) as Partial<JobRecord>;
  const hasNumbers = [at, priority, merges].every((each) => typeof each === "number");
  return typeof state === "string" && hasNumbers;
}

/** Returns the record in another state. */
export function inState(record: Partial<JobRecord>, state: JobState, at: number): JobRecord {
  const isReady = state === "ready";
  return {
    ...record,
    state,
    lane: isReady ? record.tenant : undefined,
    rank: isReady ? 0 - (record.priority ?? 0) : undefined,
    at,
    // Rule Q3: A worker that has given a job back, or has lost it, must not change it any more.
    claim: state === "running" || state === "stopping" ? record.claim : undefined,
  };
}

export function parseJson(text: string | undefined): unknown {
  try {
    return text === undefined ? undefined : JSON.parse(text);
  } catch {
    return undefined;
  }
}
