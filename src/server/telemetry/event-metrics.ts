/**
 * The metrics that are derived from a node's events. The same events feed the log and the tests.
 *
 * Labels come from small sets, such as outcomes and reasons. Keys are never used as labels, because
 * there are too many of them and they may be sensitive.
 */
import type { MemberState } from "../../core/cluster/membership/messages.ts";
import { ATTEMPT_RESULTS } from "../../core/protocol/events.ts";
import type { FailureCode } from "../../core/protocol/outcomes.ts";
import type { OperationKind } from "../../core/protocol/requests.ts";
import { wholeMsOf } from "../../core/protocol/transaction-progress.ts";
import type { NodeEvent } from "../runtime/events.ts";
import { BucketLabels } from "./bucket-labels.ts";
import type { MetricRegistry } from "./registry.ts";

type Handlers = {
  readonly [Kind in NodeEvent["kind"]]?: (event: Extract<NodeEvent, { kind: Kind }>) => void;
};

const OPERATIONS: readonly OperationKind[] = [
  "get",
  "put",
  "delete",
  "query",
  "mutate",
  "range",
  "batch",
  "transaction",
];
/** These outcomes are exported from 0, because `rate` misses the first sample of a series. */
const ALERTED_OUTCOMES: readonly FailureCode[] = [
  "QUORUM_NOT_MET",
  "OUTCOME_UNKNOWN",
  "DAMAGED",
  "OVERLOADED",
];

export class EventMetrics {
  /** There are thousands of events per second, and a Map lookup is faster than an object lookup. */
  readonly #handlers: ReadonlyMap<string, (event: never) => void>;

  constructor(registry: MetricRegistry) {
    const handlers: Handlers = {
      ...requests(registry),
      ...transactions(registry),
      ...reads(registry),
      ...hints(registry),
      ...members(registry),
      ...antiEntropy(registry),
      ...storage(registry),
    };
    this.#handlers = new Map(Object.entries(handlers));
  }

  onEvent(event: NodeEvent): void {
    this.#handlers.get(event.kind)?.(event as never);
  }
}

function requests(registry: MetricRegistry): Handlers {
  const finished = registry.counter(
    "gramme_requests_total",
    "Completed requests; a forwarded request counts on both nodes, and a conflict that is " +
      "retried has the outcome retried",
    "operation",
    "outcome",
    "bucket",
  );
  const buckets = new BucketLabels((bucket) => {
    for (const operation of OPERATIONS) {
      for (const outcome of ALERTED_OUTCOMES) finished.add(0, operation, outcome, bucket);
    }
  });
  const durations = registry.histogram(
    "gramme_request_duration_seconds",
    "Request latency by consistency level: one, quorum, all, or a number of replicas",
    "operation",
    "level",
    "bucket",
  );
  const replicas = registry.histogram(
    "gramme_replica_request_duration_seconds",
    "Time until another replica responded to a read or acknowledged a write, once per frame",
    "peer",
    "phase",
  );
  const transactionDurations = registry.histogram(
    "gramme_transaction_duration_seconds",
    "Time of whole transactions and updates, including their reruns and waits",
    "bucket",
  );
  const reruns = registry.counter(
    "gramme_transaction_reruns_total",
    "Times that the callback of a transaction or update has run again after a conflict",
    "bucket",
  );
  return {
    "request-finished": (event) => {
      const { operation, key, outcome, elapsedMs, needed, replicaCount: of, ended } = event;
      const bucket = buckets.of(key);
      finished.add(1, operation, outcome, bucket);
      // Requests that were rejected on admission would skew the latency.
      if (of > 0) durations.observe(elapsedMs, operation, consistencyLabel(needed, of), bucket);
      if (ended === undefined || event.isForwarded) return;
      transactionDurations.observe(wholeMsOf(elapsedMs, ended), bucket);
      reruns.add(ended.reruns, bucket);
    },
    "replica-responded": ({ peer, phase, elapsedMs }) => replicas.observe(elapsedMs, peer, phase),
  };
}

function transactions(registry: MetricRegistry): Handlers {
  const attempts = registry.counter(
    "gramme_cross_partition_attempts_total",
    "Attempts of transactions across partitions at their home: committed, conflict, aborted " +
      "or unknown",
    "result",
  );
  for (const result of ATTEMPT_RESULTS) attempts.add(0, result);
  const covered = registry.counter(
    "gramme_cross_partition_scopes_total",
    "Slots and groups that those attempts have covered",
  );
  const resolved = registry.counter(
    "gramme_holds_resolved_total",
    "Holds whose finish was late, so that this node asked for the decision: apply or drop",
    "finish",
  );
  return {
    "attempt-ended": ({ result, scopes }) => {
      attempts.add(1, result);
      covered.add(scopes);
    },
    "hold-resolved": ({ finish }) => resolved.add(1, finish),
  };
}

