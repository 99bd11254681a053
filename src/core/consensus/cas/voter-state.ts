/**
 * What this node knows of itself as one who votes: who it is, and of which partitions it has lost
 * votes that it has not learned again.
 *
 *     own          │ high u32 │ low u32 │ since │ count │ count × partition │
 *     learned-12   │ since │          partition 12 is all there again
 *
 * Who it is lies beside its votes, so that it goes with them, and follows from the identity of its
 * data as well, so that an older copy of a disk is another one too. `since` is the epoch that began
 * when it last had lost something, and 0 as long as it never has. What is not said to be learned
 * since then is not.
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
  /** As drawn, without the identity of the data. */
  readonly nonce: VoterId;
  readonly since: number;
}

const OWN_ROW_NAME = "own";

export class VoterState {
  readonly #rows: AcceptorStore;
  readonly #identity: ActorId;
  readonly #random: Random;
  /** Nothing while it is not on the disk. */
  #record: VoterRecord | undefined = undefined;
  #nonce: VoterId | undefined = undefined;
  /** Who it is since the last loss, perhaps not on the disk yet. */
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
    const since = reader.remaining > 0 ? reader.varint() : 0;
    this.#record = { nonce: this.#nonce, since };
    const count = reader.remaining > 0 ? reader.varint() : 0;
    for (let index = 0; index < count; index++) {
      const partition = reader.varint();
      if (!this.#isRecovered(partition, since)) this.#lost.add(partition);
    }
  }

  /** What others know it by. */
  get voterId(): VoterId | undefined {
    if (this.#record === undefined) return undefined;
    const { high, low } = this.#record.nonce;
    const { high: ownHigh, low: ownLow } = this.#identity;
    return { high: (high ^ ownHigh) >>> 0, low: (low ^ ownLow) >>> 0 };
  }

  get since(): number {
    return this.#record?.since ?? 0;
  }

  /** Somebody has begun to use registers. */
  get isUsed(): boolean {
    return this.#nonce !== undefined;
  }

  get lost(): ReadonlySet<number> {
    return this.#lost;
  }

  hasLost(partition: number): boolean {
    return this.#lost.has(partition);
  }

  /** Once: the one that is on the disk is the one that it goes by. */
  createId(done: (now: Instant) => void): void {
    if (this.#record !== undefined) return;
    this.#nonce ??= this.#randomNonce();
    this.#write({ nonce: this.#nonce, since: 0 }, [], done);
  }

  /**
   * What it promised of these counts no more since this epoch, and is not known here. With a new
   * name it is somebody else: what others say of the one before, perhaps late, is not about it.
   */
  markLost(
    epoch: number,
    partitions: ReadonlySet<number>,
    needsNewId: boolean,
    done: (now: Instant) => void,
  ): void {
    assert(this.#record !== undefined, "who has lost votes is somebody");
    // Where there was no room for it, the same is written again.
    if (this.#next?.since !== epoch) {
      this.#next = { nonce: needsNewId ? this.#randomNonce() : this.#record.nonce, since: epoch };
    }
    this.#write(this.#next, [...partitions], done);
  }

  /** All votes on registers of this partition are on the disk again. */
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
