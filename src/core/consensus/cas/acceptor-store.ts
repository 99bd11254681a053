/**
 * Stores this node's acceptor state and voter registry. The rows are in reserved partitions that
 * ordinary replication never reads or merges.
 *
 *     the register of a key in partition p   ──▶  ACCEPTOR_PARTITION_BASE + p, under the key
 *     the floor of partition 12              ──▶  VOTER_REGISTRY_PARTITION, as `floor-12`
 *     voter IDs                              ──▶  VOTER_REGISTRY_PARTITION
 *
 * A register is removed in the same write as the floor that replaces it, so a crash cannot separate
 * the two. A floor is never lowered, even after this node stops holding the partition.
 *
 * State must not be revealed before it is durable. While a write of a register is in flight, a
 * response that changes nothing therefore writes the same state again and waits for that.
 *
 * A partition's floor is the highest ballot of a removed tombstone. A register without a row counts
 * as having promised that ballot.
 */
import type { Instant } from "../../base/instant.ts";
import { IdTable } from "../../base/id-table.ts";
import type { Key } from "../../model/ring/key.ts";
import { PARTITION_COUNT_MAX } from "../../model/ring/slot.ts";
import { type Ballot, higherBallot, NO_BALLOT } from "../../protocol/ballot.ts";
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
const VOTER_REGISTRY_PARTITION: number = 2 * PARTITION_COUNT_MAX + 2;
/** The first write token of this module. Layout rows use the range below it. */
export const CAS_TOKENS_MIN: number = 2 ** 52 + 2 ** 51 + 2 ** 50;

const USED_KEY = "used" as Key;
/** These cannot collide with client keys. Pending erasures are tracked under `ERASE_KEY`. */
const ERASE_KEY = "erased" as Key;
const PROBE_KEY = "nobody's" as Key;
const EMPTY_STATE: StoredRegister = { vote: undefined, floor: NO_BALLOT };

type Persist = (writes: readonly RowWrite[], token: number) => void;
type Done = (now: Instant) => void;

interface PendingWrite {
  readonly key: Key;
  readonly done: Done;
}

export class AcceptorStore {
  readonly #rows: Pick<Engine, "get" | "scan">;
  readonly #persist: Persist;
  readonly #pendingWrites: IdTable<PendingWrite> = new IdTable(CAS_TOKENS_MIN);
  /** The number of in-flight writes per key. */
  readonly #pendingCounts: Map<Key, number> = new Map();
  /** A cache of floors by partition, filled on demand. */
  readonly #floors: Map<number, Ballot | typeof DAMAGED> = new Map();
  #isUsed: boolean;
  /** Whether the `used` marker is durable. Without it, the next boot would ignore all state. */
  #isUsedPersisted: boolean;

  constructor(rows: Pick<Engine, "get" | "scan">, persist: Persist) {
    this.#rows = rows;
    this.#persist = persist;
    this.#isUsed = rows.get(VOTER_REGISTRY_PARTITION, USED_KEY) !== undefined;
    this.#isUsedPersisted = this.#isUsed;
  }

  /** False until this node first stores acceptor state. Until then, reads skip the disk. */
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

  /** Returns the ballot that every register without a row in this partition has promised. */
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

  /** Removes the row if `vote` is undefined. `done` is not called if the disk is full. */
  store(partition: number, key: Key, { vote, floor }: StoredRegister, done: Done): void {
    const row = vote === undefined ? undefined : encodeAcceptorState(vote);
    const write: RowWrite = { partition: ACCEPTOR_PARTITION_BASE + partition, key, row };
    const writes = vote === undefined ? [this.#floorWrite(partition, floor), write] : [write];
    this.#writeUsed(writes, { key, done });
  }

  /** Adopts a floor from other owners, so that registers removed there stay removed here. */
  raiseFloor(now: Instant, partition: number, floor: Ballot, done: Done): void {
    if (floor.counter === 0 && this.floor(partition) !== DAMAGED) return done(now);
    const write = this.#floorWrite(partition, floor);
    this.#writeUsed([write], { key: write.key, done });
  }

  /** False if the disk lost rows with unknown keys, which may include state of this partition. */
  isComplete(partition: number): boolean {
    return this.#rows.get(ACCEPTOR_PARTITION_BASE + partition, PROBE_KEY) !== DAMAGED;
  }

  scan(
    partition: number,
    from: ScanPosition | undefined,
    limit: number,
    keyspace?: string,
  ): ScanSlice {
    return this.#rows.scan(ACCEPTOR_PARTITION_BASE + partition, from, limit, keyspace);
  }

  /** Erases up to `limit` rows of a partition. Returns true once all rows are durably gone. */
  erase(partition: number, limit: number): boolean {
    const { entries, damaged = [] } = this.scan(partition, undefined, limit);
    const keys = [...entries.map(({ key }) => key), ...damaged];
    const writes = keys.map((key) => {
      return { partition: ACCEPTOR_PARTITION_BASE + partition, key, row: undefined };
    });
    if (writes.length > 0) this.#write(writes, { key: ERASE_KEY, done: () => {} });
    return !this.hasPendingWrite(ERASE_KEY);
  }

  /** Reads a row of the voter registry partition. */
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

  /** Writes the floor even if it is unchanged, because a full disk may have rejected it before. */
  #floorWrite(partition: number, floor: Ballot): RowWrite {
    const known = this.floor(partition);
    const raised = known === DAMAGED ? floor : higherBallot(known, floor);
    this.#floors.set(partition, raised);
    const key = floorRowName(partition) as Key;
    return { partition: VOTER_REGISTRY_PARTITION, key, row: encodeFloor(raised) };
  }

  /** Adds the `used` marker, without which the next boot would ignore acceptor state and floors. */
  #writeUsed(writes: readonly RowWrite[], { key, done }: PendingWrite): void {
    this.#isUsed = true;
    if (this.#isUsedPersisted) return this.#write(writes, { key, done });
    const used = { partition: VOTER_REGISTRY_PARTITION, key: USED_KEY, row: new Uint8Array(1) };
    this.#write([...writes, used], {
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
