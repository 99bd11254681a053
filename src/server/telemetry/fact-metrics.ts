/**
 * What a node notes, counted: one stream of facts feeds log lines, tests and these.
 *
 * A fact says which of its branches it was, and that is the label. The key that it may name is
 * never one: there are too many, and they are nobody's business.
 */
import type { MemberState } from "../../core/cluster/membership/messages.ts";
import type { HostFact } from "../runtime/host-fact.ts";
import type { Registry } from "./registry.ts";

type Handlers = {
  readonly [Kind in HostFact["kind"]]?: (fact: Extract<HostFact, { kind: Kind }>) => void;
};

export class FactMetrics {
  /** Facts come by the thousand for every second: a map finds them faster than an object. */
  readonly #handlers: ReadonlyMap<string, (fact: never) => void>;

  constructor(registry: Registry) {
    const handlers: Handlers = {
      ...requests(registry),
      ...reads(registry),
      ...hints(registry),
      ...members(registry),
      ...antiEntropy(registry),
      ...deletions(registry),
      ...layouts(registry),
      ...connections(registry),
    };
    this.#handlers = new Map(Object.entries(handlers));
  }

  onFact(fact: HostFact): void {
    this.#handlers.get(fact.kind)?.(fact as never);
  }
}

function requests(registry: Registry): Handlers {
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
  const owners = registry.histogram(
    "gramme_owner_duration_seconds",
    "From asking another owner to its answer: to a read, or that it holds a write",
    "peer",
    "part",
  );
  return {
    "request-finished": ({ operation, outcome, elapsedMs, needed, owners: of }) => {
      finished.add(1, operation, outcome);
      // What is refused at once would make everything else look slow.
      if (of > 0) durations.observe(elapsedMs, operation, levelOf(needed, of));
    },
    "request-forwarded": () => forwarded.add(1),
    "owner-answered": ({ peer, part, elapsedMs }) => owners.observe(elapsedMs, peer, part),
  };
}

function reads(registry: Registry): Handlers {
  const siblings = registry.counter(
    "gramme_reads_with_siblings_total",
    "Reads that found several concurrent values",
  );
  const differences = registry.counter(
    "gramme_read_differences_total",
    "Owners that held something else than the node that read",
  );
  const repairs = registry.counter(
    "gramme_read_repairs_total",
    "Owners that a read found behind and sent what they lacked: in-time, or late, after its answer",
    "when",
  );
  const writtenBack = registry.counter(
    "gramme_read_write_backs_total",
    "Owners that had to hold what a session read before it was answered",
  );
  const further = registry.counter(
    "gramme_further_asks_total",
    "Nodes asked beyond the first: a hedge, a spare for a silent owner, a stand-in for one away",
    "why",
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
    "gramme_epochs_taken_total",
    "New epochs of this node for a key, by their reason; many but first are a sign of lost data",
    "reason",
  );
  return {
    "siblings-seen": () => siblings.add(1),
    "digest-differed": () => differences.add(1),
    "read-repaired": ({ late }) => repairs.add(1, late ? "late" : "in-time"),
    "read-written-back": () => writtenBack.add(1),
    "hedge-asked": () => further.add(1, "hedge"),
    "spare-asked": () => further.add(1, "spare"),
    "stand-in-asked": () => further.add(1, "stand-in"),
    "hedge-won": () => hedgesWon.add(1),
    "row-damaged": () => damaged.add(1),
    "epoch-taken": ({ reason }) => epochs.add(1, reason),
  };
}

function hints(registry: Registry): Handlers {
  const kept = registry.counter(
    "gramme_hints_kept_total",
    "Writes that this node has kept for an owner that could not be reached",
    "target",
  );
  const delivered = registry.counter(
    "gramme_hints_delivered_total",
    "Writes that were kept for an owner and that it holds by now",
    "target",
  );
  return {
    "hint-kept": ({ target }) => kept.add(1, target),
    "hint-delivered": ({ target }) => delivered.add(1, target),
  };
}

function members(registry: Registry): Handlers {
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
  const alarms = registry.counter(
    "gramme_member_alarms_total",
    "What should not happen among members: accused, refused, refused-by, clone, no-room",
    "what",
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
    "member-forgotten": ({ member }) => {
      states.delete(member);
      recount();
    },
    "accusation-refuted": () => alarms.add(1, "accused"),
    "member-refused": () => alarms.add(1, "refused"),
    "refused-by": () => alarms.add(1, "refused-by"),
    "clone-seen": () => alarms.add(1, "clone"),
    "member-ignored": () => alarms.add(1, "no-room"),
    "awareness-changed": ({ score }) => awareness.set(score),
    "stall-noticed": () => stalls.add(1),
  };
}

