/**
 * Finds and repairs large collections whose rows contradict each other.
 *
 * A large collection is stored as a header, which is the row of its own key, and further rows
 * called chunks. A dot in the header, the marker, shows that chunks exist. Rows merge one by one,
 * so concurrent writes and expiry can leave these states:
 *
 *     state                    cause                                 repair
 *     marker, key expired      only the header has the TTL           clear chunks, then the header
 *     marker, no live chunk    two coordinators emptied the chunks   remove the marker
 *     live chunk, no marker    a delete missed a write to a chunk    restore the marker
 *
 * A key's preferred coordinator checks it shortly after one of its rows has changed, and when its
 * header expires. A node also checks all large collections of a partition when it becomes the
 * preferred coordinator.
 *
 * A check reads only local rows, which may mislead, because repair delivers a header and its chunks
 * in any order. The repair is therefore a mutation (`normalize`) that reads all replicas first. It
 * judges expiry by the earliest of their clocks, so that a fast clock cannot clear a live key.
 * Expiry alone does not wait for a replica that is down, even if it is the preferred coordinator.
 */
import { SLICE_ROWS } from "../../base/background-scheduler.ts";
import { Deadline } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import { decodeRecord } from "../../model/causality/record-codec.ts";
import { type CausalRecord, EMPTY_RECORD } from "../../model/causality/record.ts";
import { keyExpiryOf } from "../../model/causality/register.ts";
import { hasMarker } from "../../model/crdt/data-type.ts";
import { expiryLeaderOf } from "../../model/ring/copysets.ts";
import { chunkPrefix, type Key, kindOf, headerKeyOf, prefixBounds } from "../../model/keys/key.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { LiveChunks } from "./live-chunks.ts";
import type { CollectionsEnv } from "./env.ts";

const CHECKS_PER_SLICE = 16;
const RUNNING_MAX = 16;
/** The search for collections reads this many per slice, and pauses while this many are due. */
const SEARCH = { slice: 4, dueMax: 1_024 };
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
  readonly #searchDeadline: Deadline = new Deadline({ onDeadline: (now) => this.#search(now) });
  #led: ReadonlySet<number> = new Set();
  /** The parts of chunk keyspaces that have not been searched for collections yet. */
  readonly #unsearched: { readonly partition: number; from: string; readonly to: string }[] = [];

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

  /** Call this at startup and after every layout change. */
  onLayout(now: Instant, searchesAll: boolean): void {
    const { self, layout, store, deadlines, config } = this.#env;
    const led = new Set<number>();
    for (let partition = 0; partition < layout().partitionCount; partition++) {
      if (layout().owners(partition)[0] !== self) continue;
      led.add(partition);
      if (this.#led.has(partition) && !searchesAll) continue;
      for (const name of store.keyspaces(partition)) {
        if (kindOf(name) === "chunk") this.#unsearched.push({ partition, ...prefixBounds(name) });
      }
    }
    this.#led = led;
    if (this.#unsearched.length > 0) deadlines.set(this.#searchDeadline, now + config.checkDelayMs);
  }

  onClock(now: Instant, peer: NodeId, cutoffMs: number): void {
    this.#clocks.set(peer, { cutoffMs, at: now });
  }

  #isLed(partition: number): boolean {
    const { self, layout, isConnected } = this.#env;
    return expiryLeaderOf(layout(), partition, (id) => id === self || isConnected(id)) === self;
  }

  /** Reads one chunk of each collection, and skips the others. */
  #search(now: Instant): void {
    const { store, deadlines, config, job } = this.#env;
    if (this.#dueAt.size >= SEARCH.dueMax) {
      return deadlines.set(this.#searchDeadline, now + config.checkDelayMs);
    }
    for (let count = 0; count < SEARCH.slice; count++) {
      const rest = this.#unsearched.at(-1);
      if (rest === undefined) return;
      const [chunk] = store.range(rest.partition, rest.from, rest.to, 1);
      if (chunk === undefined) {
        this.#unsearched.pop();
        continue;
      }
      const key = headerKeyOf(chunk.key);
      this.schedule(now, rest.partition, key);
      rest.from = prefixBounds(chunkPrefix(key)).to;
    }
    job.charge(now, SLICE_ROWS);
    deadlines.set(this.#searchDeadline, Math.max(now + 1, job.readyAt));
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
    const absent = layout().nodes.flatMap(({ id }) => (id === self || isConnected(id) ? [] : id));
    const peers = owners.filter((node) => node !== self && !absent.includes(node));
    const isRepairable = (atMs: number): boolean =>
      peers.length + 1 === owners.length
        ? this.#isSuspect(partition, key, atMs)
        : this.#isExpired(partition, key, atMs) && this.#env.canExpireWithout(key, absent);
    if (!isRepairable(expiryCutoffMs())) return this.schedule(now, partition, key);
    const cutoffs = peers.map((peer) => this.#cutoffOf(now, peer));
    const cutoffMs = Math.min(expiryCutoffMs(), ...cutoffs);
    if (cutoffMs < 0 || !isRepairable(cutoffMs)) return this.schedule(now, partition, key);
    this.#running.add(key);
    normalize(now, key, cutoffMs, peers.length + 1, (doneAt) => {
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
    const header = this.#headerOf(partition, key);
    const chunks = this.#liveChunks.find(partition, key);
    if (!hasMarker(header)) return chunks === "found";
    return chunks === "none" || keyExpiryOf(header) <= cutoffMs;
  }

  #isExpired(partition: number, key: Key, cutoffMs: number): boolean {
    return keyExpiryOf(this.#headerOf(partition, key)) <= cutoffMs;
  }

  #headerOf(partition: number, key: Key): CausalRecord {
    const bytes = this.#env.store.record(partition, key);
    return (typeof bytes === "object" ? decodeRecord(bytes) : undefined) ?? EMPTY_RECORD;
  }
}
