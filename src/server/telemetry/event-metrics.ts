/**
 * The metrics that are derived from a node's events. The same events feed the log and the tests.
 *
 * Labels come from small sets, such as outcomes and reasons. Keys are never used as labels, because
 * there are too many of them and they may be sensitive.
 */
import type { MemberState } from "../../core/cluster/membership/messages.ts";
import type { FailureCode } from "../../core/protocol/outcomes.ts";
import type { OperationKind } from "../../core/protocol/requests.ts";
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
      ...reads(registry),
      ...hints(registry),
      ...members(registry),
      ...antiEntropy(registry),
      ...tombstoneGc(registry),
      ...evictions(registry),
      ...keyWatches(registry),
      ...layouts(registry),
      ...connections(registry),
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
    "Completed requests; a forwarded request counts on both nodes",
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
  const forwarded = registry.counter(
    "gramme_requests_forwarded_total",
    "Requests forwarded to a replica of their key",
  );
  const replicas = registry.histogram(
    "gramme_replica_request_duration_seconds",
    "Time until another replica responded to a read or acknowledged a write, once per frame",
    "peer",
    "phase",
  );
  return {
    "request-finished": ({ operation, key, outcome, elapsedMs, needed, replicaCount: of }) => {
      const bucket = buckets.of(key);
      finished.add(1, operation, outcome, bucket);
      // Requests that were rejected on admission would skew the latency.
      if (of > 0) durations.observe(elapsedMs, operation, consistencyLabel(needed, of), bucket);
    },
    "request-forwarded": () => forwarded.add(1),
    "replica-responded": ({ peer, phase, elapsedMs }) => replicas.observe(elapsedMs, peer, phase),
  };
}

