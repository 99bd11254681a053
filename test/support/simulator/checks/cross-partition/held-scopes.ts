/**
 * Checker `held-scopes`: every chosen entry lists exactly the scopes that are prepared and not
 * finished. Nothing but its own finish changes a held scope, no response shows one that has an
 * intent, and every hold ends once the faults have.
 */
import type { LogEntry } from "#src/core/commit-log/messages.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { scopeOf } from "#src/core/model/ring/scope.ts";
import type { ScopeHold } from "#src/core/protocol/cross-partition.ts";
import type { Outcome } from "#src/core/protocol/outcomes.ts";
import { isReplicaPoll } from "#src/core/protocol/replica-poll.ts";
import type { ClientRequest } from "#src/core/protocol/requests.ts";
import { laterOutcomesOf } from "#src/core/protocol/run.ts";
import { intentKeyOf } from "#src/core/protocol/transaction-rows.ts";
import { formerPartitionOf } from "#src/core/quorum/bucket-rules.ts";
import type { RowWrite } from "#src/core/storage/engine.ts";
import type { CheckerFactory, RunView } from "#src/sim/cluster/checker.ts";
import { mergedRecord, recordOf } from "../storage/stored-records.ts";
import {
  AttemptChecker,
  type AttemptListener,
  nameOfPart,
  type PartRecord,
  type Place,
} from "./attempt-tracker.ts";

export const heldScopes: CheckerFactory = (run) => new HeldScopesChecker(run);

/** For each command of a request, the part that held its scope when the request arrived. */
type Holders = readonly (PartRecord | undefined)[];

