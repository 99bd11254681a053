/**
 * The lists of checkers that a run uses. A checker that is not listed here does not run by default.
 *
 * Check `determinism` (the same seed gives the same trace) needs two runs, so it is in
 * `runner/determinism.ts`.
 */
import type { CheckerFactory } from "../cluster/checker.ts";
import { ackDurability } from "./ack-durability.ts";
import { atomicBatches } from "./atomic-batches.ts";
import { collections } from "./collections.ts";
import { requestBounds } from "./request-bounds.ts";
import { layoutTraffic } from "./layout-traffic.ts";
import { replayedValues } from "./replayed-values.ts";
import { conditionalWrites } from "./conditional-writes.ts";
import { convergence } from "./convergence.ts";
import { counters } from "./counters.ts";
import { dotUniqueness } from "./dot-uniqueness.ts";
import { eviction } from "./eviction.ts";
import { expiry } from "./expiry.ts";
import { retryBudgets } from "./retry-budgets.ts";
import { recordGrowth } from "./record-growth.ts";
import { hintDurability } from "./hint-durability.ts";
import { phantomValues } from "./phantom-values.ts";
import { requestLeaks } from "./request-leaks.ts";
import { indexQueries, uniqueIndexes } from "./secondary-indexes.ts";
import { changeFeeds, restoredStates } from "./journals.ts";
import { lostWrites } from "./lost-writes.ts";
import { monotonicIdentity } from "./monotonic-identity.ts";
import { placement } from "./placement.ts";
import { fencing } from "./fencing.ts";
import { queues } from "./queues.ts";
import { ranges } from "./ranges.ts";
import { serializability } from "./serializability.ts";
import { regularReads } from "./regular-reads.ts";
import { resurrection } from "./resurrection.ts";
import { sequences } from "./sequences.ts";
import { sessions } from "./sessions.ts";
import { storageDurability } from "./storage-durability.ts";
import { transactions } from "./transactions.ts";

/** The checkers for a run on a linearizable bucket, which has no contexts or siblings to check. */
export const LINEARIZABLE_CHECKERS: readonly CheckerFactory[] = [
  serializability,
  convergence,
  placement,
  fencing,
  monotonicIdentity,
  requestBounds,
  layoutTraffic,
  requestLeaks,
];

/**
 * The checkers for a counter run. Most default checkers assume that each stored value comes from
 * one put, which does not hold for a counter.
 */
export const COUNTER_CHECKERS: readonly CheckerFactory[] = [
  counters,
  convergence,
  placement,
  fencing,
  monotonicIdentity,
  requestBounds,
  layoutTraffic,
  requestLeaks,
];

/** The checkers for a collection run, in which a value does not come from one put either. */
export const COLLECTION_CHECKERS: readonly CheckerFactory[] = [
  collections,
  ...COUNTER_CHECKERS.filter((checker) => checker !== counters),
];

/** The checkers for a run in which workers block on lists. */
export const BLOCKING_CHECKERS: readonly CheckerFactory[] = [
  queues,
  ...COUNTER_CHECKERS.filter((checker) => checker !== counters),
];

/** The checkers for a run in which one client sends commands one after the other. */
export const SEQUENTIAL_CHECKERS: readonly CheckerFactory[] = [
  sequences,
  ...COUNTER_CHECKERS.filter((checker) => checker !== counters),
];

/** The checkers for a collection run with scripts. */
export const TRANSACTION_CHECKERS: readonly CheckerFactory[] = [
  ...COLLECTION_CHECKERS,
  transactions,
];

/** The default checkers for all other runs. */
export const ALL_CHECKERS: readonly CheckerFactory[] = [
  lostWrites,
  phantomValues,
  resurrection,
  dotUniqueness,
  convergence,
  ackDurability,
  hintDurability,
  sessions,
  regularReads,
  placement,
  fencing,
  storageDurability,
  monotonicIdentity,
  replayedValues,
  expiry,
  recordGrowth,
  requestBounds,
  requestLeaks,
  layoutTraffic,
  retryBudgets,
  conditionalWrites,
];

/** The checkers for a run on tuple keys. */
export const ORDERED_CHECKERS: readonly CheckerFactory[] = [...ALL_CHECKERS, ranges, atomicBatches];

/** The checkers for a run in which buckets evict keys. */
export const CACHE_CHECKERS: readonly CheckerFactory[] = [...ALL_CHECKERS, eviction];

/** The checkers that a run with journals has in addition. */
export const JOURNAL_CHECKERS: readonly CheckerFactory[] = [changeFeeds, restoredStates];
/** The checkers that a run with secondary indexes adds. */
export const INDEX_CHECKERS: readonly CheckerFactory[] = [indexQueries, uniqueIndexes];
