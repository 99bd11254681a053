/**
 * Selects the checkers of a run. A checker that is not listed here does not run by default.
 *
 * Check `determinism` (the same seed gives the same trace) needs two runs, so it is in
 * `runner/determinism.ts`.
 */
import type { CheckerFactory } from "#src/sim/cluster/checker.ts";
import { ackDurability } from "./storage/ack-durability.ts";
import { atomicBatches } from "./commands/atomic-batches.ts";
import { collections } from "./commands/collections.ts";
import { requestBounds } from "./traffic/request-bounds.ts";
import { layoutRegister } from "./storage/layout-register.ts";
import { layoutTraffic } from "./traffic/layout-traffic.ts";
import { replacedValues } from "./replaced-values.ts";
import { replicaResponses } from "./storage/replica-responses.ts";
import { replayedValues } from "./replayed-values.ts";
import { conditionalWrites } from "./conditional-writes.ts";
import { convergence } from "./storage/convergence.ts";
import { dotUniqueness } from "./storage/dot-uniqueness.ts";
import { eviction } from "./storage/eviction.ts";
import { effectiveDeletes } from "./effective-deletes.ts";
import { expiry } from "./expiry.ts";
import { retryBudgets } from "./traffic/retry-budgets.ts";
import { recordGrowth } from "./storage/record-growth.ts";
import { gcConfirmations } from "./storage/gc-confirmations.ts";
import { hintDurability } from "./storage/hint-durability.ts";
import { phantomValues } from "./phantom-values.ts";
import { requestLeaks } from "./traffic/request-leaks.ts";
import { indexQueries, uniqueIndexes } from "./secondary-indexes.ts";
import { changeFeeds, restoredStates } from "./journals.ts";
import { knownOutcomes } from "./commands/known-outcomes.ts";
import { logEntries } from "./commit-log/log-entries.ts";
import { logResponses } from "./commit-log/log-responses.ts";
import { logVotes } from "./commit-log/log-votes.ts";
import { decisions } from "./cross-partition/decisions.ts";
import { heldScopes } from "./cross-partition/held-scopes.ts";
import { journaledSteps } from "./cross-partition/journaled-steps.ts";
import { lostWrites } from "./lost-writes.ts";
import { monotonicIdentity } from "./storage/monotonic-identity.ts";
import { movedRows } from "./storage/moved-rows.ts";
import { placement } from "./storage/placement.ts";
import { fencing } from "./commands/fencing.ts";
import { queues } from "./commands/queues.ts";
import { ranges } from "./ranges.ts";
import { serializability } from "./commands/serializability.ts";
import { refills } from "./storage/refills.ts";
import { verifiedPairs } from "./storage/verified-pairs.ts";
import { regularReads } from "./regular-reads.ts";
import { resurrection } from "./resurrection.ts";
import { counters, scriptAtomicity, scriptIsolation } from "./commands/scripts.ts";
import { sequences } from "./commands/sequences.ts";
import { servedCalls } from "./commands/served-calls.ts";
import { sessions } from "./sessions.ts";
import { storageDurability } from "./storage/storage-durability.ts";
import { onPlainKeys } from "./plain-keys.ts";

/** What a run has besides plain keys in Dynamo buckets. */
export interface RunFeatures {
  readonly isLinearizable?: boolean;
  readonly hasKnownOutcomes?: boolean;
  readonly hasLibraryClients?: boolean;
  readonly hasCommands?: boolean;
  readonly hasBlocking?: boolean;
  readonly hasTuples?: boolean;
  readonly hasEviction?: boolean;
  readonly hasJournal?: boolean;
  readonly hasIndexes?: boolean;
  readonly hasMoves?: boolean;
}

const CLUSTER_CHECKERS = [
  convergence,
  gcConfirmations,
  placement,
  fencing,
  storageDurability,
  monotonicIdentity,
  layoutRegister,
  requestBounds,
  requestLeaks,
  layoutTraffic,
  retryBudgets,
];

/** The checkers of contexts, siblings and quorums, which a linearizable bucket does not have. */
const VERSION_CHECKERS = [
  lostWrites,
  phantomValues,
  resurrection,
  dotUniqueness,
  ackDurability,
  hintDurability,
  refills,
  verifiedPairs,
  sessions,
  regularReads,
  effectiveDeletes,
  replayedValues,
  expiry,
  recordGrowth,
];

/** The checkers of linearizable buckets. Those that name the broken rule come first. */
export const LOG_CHECKERS: readonly CheckerFactory[] = [
  logVotes,
  logEntries,
  logResponses,
  heldScopes,
  decisions,
  journaledSteps,
  serializability,
];

/** The checkers for a run with only plain keys. */
export const ALL_CHECKERS: readonly CheckerFactory[] = checkersFor({});

export function checkersFor(features: RunFeatures): readonly CheckerFactory[] {
  const { isLinearizable, hasCommands } = features;
  const versions: readonly CheckerFactory[] = isLinearizable
    ? []
    : [...VERSION_CHECKERS, ...(features.hasTuples ? [ranges, atomicBatches] : [])];
  const promises: readonly CheckerFactory[] = isLinearizable
    ? [...LOG_CHECKERS, conditionalWrites]
    : [sequences, collections];
  return [
    ...(features.hasMoves ? [movedRows] : []),
    ...(hasCommands ? versions.map(onPlainKeys) : versions),
    ...(isLinearizable ? [] : [replacedValues, replicaResponses]),
    // A bucket move replaces the row of a key without a write. The storage is only a model then.
    ...CLUSTER_CHECKERS.filter((each) => each !== storageDurability || !features.hasMoves),
    ...(hasCommands ? [...promises, counters, scriptAtomicity, scriptIsolation] : []),
    ...(features.hasKnownOutcomes ? [knownOutcomes] : []),
    ...(features.hasLibraryClients ? [servedCalls] : []),
    ...(features.hasBlocking ? [queues] : []),
    ...(features.hasEviction ? [eviction] : []),
    ...(features.hasJournal ? [changeFeeds, restoredStates] : []),
    ...(features.hasIndexes ? [indexQueries] : []),
    ...(features.hasIndexes && isLinearizable ? [uniqueIndexes] : []),
  ];
}