class HeldScopesChecker extends AttemptChecker implements AttemptListener {
  readonly id = "held-scopes";
  readonly rule =
    "a prepared scope stays held and unchanged until its finish, which no read misses";
  /** By the node, the sender and the ID of the request. */
  readonly #arrivals: Map<string, Holders> = new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onRequest: (node, request) => this.#onRequest(node, "client", request),
      onResponse: (node, id, outcome) => this.#onResponse(node, "client", id, outcome),
      onReceive: (from, to, message) => {
        if (message.kind === "forward-request") this.#onRequest(to, from, message.request);
      },
      onSend: (from, to, message) => {
        if (message.kind !== "forward-response") return;
        this.#onResponse(from, to, message.id, message.outcome);
      },
      ...(run.nodes.length === 1 && {
        onPersist: (node, writes) => this.#checkDirect(node, writes),
      }),
    });
  }

  onPrepared(part: PartRecord, holder: PartRecord | undefined): void {
    const { partition, scope, intent } = part;
    const { partitioner } = this.run.layout;
    const isCovered =
      partitioner.of(intentKeyOf(partitioner, scope)) === partition &&
      intent.every(({ key }) => scopeOf(partitioner, key) === scope);
    this.expect(isCovered, "X2 or X10", partition, () => {
      return `${nameOfPart(part)} is in another log than its scope, or writes another scope`;
    });
    if (!this.isIntact(part)) return;
    this.expect(holder === undefined, "X2", partition, () => {
      return `${nameOfPart(part)} was prepared while attempt ${holder!.attempt.id} held the scope`;
    });
  }

  onFinished(part: PartRecord): void {
    if (part.intent.length === 0) this.#checkUnchanged(part);
  }

  onEntry(place: Place, { holds }: LogEntry): void {
    const parts = [...this.attempts.holdersIn(place.partition).values()];
    if (parts.length + holds.length === 0 || !this.isIntact(place)) return;
    for (const part of parts) this.#checkUnchanged(part);
    const listed = textOf(holds);
    const prepared = textOf(parts.map(holdOf));
    this.expect(listed === prepared, "X1 or X3", place.partition, () => {
      return `entry ${place.sequence} lists the holds [${listed}], and not [${prepared}]`;
    });
  }

  /** A scripted scenario may end at any step, so only a run that has healed is judged. */
  protected override checkFinalState(run: RunView): void {
    if (run.phase !== "done") return;
    this.logs.update();
    for (const partition of this.attempts.sequences.keys()) {
      const { owners } = run.layout.holders(partition);
      const isHeld = this.logs.resets.has(partition)
        ? owners.every((node) => this.logs.log(node, partition).tail?.entry.holds.length)
        : this.attempts.holdersIn(partition).size > 0;
      this.expect(!isHeld, "X12", partition, () => "a scope is still held after the recovery");
    }
    for (const key of this.attempts.intentKeys) {
      const partition = run.layout.partitioner.of(key);
      if (!this.isIntact({ partition })) continue;
      this.expect(mergedRecord(run, key).dots.length === 0, "X12", partition, () => {
        return `${key} still has an intent after the recovery`;
      });
    }
  }

  #checkUnchanged(part: PartRecord): void {
    if (!this.isIntact(part)) return;
    this.expect(part.changes.length === 0, "X2", part.partition, () => {
      return `${part.changes[0]!.key} was changed while ${nameOfPart(part)} held it`;
    });
  }

  /** A sole member also writes rows without an entry. It merges only the entries in its log. */
  #checkDirect(node: NodeId, writes: readonly RowWrite[]): void {
    this.logs.update();
    for (const { partition, key, row } of writes) {
      const holder = this.#holderOf(key);
      if (holder?.partition !== partition || !recordOf(row)?.dots.length) continue;
      const { entry, previous } = this.logs.log(node, partition).tail!;
      const isLogged = [entry, previous].some(({ rows }) => rows.some((each) => each.key === key));
      this.expect(isLogged, "X2", partition, () => {
        return `${key} was written directly while ${nameOfPart(holder)} held it`;
      });
    }
  }

  #holderOf(key: Key): PartRecord | undefined {
    const { partitioner, catalogue } = this.run.layout;
    const holder = this.attempts.holderOf(partitioner.of(key), key);
    return holder && catalogue.rulesOf(key).isLinearizable ? holder : undefined;
  }

  #onRequest(node: NodeId, sender: string, request: ClientRequest): void {
    // A call from before a bucket move gets only its stored reply, from the bucket's former log.
    if (formerPartitionOf(this.run.layout, request) !== undefined) return;
    // A poll is a diagnosis that compares the rows of the replicas, and is no linearizable read.
    if (isReplicaPoll(request)) return;
    const holders = [request, ...request.later].map(({ key }) => this.#holderOf(key));
    if (holders.some(Boolean)) this.#arrivals.set(`${node} ${sender} ${request.id}`, holders);
  }

  /** If a hold has lasted from the arrival until the response, the plan ran while it lasted. */
  #onResponse(node: NodeId, sender: string, id: number, outcome: Outcome): void {
    if (this.#arrivals.size === 0) return;
    const holders = this.#arrivals.get(`${node} ${sender} ${id}`);
    this.#arrivals.delete(`${node} ${sender} ${id}`);
    if (holders === undefined || outcome.kind === "failed") return;
    this.logs.update();
    for (const holder of holders.slice(0, 1 + laterOutcomesOf(outcome).length)) {
      // Without an intent, the rows have every acknowledged write, as a linearizable read needs.
      if (!holder?.buckets.length || !this.isIntact(holder)) continue;
      this.expect(holder.finish !== undefined, "X2", holder.partition, () => {
        return `${node} answered a request while ${nameOfPart(holder)} held its key`;
      });
    }
  }
}

function holdOf({ attempt: { id, decisionKey }, scope, buckets }: PartRecord): ScopeHold {
  return { attempt: id, decisionKey, scope, buckets };
}

function textOf(holds: readonly ScopeHold[]): string {
  return holds
    .map(({ scope, attempt, decisionKey, buckets }) => {
      return `${scope} by ${attempt} at ${decisionKey} in (${buckets.toSorted().join(" ")})`;
    })
    .toSorted()
    .join(", ");
}
