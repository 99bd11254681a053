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
 * because repair may deliver a header and its chunks in any order.
 */
import { Deadline } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import { decodeRecord } from "../../model/causality/record-codec.ts";
import { keyExpiryOf } from "../../model/causality/register.ts";
import { hasMarker } from "../../model/crdt/data-type.ts";
import type { Key } from "../../model/ring/key.ts";
import { findLiveChunk } from "./live-chunks.ts";
import type { CollectionsEnv } from "./env.ts";

const CHECKS_PER_SLICE = 16;
const RUNNING_MAX = 16;

export class MarkerChecks {
  readonly #env: CollectionsEnv;
  readonly #deadline: Deadline = new Deadline({ onDeadline: (now) => this.#runSlice(now) });
  /** When each key is due. All keys wait equally long, so they are in that order. */
  readonly #dueAt: Map<Key, Instant> = new Map();
  readonly #running: Set<Key> = new Set();

  constructor(env: CollectionsEnv) {
    this.#env = env;
  }

  schedule(now: Instant, partition: number, key: Key): void {
    const { config, deadlines } = this.#env;
    if (this.#dueAt.has(key) || !this.#isLed(partition)) return;
    this.#dueAt.set(key, now + config.checkDelayMs);
    if (!this.#deadline.isSet) deadlines.set(this.#deadline, now + config.checkDelayMs);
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
    const { self, layout, isConnected, normalize, deadlines } = this.#env;
    const partition = layout().partitioner.of(key);
    if (!this.#isLed(partition) || this.#running.has(key)) return;
    if (!this.#isSuspect(partition, key)) return;
    const owners = layout().owners(partition);
    if (!owners.every((node) => node === self || isConnected(node))) {
      return this.schedule(now, partition, key);
    }
    this.#running.add(key);
    normalize(now, key, (doneAt) => {
      this.#running.delete(key);
      this.schedule(doneAt, partition, key);
      if (this.#dueAt.size > 0) deadlines.set(this.#deadline, doneAt);
    });
  }

  #isSuspect(partition: number, key: Key): boolean {
    const { store, expiryCutoffMs } = this.#env;
    const bytes = store.record(partition, key);
    const header = typeof bytes === "object" ? decodeRecord(bytes) : undefined;
    const chunks = findLiveChunk(this.#env, partition, key);
    if (header === undefined || !hasMarker(header)) return chunks === "found";
    return chunks === "none" || keyExpiryOf(header) <= expiryCutoffMs();
  }
}
