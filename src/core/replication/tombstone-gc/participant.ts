/**
 * A member's role in tombstone GC rounds. It reports the tombstones that it cannot confirm, and
 * advances its GC epoch together with the other members.
 *
 * From a round's first request on, the member watches the keys. Any row write or hint for a key
 * blocks its tombstone, even if the hint exists only briefly. The member confirms only durable
 * state, because a crash must not restore a pre-delete row or a delivered hint. It rejects rounds
 * that it does not know, for example after a restart. Each watch has a new ID, which the leader
 * echoes, so a duplicate `gc-watch` cannot hide a period in which the member was not watching.
 *
 * The leader of a round is the preferred coordinator of its keys. `round.ts` describes the steps.
 */
import type { Instant } from "../../base/instant.ts";
import { IdTable } from "../../base/id-table.ts";
import type { Random } from "../../base/random.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { DiskWriteResult } from "../../storage/engine.ts";
import type { GcEpochs } from "./gc-epochs.ts";
import type {
  GcMessage,
  GcStepRequest,
  GcStepNumber,
  GcWatchRequest,
  Tombstone,
} from "./messages.ts";
import type { TombstoneGcStore } from "./store.ts";

export interface GcParticipantDeps {
  readonly self: NodeId;
  readonly gcEpochs: GcEpochs;
  readonly random: Random;
  readonly gcEpochMs: number;
  readonly store: TombstoneGcStore;
  readonly layout: () => Layout;
  readonly advanceGcEpoch: (now: Instant, gcEpoch: number) => void;
  readonly send: (to: NodeId, message: GcMessage) => void;
}

interface WatchedRound {
  readonly leader: NodeId;
  readonly id: number;
  readonly watch: number;
  readonly tombstones: readonly Tombstone[];
  readonly indexes: ReadonlyMap<Key, number>;
  readonly blocked: Set<number>;
  /** The indexes of the rows that have live values and are only pruned. */
  readonly live: Set<number>;
  /** The last step to which this member responded. */
  step: 0 | 1 | GcStepNumber;
  /** The GC epoch requested in step 3. */
  gcEpoch: number;
}

interface Pending {
  readonly gcEpoch: number;
  /**
   * The round to respond to once the write is durable, or undefined if it only persists an epoch.
   */
  readonly watched: WatchedRound | undefined;
  readonly step: 1 | GcStepNumber;
}

/**
 * The first token that tombstone GC passes to `Effects.persist`. `Replica` counts up from zero, and
 * hints count down.
 */
export const GC_TOKENS_MIN: number = 2 ** 52;

const WATCH_MAX: number = 2 ** 32;

export class GcParticipant {
  readonly #deps: GcParticipantDeps;
  readonly #rounds: Map<NodeId, WatchedRound> = new Map();
  readonly #pending: IdTable<Pending> = new IdTable(GC_TOKENS_MIN);

  constructor(deps: GcParticipantDeps) {
    this.#deps = deps;
  }

