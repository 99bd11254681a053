/**
 * The values of the label `bucket`. Clients can use any number of buckets, so only the first ones
 * that a process sees get their own value.
 */
import { bucketOf, type Key, keyspaceOf } from "../../core/model/keys/key.ts";

export const LABELED_BUCKETS_MAX = 32;

/** No bucket can have this name. */
const OTHER_BUCKETS = "(other)";

export class BucketLabels {
  readonly #onAdded: (label: string) => void;
  readonly #labels: Map<string, string> = new Map();
  /** Most requests have the keyspace of the previous one, and then need no substring. */
  #lastKeyspace = "/";
  #lastLabel = OTHER_BUCKETS;

  /** `onAdded` is called once for each value, before its first use. */
  constructor(onAdded: (label: string) => void) {
    this.#onAdded = onAdded;
    onAdded(OTHER_BUCKETS);
  }

  of(key: Key): string {
    if (key.startsWith(this.#lastKeyspace)) return this.#lastLabel;
    const bucket = bucketOf(key);
    if (this.#labels.size < LABELED_BUCKETS_MAX && !this.#labels.has(bucket)) {
      this.#labels.set(bucket, bucket);
      this.#onAdded(bucket);
    }
    this.#lastKeyspace = keyspaceOf(key);
    return (this.#lastLabel = this.#labels.get(bucket) ?? OTHER_BUCKETS);
  }
}