function reads(registry: MetricRegistry): Handlers {
  const siblings = registry.counter(
    "gramme_reads_with_siblings_total",
    "Reads that found several concurrent values",
  );
  const conflicts = registry.counter(
    "gramme_overwrite_conflicts_total",
    "Keys of overwrite buckets whose concurrent values an update, a transaction or a " +
      "conditional write replaced",
  );
  const mismatches = registry.counter(
    "gramme_read_digest_mismatches_total",
    "Replica responses to a read that differed from the coordinator's record",
  );
  const repairs = registry.counter(
    "gramme_read_repairs_total",
    "Read repairs sent to stale replicas, before (foreground) or after (background) " +
      "the response",
    "timing",
  );
  const writtenBack = registry.counter(
    "gramme_read_write_backs_total",
    "Write-backs to replicas that a session read required before it could respond",
  );
  const extraRequests = registry.counter(
    "gramme_extra_replica_requests_total",
    "Requests to additional nodes: hedge, speculative or fallback",
    "reason",
  );
  const hedgesWon = registry.counter(
    "gramme_hedges_won_total",
    "Hedged reads in which the hedged replica's response counted toward the quorum",
  );
  const silences = registry.counter(
    "gramme_silent_peers_total",
    "Times that this node has resent its forwarded requests because a peer stopped answering",
  );
  const damaged = registry.counter(
    "gramme_rows_damaged_total",
    "Reads of an unreadable row; such rows are repaired from other replicas",
  );
  const epochs = registry.counter(
    "gramme_key_epochs_allocated_total",
    "Key epochs allocated by this node; many with a reason other than first indicate " +
      "data loss",
    "reason",
  );
  return {
    "siblings-seen": () => siblings.add(1),
    "siblings-overwritten": () => conflicts.add(1),
    "digest-mismatch": () => mismatches.add(1),
    "read-repaired": ({ late }) => repairs.add(1, late ? "background" : "foreground"),
    "read-written-back": () => writtenBack.add(1),
    "hedge-sent": () => extraRequests.add(1, "hedge"),
    "speculative-read-sent": () => extraRequests.add(1, "speculative"),
    "fallback-requested": () => extraRequests.add(1, "fallback"),
    "hedge-won": () => hedgesWon.add(1),
    "peer-silent": () => silences.add(1),
    "row-damaged": () => damaged.add(1),
    "epoch-allocated": ({ reason }) => epochs.add(1, reason),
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
  const expired = registry.counter(
    "gramme_hints_expired_total",
    "Hints removed after hints.expiryMs, once all other replicas stored them",
    "target",
  );
  return {
    "hint-expired": ({ target }) => expired.add(1, target),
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
  const changes = registry.counter(
    "gramme_member_changes_total",
    "Changes of a member's liveness state, by the new state",
    "state",
  );
  const anomalies = registry.counter(
    "gramme_membership_anomalies_total",
    "Membership anomalies: suspected, rejected, rejected-by-peer, duplicate-id or table-full",
    "kind",
  );
  const awareness = registry.gauge(
    "gramme_awareness_score",
    "Local health score; it rises when this node is too slow to judge others, and 0 is " +
      "healthy",
  );
  const stalls = registry.counter(
    "gramme_stalls_total",
    "Process pauses long enough that the node withheld suspicion of other members",
  );
  const recount = (): void => {
    count.clear();
    for (const state of ["alive", "suspect", "dead", "left"] as const) {
      count.set([...states.values()].filter((each) => each === state).length, state);
    }
  };
  return {
    "member-changed": ({ member, state }) => {
      states.set(member, state);
      changes.add(1, state);
      recount();
    },
    "member-reaped": ({ member }) => {
      states.delete(member);
      recount();
    },
    "accusation-refuted": () => anomalies.add(1, "suspected"),
    "member-rejected": () => anomalies.add(1, "rejected"),
    "rejected-by": () => anomalies.add(1, "rejected-by-peer"),
    "clone-detected": () => anomalies.add(1, "duplicate-id"),
    "member-ignored": () => anomalies.add(1, "table-full"),
    "awareness-changed": ({ score }) => awareness.set(score),
    "stall-detected": () => stalls.add(1),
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
    "Keys in anti-entropy rounds: compared, moved, unchanged, recent or stuck",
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

function evictions(registry: MetricRegistry): Handlers {
  const evicted = registry.counter(
    "gramme_evicted_keys_total",
    "Keys that this node evicted to keep a bucket within its size limit",
  );
  return { "key-evicted": () => evicted.add(1) };
}

function keyWatches(registry: MetricRegistry): Handlers {
  const wakeups = registry.counter(
    "gramme_key_watch_wakeups_total",
    "Times that the Redis clients which are blocked on a key were woken to try it again",
  );
  return { "watched-key-changed": () => wakeups.add(1) };
}

function tombstoneGc(registry: MetricRegistry): Handlers {
  const collected = registry.counter(
    "gramme_tombstones_collected_total",
    "Tombstones removed after every member confirmed them",
  );
  const pruned = registry.counter(
    "gramme_vector_entries_pruned_total",
    "Version vector entries removed from live rows after every member confirmed them",
  );
  const rounds = registry.counter(
    "gramme_tombstone_gc_rounds_total",
    "Tombstone GC rounds, by result",
    "result",
  );
  const durations = registry.histogram(
    "gramme_tombstone_gc_round_duration_seconds",
    "Duration of tombstone GC rounds",
  );
  return {
    "tombstone-collected": () => collected.add(1),
    "vector-pruned": ({ context }) => pruned.add(context.length),
    "gc-round-finished": ({ result, elapsedMs }) => {
      rounds.add(1, result);
      durations.observe(elapsedMs);
    },
  };
}

function layouts(registry: MetricRegistry): Handlers {
  const adopted = registry.counter("gramme_layouts_adopted_total", "Layouts adopted by this node");
  const received = registry.counter(
    "gramme_partitions_received_total",
    "Partitions transferred to this node as a new owner",
  );
  const rows = registry.counter(
    "gramme_partition_rows_received_total",
    "Rows received in partition transfers",
  );
  const bytes = registry.counter(
    "gramme_partition_received_bytes_total",
    "Bytes received in partition transfers",
  );
  const erased = registry.counter(
    "gramme_partition_cleanup_rows_total",
    "Rows erased from partitions that this node no longer owns",
  );
  const resets = registry.counter(
    "gramme_commit_log_resets_total",
    "Commit logs reset after the loss of several replicas, which may lose writes",
  );
  return {
    "log-reset": () => resets.add(1),
    "layout-adopted": () => adopted.add(1),
    "partition-received": (event) => {
      received.add(1);
      rows.add(event.rows);
      bytes.add(event.bytes);
    },
    "stale-partition-erased": (event) => erased.add(event.rows),
  };
}

function connections(registry: MetricRegistry): Handlers {
  const opened = registry.counter(
    "gramme_peer_connections_opened_total",
    "Peer connections established",
    "peer",
  );
  const lost = registry.counter(
    "gramme_peer_connections_closed_total",
    "Peer connections closed",
    "peer",
  );
  const failed = registry.counter(
    "gramme_handshakes_failed_total",
    "Failed handshakes, by the rejecting side: us, them, or none if the connection just ended",
    "rejected_by",
  );
  const clients = registry.counter(
    "gramme_client_connections_closed_total",
    "Native client connections closed",
  );
  const dropped = registry.counter(
    "gramme_messages_ignored_total",
    "Incoming messages that were ignored, by reason",
    "reason",
  );
  return {
    "peer-connected": ({ peer }) => opened.add(1, peer),
    "peer-lost": ({ peer }) => lost.add(1, peer),
    "connection-rejected": ({ by }) => failed.add(1, by),
    "handshake-failed": () => failed.add(1, "none"),
    "client-closed": () => clients.add(1),
    "message-dropped": ({ reason }) => dropped.add(1, reason),
  };
}

/** Returns the name of the consistency level that requires `needed` of `replicas` replicas. */
function consistencyLabel(needed: number, replicas: number): string {
  if (needed === 1) return "one";
  if (needed === replicas) return "all";
  return needed === Math.floor(replicas / 2) + 1 ? "quorum" : String(needed);
}