  onWatch(from: NodeId, { id, epoch, tombstones }: GcWatchRequest): void {
    if (epoch !== this.#deps.layout().epoch) return this.#reject(from, id);
    const known = this.#rounds.get(from);
    if (known?.id === id) return known.step === 0 ? undefined : this.#respond(known, 1);
    const indexes = new Map(tombstones.map(({ key }, index) => [key, index]));
    const watched: WatchedRound = {
      leader: from,
      id,
      watch: this.#deps.random.integer(WATCH_MAX),
      tombstones,
      indexes,
      blocked: new Set(),
      live: new Set(),
      step: 0,
      gcEpoch: 0,
    };
    this.#rounds.set(from, watched);
    this.#verify(watched);
    this.#respondDurably(watched, 1);
  }

  onStep(now: Instant, from: NodeId, { id, watch, step, gcEpoch }: GcStepRequest): void {
    const watched = this.#rounds.get(from);
    if (watched?.id !== id || watched.watch !== watch || watched.step === 0) {
      return this.#reject(from, id);
    }
    const { gcEpochs, gcEpochMs, advanceGcEpoch } = this.#deps;
    if (step === 2 || watched.step >= step) return this.#respond(watched, step);
    if (gcEpochs.current < gcEpoch) {
      if (gcEpochs.ageMs(now) < gcEpochMs) return;
      advanceGcEpoch(now, gcEpoch);
    }
    if (step === 3) watched.gcEpoch = gcEpoch;
    if (step === 4) this.#verify(watched);
    this.#respondDurably(watched, step);
  }

  /**
   * The highest GC epoch in which a round may have ended by the time that a peer reads this value.
   * A round that awaits only this member's step 4 response counts as finished.
   */
  get gcEpochAhead(): number {
    let ahead = this.#deps.gcEpochs.current;
    for (const { step, gcEpoch } of this.#rounds.values()) {
      if (step === 3) ahead = Math.max(ahead, gcEpoch + 1);
    }
    return ahead;
  }

  /**
   * Whether this member has completed step 4 of the round without blocking the key, and its row
   * had no live value. If so, the row may be removed even if it has since become unreadable.
   */
  hasConfirmedDead(leader: NodeId, id: number, key: Key): boolean {
    const watched = this.#rounds.get(leader);
    if (watched?.id !== id || watched.step !== 4) return false;
    const index = watched.indexes.get(key);
    return index !== undefined && !watched.blocked.has(index) && !watched.live.has(index);
  }

  /** Blocks the key in all rounds, because its row was written or a hint was stored for it. */
  onChange(key: Key): void {
    for (const { indexes, blocked } of this.#rounds.values()) {
      const index = indexes.get(key);
      if (index !== undefined) blocked.add(index);
    }
  }

  /** Stops watching for a leader whose round has ended or is no longer valid. */
  endRound(leader: NodeId): void {
    this.#rounds.delete(leader);
  }

  endAllRounds(): void {
    this.#rounds.clear();
  }

  /** Persists the current GC epoch, independently of any round. */
  persistGcEpoch(): void {
    this.#respondDurably(undefined, 1);
  }

  completed(token: number, result: DiskWriteResult): void {
    const pending = this.#pending.take(token);
    if (pending === undefined) return;
    const { gcEpoch, watched, step } = pending;
    if (result === "durable") this.#deps.gcEpochs.onDurable(gcEpoch);
    if (watched === undefined) return;
    if (this.#rounds.get(watched.leader) !== watched) return;
    if (result === "durable") this.#respond(watched, step);
    else if (step === 1) this.endRound(watched.leader);
  }

  #verify({ tombstones, blocked, live }: WatchedRound): void {
    const { store, layout, self } = this.#deps;
    const { partitioner } = layout();
    for (const [index, tombstone] of tombstones.entries()) {
      if (blocked.has(index)) continue;
      const { key } = tombstone;
      const partition = partitioner.of(key);
      // A former replica blocks the tombstone if it has a row, which may be the deleted value. An
      // unreadable row is harmless there, because it is never sent to another node.
      const isHolder = layout().isHolder(self, partition);
      const match = isHolder ? store.match(partition, key, tombstone) : undefined;
      const isHeld = isHolder ? match !== undefined : typeof store.get(partition, key) !== "object";
      if (match === "prunable") live.add(index);
      if (!isHeld || store.hasHint(partition, key)) blocked.add(index);
    }
  }

  /** Responds once all earlier writes are durable. */
  #respondDurably(watched: WatchedRound | undefined, step: 1 | GcStepNumber): void {
    const { store, gcEpochs } = this.#deps;
    const token = this.#pending.nextId();
    this.#pending.set(token, { gcEpoch: gcEpochs.current, watched, step });
    store.persist(gcEpochs.row(), token);
  }

  #respond(watched: WatchedRound, step: 1 | GcStepNumber): void {
    const { leader, id, watch } = watched;
    if (watched.step < step) watched.step = step;
    const blocked = [...watched.blocked].sort((left, right) => left - right);
    const gcEpoch = this.#deps.gcEpochs.current;
    this.#deps.send(leader, { kind: "gc-response", id, watch, step, gcEpoch, blocked });
  }

  #reject(to: NodeId, id: number): void {
    this.#deps.send(to, { kind: "gc-rejected", id });
  }
}
