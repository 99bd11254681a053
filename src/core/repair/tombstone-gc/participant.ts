/**
 * A member's role in tombstone GC rounds. It reports the rows that it cannot confirm, reports its
 * GC epoch, and collects rows when the leader requests it.
 *
 * From a round's first request on, the member watches the keys. Any row write or hint for a key
 * blocks it, even if the hint exists only briefly. The member confirms only durable state, because
 * a crash must not restore a pre-delete row or a delivered hint. It rejects rounds that it does not
 * know, for example after a restart. Each watch has a new ID, which the leader echoes, so a
 * duplicate `gc-watch` cannot hide a period in which the member was not watching.
 *
 * Dropping a watch is always safe, so the member drops the oldest ones when they time out or exceed
 * its memory limit. `round.ts` describes the steps.
 */
import { assert } from "../../base/assert.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import type { Collectable } from "../../model/causality/collectable.ts";
import { expiryLeaderOf } from "../../model/ring/copysets.ts";
import type { Key } from "../../model/keys/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import { roundLifetimeMs, type TombstoneGcConfig } from "./config.ts";
import type { GcEpochs } from "./gc-epochs.ts";
import {
  type GcCandidate,
  type GcCollectRequest,
  type GcConfirmRequest,
  type GcEpochRequest,
  type GcMessage,
  type GcStep,
  type GcWatchRequest,
  watchBytes,
} from "./messages.ts";
import type { TombstoneGcStore } from "./store.ts";

export interface GcParticipantDeps {
  readonly self: NodeId;
  readonly config: TombstoneGcConfig;
  readonly gcEpochs: GcEpochs;
  readonly random: Random;
  readonly store: Pick<
    TombstoneGcStore,
    "get" | "match" | "hasHint" | "hasOpenValue" | "collect" | "persist"
  >;
  readonly layout: () => Layout;
  readonly isUp: (peer: NodeId) => boolean;
  readonly send: (to: NodeId, message: GcMessage) => void;
  /** Called after the completion of each write of the GC epoch has been handled. */
  readonly onPersisted: (now: Instant) => void;
}

interface WatchedRound {
  readonly leader: NodeId;
  readonly id: number;
  readonly watch: number;
  readonly keys: readonly Key[];
  readonly partitions: readonly number[];
  readonly bytes: number;
  readonly expiresAt: Instant;
  state: "persisting" | "watching" | "confirmed";
}

const WATCH_MAX: number = 2 ** 32;

export class GcParticipant {
  readonly #deps: GcParticipantDeps;
  /** The rounds by leader and ID, oldest first. */
  readonly #rounds: Map<string, WatchedRound> = new Map();
  /**
   * The round that watches each unblocked key. There is one map per partition, so that growing a
   * map never pauses the node for long.
   */
  readonly #watched: (Map<Key, WatchedRound> | undefined)[] = [];
  #bytes = 0;

  constructor(deps: GcParticipantDeps) {
    this.#deps = deps;
  }

  get nextDeadline(): Instant {
    return this.#oldest?.expiresAt ?? Number.POSITIVE_INFINITY;
  }

  advance(now: Instant): void {
    if (now >= this.nextDeadline) this.#end(this.#oldest!);
  }

