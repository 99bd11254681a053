/**
 * The keys of a bucket page by page: what every door of a database wants that lists keys.
 *
 *     0 ─▶ 100 keys, 7301444403 ─▶ 100 keys, 18253611019 ─▶ 41 keys, 0
 *
 * A cursor is a number that says it all: a partition, a hash, and by which lot the keys are kept
 * that were read beyond the page. Whoever does not have those reads the partition again. So a
 * cursor is good for ever, at every door into this cluster, whoever has joined or restarted since.
 * 0 begins, and 0 is the end.
 *
 *     place = partition · 2^24 + hash          cursor = place · 2^15 + lot
 */
import type { Level } from "../../core/protocol/requests.ts";
import type { Key } from "../../core/model/ring/key.ts";
import { HomeLister, type HomeRule } from "./home-lister.ts";
import { type KeyRest, KeyRests } from "./key-rests.ts";
import { HASH_END, hashOf, type KeyUnion } from "./key-union.ts";
import { PartitionKeys } from "./partition-keys.ts";
import { RegisterLister } from "./register-lister.ts";
import { PatientCalls } from "./patient-calls.ts";
import type { RowDoor } from "./row-door.ts";

export interface KeysAsk {
  readonly bucket: string;
  /** How the keys begin, as a binary string. */
  readonly prefix?: string;
  /** So many owners are enough. By default there must be so many that no key is missing. */
  readonly r?: Level;
  /** Only of the partitions whose home this node is: for who asks each of them for its part. */
  readonly isHome?: HomeRule;
  /** Of a `cas` bucket: its keys are told also when they were deleted, so each must be read. */
  readonly isOfRegisters?: boolean;
}

export interface PageAsk extends KeysAsk {
  /** 0, or the `next` of the page before. */
  readonly cursor: number;
  /** About so many keys: a few more when their hashes are equal. */
  readonly count: number;
}

export interface KeyPage {
  readonly keys: readonly Key[];
  /** The cursor of the next page; 0 when there is none. */
  readonly next: number;
}

export interface KeyCount {
  readonly count: number;
  /** Else it is what the partitions that were read have, as if the others were like them. */
  readonly isExact: boolean;
}

/** Of a partition, from a hash on. */
type ListKeys = (partition: number, from: number) => Promise<KeyUnion>;

const LOTS = 2 ** 15;
/** A node to which many come with such questions takes a while for each. */
const AWAY_AFTER_MS = 3_000;
const TRIES_MAX = 2;
/** No more questions than a node takes of one asker. */
const PARTITIONS_AT_ONCE_MAX = 8;
/** So many keys say how many there are, to a percent or so. */
const COUNTED_MIN = 20_000;
/** A small bucket may lie among many rows of others, and who counts wants to know it now. */
const COUNTED_MS_MAX = 5_000;
/** Odd, and so without a common divisor: partitions that are counted lie all over the ring. */
const COUNT_STRIDE = 0x9e37;

export class KeyPages {
  readonly #door: RowDoor;
  readonly #calls: PatientCalls;
  readonly #partitions: PartitionKeys;
  readonly #rests: KeyRests = new KeyRests();

  constructor(door: RowDoor) {
    this.#door = door;
    const patience = { timeoutMs: AWAY_AFTER_MS, triesMax: TRIES_MAX, isHasty: true };
    this.#calls = new PatientCalls(door, patience);
    this.#partitions = new PartitionKeys(this.#calls);
  }

  /** Rejects with a ScanFailure when too few nodes can be asked. */
  async page(ask: PageAsk): Promise<KeyPage> {
    const { cursor, count } = ask;
    const under = underOf(ask);
    const list = this.#listing(ask);
    let rest = this.#rests.take(under, cursor) ?? beginningAt(Math.floor(cursor / LOTS));
    let atOnce = 1;
    while (rest.keys.length - rest.told < count && rest.next < this.#end) {
      rest = await this.#readOn(rest, list, Math.min(atOnce, PARTITIONS_AT_ONCE_MAX));
      atOnce *= 2;
    }
    return this.#cut(rest, under, count);
  }

