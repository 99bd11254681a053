/**
 * Persists this node's voter ID and the partitions whose acceptor state it still has to recover.
 *
 *     own          │ high u32 │ low u32 │ since │ count │ count × partition │
 *     learned-12   │ since │          partition 12 is recovered
 *
 * The ID is stored with the acceptor state, so that both are lost together. It also depends on the
 * node's actor, so a restored copy of the disk has a different ID. `since` is the fence epoch of
 * the last loss, or 0 if there was none. A partition counts as recovered only if its `learned-` row
 * has that epoch.
 */
import { assert } from "../../base/assert.ts";
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import type { ActorId } from "../../model/causality/actor.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { EnrollRequest } from "./messages.ts";
import type { AcceptorStore } from "./acceptor-store.ts";

export type VoterId = Pick<EnrollRequest, "high" | "low">;

interface VoterRecord {
  /** The random part of the voter ID, before it is combined with the actor. */
  readonly nonce: VoterId;
  readonly since: number;
}

const OWN_ROW_NAME = "own";

export class VoterState {
  readonly #rows: AcceptorStore;
  readonly #identity: ActorId;
  readonly #random: Random;
  /** Undefined until the record is durable. */
  #record: VoterRecord | undefined = undefined;
  #nonce: VoterId | undefined = undefined;
  /** The record for the latest loss, which may not be durable yet. */
  #next: VoterRecord | undefined = undefined;
  #lost: Set<number> = new Set();

  constructor(rows: AcceptorStore, identity: ActorId, random: Random) {
    this.#rows = rows;
    this.#identity = identity;
    this.#random = random;
    const row = rows.readMetadata(OWN_ROW_NAME);
    if (row === undefined || row === DAMAGED) return;
    const reader = new ByteReader(row);
    this.#nonce = { high: reader.u32(), low: reader.u32() };
    const since = reader.varint();
    this.#record = { nonce: this.#nonce, since };
    const count = reader.varint();
    for (let index = 0; index < count; index++) {
      const partition = reader.varint();
      if (!this.#isRecovered(partition, since)) this.#lost.add(partition);
    }
  }

  /** The ID under which peers know this voter. */
  get voterId(): VoterId | undefined {
    if (this.#record === undefined) return undefined;
    const { high, low } = this.#record.nonce;
    const { high: ownHigh, low: ownLow } = this.#identity;
    return { high: (high ^ ownHigh) >>> 0, low: (low ^ ownLow) >>> 0 };
  }

  get since(): number {
    return this.#record?.since ?? 0;
  }

  /** Whether any node has started to use registers, which causes a voter ID to be created. */
  get isUsed(): boolean {
    return this.#nonce !== undefined;
  }

  get lost(): ReadonlySet<number> {
    return this.#lost;
  }

  hasLost(partition: number): boolean {
    return this.#lost.has(partition);
  }

  /** Creates and persists the voter ID, unless one is already durable. */
  createId(done: (now: Instant) => void): void {
    if (this.#record !== undefined) return;
    this.#nonce ??= this.#randomNonce();
    this.#write({ nonce: this.#nonce, since: 0 }, [], done);
  }

  /**
   * Records that the state of these partitions is lost, and that its promises are void from this
   * epoch on. With `needsNewId` the node takes a new voter ID, so that delayed responses about the
   * old ID do not apply to it.
   */
  markLost(
    epoch: number,
    partitions: ReadonlySet<number>,
    needsNewId: boolean,
    done: (now: Instant) => void,
  ): void {
    assert(this.#record !== undefined, "a voter ID must exist before a loss is recorded");
    // A retry after a full disk writes the same record again.
    if (this.#next?.since !== epoch) {
      this.#next = { nonce: needsNewId ? this.#randomNonce() : this.#record.nonce, since: epoch };
    }
    this.#write(this.#next, [...partitions], done);
  }

  /** Records that all acceptor state of the partition is durable again. */
  markRecovered(partition: number, done: (now: Instant) => void): void {
    const { since } = this;
    const writer = new ByteWriter(8);
    writer.varint(since);
    this.#rows.writeMetadata(recoveredRowName(partition), writer.finish(), (now) => {
      if (since !== this.since) return;
      this.#lost.delete(partition);
      done(now);
    });
  }

  #randomNonce(): VoterId {
    return { high: this.#random.next(), low: this.#random.next() };
  }

  #write(record: VoterRecord, lost: readonly number[], done: (now: Instant) => void): void {
    const writer = new ByteWriter(32 + 3 * lost.length);
    writer.u32(record.nonce.high);
    writer.u32(record.nonce.low);
    writer.varint(record.since);
    writer.varint(lost.length);
    for (const partition of lost) writer.varint(partition);
    this.#rows.writeMetadata(OWN_ROW_NAME, writer.finish(), (now) => {
      if (this.#record !== undefined && record.since <= this.#record.since) return;
      this.#record = record;
      this.#lost = new Set(lost);
      done(now);
    });
  }

  #isRecovered(partition: number, since: number): boolean {
    const row = this.#rows.readMetadata(recoveredRowName(partition));
    return row !== undefined && row !== DAMAGED && new ByteReader(row).varint() === since;
  }
}

function recoveredRowName(partition: number): string {
  return `learned-${partition}`;
}