  onWatch(now: Instant, from: NodeId, request: GcWatchRequest): void {
    const { config, layout, random } = this.#deps;
    const { id, epoch, rows } = request;
    // Rule G14: The leader's layout may lack a member, or name other replicas.
    if (epoch !== layout().epoch) return this.#reject(from, id);
    const known = this.#rounds.get(roundName(from, id));
    if (known !== undefined) {
      return known.state === "persisting" ? undefined : this.#respond(known, "watch");
    }
    const { partitioner } = layout();
    const round: WatchedRound = {
      leader: from,
      id,
      watch: random.integer(WATCH_MAX),
      keys: rows.map(({ key }) => key),
      partitions: rows.map(({ key }) => partitioner.of(key)),
      bytes: watchBytes(rows),
      expiresAt: now + roundLifetimeMs(config),
      state: "persisting",
    };
    this.#bytes += round.bytes;
    while (this.#bytes > config.watchedBytesMax && this.#rounds.size > 0) this.#end(this.#oldest!);
    this.#rounds.set(roundName(from, id), round);
    this.#watchMatching(round, request);
    // Rule G4: A crash could bring back the row from before the delete, or a delivered hint.
    this.persistGcEpoch((isDurable) => {
      if (this.#rounds.get(roundName(from, id)) !== round) return;
      if (!isDurable) return this.#end(round);
      round.state = "watching";
      this.#respond(round, "watch");
    });
  }

  /** The caller has already adopted the request's GC epoch. */
  onEpochRequest(now: Instant, from: NodeId, request: GcEpochRequest): void {
    const { gcEpochs, config, send } = this.#deps;
    const [{ id }, gcEpoch] = [request, gcEpochs.current];
    assert(gcEpoch >= request.gcEpoch, "GC epoch {} was not adopted", request.gcEpoch);
    const remainingMs = Math.ceil(Math.max(0, config.gcEpochMs - gcEpochs.ageMs(now)));
    const response = { kind: "gc-epoch-response", id, gcEpoch, remainingMs } as const;
    // Rule G9: After a crash, this member would accept the messages of an expired epoch again.
    if (gcEpochs.isDurable) return send(from, response);
    this.persistGcEpoch((isDurable) => {
      if (isDurable) send(from, response);
    });
  }

  onConfirm(from: NodeId, { id, watch }: GcConfirmRequest): void {
    const round = this.#rounds.get(roundName(from, id));
    // Rule G5: Any other watch has missed the writes and hints from before its start.
    if (round?.watch !== watch || round.state === "persisting") return this.#reject(from, id);
    for (const [index, key] of round.keys.entries()) {
      // Rule G13: Once the tombstone is gone, the next plan would see that value again.
      if (this.#deps.store.hasOpenValue(key)) this.onChange(round.partitions[index]!, key);
    }
    round.state = "confirmed";
    this.#respond(round, "confirm");
  }

  onCollect(from: NodeId, { id, epoch, rowKind, rows }: GcCollectRequest): void {
    const { self, store, layout, send } = this.#deps;
    if (epoch !== layout().epoch) return this.#reject(from, id);
    const { partitioner } = layout();
    const round = this.#rounds.get(roundName(from, id));
    for (const row of rows) {
      const partition = partitioner.of(row.key);
      if (rowKind === "expired" && !layout().isHolder(self, partition)) continue;
      const isConfirmed =
        round?.state === "confirmed" && this.#watched[partition]?.get(row.key) === round;
      store.collect(partition, row.key, row, rowKind, isConfirmed, from === self);
    }
    this.endRound(from, id);
    send(from, { kind: "gc-response", id, watch: 0, step: "collect", blocked: [] });
  }

  /** Whether the key is in a round that this member leads, and has not blocked. */
  isWatching(partition: number, key: Key): boolean {
    return this.#watched[partition]?.get(key)?.leader === this.#deps.self;
  }

  /** Blocks the key, because its row was written, or a hint or a request has a record of it. */
  onChange(partition: number, key: Key): void {
    this.#watched[partition]?.delete(key);
  }

  blockPartition(partition: number): void {
    this.#watched[partition] = undefined;
  }

  endRound(leader: NodeId, id: number): void {
    const round = this.#rounds.get(roundName(leader, id));
    if (round !== undefined) this.#end(round);
  }

  endAllRounds(): void {
    this.#rounds.clear();
    this.#watched.length = 0;
    this.#bytes = 0;
  }

  /** Persists the current GC epoch. Once it is durable, all earlier writes are durable too. */
  persistGcEpoch(onCompleted?: (isDurable: boolean) => void): void {
    const { store, gcEpochs } = this.#deps;
    const gcEpoch = gcEpochs.current;
    store.persist(gcEpochs.row(), (now, result) => {
      if (result === "durable") gcEpochs.onDurable(gcEpoch);
      onCompleted?.(result === "durable");
      this.#deps.onPersisted(now);
    });
  }

  get #oldest(): WatchedRound | undefined {
    return this.#rounds.values().next().value;
  }

  /** Watches the keys that this member can confirm. That blocks them in any earlier round. */
  #watchMatching(round: WatchedRound, { rowKind, rows, absent }: GcWatchRequest): void {
    const { store } = this.#deps;
    for (const [index, row] of rows.entries()) {
      const partition = round.partitions[index]!;
      const isMatch =
        rowKind === "expired"
          ? this.#agreesToExpiry(round.leader, partition, row)
          : this.#hasNoOtherRow(partition, row, rowKind);
      if (!isMatch) continue;
      // Rule G2: The hint would be delivered after the collection, whatever it holds.
      if (store.hasHint(partition, row.key, absent)) continue;
      (this.#watched[partition] ??= new Map()).set(row.key, round);
    }
  }

  /**
   * A former replica blocks the key if it has a row, which may be the deleted value. An unreadable
   * row is harmless there, because it is never sent to another node.
   */
  #hasNoOtherRow(partition: number, row: GcCandidate, kind: Collectable): boolean {
    const { store, layout, self } = this.#deps;
    // Rule G1: Repair would copy any other row to the replicas that have removed the tombstone.
    return layout().isHolder(self, partition)
      ? store.match(partition, row.key, row) === kind
      : typeof store.get(partition, row.key) !== "object";
  }

  /**
   * Every acknowledged write is on the owners, so the rows of other members do not matter. An owner
   * accepts only one leader, so that two which cannot reach each other do not both report the key.
   */
  #agreesToExpiry(leader: NodeId, partition: number, row: GcCandidate): boolean {
    const { store, layout, self, isUp } = this.#deps;
    if (!layout().isOwner(self, partition)) return true;
    const accepted = expiryLeaderOf(layout(), partition, (id) => id === self || isUp(id));
    // Rule G16: Another row may have a longer TTL, and the leader's clock may be ahead.
    return leader === accepted && store.match(partition, row.key, row) === "expired";
  }

  #end(round: WatchedRound): void {
    const wasWatched = this.#rounds.delete(roundName(round.leader, round.id));
    assert(wasWatched, "GC round {} has ended twice", round.id);
    this.#bytes -= round.bytes;
    for (const [index, key] of round.keys.entries()) {
      const partition = round.partitions[index]!;
      const watched = this.#watched[partition];
      if (watched?.get(key) === round) watched.delete(key);
      if (watched?.size === 0) this.#watched[partition] = undefined;
    }
  }

  #respond(round: WatchedRound, step: GcStep): void {
    const { leader, id, watch, keys, partitions } = round;
    const blocked: number[] = [];
    for (const [index, key] of keys.entries()) {
      if (this.#watched[partitions[index]!]?.get(key) !== round) blocked.push(index);
    }
    this.#deps.send(leader, { kind: "gc-response", id, watch, step, blocked });
  }

  #reject(to: NodeId, id: number): void {
    this.#deps.send(to, { kind: "gc-rejected", id });
  }
}

function roundName(leader: NodeId, id: number): string {
  return `${id}/${leader}`;
}
