/**
 * Keeps each record on the nodes closest to its key as nodes join and leave.
 *
 *     once per interval    look up the closest nodes and send them the record
 *     new neighbor         the closest existing replica sends it the records that it should store
 *     before leaving       send every record to the next closest nodes
 *
 * A node that is no longer among the N closest drops its copy once N closer nodes have acknowledged
 * it, provided that the record did not change meanwhile. A republication that misses any of the
 * closest nodes is retried early.
 */
import { type DeadlineTarget, Deadline } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { RpcTable } from "./rpc-table.ts";
import { compareDistance, sharedBits } from "./distance.ts";
import { Lookup } from "./lookup.ts";
import type { Contact, StoreRequest } from "./messages.ts";
import type { OverlayId } from "./overlay-id.ts";
import type { OverlayRecordEntry, RecordStore } from "./record-store.ts";
import type { KademliaEnv } from "./env.ts";
import { StoreFanout } from "./store-fanout.ts";

/** How many times per republish interval the records are checked for being due. */
const SCANS_PER_INTERVAL = 64;
const CONCURRENT_REPUBLISHES_MAX = 16;
/** A failed republication is retried after the interval divided by this number. */
const RETRY_DIVISOR = 16;
/** Limit on the records sent to one new neighbor. It receives the rest through republication. */
const TRANSFER_RECORDS_MAX = 64;

export class Republisher implements DeadlineTarget {
  readonly #env: KademliaEnv;
  readonly #rpcs: RpcTable;
  readonly #records: RecordStore;
  readonly #deadline: Deadline = new Deadline(this);
  #inFlight = 0;
  /** True if due records exceed the concurrency limit. They start as soon as capacity frees up. */
  #hasBacklog = false;

  constructor(env: KademliaEnv, rpcs: RpcTable, records: RecordStore) {
    this.#env = env;
    this.#rpcs = rpcs;
    this.#records = records;
  }

  start(now: Instant): void {
    const { deadlines, config } = this.#env;
    deadlines.set(this.#deadline, now + config.republishIntervalMs / SCANS_PER_INTERVAL);
  }

  onDeadline(now: Instant): void {
    this.start(now);
    this.#hasBacklog = false;
    for (const [keyId, entry] of this.#records.entries()) {
      if (entry.expiresAt <= now) this.#drop(keyId, "expired");
      else if (entry.republishAt > now) continue;
      else if (this.#inFlight < CONCURRENT_REPUBLISHES_MAX) this.#republish(now, keyId, entry);
      else this.#hasBacklog = true;
    }
  }

  /** Sends a new contact the records that it should store, before reads reach it. */
  onContactAdded(now: Instant, contact: Contact): void {
    let count = 0;
    for (const [keyId, entry] of this.#records.entries()) {
      if (count === TRANSFER_RECORDS_MAX) break;
      if (entry.expiresAt <= now || !this.#shouldTransfer(keyId, contact)) continue;
      this.#sendRecord(now, keyId, entry, [contact], () => {});
      count++;
    }
    if (count === 0) return;
    this.#env.effects.emit({ kind: "records-transferred", to: contact.node, count });
  }

  /**
   * Sends all unexpired records to the closest known contacts, without lookups and without waiting
   * for replies.
   */
  leave(now: Instant): void {
    const { table, config, deadlines } = this.#env;
    deadlines.cancel(this.#deadline);
    this.#hasBacklog = false;
    for (const [keyId, entry] of this.#records.entries()) {
      if (entry.expiresAt <= now) continue;
      this.#sendRecord(now, keyId, entry, table.closest(keyId, config.replicas), () => {});
    }
  }

  /**
   * True if the new contact is among the closest, and this node is the closest of the other nodes.
   */
  #shouldTransfer(keyId: OverlayId, { id }: Contact): boolean {
    const { table, config, self } = this.#env;
    // Skip the table search if the contact is much farther from the key than this node.
    if (sharedBits(keyId, id) + config.replicas < sharedBits(keyId, self.id)) return false;
    const closest = table.closest(keyId, config.replicas);
    if (!closest.some((contact) => contact.id === id)) return false;
    const first = closest.find((contact) => contact.id !== id);
    return first === undefined || compareDistance(keyId, self.id, first.id) < 0;
  }

  #republish(now: Instant, keyId: OverlayId, entry: OverlayRecordEntry): void {
    const { replicas, republishIntervalMs } = this.#env.config;
    entry.republishAt = now + republishIntervalMs / RETRY_DIVISOR;
    this.#inFlight++;
    const request = { kind: "find-node", target: keyId } as const;
    const params = { request, resultCount: replicas, paths: 1 };
    const lookup = new Lookup(this.#env, this.#rpcs, params, (at, { responders }) => {
      const closest = responders.slice(0, replicas).map(({ contact }) => contact);
      this.#storeOnClosest(at, keyId, closest);
    });
    lookup.start(now);
  }

  #storeOnClosest(now: Instant, keyId: OverlayId, closest: readonly Contact[]): void {
    const { replicas, republishIntervalMs } = this.#env.config;
    const { id } = this.#env.self;
    const entry = this.#records.get(now, keyId);
    if (entry === undefined || closest.length === 0) return this.#onRepublishDone(now);
    const isCloser = ({ id: other }: Contact): boolean => compareDistance(keyId, other, id) < 0;
    const isReplica = closest.length < replicas || !closest.every(isCloser);
    const targets = isReplica ? closest.slice(0, replicas - 1) : closest;
    this.#sendRecord(now, keyId, entry, targets, (at, write) => {
      if (write.pending > 0) return;
      this.#onRepublishDone(at);
      this.#env.effects.emit({ kind: "record-republished", keyId, acks: write.acks });
      if (write.acks + write.rejections < targets.length) return;
      const isSame = this.#records.get(at, keyId)?.record === entry.record;
      if (!isReplica && isSame && write.rejections === 0) return this.#drop(keyId, "transferred");
      entry.republishAt = Math.max(entry.republishAt, at + republishIntervalMs * 0.75);
    });
  }

  #onRepublishDone(now: Instant): void {
    this.#inFlight--;
    if (!this.#hasBacklog || this.#inFlight > CONCURRENT_REPUBLISHES_MAX / 2) return;
    this.#env.deadlines.set(this.#deadline, now);
  }

  #sendRecord(
    now: Instant,
    keyId: OverlayId,
    { bytes, expiresAt }: OverlayRecordEntry,
    targets: readonly Contact[],
    onProgress: (now: Instant, write: StoreFanout) => void,
  ): void {
    const remainingMs = Math.ceil(expiresAt - now);
    const store: StoreRequest = { kind: "store", keyId, remainingMs, record: bytes };
    new StoreFanout(this.#rpcs, store, onProgress).start(now, targets);
  }

  #drop(keyId: OverlayId, reason: "transferred" | "expired"): void {
    if (!this.#records.remove(keyId)) return;
    this.#env.effects.emit({ kind: "record-dropped", keyId, reason });
  }
}
