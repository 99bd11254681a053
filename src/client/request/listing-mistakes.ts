/** Explains a scan or a range that has left out keys because of a likely mistake. */
import type { RequestBackend } from "./backend.ts";
import { GrammeError } from "./gramme-error.ts";
import { toFullPrefix, type TupleKey, type UserKey } from "./user-key.ts";

/** The buckets for which this process has warned of skipped counters. */
const warned = new Set<string>();
const WARNED_MAX = 100;

/**
 * Throws if a string prefix that has found nothing is the first part of tuple keys. The check fails
 * no call by itself. It is skipped if the token may read only the plain keys, because the audit
 * log would report a refusal that the application has not caused.
 */
export async function refuseTuplePart(
  backend: RequestBackend | undefined,
  bucket: string,
  prefix: UserKey | undefined,
  hasKeys: (prefix: TupleKey) => Promise<boolean>,
): Promise<void> {
  if (typeof prefix !== "string" || prefix === "") return;
  // In the CLI and over HTTP, a number without brackets is a string.
  for (const part of String(Number(prefix)) === prefix ? [prefix, Number(prefix)] : [prefix]) {
    try {
      if ((await backend?.mayRead?.(toFullPrefix(bucket, [part]))) === false) continue;
      if (!(await hasKeys([part]))) continue;
    } catch (error) {
      if (GrammeError.is(error)) return;
      throw error;
    }
    const problem = "the string prefix finds no plain key, but is the first part of tuple keys";
    const remedy =
      'To select those, pass an array such as ["ada"] or [17]. ' +
      "A prefix of bytes selects plain keys without this check";
    throw new GrammeError("INVALID_ARGUMENT", problem, { remedy });
  }
}

/** Does not call the getter of an unreadable value, which would throw. */
export function hasNumber(entry: unknown): boolean {
  return typeof Object.getOwnPropertyDescriptor(entry, "value")?.value === "number";
}

/** `json<number>()` and `json<Order>()` are one codec at run time, and both skip counters. */
export function warnOfCounters(bucket: string): void {
  if (warned.has(bucket) || warned.size >= WARNED_MAX) return;
  warned.add(bucket);
  globalThis.process?.emitWarning(
    `a listing of bucket ${bucket} has skipped counters, because its codec has no schema. ` +
      "Open the bucket with a schema, which lists counters if it accepts numbers",
  );
}
