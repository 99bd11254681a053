/** The arguments of a consumer's handler, the options of `consume`, and the name of its queue. */
import { BUCKET_LENGTH_MAX } from "../../../core/model/keys/key.ts";
import type { TupleKey, UserKey } from "../../request/user-key.ts";
import type { Change, Gap } from "../change.ts";
import type { ChangesOptions } from "../feed-contract.ts";
import type { Job, WorkOptions } from "../queues/queue-contract.ts";

type WithoutCursor<Each> = Each extends Gap ? never : Omit<Each, "cursor" | "endsWrite">;

/** What the handler of `consume` receives. A gap becomes a dead letter instead. */
export type HandledChange<V, K extends UserKey = UserKey> = WithoutCursor<Change<V, K>>;

/** One attempt at a change. It is the second argument of the handler of `consume`. */
export type ChangeJob = Omit<Job<unknown>, "key" | "value">;

/** Options for `consume`. The `key` of a failure is that of the job in the consumer's queue. */
export interface ConsumeOptions<K extends UserKey = UserKey>
  extends Pick<ChangesOptions<K>, "prefix" | "snapshot">, WorkOptions<TupleKey> {
  /** Ends once the feed has caught up, and the queue has only dead letters. */
  readonly untilCaughtUp?: boolean | undefined;
  /**
   * The group of the consumer's queue, in which `job.complete` is cheapest. By default, a new queue
   * is placed like the consumed bucket. An existing queue stays where it is.
   */
  readonly group?: string | undefined;
}

/** The name of a consumer's queue starts with this, and that of no other queue does. */
export const CONSUMER_QUEUE_PREFIX = "_";

/** Returns undefined if the consumer cannot have a queue. With a dot, two could share one. */
export function queueNameOf(bucket: string, consumer: string): string | undefined {
  const name = `${CONSUMER_QUEUE_PREFIX}${bucket}.${consumer}`;
  return name.length > BUCKET_LENGTH_MAX || consumer.includes(".") ? undefined : name;
}