  /** Exact for small buckets, and whenever it must be. Rejects as `page` does. */
  async count(ask: KeysAsk, mustBeExact = false): Promise<KeyCount> {
    const list = this.#listing(ask);
    const { partitionCount } = this.#door.layout();
    let count = 0;
    let read = 0;
    const endsAt = performance.now() + COUNTED_MS_MAX;
    const isEnough = (): boolean => count >= COUNTED_MIN || performance.now() > endsAt;
    while (read < partitionCount && (mustBeExact || !isEnough())) {
      const atOnce = Math.min(PARTITIONS_AT_ONCE_MAX, partitionCount - read);
      const counting = Array.from({ length: atOnce }, () => {
        return countIn(list, (read++ * COUNT_STRIDE) % partitionCount);
      });
      for (const some of await Promise.all(counting)) count += some;
    }
    const isExact = read >= partitionCount;
    return { count: isExact ? count : Math.round((count / read) * partitionCount), isExact };
  }

  /** To go on with this key, and whatever has its hash. */
  cursorAt(key: Key): number {
    return (this.#door.layout().partitioner.of(key) * HASH_END + hashOf(key)) * LOTS;
  }

  get #end(): number {
    return this.#door.layout().partitionCount * HASH_END;
  }

  #listing(ask: KeysAsk): ListKeys {
    const { isHome, r = "default", isOfRegisters = false } = ask;
    const under = underOf(ask);
    // Who has told that it has no registers has said so in this scan, not before it.
    const all = isOfRegisters ? new RegisterLister(this.#calls) : this.#partitions;
    const lister = isHome === undefined ? all : new HomeLister(this.#door, isHome, all);
    return (partition, from) => lister.of({ partition, under, from, r });
  }

  async #readOn({ next, ...rest }: KeyRest, list: ListKeys, atOnce: number): Promise<KeyRest> {
    const first = Math.floor(next / HASH_END);
    const last = Math.min(first + atOnce, this.#end / HASH_END);
    const reading = Array.from({ length: last - first }, (_, index) => {
      return list(first + index, index === 0 ? next % HASH_END : 0);
    });
    const keys = rest.keys.slice(rest.told);
    const places = rest.places.slice(rest.told);
    let nextPlace = next;
    for (const [index, union] of (await Promise.all(reading)).entries()) {
      const start = (first + index) * HASH_END;
      for (const { key, hash } of union.present()) {
        keys.push(key);
        places.push(start + hash);
      }
      nextPlace = start + union.until;
      // The rest of this partition comes before all that lies behind it.
      if (union.until !== HASH_END) break;
    }
    return { keys, places, told: 0, next: nextPlace };
  }

  #cut(rest: KeyRest, under: string, count: number): KeyPage {
    const { keys, places, told, next } = rest;
    let end = Math.min(told + count, keys.length);
    // Of equal hashes none is left for the next page: a cursor could not tell them apart.
    while (end > told && end < keys.length && places[end] === places[end - 1]) end++;
    const page = keys.slice(told, end);
    if (end === keys.length) return { keys: page, next: next < this.#end ? next * LOTS : 0 };
    const cursor = places[end]! * LOTS + Math.floor(Math.random() * LOTS);
    this.#rests.keep(under, cursor, { ...rest, told: end });
    return { keys: page, next: cursor };
  }
}

function underOf({ bucket, prefix = "" }: KeysAsk): string {
  return `${bucket}/${prefix}`;
}

async function countIn(list: ListKeys, partition: number, from = 0): Promise<number> {
  const union = await list(partition, from);
  const count = union.present().length;
  return union.until === HASH_END ? count : count + (await countIn(list, partition, union.until));
}

function beginningAt(next: number): KeyRest {
  return { keys: [], places: [], told: 0, next };
}
