/**
 * The commands that change the job of a key. They keep the promise of a queue: after an enqueue has
 * committed, a run of its key starts later, unless the job is canceled or fails for good.
 *
 *     the key has no job           the enqueue adds one
 *     its job has not started      the enqueue is merged into it
 *     its job has started          the enqueue adds the job's successor, or is merged into that
 *
 * An enqueue reads nothing before it is sent, so it never conflicts. A worker's step names the
 * fields that it relies on and not the key's version, so no number of enqueues can make it fail.
 * The rules are in docs/internals/safety-rules.md.
 */
import { utf8Decode, utf8Encode } from "../base/utf8.ts";
import type { KeyView } from "../model/crdt/key-view.ts";
import { CommandFailure } from "./command-failure.ts";
import type { Command, CommandContext, Implementation } from "./command.ts";
import {
  decodeRecord,
  idOf,
  inState,
  JOB_HAS_CHANGED,
  type JobRecord,
  parseJson,
  payloadOf,
} from "./job-record.ts";
import {
  CANCEL_JOB_SIGNATURE,
  END_JOB_SIGNATURE,
  ENQUEUE_SIGNATURE,
  type JobCondition,
  type NewJob,
  UPDATE_JOB_SIGNATURE,
} from "./signatures.ts";

/** The fields that a worker adds, including the message of an error, fit into this. */
const GROWTH_BYTES = 4_096;
const FIELDS_BYTES_MAX = 2 * GROWTH_BYTES;
/** This is half of what a transaction may write in each of its slots but one. */
const LARGE_BYTES = 512 * 1024;

const ENQUEUE: Implementation<typeof ENQUEUE_SIGNATURE> = {
  ...ENQUEUE_SIGNATURE,
  isBlind: () => true,
  run(view, input, context) {
    const [stored, added] = [jobOf(view, context), recordOf(input, view.wallMs)];
    // Rule Q1: A handler that has started may already have read what this enqueue is about.
    if (stored?.isStarted === true) {
      checkSizes(stored, added);
      const successor = merged(stored.successor, added);
      store(view, { ...stored, successor }, context, GROWTH_BYTES);
    } else store(view, merged(stored, added), context, GROWTH_BYTES);
    return undefined;
  },
};

/** Returns the job's count of merges, or undefined if the condition does not hold. */
const UPDATE_JOB: Implementation<typeof UPDATE_JOB_SIGNATURE> = {
  ...UPDATE_JOB_SIGNATURE,
  run(view, input, context) {
    const stored = matchingJobOf(view, input, context);
    if (stored === undefined) return undefined;
    const changed: JobRecord = { ...stored, ...fieldsOf(input.change) };
    // Rule Q5: A renewal whose outcome was unknown may arrive after a later one.
    const isRenewal = stored.state === "running" && changed.state === "running";
    const at = isRenewal ? Math.max(stored.at, changed.at) : changed.at;
    const { successor, ...own } = inState(changed, changed.state, at);
    // Rule Q1: Only a job that has started has a successor, or the next enqueue would drop that.
    const isMerged = successor !== undefined && own.isStarted !== true;
    store(view, isMerged ? merged(own, successor) : { ...own, successor }, context);
    return stored.merges ?? 0;
  },
};

/** Removes a job, and returns whether the condition has held. */
const END_JOB: Implementation<typeof END_JOB_SIGNATURE> = {
  ...END_JOB_SIGNATURE,
  run(view, input, context) {
    const stored = matchingJobOf(view, input, context);
    if (stored === undefined) return false;
    // Rule Q4: The successor was acknowledged, and its worker may not know of it.
    if (stored.successor) store(view, stored.successor, context);
    else view.clear();
    return true;
  },
};

/** Removes a job and its successor. */
const CANCEL_JOB: Implementation<typeof CANCEL_JOB_SIGNATURE> = {
  ...CANCEL_JOB_SIGNATURE,
  isBlind: () => true,
  run(view, _, context) {
    const stored = jobOf(view, context);
    if (stored?.claim === undefined) view.clear();
    else {
      // Rule Q6: The job keeps its key and its place in the list until its handler is aborted.
      const { id, claim, entryId, isStarted, at } = stored;
      store(view, inState({ id, claim, entryId, isStarted }, "stopping", at), context);
    }
    return undefined;
  },
};

