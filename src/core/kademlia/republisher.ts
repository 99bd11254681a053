/**
 * Keeps each record on the k nodes closest to its key as nodes join and leave.
 *
 *     once per interval    look up the closest nodes and send them the record
 *     new contact          the closest holder sends it the records that it should store
 */
import { type DeadlineTarget, Deadline } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import { compareDistance } from "./distance.ts";
import type { KademliaEnv } from "./env.ts";
import { Lookup } from "./lookup.ts";
import type { Contact } from "./messages.ts";
import type { OverlayId } from "./overlay-id.ts";
import type { RecordStore } from "./record-store.ts";
import type { RpcTable } from "./rpc-table.ts";

/** How many times per republish interval the records are checked for being due. */
const SCANS_PER_INTERVAL = 64;
const CONCURRENT_REPUBLISHES_MAX = 4;
/** Limit on the records sent to one new contact. It receives the rest through republication. */
const TRANSFER_RECORDS_MAX = 64;

export class Republisher implements DeadlineTarget {
  readonly #env: KademliaEnv;
  readonly #rpcs: RpcTable;
  readonly #records: RecordStore;
  readonly #deadline: Deadline = new Deadline(this);
  /** The records that are due, and wait for one of the running republications to end. */
  readonly #due: OverlayId[] = [];
  #running = 0;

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
    const { entries } = this.#records;
    const isBusy = this.#due.length > 0;
    for (const [key, entry] of entries) {
      if (entry.expiresAt <= now) entries.delete(key);
      else if (entry.republishAt <= now && !isBusy) {
        entry.republishAt = this.#records.dueAt(now);
        this.#due.push(key);
      }
    }
    this.#republishNext(now);
  }

  /** Sends a new contact the records that it should store, before lookups reach it. */
  onContactAdded(now: Instant, contact: Contact): void {
    let count = 0;
    for (const key of this.#records.entries.keys()) {
      if (!this.#shouldTransfer(key, contact)) continue;
      this.#send(now, key, [contact], () => {});
      if (++count === TRANSFER_RECORDS_MAX) return;
    }
  }

  /** True if the new contact is among the closest, and no other one is closer than this node. */
  #shouldTransfer(key: OverlayId, { id }: Contact): boolean {
    const { table, config, self } = this.#env;
    const closest = table.closest(key, config.bucketSize);
    if (!closest.some((contact) => contact.id === id)) return false;
    const first = closest.find((contact) => contact.id !== id);
    return first === undefined || compareDistance(key, self.id, first.id) < 0;
  }

  #republishNext(now: Instant): void {
    const { bucketSize } = this.#env.config;
    // A lookup without contacts would end at once, and this method would recurse for each record.
    if (this.#env.table.isEmpty) return;
    while (this.#running < CONCURRENT_REPUBLISHES_MAX && this.#due.length > 0) {
      const target = this.#due.pop()!;
      this.#running++;
      new Lookup(this.#env, this.#rpcs, { kind: "find-node", target }, bucketSize, (at, found) => {
        this.#send(at, target, found.closest, (end) => {
          this.#running--;
          this.#republishNext(end);
        });
      }).start(now);
    }
  }

  #send(now: Instant, key: OverlayId, to: readonly Contact[], done: (now: Instant) => void): void {
    const record = this.#records.get(now, key);
    if (record === undefined) done(now);
    else this.#rpcs.sendToAll(now, to, { kind: "store", target: key, record }, done);
  }
}
