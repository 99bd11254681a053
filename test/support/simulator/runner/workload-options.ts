/** The options of the clients of a run (`workload.ts`). */
import type { SimulatedBucket } from "#src/sim/cluster/settings.ts";
import type { Level } from "#src/core/protocol/requests.ts";

/** The buckets and levels of all clients, and the numbers and rates of those on plain keys. */
export interface WorkloadOptions {
  readonly clients: number;
  readonly keys: number;
  /** If set, the keys are tuples with this many different first parts. */
  readonly firstParts?: number;
  /** Whether the values are JSON documents, for a run with secondary indexes. */
  readonly hasDocuments?: boolean;
  /** Key `i` uses `buckets[i % buckets.length]`. */
  readonly buckets: readonly SimulatedBucket[];
  readonly thinkMsMean: number;
  /** Whether steps start only at multiples of `thinkMsMean`, so that clients send together. */
  readonly hasBursts?: boolean;
  /** The maximum number of steps across all clients. */
  readonly operationsMax: number;
  /** The relative weights of gets, puts and deletes. */
  readonly gets: number;
  readonly puts: number;
  readonly deletes: number;
  /**
   * The probability that a write has a context. The next two rates make it old or another client's.
   */
  readonly contextRate: number;
  readonly oldContextRate: number;
  readonly foreignContextRate: number;
  /** Drawn for each request. Repeat a level to give it more weight. */
  readonly r: readonly Level[];
  readonly w: readonly Level[];
  /** The probability that a request goes to a replica of the key instead of a random node. */
  readonly replicaRate: number;
  readonly timeoutMs: readonly number[];
  /** The retry limits, one of which is drawn for each request. */
  readonly retries: readonly number[];
  /** The probability that a write to a linearizable bucket is an update, which reads first. */
  readonly updateRate: number;
  /** The probability that an operation uses a session. */
  readonly sessionRate: number;
  /** The fraction of puts that have a TTL, which is at most `ttlMsMax`. */
  readonly expiryRate: number;
  readonly ttlMsMax: number;
  /** The numbers of the steps to draw but not perform. The shrinker sets this. */
  readonly skipped: readonly number[];
}

/**
 * Slots have scripts, and tuples have ranges. Each nested tuple extends the previous one. `buckets`
 * has plain keys in one bucket, and indexed tuples in a second one. `overwrites` has the commands
 * of `overwrite-generator.ts`, and `spread` those of `spread-generator.ts`.
 */
export type GroupShape = "slot" | "tuples" | "nested" | "buckets" | "overwrites" | "spread";

/** The teams of clients that send commands of every kind. */
export interface CommandOptions {
  /** The number of clients in each team. */
  readonly teams: readonly number[];
  readonly thinkMsMean: number;
  readonly commandsMax: number;
  /** One of these is drawn for each group. */
  readonly shapes: readonly GroupShape[];
  /** The probability that a group uses TTLs. */
  readonly expiryRate: number;
  /** The probability that a replica coordinates a concurrent command itself, as in a failover. */
  readonly failoverRate: number;
  /** The share of a team's commands that start a run, or have two more writes in their tick. */
  readonly followerRate: number;
  /** Whether a command is retried until the deadline of the client library, and not three times. */
  readonly hasDefaultRetries?: boolean;
  /** If set, the commands go through this many instances of the real client library. */
  readonly libraryClients?: number;
  /** The number of commands after which a team starts a new group. The default is 60. */
  readonly commandsPerGroup?: number;
}
