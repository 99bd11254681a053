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
import { Numbered } from "../../base/numbered.ts";
import type { Key } from "../../model/ring/key.ts";
import { PARTITION_COUNT_MAX } from "../../model/ring/slot.ts";
import { type Ballot, higherBallot, NO_BALLOT } from "../../protocol/ballot.ts";
import type { Effects } from "../../protocol/effects.ts";
import { type DiskAnswer, type Engine, type RowRead, type RowWrite, type ScanPosition, type ScanSlice, DAMAGED } from "../../storage/engine.ts";
import { decodeFloor, decodeVote, encodeFloor, encodeVote, type Held } from "../paxos/vote.ts";

export const VOTE_PARTITIONS: number = 3 * PARTITION_COUNT_MAX;
export const ROLL_PARTITION: number = 2 * PARTITION_COUNT_MAX + 2;
/** Tokens of writes: those of layouts begin below. */
export const CAS_TOKENS_MIN: number = 2 ** 52 + 2 ** 51 + 2 ** 50;

const USED = "used" as Key;
/** No key of a client has this form. Under the first, removals are on their way to the disk. */
const ERASED = "erased" as Key;
const NOBODYS = "nobody's" as Key;
const NOTHING_HELD: Held = { vote: undefined, floor: NO_BALLOT };

type Done = (now: Instant) => void;

interface Storing {
  readonly key: Key;
  readonly done: Done;
}

export class VoteRows {
  readonly #rows: Pick<Engine, "get" | "scan">;
  readonly #persist: Effects["persist"];
  readonly #storing: Numbered<Storing> = new Numbered(CAS_TOKENS_MIN);
  /** How many writes of a key are on their way to the disk. */
  readonly #open: Map<Key, number> = new Map();
  /** By partition, as far as they were asked for. */
  readonly #floors: Map<number, Ballot | typeof DAMAGED> = new Map();
  #isUsed: boolean;
  /** The disk says so too: without that word the next life would not look for any vote. */
  #isNoted: boolean;

  constructor(rows: Pick<Engine, "get" | "scan">, persist: Effects["persist"]) {
    this.#rows = rows;
    this.#persist = persist;
    this.#isUsed = rows.get(ROLL_PARTITION, USED) !== undefined;
    this.#isNoted = this.#isUsed;
  }

  /** False as long as this node has never voted on any register: there is nothing to look for. */
  get isUsed(): boolean {
    return this.#isUsed;
  }

  held(partition: number, key: Key): Held | typeof DAMAGED {
    if (!this.#isUsed) return NOTHING_HELD;
    const floor = this.floor(partition);
    const row = this.#rows.get(VOTE_PARTITIONS + partition, key);
    if (floor === DAMAGED || row === DAMAGED) return DAMAGED;
    if (row === undefined) return { vote: undefined, floor };
    const vote = decodeVote(row);
    return vote === undefined ? DAMAGED : { vote, floor };
  }

  /** What every register of the partition has promised that has no row. */
  floor(partition: number): Ballot | typeof DAMAGED {
    let floor = this.#floors.get(partition);
    if (floor !== undefined) return floor;
    const row = this.entry(floorOf(partition));
    if (row === undefined) floor = NO_BALLOT;
    else floor = (row === DAMAGED ? undefined : decodeFloor(row)) ?? DAMAGED;
    this.#floors.set(partition, floor);
    return floor;
  }

  isStoring(key: Key): boolean {
    return this.#open.has(key);
  }

  /** Without a vote the row goes. Nothing is said when there was no room for it. */
  store(partition: number, key: Key, { vote, floor }: Held, done: Done): void {
    const row = vote === undefined ? undefined : encodeVote(vote);
    const write: RowWrite = { partition: VOTE_PARTITIONS + partition, key, row };
    const writes = vote === undefined ? [this.#raised(partition, floor), write] : [write];
    this.#writeUsed(writes, { key, done });
  }

  /** As others have told it: what was removed elsewhere stays removed here. */
  raise(now: Instant, partition: number, floor: Ballot, done: Done): void {
    if (floor.counter === 0 && this.floor(partition) !== DAMAGED) return done(now);
    const write = this.#raised(partition, floor);
    this.#writeUsed([write], { key: write.key, done });
  }

  /** False when rows of unknown keys were lost on the disk, perhaps votes of this partition. */
  isComplete(partition: number): boolean {
    return this.#rows.get(VOTE_PARTITIONS + partition, NOBODYS) !== DAMAGED;
  }

  scan(partition: number, from: ScanPosition | undefined, limit: number): ScanSlice {
    return this.#rows.scan(VOTE_PARTITIONS + partition, from, limit);
  }

  /** Removes rows of a partition, up to so many. True when none are left, on the disk either. */
  erase(partition: number, limit: number): boolean {
    const { entries, damaged = [] } = this.scan(partition, undefined, limit);
    const keys = [...entries.map(({ key }) => key), ...damaged];
    const writes = keys.map((key) => {
      return { partition: VOTE_PARTITIONS + partition, key, row: undefined };
    });
    if (writes.length > 0) this.#write(writes, { key: ERASED, done: () => {} });
    return !this.isStoring(ERASED);
  }

  /** An entry of the roll. */
  entry(name: string): RowRead {
    return this.#rows.get(ROLL_PARTITION, name as Key);
  }

  enter(name: string, row: Uint8Array, done: Done): void {
    const key = name as Key;
    this.#write([{ partition: ROLL_PARTITION, key, row }], { key, done });
  }

  completed(now: Instant, token: number, answer: DiskAnswer): void {
    const storing = this.#storing.take(token);
    if (storing === undefined) return;
    const { key, done } = storing;
    const open = (this.#open.get(key) ?? 0) - 1;
    if (open > 0) this.#open.set(key, open);
    else this.#open.delete(key);
    if (answer === "durable") done(now);
  }

  /** Written also when it is known already: the disk may have had no room for it then. */
  #raised(partition: number, floor: Ballot): RowWrite {
    const known = this.floor(partition);
    const raised = known === DAMAGED ? floor : higherBallot(known, floor);
    this.#floors.set(partition, raised);
    const key = floorOf(partition) as Key;
    return { partition: ROLL_PARTITION, key, row: encodeFloor(raised) };
  }

  /** The next life would look for no vote and no floor without that word. */
  #writeUsed(writes: readonly RowWrite[], { key, done }: Storing): void {
    const used = { partition: ROLL_PARTITION, key: USED, row: new Uint8Array(1) };
    this.#isUsed = true;
    this.#write(this.#isNoted ? writes : [...writes, used], {
      key,
      done: (now) => {
        this.#isNoted = true;
        done(now);
      },
    });
  }

  #write(writes: readonly RowWrite[], storing: Storing): void {
    const { key } = storing;
    const token = this.#storing.next();
    this.#storing.set(token, storing);
    this.#open.set(key, (this.#open.get(key) ?? 0) + 1);
    this.#persist(writes, token);
  }
}

function floorOf(partition: number): string {
  return `floor-${partition}`;
}
