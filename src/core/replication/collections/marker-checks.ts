/**
 * Finds the collections whose marker does not match their chunks, and has them normalized. A key's
 * preferred coordinator checks it shortly after one of its rows has changed, and when tombstone GC
 * comes across one of them.
 *
 *     marker, key expired          the chunks are cleared, and then the header
 *     marker, no live chunk        the marker is removed; two coordinators emptied the chunks
 *     live chunk, no marker        the marker is restored; a delete missed a write to the chunk
 *
 * The local rows only raise the suspicion. The mutation that acts on it reads all replicas first,
 * because repair may deliver a header and its chunks in any order. It runs as of the earliest clock
 * of all replicas, so that a clock that is ahead cannot clear a key that has not expired.
 */
import { Deadline } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import { decodeRecord } from "../../model/causality/record-codec.ts";
import { keyExpiryOf } from "../../model/causality/register.ts";
import { hasMarker } from "../../model/crdt/data-type.ts";
import type { Key } from "../../model/ring/key.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { LiveChunks } from "./live-chunks.ts";
import type { CollectionsEnv } from "./env.ts";

const CHECKS_PER_SLICE = 16;
const RUNNING_MAX = 16;
/** A peer's clock reading is used for this many check delays. */
const CLOCK_VALID_DELAYS = 2;

export class MarkerChecks {
  readonly #env: CollectionsEnv;
  readonly #liveChunks: LiveChunks;
  readonly #deadline: Deadline = new Deadline({ onDeadline: (now) => this.#runSlice(now) });
  /** When each key is due. All keys wait equally long, so they are in that order. */
  readonly #dueAt: Map<Key, Instant> = new Map();
  readonly #running: Set<Key> = new Set();
  readonly #clocks: Map<NodeId, { readonly cutoffMs: number; readonly at: Instant }> = new Map();
  readonly #clockRequestedAt: Map<NodeId, Instant> = new Map();

  constructor(env: CollectionsEnv, liveChunks: LiveChunks) {
    this.#liveChunks = liveChunks;
    this.#env = env;
  }

  schedule(now: Instant, partition: number, key: Key): void {
    const { config, deadlines } = this.#env;
    if (this.#dueAt.has(key) || !this.#isLed(partition)) return;
    this.#dueAt.set(key, now + config.checkDelayMs);
    if (!this.#deadline.isSet) deadlines.set(this.#deadline, now + config.checkDelayMs);
  }

  onClock(now: Instant, peer: NodeId, cutoffMs: number): void {
    this.#clocks.set(peer, { cutoffMs, at: now });
  }

  #isLed(partition: number): boolean {
    return this.#env.layout().owners(partition)[0] === this.#env.self;
  }

  #runSlice(now: Instant): void {
    const { deadlines, config } = this.#env;
    let checks = 0;
    for (const [key, dueAt] of this.#dueAt) {
      if (this.#running.size >= RUNNING_MAX) {
        return deadlines.set(this.#deadline, now + config.checkDelayMs);
      }
      if (dueAt > now || checks++ === CHECKS_PER_SLICE) return deadlines.set(this.#deadline, dueAt);
      this.#dueAt.delete(key);
      this.#check(now, key);
    }
  }

  #check(now: Instant, key: Key): void {
    const { self, layout, isConnected, normalize, deadlines, expiryCutoffMs } = this.#env;
    const partition = layout().partitioner.of(key);
    if (!this.#isLed(partition) || this.#running.has(key)) return;
    if (this.#liveChunks.find(partition, key) === "unknown") this.schedule(now, partition, key);
    if (!this.#isSuspect(partition, key, expiryCutoffMs())) return;
    const owners = layout().owners(partition);
    if (!owners.every((node) => node === self || isConnected(node))) {
      return this.schedule(now, partition, key);
    }
    const peers = owners.filter((node) => node !== self);
    const cutoffs = peers.map((peer) => this.#cutoffOf(now, peer));
    const cutoffMs = Math.min(expiryCutoffMs(), ...cutoffs);
    if (cutoffMs < 0 || !this.#isSuspect(partition, key, cutoffMs)) {
      return this.schedule(now, partition, key);
    }
    this.#running.add(key);
    normalize(now, key, cutoffMs, (doneAt) => {
      this.#running.delete(key);
      this.schedule(doneAt, partition, key);
      if (this.#dueAt.size > 0) deadlines.set(this.#deadline, doneAt);
    });
  }

  /** Returns the peer's recent expiry cutoff, or -1, and requests a new one for the next check. */
  #cutoffOf(now: Instant, peer: NodeId): number {
    const { config, send } = this.#env;
    const requestedAt = this.#clockRequestedAt.get(peer) ?? Number.NEGATIVE_INFINITY;
    if (now >= requestedAt + config.checkDelayMs) {
      this.#clockRequestedAt.set(peer, now);
      send(peer, { kind: "collection-clock-request" });
    }
    const clock = this.#clocks.get(peer);
    if (clock === undefined) return -1;
    return now <= clock.at + CLOCK_VALID_DELAYS * config.checkDelayMs ? clock.cutoffMs : -1;
  }

  #isSuspect(partition: number, key: Key, cutoffMs: number): boolean {
    const { store } = this.#env;
    const bytes = store.record(partition, key);
    const header = typeof bytes === "object" ? decodeRecord(bytes) : undefined;
    const chunks = this.#liveChunks.find(partition, key);
    if (header === undefined || !hasMarker(header)) return chunks === "found";
    return chunks === "none" || keyExpiryOf(header) <= cutoffMs;
  }
}