function antiEntropy(registry: Registry): Handlers {
  const exchanges = registry.counter(
    "gramme_exchanges_total",
    "Comparisons of a partition with another owner that this node began, by how they ended",
    "result",
  );
  const durations = registry.histogram(
    "gramme_exchange_duration_seconds",
    "From the beginning of a comparison of a partition to its end",
  );
  const keys = registry.counter(
    "gramme_exchange_keys_total",
    "Keys in these comparisons: compared, moved, unchanged (moved for nothing), recent, stuck",
    "what",
  );
  const declined = registry.counter(
    "gramme_exchanges_declined_total",
    "Comparisons that other owners began and this node declined",
    "reason",
  );
  const built = registry.counter(
    "gramme_trees_built_total",
    "Trees of sums that were made anew from the rows of a partition",
  );
  const differed = registry.counter(
    "gramme_tree_leaves_differed_total",
    "Leaves of such trees that were not what the writes had made of them: rot, or a bug",
  );
  return {
    "exchange-finished": (fact) => {
      exchanges.add(1, fact.result);
      durations.observe(fact.elapsedMs);
      keys.add(fact.keysCompared, "compared");
      keys.add(fact.keysMoved, "moved");
      keys.add(fact.keysUnchanged, "unchanged");
      keys.add(fact.keysRecent, "recent");
      keys.add(fact.keysStuck, "stuck");
    },
    "exchange-declined": ({ reason }) => declined.add(1, reason),
    "tree-built": () => built.add(1),
    "tree-differed": ({ leaves }) => differed.add(leaves),
  };
}

function deletions(registry: Registry): Handlers {
  const purged = registry.counter(
    "gramme_tombstones_purged_total",
    "Deletions that this node has forgotten, since every member has vouched for them",
  );
  const rounds = registry.counter(
    "gramme_purge_rounds_total",
    "Rounds of asking the members about deletions, by how they ended",
    "result",
  );
  const durations = registry.histogram(
    "gramme_purge_round_duration_seconds",
    "From the beginning of a round of asking about deletions to its end",
  );
  return {
    "tombstone-purged": () => purged.add(1),
    "purge-finished": ({ result, elapsedMs }) => {
      rounds.add(1, result);
      durations.observe(elapsedMs);
    },
  };
}

function layouts(registry: Registry): Handlers {
  const adopted = registry.counter(
    "gramme_layouts_adopted_total",
    "Layouts that this node went over to",
  );
  const filled = registry.counter(
    "gramme_partitions_filled_total",
    "Partitions that it was brought as a new owner",
  );
  const rows = registry.counter(
    "gramme_partition_rows_filled_total",
    "Rows that came with partitions",
  );
  const bytes = registry.counter(
    "gramme_partition_filled_bytes_total",
    "Bytes of rows that came with partitions",
  );
  const erased = registry.counter(
    "gramme_leftover_rows_erased_total",
    "Rows erased of partitions that it does not own any more",
  );
  return {
    "layout-adopted": () => adopted.add(1),
    "partition-filled": (fact) => {
      filled.add(1);
      rows.add(fact.rows);
      bytes.add(fact.bytes);
    },
    "leftovers-erased": (fact) => erased.add(fact.rows),
  };
}

function connections(registry: Registry): Handlers {
  const made = registry.counter(
    "gramme_links_made_total",
    "Connections with a member that were made",
    "peer",
  );
  const lost = registry.counter(
    "gramme_links_lost_total",
    "Connections with a member that ended",
    "peer",
  );
  const failed = registry.counter(
    "gramme_greetings_failed_total",
    "Connections that came to nothing: refused by us, by them, or ended before anybody spoke",
    "by",
  );
  const clients = registry.counter(
    "gramme_clients_closed_total",
    "Connections of native clients that ended",
  );
  const dropped = registry.counter(
    "gramme_messages_ignored_total",
    "Messages that came and were not acted on, by the reason",
    "reason",
  );
  return {
    "peer-linked": ({ peer }) => made.add(1, peer),
    "peer-lost": ({ peer }) => lost.add(1, peer),
    "connection-refused": ({ by }) => failed.add(1, by),
    "greeting-failed": () => failed.add(1, "nobody"),
    "client-closed": () => clients.add(1),
    "message-dropped": ({ reason }) => dropped.add(1, reason),
  };
}

/** Of so many owners: the word that people use for it. */
function levelOf(needed: number, owners: number): string {
  if (needed === 1) return "one";
  if (needed === owners) return "all";
  return needed === Math.floor(owners / 2) + 1 ? "quorum" : String(needed);
}
