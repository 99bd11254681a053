/**
 * A member's part in the rounds of others: it says which tombstones it cannot vouch for, and goes
 * from era to era with the rest.
 *
 * From the first question of a round on it watches the keys: a row that is stored or a hint that is
 * kept meanwhile, be it for a moment, makes a key unclear. What it vouches for is durable when it
 * says so: a crash must not bring back the row before the tombstone, nor a hint that was delivered.
 * A round that it does not know, since it has started anew, it refuses. The leader repeats the
 * number of the watch, which is another one each time: a first question that comes twice vouches
 * for no time in which nobody watched.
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
  /** The last that was answered. */
  step: 0 | 1 | GcStepNumber;
  /** The one that the third question has begun. */
  gcEpoch: number;
}

interface Pending {
  readonly gcEpoch: number;
  /** What to say then, and of which round; nothing of an era that nobody asked for. */
  readonly watched: WatchedRound | undefined;
  readonly step: 1 | GcStepNumber;
}

/** Tokens of writes: replicas count upwards from zero, hints downwards. */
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
   * The era that a round may have ended in by the time that anybody hears of this: one that only
   * waits for the fourth answer of this member is as good as over.
   */
  get gcEpochAhead(): number {
    let ahead = this.#deps.gcEpochs.current;
    for (const { step, gcEpoch } of this.#rounds.values()) {
      if (step === 3) ahead = Math.max(ahead, gcEpoch + 1);
    }
    return ahead;
  }

  /**
   * Whether it has answered all questions of that round, and since the first of them nothing has
   * come to this key: what it cannot read now is what it has vouched for.
   */
  hasConfirmed(leader: NodeId, id: number, key: Key): boolean {
    const watched = this.#rounds.get(leader);
    if (watched?.id !== id || watched.step !== 4) return false;
    const index = watched.indexes.get(key);
    return index !== undefined && !watched.blocked.has(index);
  }

  /** A row of this key was stored, or a hint was kept. */
  onChange(key: Key): void {
    for (const { indexes, blocked } of this.#rounds.values()) {
      const index = indexes.get(key);
      if (index !== undefined) blocked.add(index);
    }
  }

  /** The round is over, or what its leader says is not to be relied upon any more. */
  endRound(leader: NodeId): void {
    this.#rounds.delete(leader);
  }

  endAllRounds(): void {
    this.#rounds.clear();
  }

  /** An era was begun that nobody here was asked for. */
  persistGcEpoch(): void {
    this.#respondDurably(undefined, 1);
  }

  completed(token: number, answer: DiskWriteResult): void {
    const pending = this.#pending.take(token);
    if (pending === undefined) return;
    const { gcEpoch, watched, step } = pending;
    if (answer === "durable") this.#deps.gcEpochs.onDurable(gcEpoch);
    if (watched === undefined) return;
    if (this.#rounds.get(watched.leader) !== watched) return;
    if (answer === "durable") this.#respond(watched, step);
    else if (step === 1) this.endRound(watched.leader);
  }

  #verify({ tombstones, blocked }: WatchedRound): void {
    const { store, layout, self } = this.#deps;
    const { partitioner } = layout();
    for (const [index, tombstone] of tombstones.entries()) {
      if (blocked.has(index)) continue;
      const { key } = tombstone;
      const partition = partitioner.of(key);
      // Who does not hold it any more may still have what was deleted; what it cannot read it will
      // never tell anybody.
      const isHeld = layout().isHolder(self, partition)
        ? store.isTombstone(partition, key, tombstone)
        : typeof store.get(partition, key) !== "object";
      if (!isHeld || store.hasHint(partition, key)) blocked.add(index);
    }
  }

  /** Once everything is durable that was written before. */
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
