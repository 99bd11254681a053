/**
 * Implements `backfill`, and detects that a new index needs one. An index sees the stored JSON,
 * which lacks what a default of the schema or an upgrade function adds when a value is read.
 */
import { bytesEqual } from "../../../core/base/bytes.ts";
import { objectOf } from "../../../core/base/json-fields.ts";
import { choicesOf } from "../../../core/model/buckets/index-entry.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import { checkNames, invalidOption } from "../../request/call-options.ts";
import { clockOf } from "../../request/call.ts";
import { type Codec, text } from "../../request/codec.ts";
import { GrammeError, kindMismatch } from "../../request/gramme-error.ts";
import { isSameJson } from "../../request/json-codec.ts";
import { TimeBudget } from "../../request/time-budget.ts";
import { JSON_STEPS, ValueReads } from "../../request/unknown-fields.ts";
import type { BucketAccess } from "../buckets/bucket-access.ts";
import { runTransaction } from "../run-transaction.ts";
import { GONE, type Scan, type ScanOptions } from "../scan.ts";
import type { TransactionAttempt } from "../transaction-attempt.ts";
import type { BackfillOptions, BackfillResult } from "./index-contract.ts";

type Outcome = "current" | "rewritten" | "rejected";

const OPTIONS: ReadonlySet<string> = new Set<keyof BackfillOptions>(["signal", "onProgress"]);
const PROGRESS_VALUES = 100;
const SAMPLE_VALUES = 100;

export async function backfill<V>(
  access: BucketAccess<V>,
  options: BackfillOptions,
): Promise<BackfillResult> {
  checkNames("backfill", options, OPTIONS);
  const { signal, onProgress } = options;
  if (onProgress !== undefined && typeof onProgress !== "function") {
    throw invalidOption("onProgress", "a function", onProgress);
  }
  await access.ready({ signal });
  if (!access.isLinearizable) throw kindMismatch(access.name, "a backfill");
  const outcomes = scanValues(access, { signal }, async (key, stored): Promise<Outcome> => {
    try {
      if (newFormOf(access.codec, stored, key) === undefined) return "current";
      return await rewrite(access, key, signal);
    } catch (error) {
      // The key has become a collection since it was listed.
      if (GrammeError.is(error, "WRONG_TYPE")) return "current";
      if (GrammeError.is(error, "CODEC_FAILED")) return "rejected";
      throw error;
    }
  });
  const counts = { checked: 0, rewritten: 0, rejected: 0 };
  for await (const outcome of outcomes) {
    if (outcome !== "current") counts[outcome]++;
    if (++counts.checked % PROGRESS_VALUES === 0) onProgress?.({ ...counts });
  }
  if (counts.checked % PROGRESS_VALUES !== 0) onProgress?.({ ...counts });
  return counts;
}

/** Warns of each index in which a sampled value would have other entries after a backfill. */
export async function warnOfOldValues<V>(
  access: BucketAccess<V>,
  indexes: readonly (readonly [name: string, paths: readonly string[]])[],
  signal: AbortSignal | undefined,
): Promise<void> {
  if (indexes.length === 0 || !JSON_STEPS.has(access.codec)) return;
  const sample = scanValues(access, { signal, limit: SAMPLE_VALUES }, (key, stored) => {
    try {
      const forms = [stored, newFormOf(access.codec, stored, key) ?? stored].map(objectOf);
      return indexes.filter(([, paths]) => {
        const [before, after] = forms.map((form) => form && choicesOf(key, form, paths));
        return !isSameJson(before, after);
      });
    } catch (error) {
      if (GrammeError.is(error, "CODEC_FAILED")) return [];
      throw error;
    }
  });
  const outdated = await sample.toArray().catch((error: unknown) => {
    // The index exists by now, and a token may add one without the grant to read the values.
    if (!GrammeError.is(error)) throw error;
    return [];
  });
  const remedy = access.isLinearizable
    ? "Call backfill() on the bucket once no process writes the old form"
    : "Put each value again, while nothing else writes it";
  for (const [name] of new Set(outdated.flat())) {
    process.emitWarning(
      `index ${name} of ${access.name} misses values that are stored in an old form, ` +
        `without a default of the schema or a change by the upgrade function. ${remedy}`,
    );
  }
}

/** Visits the stored form of each plain value. A counter is not one. */
function scanValues<V, Item>(
  access: BucketAccess<V>,
  options: ScanOptions,
  visit: (key: Key, stored: Uint8Array) => Item | Promise<Item>,
): Scan<Item> {
  const { read } = access.indexSource();
  return access.scan<Item>(
    options,
    async (key, listed, type = "value") => {
      if (type !== "value") return GONE;
      const stored = listed ?? (await read(key, { signal: options.signal }))?.siblings[0];
      return stored === undefined ? GONE : visit(key, stored);
    },
    { withTypes: true, withValues: true },
  );
}

/** Reads the key again, and writes it only if it has not changed since. Its expiry stays. */
function rewrite<V>(
  { bucket, codec, scope }: BucketAccess<V>,
  key: Key,
  signal: AbortSignal | undefined,
): Promise<Outcome> {
  const run = async (attempt: TransactionAttempt): Promise<Outcome> => {
    const [stored] = await attempt.values(key);
    const current = stored && newFormOf(codec, stored, key);
    if (current === undefined) return "current";
    attempt.put(key, current, undefined);
    return "rewritten";
  };
  const budget = new TimeBudget(undefined, clockOf(scope));
  const queue = scope.updates;
  return runTransaction({ bucket, options: { signal }, budget, queue, onlyKey: key, run });
}

/** Returns what an update that changes nothing would store, unless that is the stored value. */
function newFormOf<V>(
  codec: Codec<V, unknown>,
  stored: Uint8Array,
  key: Key,
): Uint8Array | undefined {
  const reads = new ValueReads();
  const current = reads.encode(codec, reads.decode(codec, [stored], key)[0], key);
  return bytesEqual(stored, current) || isEquivalentJson(stored, current) ? undefined : current;
}

/** The order of fields and the white space are no reason for a write. */
function isEquivalentJson(one: Uint8Array, other: Uint8Array): boolean {
  try {
    return isSameJson(JSON.parse(text.decode(one)), JSON.parse(text.decode(other)));
  } catch {
    return false;
  }
}
