/**
 * What this node has promised and accepted of registers, and what it knows of who votes: rows
 * behind all others, which nothing of the ordinary path ever reads or joins.
 *
 *     the register of a key of partition p   ──▶  VOTE_PARTITIONS + p, under the key
 *     the floor of partition p               ──▶  ROLL_PARTITION, as `floor-12`
 *     who votes                              ──▶  ROLL_PARTITION
 *
 * A register is removed in one write with the floor that takes its place, so that no crash can part
 * the two. A floor is never lowered, also when this node owns nothing of the partition any more.
 *
 * One vote follows another: that of a register which is on its way to the disk may be told only
 * when the disk has it, so an answer that has nothing to store stores the same again.
 */
import type { Instant } from "../../base/instant.ts";
import { IdTable } from "../../base/id-table.ts";
import type { Key } from "../../model/ring/key.ts";
import { PARTITION_COUNT_MAX } from "../../model/ring/slot.ts";
import { type Ballot, higherBallot, NO_BALLOT } from "../../protocol/ballot.ts";
import type { Effects } from "../../protocol/effects.ts";
import {
  type DiskWriteResult,
  type Engine,
  type RowRead,
  type RowWrite,
  type ScanPosition,
  type ScanSlice,
  DAMAGED,
} from "../../storage/engine.ts";
import {
  decodeFloor,
  decodeAcceptorState,
  encodeFloor,
  encodeAcceptorState,
  type StoredRegister,
} from "../paxos/acceptor-state.ts";

export const ACCEPTOR_PARTITION_BASE: number = 3 * PARTITION_COUNT_MAX;
export const VOTER_REGISTRY_PARTITION: number = 2 * PARTITION_COUNT_MAX + 2;
/** Tokens of writes: those of layouts begin below. */
export const CAS_TOKENS_MIN: number = 2 ** 52 + 2 ** 51 + 2 ** 50;

const USED_KEY = "used" as Key;
/** No key of a client has this form. Under the first, removals are on their way to the disk. */
const ERASE_KEY = "erased" as Key;
const PROBE_KEY = "nobody's" as Key;
const EMPTY_STATE: StoredRegister = { vote: undefined, floor: NO_BALLOT };

type Done = (now: Instant) => void;

interface PendingWrite {
  readonly key: Key;
  readonly done: Done;
}

export class AcceptorStore {
  readonly #rows: Pick<Engine, "get" | "scan">;
  readonly #persist: Effects["persist"];
  readonly #pendingWrites: IdTable<PendingWrite> = new IdTable(CAS_TOKENS_MIN);
  /** How many writes of a key are on their way to the disk. */
  readonly #pendingCounts: Map<Key, number> = new Map();
  /** By partition, as far as they were asked for. */
  readonly #floors: Map<number, Ballot | typeof DAMAGED> = new Map();
  #isUsed: boolean;
  /** The disk says so too: without that word the next life would not look for any vote. */
  #isUsedPersisted: boolean;

  constructor(rows: Pick<Engine, "get" | "scan">, persist: Effects["persist"]) {
    this.#rows = rows;
    this.#persist = persist;
    this.#isUsed = rows.get(VOTER_REGISTRY_PARTITION, USED_KEY) !== undefined;
    this.#isUsedPersisted = this.#isUsed;
  }

  /** False as long as this node has never voted on any register: there is nothing to look for. */
  get isUsed(): boolean {
    return this.#isUsed;
  }

