/** The responses of the routes that inspect data. The console imports these types. */
import type { JobInfo } from "../../client/api/queues/queue-contract.ts";
import type { QueueStats } from "../../client/api/queues/queue-stats.ts";
import type { ReplicaCopy } from "../../client/scan/compare-copies.ts";

/** A key or name in a JSON document: a string if it is valid UTF-8, otherwise base64. */
export type TextOrBytes = string | { readonly base64: string };

/** The exact bytes of a value. */
export type TextOrBase64 = { readonly text: string } | { readonly base64: string };

/** A listed key: a plain key, or the parts of a tuple key. */
export type KeyFields =
  | { readonly key: TextOrBytes }
  | { readonly tuple: readonly (TextOrBytes | number)[] };

/** The response of `GET /v1/buckets`. */
export interface BucketsDocument {
  readonly buckets: readonly {
    readonly name: string;
    /** Absent if the token may read only some keys of the bucket. */
    readonly keys?: number;
    /** If false, `keys` is an estimate. */
    readonly isExact?: boolean;
  }[];
  /** False if a partition was not reported, so that buckets without settings may be missing. */
  readonly isComplete: boolean;
}

/** An element of `queues` in the response of `GET /v1/queues`. */
export interface QueueDocument extends Partial<Pick<QueueStats, "counts" | "capped">> {
  readonly name: string;
  /** It has the key only if the token may read the queue. */
  readonly oldestDue?: Omit<NonNullable<QueueStats["oldestDue"]>, "key"> & Partial<KeyFields>;
}

/** The response of `GET /v1/queues/{queue}/jobs`. */
export interface JobsDocument {
  readonly jobs: readonly JobDocument[];
  readonly hasMore: boolean;
}

export type JobDocument = KeyFields &
  Omit<JobInfo<unknown>, "key" | "value"> & { readonly value: ValueDocument };

/** A value, or its first bytes if the document limits its size. */
export type ValueDocument = TextOrBase64 & {
  /** Set in addition to `text` if that is the whole value and is JSON. */
  readonly value?: unknown;
  /** The size of the whole value. */
  readonly bytes: number;
};

export type SiblingDocument = ValueDocument & {
  /** The dot that identifies the write. A counter has none. */
  readonly version?: string;
  /** Unix milliseconds. A counter has no write time. */
  readonly writtenMs?: number;
};

/** A map has names and values, a set only names, and a list only values. A score is a value. */
export interface PartDocument {
  readonly name?: ValueDocument;
  readonly value?: ValueDocument;
}

/** What a key holds. */
export interface KeyContents {
  /** Null if the key does not exist. */
  readonly type: "value" | "counter" | "map" | "set" | "sorted-set" | "list" | "stream" | null;
  /** The concurrent values of a plain value or counter, newest first. */
  readonly siblings: readonly SiblingDocument[];
  /** The first members of a collection, in the collection's order. */
  readonly members: readonly PartDocument[];
  readonly memberCount: number;
  /** Set if this copy is only the key's own row, and the other members are in chunks. */
  readonly hasChunks?: true;
  /** The time until the key expires, or null if it does not. */
  readonly ttlMs: number | null;
}

/** The response of `GET /v1/inspect/{bucket}/{key}`. */
export interface InspectedKey extends KeyContents {
  /** The `Gramme-Context` for a write. */
  readonly context: string;
  /** The entity tag without quotes, for `If-Match`. A collection has none. */
  readonly version?: string;
  /** The `cursor` for the next members of a collection, if there are more. */
  readonly next?: string;
}

/** An element of `replicas` in the response of `GET /v1/replicas/{bucket}/{key}`. */
export interface CopyDocument extends Omit<ReplicaCopy, "record"> {
  /** Set in the state `live`. */
  readonly contents?: KeyContents;
}
