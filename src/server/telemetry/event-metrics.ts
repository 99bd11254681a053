/**
 * What a node notes, counted: one stream of facts feeds log lines, tests and these.
 *
 * A fact says which of its branches it was, and that is the label. The key that it may name is
 * never one: there are too many, and they are nobody's business.
 */
import type { MemberState } from "../../core/cluster/membership/messages.ts";
import type { NodeEvent } from "../runtime/events.ts";
import type { MetricRegistry } from "./registry.ts";

type Handlers = {
  readonly [Kind in NodeEvent["kind"]]?: (event: Extract<NodeEvent, { kind: Kind }>) => void;
};

export class EventMetrics {
  /** Facts come by the thousand for every second: a map finds them faster than an object. */
  readonly #handlers: ReadonlyMap<string, (event: never) => void>;

  constructor(registry: MetricRegistry) {
    const handlers: Handlers = {
      ...requests(registry),
      ...reads(registry),
      ...hints(registry),
      ...members(registry),
      ...antiEntropy(registry),
      ...tombstoneGc(registry),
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
    "Requests that were answered; one that was forwarded counts at both nodes",
    "operation",
    "outcome",
  );
  const durations = registry.histogram(
    "gramme_request_duration_seconds",
    "From a request to its answer, by the owners it needed: one, quorum, all, or a number",
    "operation",
    "level",
  );
  const forwarded = registry.counter(
    "gramme_requests_forwarded_total",
    "Requests that were sent on to an owner of their key",
  );
  const replicas = registry.histogram(
    "gramme_replica_request_duration_seconds",
    "From asking another owner to its answer: to a read, or that it holds a write",
    "peer",
    "phase",
  );
  return {
    "request-finished": ({ operation, outcome, elapsedMs, needed, replicaCount: of }) => {
      finished.add(1, operation, outcome);
      // What is refused at once would make everything else look slow.
      if (of > 0) durations.observe(elapsedMs, operation, consistencyLabel(needed, of));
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
  const mismatches = registry.counter(
    "gramme_read_digest_mismatches_total",
    "Owners that held something else than the node that read",
  );
  const repairs = registry.counter(
    "gramme_read_repairs_total",
    "Owners that a read found behind and sent what they lacked: foreground, or background, after its answer",
    "timing",
  );
  const writtenBack = registry.counter(
    "gramme_read_write_backs_total",
    "Owners that had to hold what a session read before it was answered",
  );
  const extraRequests = registry.counter(
    "gramme_extra_replica_requests_total",
    "Nodes asked beyond the first: a hedge, a spare for a silent owner, a stand-in for one away",
    "reason",
  );
  const hedgesWon = registry.counter(
    "gramme_hedges_won_total",
    "Hedges without which the read would have waited",
  );
  const damaged = registry.counter(
    "gramme_rows_damaged_total",
    "Reads of a row that cannot be read; it is mended from other owners",
  );
  const epochs = registry.counter(
    "gramme_key_epochs_allocated_total",
    "New epochs of this node for a key, by their reason; many but first are a sign of lost data",
    "reason",
  );
  return {
    "siblings-seen": () => siblings.add(1),
    "digest-mismatch": () => mismatches.add(1),
    "read-repaired": ({ late }) => repairs.add(1, late ? "background" : "foreground"),
    "read-written-back": () => writtenBack.add(1),
    "hedge-sent": () => extraRequests.add(1, "hedge"),
    "speculative-read-sent": () => extraRequests.add(1, "speculative"),
    "fallback-requested": () => extraRequests.add(1, "fallback"),
    "hedge-won": () => hedgesWon.add(1),
    "row-damaged": () => damaged.add(1),
    "epoch-allocated": ({ reason }) => epochs.add(1, reason),
  };
}

function hints(registry: MetricRegistry): Handlers {
  const stored = registry.counter(
    "gramme_hints_stored_total",
    "Writes that this node has kept for an owner that could not be reached",
    "target",
  );
  const delivered = registry.counter(
    "gramme_hints_delivered_total",
    "Writes that were kept for an owner and that it holds by now",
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
    "Other members that were heard of, by what is thought of them; it changes no ownership",
    "state",
  );
  const changes = registry.counter(
    "gramme_member_changes_total",
    "Members that were found to be in another state, by the new one",
    "state",
  );
  const anomalies = registry.counter(
    "gramme_membership_anomalies_total",
    "What should not happen among members: suspected, rejected, rejected-by-peer, duplicate-id, table-full",
    "kind",
  );
  const awareness = registry.gauge(
    "gramme_awareness_score",
    "How much this node doubts its own judgement of others, since it is slow itself; 0 is well",
  );
  const stalls = registry.counter(
    "gramme_stalls_total",
    "Times that this process was asleep for so long that it accused nobody afterwards",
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
    "Comparisons of a partition with another owner that this node began, by how they ended",
    "result",
  );
  const durations = registry.histogram(
    "gramme_anti_entropy_round_duration_seconds",
    "From the beginning of a comparison of a partition to its end",
  );
  const keys = registry.counter(
    "gramme_anti_entropy_keys_total",
    "Keys in these comparisons: compared, moved, unchanged (moved for nothing), recent, stuck",
    "result",
  );
  const declined = registry.counter(
    "gramme_anti_entropy_rounds_declined_total",
    "Comparisons that other owners began and this node declined",
    "reason",
  );
  const built = registry.counter(
    "gramme_merkle_trees_built_total",
    "Trees of sums that were made anew from the rows of a partition",
  );
  const differed = registry.counter(
    "gramme_merkle_leaf_mismatches_total",
    "Leaves of such trees that were not what the writes had made of them: rot, or a bug",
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
    "tree-built": () => built.add(1),
    "tree-mismatch": ({ leaves }) => differed.add(leaves),
  };
}

function tombstoneGc(registry: MetricRegistry): Handlers {
  const collected = registry.counter(
    "gramme_tombstones_collected_total",
    "Deletions that this node has forgotten, since every member has vouched for them",
  );
  const rounds = registry.counter(
    "gramme_tombstone_gc_rounds_total",
    "Rounds of asking the members about deletions, by how they ended",
    "result",
  );
  const durations = registry.histogram(
    "gramme_tombstone_gc_round_duration_seconds",
    "From the beginning of a round of asking about deletions to its end",
  );
  return {
    "tombstone-collected": () => collected.add(1),
    "gc-round-finished": ({ result, elapsedMs }) => {
      rounds.add(1, result);
      durations.observe(elapsedMs);
    },
  };
}

function layouts(registry: MetricRegistry): Handlers {
  const adopted = registry.counter(
    "gramme_layouts_adopted_total",
    "Layouts that this node went over to",
  );
  const received = registry.counter(
    "gramme_partitions_received_total",
    "Partitions that it was brought as a new owner",
  );
  const rows = registry.counter(
    "gramme_partition_rows_received_total",
    "Rows that came with partitions",
  );
  const bytes = registry.counter(
    "gramme_partition_received_bytes_total",
    "Bytes of rows that came with partitions",
  );
  const erased = registry.counter(
    "gramme_partition_cleanup_rows_total",
    "Rows erased of partitions that it does not own any more",
  );
  return {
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
    "Connections with a member that were made",
    "peer",
  );
  const lost = registry.counter(
    "gramme_peer_connections_closed_total",
    "Connections with a member that ended",
    "peer",
  );
  const failed = registry.counter(
    "gramme_handshakes_failed_total",
    "Connections that came to nothing: refused by us, by them, or ended before anybody spoke",
    "rejected_by",
  );
  const clients = registry.counter(
    "gramme_client_connections_closed_total",
    "Connections of native clients that ended",
  );
  const dropped = registry.counter(
    "gramme_messages_ignored_total",
    "Messages that came and were not acted on, by the reason",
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

/** Of so many owners: the word that people use for it. */
function consistencyLabel(needed: number, replicas: number): string {
  if (needed === 1) return "one";
  if (needed === replicas) return "all";
  return needed === Math.floor(replicas / 2) + 1 ? "quorum" : String(needed);
}