function reads(registry: MetricRegistry): Handlers {
  const siblings = registry.counter(
    "gramme_reads_with_siblings_total",
    "Reads that found several concurrent values",
  );
  const repairs = registry.counter(
    "gramme_read_repairs_total",
    "Read repairs sent to stale replicas, before (foreground) or after (background) " +
      "the response",
    "timing",
  );
  const damaged = registry.counter(
    "gramme_rows_damaged_total",
    "Reads of an unreadable row; such rows are repaired from other replicas",
  );
  return {
    "siblings-seen": () => siblings.add(1),
    "read-repaired": ({ late }) => repairs.add(1, late ? "background" : "foreground"),
    "row-damaged": () => damaged.add(1),
  };
}

function hints(registry: MetricRegistry): Handlers {
  const stored = registry.counter(
    "gramme_hints_stored_total",
    "Hints stored for an unavailable replica",
    "target",
  );
  const delivered = registry.counter(
    "gramme_hints_delivered_total",
    "Hints delivered to their target replica",
    "target",
  );
  return {
    "hint-stored": ({ target }) => stored.add(1, target),
    "hint-delivered": ({ target }) => delivered.add(1, target),
  };
}

function members(registry: MetricRegistry): Handlers {
  const states: Map<string, MemberState> = new Map();
  const count = registry.gauge(
    "gramme_members",
    "Other known members by liveness state, which does not affect partition ownership",
    "state",
  );
  const suspicions = registry.counter(
    "gramme_suspicions_total",
    "Times that this node has learned that another member is suspected of having failed",
  );
  const recount = (): void => {
    count.clear();
    for (const state of ["alive", "suspect", "dead", "left"] as const) {
      count.set([...states.values()].filter((each) => each === state).length, state);
    }
  };
  return {
    "member-changed": ({ member, state }) => {
      if (state === "suspect") suspicions.add(1);
      states.set(member, state);
      recount();
    },
    "member-reaped": ({ member }) => {
      states.delete(member);
      recount();
    },
  };
}

function antiEntropy(registry: MetricRegistry): Handlers {
  const rounds = registry.counter(
    "gramme_anti_entropy_rounds_total",
    "Anti-entropy rounds initiated by this node, by result",
    "result",
  );
  const durations = registry.histogram(
    "gramme_anti_entropy_round_duration_seconds",
    "Duration of anti-entropy rounds",
  );
  const keys = registry.counter(
    "gramme_anti_entropy_keys_total",
    "Keys in anti-entropy rounds: compared, moved, unchanged (moved without effect), " +
      "recent (skipped) or stuck (unreadable)",
    "result",
  );
  const declined = registry.counter(
    "gramme_anti_entropy_rounds_declined_total",
    "Anti-entropy rounds initiated by other replicas that this node declined",
    "reason",
  );
  return {
    "anti-entropy-finished": (event) => {
      rounds.add(1, event.result);
      durations.observe(event.elapsedMs);
      keys.add(event.keysCompared, "compared");
      keys.add(event.keysMoved, "moved");
      keys.add(event.keysUnchanged, "unchanged");
      keys.add(event.keysRecent, "recent");
      keys.add(event.keysStuck, "stuck");
    },
    "anti-entropy-declined": ({ reason }) => declined.add(1, reason),
  };
}

function storage(registry: MetricRegistry): Handlers {
  const evicted = registry.counter(
    "gramme_evicted_keys_total",
    "Keys that this node evicted to keep a bucket within its size limit",
  );
  const collected = registry.counter(
    "gramme_tombstones_collected_total",
    "Tombstones removed after every member confirmed them",
  );
  const received = registry.counter(
    "gramme_partition_received_bytes_total",
    "Bytes received in partition transfers",
  );
  const resets = registry.counter(
    "gramme_commit_log_resets_total",
    "Commit logs reset after the loss of several replicas, which may lose writes",
  );
  return {
    "key-evicted": () => evicted.add(1),
    "tombstone-collected": () => collected.add(1),
    "partition-received": ({ bytes }) => received.add(bytes),
    "log-reset": () => resets.add(1),
  };
}

/** Returns the name of the consistency level that requires `needed` of `replicas` replicas. */
function consistencyLabel(needed: number, replicas: number): string {
  if (needed === 1) return "one";
  if (needed === replicas) return "all";
  return needed === Math.floor(replicas / 2) + 1 ? "quorum" : String(needed);
}
