/**
 * Follows the transactions across partitions, for the checkers in this folder. It reads only the
 * chosen entries of the commit logs, and the decisions that a sole member stores without an entry.
 *
 * A part with changes holds its scope from the row that puts its intent to the row that deletes it.
 * A part without changes has no rows, so it holds its scope while the entries list it.
 */
import type { LogEntry } from "#src/core/commit-log/messages.ts";
import { isReserved } from "#src/core/model/buckets/catalogue.ts";
import { registerValue } from "#src/core/model/causality/register.ts";
import type { CausalRecord } from "#src/core/model/causality/record.ts";
import { bucketOf, type Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { scopeOf } from "#src/core/model/ring/scope.ts";
import type { Attempt } from "#src/core/protocol/cross-partition.ts";
import type { RowDelta } from "#src/core/protocol/messages.ts";
import {
  DECISION_PREFIX,
  decodeDecision,
  decodeIntent,
  INTENT_PREFIX,
} from "#src/core/protocol/transaction-rows.ts";
import type { RunView } from "#src/sim/cluster/checker.ts";
import type { Observer } from "#src/sim/cluster/observer.ts";
import { LogChecker } from "../commit-log/log-checker.ts";
import { type LogListener, LogTracker, type ProposalRecord } from "../commit-log/log-tracker.ts";
import { deltaOf, recordOf } from "../storage/stored-records.ts";

/** The entry in which a step was chosen. */
export interface Place {
  readonly partition: number;
  readonly sequence: number;
}

export interface AttemptRecord {
  readonly id: number;
  readonly decisionKey: Key;
  /** The partition of the home. */
  readonly partition: number;
  /** In the order of their prepares. */
  readonly parts: PartRecord[];
  decision: (Place & { readonly scopes: readonly number[] }) | undefined;
}

export interface PartRecord extends Place {
  readonly attempt: AttemptRecord;
  readonly scope: number;
  /** It is empty if the part changes nothing. */
  readonly intent: readonly RowDelta[];
  /** The buckets that the part writes, even without a change. It is empty if it only checks. */
  readonly buckets: readonly string[];
  /** The changes of the scope that were chosen while the part held it. */
  readonly changes: RowDelta[];
  finish: Place | undefined;
}

export interface AttemptListener {
  /** `holder` is the part that held the scope until now, if any did. */
  onPrepared?(part: PartRecord, holder: PartRecord | undefined): void;
  /** `replaced` is the attempt whose decision was in the row. */
  onDecided?(attempt: AttemptRecord, replaced: AttemptRecord | undefined): void;
  onFinished?(part: PartRecord): void;
  /** Called once for each entry, after the calls for its steps. */
  onEntry?(place: Place, entry: LogEntry): void;
}

export abstract class AttemptChecker extends LogChecker {
  protected readonly attempts: AttemptTracker;

  constructor(run: RunView) {
    super(run);
    this.attempts = this.track(AttemptTracker.of(run, this as AttemptListener)).tracker;
  }

  /**
   * Counts a case, and returns false if one of its logs may have lost entries. By guarantees.md, a
   * transaction can be partial after an accepted data loss.
   */
  protected isIntact(...logs: readonly { readonly partition: number }[]): boolean {
    return this.counts(logs.every(({ partition }) => !this.logs.resets.has(partition)));
  }
}

const NO_PARTS: ReadonlyMap<number, PartRecord> = new Map();
const trackers = new WeakMap<RunView, AttemptTracker>();

export class AttemptTracker implements LogListener {
  /** The keys of all intent rows so far. */
  readonly intentKeys: Set<Key> = new Set();
  /** The sequence of the last chosen entry, by partition. */
  readonly sequences: number[] = [];
  readonly #run: RunView;
  readonly #logs: LogTracker;
  readonly #listeners: AttemptListener[] = [];
  readonly #attempts: Map<number, AttemptRecord> = new Map();
  /** By partition and scope. */
  readonly #holders: Map<number, PartRecord>[] = [];
  readonly #decisions: Map<Key, AttemptRecord> = new Map();
  /** The decision rows that a sole member has written, until they are durable. */
  readonly #direct: Map<Key, NodeId> = new Map();

  /** The checkers of a run share one tracker. Only the first of them gets hooks to register. */
  static of(
    run: RunView,
    listener: AttemptListener,
  ): { tracker: AttemptTracker; observer: Observer } {
    const known = trackers.get(run);
    const tracker = known ?? new AttemptTracker(run);
    trackers.set(run, tracker);
    tracker.#listeners.push(listener);
    return { tracker, observer: known === undefined ? tracker.#observer() : {} };
  }

  /** An `AttemptChecker` has registered the hooks of the `LogTracker` already. */
  private constructor(run: RunView) {
    this.#run = run;
    this.#logs = LogTracker.of(run, this).tracker;
  }

  /** Returns the parts that hold scopes of the partition, by scope. */
  holdersIn(partition: number): ReadonlyMap<number, PartRecord> {
    return this.#holders[partition] ?? NO_PARTS;
  }

  /** Returns the part that holds the scope of a key in a linearizable bucket. */
  holderOf(partition: number, key: Key): PartRecord | undefined {
    const holders = this.holdersIn(partition);
    if (holders.size === 0 || isReserved(key)) return undefined;
    return holders.get(scopeOf(this.#run.layout.partitioner, key));
  }

  onChosen({ term: { partition }, sequence, entry, previous }: ProposalRecord): void {
    // A new term chooses its inherited entry again.
    if (sequence <= (this.sequences[partition] ?? -1)) return;
    this.#readDirectDecisions();
    this.sequences[partition] = sequence;
    const place = { partition, sequence };
    for (const row of entry.rows) {
      if (row.key.startsWith(INTENT_PREFIX)) this.#onIntentRow(place, row, entry);
      else if (row.key.startsWith(DECISION_PREFIX)) {
        this.#onDecisionRow(place, row.key, deltaOf(row.delta));
      } else this.holderOf(partition, row.key)?.changes.push(row);
    }
    for (const part of this.holdersIn(partition).values()) {
      const isListed = entry.holds.some(({ scope, attempt }) => {
        return scope === part.scope && attempt === part.attempt.id;
      });
      if (!isListed && part.buckets.length === 0) this.#finish(place, part);
    }
    for (const hold of entry.holds) {
      const isOld = previous.holds.some(({ scope, attempt }) => {
        return scope === hold.scope && attempt === hold.attempt;
      });
      if (!isOld && hold.buckets.length === 0) this.#prepare(place, hold, hold.scope, []);
    }
    for (const listener of this.#listeners) listener.onEntry?.(place, entry);
  }

  #observer(): Observer {
    return {
      onPersist: (node, writes) => {
        for (const { key } of writes) {
          if (!key.startsWith(DECISION_PREFIX)) continue;
          if (this.#run.layoutOf(node).nodes.length > 1) return;
          this.#logs.update();
          this.#readDirectDecisions();
          this.#direct.set(key, node);
        }
      },
    };
  }

  /** A direct commit is chosen once it is durable. */
  #readDirectDecisions(): void {
    for (const [key, node] of this.#direct) {
      const record = recordOf(this.#run.durableRow(node, key));
      const partition = this.#run.layout.partitioner.of(key);
      const place = { partition, sequence: this.sequences[partition]! };
      if (record !== undefined && this.#onDecisionRow(place, key, record)) this.#direct.delete(key);
    }
  }

  #onIntentRow(place: Place, { key, delta }: RowDelta, { holds }: LogEntry): void {
    const scope = Number.parseInt(key.slice(INTENT_PREFIX.length));
    const [dot] = deltaOf(delta).dots;
    this.intentKeys.add(key);
    if (dot !== undefined) {
      const intent = decodeIntent(registerValue(dot))!;
      const listed = holds.find((each) => each.scope === scope && each.attempt === intent.attempt);
      return this.#prepare(place, intent, scope, intent.rows, listed?.buckets);
    }
    const part = this.holdersIn(place.partition).get(scope);
    if (part !== undefined) this.#finish(place, part);
  }

  /** Returns whether the record has a new decision. */
  #onDecisionRow(place: Place, decisionKey: Key, { dots: [dot] }: CausalRecord): boolean {
    const decision = dot && decodeDecision(registerValue(dot))!;
    const attempt = decision && this.#attemptOf({ attempt: decision.attempt, decisionKey });
    if (attempt === undefined || attempt.decision !== undefined) return false;
    // A participant that reads another row does not find the decision.
    if (attempt.decisionKey === decisionKey) attempt.decision = { ...place, ...decision! };
    const replaced = this.#decisions.get(decisionKey);
    this.#decisions.set(decisionKey, attempt);
    for (const listener of this.#listeners) listener.onDecided?.(attempt, replaced);
    return true;
  }

  #prepare(
    place: Place,
    named: Attempt,
    scope: number,
    intent: readonly RowDelta[],
    listed: readonly string[] = [],
  ): void {
    const attempt = this.#attemptOf(named);
    const buckets = [...new Set([...intent.map(({ key }) => bucketOf(key)), ...listed])];
    const part = { ...place, attempt, scope, intent, buckets, changes: [], finish: undefined };
    const holders = (this.#holders[place.partition] ??= new Map());
    const holder = holders.get(scope);
    holders.set(scope, part);
    attempt.parts.push(part);
    for (const listener of this.#listeners) listener.onPrepared?.(part, holder);
  }

  #finish(place: Place, part: PartRecord): void {
    part.finish = place;
    this.#holders[part.partition]!.delete(part.scope);
    for (const listener of this.#listeners) listener.onFinished?.(part);
  }

  #attemptOf({ attempt: id, decisionKey }: Attempt): AttemptRecord {
    if (!this.#attempts.has(id)) {
      const partition = this.#run.layout.partitioner.of(decisionKey);
      this.#attempts.set(id, { id, decisionKey, partition, parts: [], decision: undefined });
    }
    return this.#attempts.get(id)!;
  }
}

export function nameOfPart({ attempt, scope }: PartRecord): string {
  return `the part of attempt ${attempt.id} in scope ${scope}`;
}
