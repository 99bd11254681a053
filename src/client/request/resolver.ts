/** Resolvers, which merge the siblings of a key on the client when a Dynamo bucket is read. */
import { invalidOption } from "./call-options.ts";
import { isDiscardedPromise } from "./codec.ts";
import { GrammeError } from "./gramme-error.ts";

/** A named function that merges concurrent values. Create one with {@link resolver}. */
export interface Resolver<V> {
  /** Identifies the resolver in errors, and when a bucket is opened again. */
  readonly name: string;
  /** Merges two or more siblings, which are passed newest first. */
  readonly resolve: (siblings: readonly V[]) => V;
}

const NAME = /^[A-Za-z0-9._-]{1,64}$/;

/**
 * Creates a resolver for the option `merge` of a bucket.
 *
 * Resolvers run on the client during reads, so every program that opens the bucket must use the
 * same one. The function must be commutative, associative and idempotent, because merged values are
 * merged again. A union or a maximum qualifies. A sum or "take the first" does not.
 *
 * @param name 1 to 64 characters from `A-Z a-z 0-9 . _ -`.
 *
 * @example
 * ```ts
 * const union = resolver<string[]>("tag-union", (all) => [...new Set(all.flat())].sort());
 * const tags = db.bucket("tags", json<string[]>(), { merge: union });
 * ```
 */
export function resolver<V>(name: string, resolve: (siblings: readonly V[]) => V): Resolver<V> {
  if (typeof name !== "string" || !NAME.test(name)) {
    const shown = JSON.stringify(name);
    const problem =
      `a resolver name must have 1 to 64 characters ` + `from A-Z a-z 0-9 . _ -, got ${shown}`;
    throw new GrammeError("INVALID_ARGUMENT", problem, { remedy: "Use a name such as cart-union" });
  }
  if (typeof resolve !== "function") throw invalidOption("resolve", "a function", resolve);
  return { name, resolve };
}

export function resolveWith<V>(rule: Resolver<V>, siblings: readonly V[], key: string): V {
  let merged: V;
  try {
    merged = rule.resolve(siblings);
  } catch (cause) {
    const problem = `resolver ${rule.name} threw on ${siblings.length} siblings`;
    throw new GrammeError("RESOLVER_FAILED", problem, { key, cause });
  }
  // An update would replace all siblings with whatever it derives from such a result.
  if (merged !== undefined && !isDiscardedPromise(merged)) return merged;
  const problem = `resolver ${rule.name} returned nothing or a promise`;
  const remedy = "Return the merged value, without async";
  throw new GrammeError("RESOLVER_FAILED", problem, { key, remedy });
}