export const JOB_COMMANDS: readonly Command[] = [ENQUEUE, UPDATE_JOB, END_JOB, CANCEL_JOB];

function recordOf(input: NewJob, wallMs: number): JobRecord {
  const { id, tenant, entryId, priority, delayMs, at = 0 } = input;
  const dueAt = Math.max(at, wallMs + delayMs);
  if (!Number.isFinite(dueAt)) throw new CommandFailure("the time of a job must be finite");
  const isDelayed = dueAt > wallMs;
  const record = { id, tenant, priority: priority || undefined, ...payloadOf(input.value) };
  if (entryId === undefined) return inState(record, isDelayed ? "delayed" : "ready", dueAt);
  return inState({ ...record, entryId, isDelayed: isDelayed || undefined }, "waiting", dueAt);
}

/**
 * Rule Q2: The merged job has the later value, and the time and the place in the list of the job
 * that is due first. It keeps its `id`, so that a worker which has read it can still claim it.
 */
function merged(earlier: JobRecord | undefined, later: JobRecord): JobRecord {
  if (!earlier) return later;
  const isLaterFirst = waitsForTime(earlier) && later.at < earlier.at;
  const { state, at, entryId, isDelayed } = isLaterFirst ? later : earlier;
  const priority = Math.max(earlier.priority ?? 0, later.priority ?? 0) || undefined;
  const merges = (earlier.merges ?? 0) + 1;
  const ids = { id: earlier.id, mergedId: idOf(later) };
  return inState({ ...later, ...ids, entryId, isDelayed, priority, merges }, state, at);
}

function waitsForTime({ state, isDelayed }: JobRecord): boolean {
  return state === "delayed" || (state === "waiting" && isDelayed === true);
}

/**
 * The write of a dead letter also stores the successor. The two keys may be in different slots, of
 * which only one may have a large change.
 */
function checkSizes(job: JobRecord, successor: JobRecord): void {
  const isLarge = (record: JobRecord): boolean => encode(record).length > LARGE_BYTES;
  if (!isLarge(successor) || !isLarge({ ...job, successor: undefined })) return;
  const detail =
    `a job that has started and its successor cannot both have more than ${LARGE_BYTES} bytes; ` +
    "store the data in a bucket, and enqueue its key";
  throw new CommandFailure(detail, "VALUE_TOO_LARGE");
}

function jobOf(view: KeyView, context: CommandContext): JobRecord | undefined {
  context.expect("text");
  const bytes = view.get("");
  return bytes && decodeRecord(bytes);
}

/** Rule Q3: A step acts only on the job that its worker has read or claimed. */
function matchingJobOf(
  view: KeyView,
  { expected, isRequired }: JobCondition,
  context: CommandContext,
): JobRecord | undefined {
  const stored = jobOf(view, context);
  const fields = Object.entries(fieldsOf(expected));
  if (stored && fields.every(([name, value]) => stored[name as keyof JobRecord] === value)) {
    return stored;
  }
  if (isRequired) throw new CommandFailure(JOB_HAS_CHANGED, "WRONG_TYPE");
  return undefined;
}

/** A field that is null, or any other object, stands for one that is absent. */
function fieldsOf(json: Uint8Array): Partial<JobRecord> {
  if (json.length > FIELDS_BYTES_MAX) {
    throw new CommandFailure(`the fields of a step have at most ${FIELDS_BYTES_MAX} bytes`);
  }
  const fields = Object.entries(parseJson(utf8Decode(json)) ?? {});
  return Object.fromEntries(
    fields.map(([name, value]) => [name, typeof value === "object" ? undefined : value]),
  );
}

/** A node with a low limit must refuse a large job at its enqueue, and not at a later step. */
function store(view: KeyView, record: JobRecord, context: CommandContext, spareBytes = 0): void {
  const bytes = encode(record);
  const needed = bytes.length + (bytes.length > spareBytes ? spareBytes : 0);
  const { valueBytesMax } = context;
  if (needed > valueBytesMax) {
    const detail = `the job needs ${needed} bytes, but request.valueBytesMax is ${valueBytesMax}`;
    throw new CommandFailure(detail, "VALUE_TOO_LARGE");
  }
  view.replace(bytes, Infinity);
}

function encode(record: JobRecord): Uint8Array {
  try {
    return utf8Encode(JSON.stringify(record));
  } catch {
    throw new CommandFailure("the record of the job is nested too deeply");
  }
}