  read(partition: number, key: Key): StoredRegister | typeof DAMAGED {
    if (!this.#isUsed) return EMPTY_STATE;
    const floor = this.floor(partition);
    const row = this.#rows.get(ACCEPTOR_PARTITION_BASE + partition, key);
    if (floor === DAMAGED || row === DAMAGED) return DAMAGED;
    if (row === undefined) return { vote: undefined, floor };
    const vote = decodeAcceptorState(row);
    return vote === undefined ? DAMAGED : { vote, floor };
  }

  /** What every register of the partition has promised that has no row. */
  floor(partition: number): Ballot | typeof DAMAGED {
    let floor = this.#floors.get(partition);
    if (floor !== undefined) return floor;
    const row = this.readMetadata(floorRowName(partition));
    if (row === undefined) floor = NO_BALLOT;
    else floor = (row === DAMAGED ? undefined : decodeFloor(row)) ?? DAMAGED;
    this.#floors.set(partition, floor);
    return floor;
  }

  hasPendingWrite(key: Key): boolean {
    return this.#pendingCounts.has(key);
  }

  /** Without a vote the row goes. Nothing is said when there was no room for it. */
  store(partition: number, key: Key, { vote, floor }: StoredRegister, done: Done): void {
    const row = vote === undefined ? undefined : encodeAcceptorState(vote);
    const write: RowWrite = { partition: ACCEPTOR_PARTITION_BASE + partition, key, row };
    const writes = vote === undefined ? [this.#floorWrite(partition, floor), write] : [write];
    this.#writeUsed(writes, { key, done });
  }

  /** As others have told it: what was removed elsewhere stays removed here. */
  raiseFloor(now: Instant, partition: number, floor: Ballot, done: Done): void {
    if (floor.counter === 0 && this.floor(partition) !== DAMAGED) return done(now);
    const write = this.#floorWrite(partition, floor);
    this.#writeUsed([write], { key: write.key, done });
  }

  /** False when rows of unknown keys were lost on the disk, perhaps votes of this partition. */
  isComplete(partition: number): boolean {
    return this.#rows.get(ACCEPTOR_PARTITION_BASE + partition, PROBE_KEY) !== DAMAGED;
  }

  scan(partition: number, from: ScanPosition | undefined, limit: number): ScanSlice {
    return this.#rows.scan(ACCEPTOR_PARTITION_BASE + partition, from, limit);
  }

  /** Removes rows of a partition, up to so many. True when none are left, on the disk either. */
  erase(partition: number, limit: number): boolean {
    const { entries, damaged = [] } = this.scan(partition, undefined, limit);
    const keys = [...entries.map(({ key }) => key), ...damaged];
    const writes = keys.map((key) => {
      return { partition: ACCEPTOR_PARTITION_BASE + partition, key, row: undefined };
    });
    if (writes.length > 0) this.#write(writes, { key: ERASE_KEY, done: () => {} });
    return !this.hasPendingWrite(ERASE_KEY);
  }

  /** An entry of the roll. */
  readMetadata(name: string): RowRead {
    return this.#rows.get(VOTER_REGISTRY_PARTITION, name as Key);
  }

  writeMetadata(name: string, row: Uint8Array, done: Done): void {
    const key = name as Key;
    this.#write([{ partition: VOTER_REGISTRY_PARTITION, key, row }], { key, done });
  }

  completed(now: Instant, token: number, result: DiskWriteResult): void {
    const pending = this.#pendingWrites.take(token);
    if (pending === undefined) return;
    const { key, done } = pending;
    const count = (this.#pendingCounts.get(key) ?? 0) - 1;
    if (count > 0) this.#pendingCounts.set(key, count);
    else this.#pendingCounts.delete(key);
    if (result === "durable") done(now);
  }

  /** Written also when it is known already: the disk may have had no room for it then. */
  #floorWrite(partition: number, floor: Ballot): RowWrite {
    const known = this.floor(partition);
    const raised = known === DAMAGED ? floor : higherBallot(known, floor);
    this.#floors.set(partition, raised);
    const key = floorRowName(partition) as Key;
    return { partition: VOTER_REGISTRY_PARTITION, key, row: encodeFloor(raised) };
  }

  /** The next life would look for no vote and no floor without that word. */
  #writeUsed(writes: readonly RowWrite[], { key, done }: PendingWrite): void {
    const used = { partition: VOTER_REGISTRY_PARTITION, key: USED_KEY, row: new Uint8Array(1) };
    this.#isUsed = true;
    this.#write(this.#isUsedPersisted ? writes : [...writes, used], {
      key,
      done: (now) => {
        this.#isUsedPersisted = true;
        done(now);
      },
    });
  }

  #write(writes: readonly RowWrite[], pending: PendingWrite): void {
    const { key } = pending;
    const token = this.#pendingWrites.nextId();
    this.#pendingWrites.set(token, pending);
    this.#pendingCounts.set(key, (this.#pendingCounts.get(key) ?? 0) + 1);
    this.#persist(writes, token);
  }
}

function floorRowName(partition: number): string {
  return `floor-${partition}`;
}
