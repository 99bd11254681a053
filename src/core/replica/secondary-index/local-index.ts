/**
 * The rows of one secondary index on one member. They are in a reserved partition that replication
 * never reads, and all their content is in their keys.
 *
 *     0,/ | 7              the state of index 7: │ actor │ next partition │ bucket │ paths … │
 *     7,/ | 0 | position   an entry
 *     7,/ | 1 | key        an unindexed key: its row is unreadable, or exceeds a limit
 *
 * The number of an index is local. One that is built again gets a new number, so the rows of any
 * number without a state can be removed.
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { fromBinary, toBinary } from "../../base/utf8.ts";
import { type ActorId, sameIdentity } from "../../model/causality/actor.ts";
import type { JsonObject } from "../../base/json-fields.ts";
import {
  AFTER_ALL,
  choicesOf,
  entriesOf,
  keyAt,
  positionOf,
} from "../../model/buckets/index-entry.ts";
import { KEY_BYTES_MAX, type Key, type KeyBounds, orderedPrefix } from "../../model/keys/key.ts";
import { PARTITION_COUNT_MAX } from "../../model/ring/slot.ts";
import {
  DAMAGED,
  INDEX_PARTITION,
  type RangeReader,
  type RangeRow,
  type RowWrite,
} from "../../storage/engine.ts";

/** The JSON objects among the siblings of a row. */
export type RowObjects = readonly JsonObject[] | typeof DAMAGED;

interface WriteOptions {
  readonly hasOld: boolean;
  readonly canUseReserve: boolean;
  /** The objects of another row of the key, whose index rows must stay. */
  readonly kept?: RowObjects | undefined;
}

/** How far the build of an index has come. */
interface BuildPlace {
  /** The rows of the partitions before this one are all in the index. */
  readonly partition: number;
  /** The lower bound of the keys of that partition that the build has yet to read. */
  readonly from: string;
  /** The number of rows before that bound. */
  readonly rows: number;
}

export const STATES: string = orderedPrefix("0", "tuple", "");
const PRESENT = Uint8Array.of(1);

export class LocalIndex {
  readonly number: number;
  readonly bucket: string;
  readonly paths: readonly string[];
  place: BuildPlace = { partition: 0, from: "", rows: 0 };
  readonly #entries: string;
  readonly #unindexed: string;

  /** Returns undefined unless this actor has written the state. */
  static decode({ key, row }: RangeRow, actor: ActorId): LocalIndex | undefined {
    if (row === DAMAGED) return undefined;
    const reader = new ByteReader(row);
    const isOwn = sameIdentity({ high: reader.i32(), low: reader.i32() }, actor);
    const partition = reader.varint();
    const [from, rows] =
      partition < PARTITION_COUNT_MAX ? [reader.binary(), reader.varint()] : ["", 0];
    const bucket = reader.binary();
    const paths: string[] = [];
    while (reader.remaining > 0 && !reader.failed) paths.push(fromBinary(reader.binary()));
    if (!isOwn || reader.failed) return undefined;
    const index = new LocalIndex(Number(key.slice(STATES.length)), bucket, paths);
    index.place = { partition, from, rows };
    return index;
  }

  constructor(number: number, bucket: string, paths: readonly string[]) {
    this.number = number;
    this.bucket = bucket;
    this.paths = paths;
    const prefix = orderedPrefix(String(number), "tuple", "");
    this.#entries = `${prefix}0`;
    this.#unindexed = `${prefix}1`;
  }

  get isComplete(): boolean {
    return this.place.partition === PARTITION_COUNT_MAX;
  }

  get stateKey(): Key {
    return `${STATES}${this.number}` as Key;
  }

  hasPaths(paths: readonly string[]): boolean {
    return paths.length === this.paths.length && paths.every((path, at) => path === this.paths[at]);
  }

  stateWrite({ high, low }: ActorId, { partition, from, rows }: BuildPlace): RowWrite {
    const writer = new ByteWriter();
    writer.u32(high);
    writer.u32(low);
    writer.varint(partition);
    if (partition < PARTITION_COUNT_MAX) {
      writer.binary(from);
      writer.varint(rows);
    }
    for (const text of [this.bucket, ...this.paths]) writer.binary(toBinary(text));
    return indexWrite(this.stateKey, writer.finish(), true);
  }

  /**
   * Appends the writes that replace the rows of a key. Without `hasOld`, the old rows may be
   * missing, so those that stay are written too.
   */
  addWrites(
    key: Key,
    [before, after]: readonly [RowObjects, RowObjects],
    { hasOld, canUseReserve, kept }: WriteOptions,
    writes: RowWrite[],
  ): void {
    const [old, next] = [this.#rowKeysOf(key, before), this.#rowKeysOf(key, after)];
    const needed = kept === undefined ? next : [...next, ...this.#rowKeysOf(key, kept)];
    for (const each of without(old, needed)) writes.push(indexWrite(each, undefined, false));
    for (const each of hasOld ? without(next, old) : next) {
      writes.push(indexWrite(each, PRESENT, canUseReserve));
    }
  }

  positions(
    rows: RangeReader,
    { from, to }: KeyBounds,
    isReverse: boolean,
    limit: number,
  ): string[] {
    if (from >= to) return [];
    const prefix = this.#entries;
    const found = rows.range(INDEX_PARTITION, prefix + from, prefix + to, isReverse, limit);
    return found.map(({ key }) => key.slice(prefix.length));
  }

  /** Returns undefined if the objects exceed a limit. */
  positionsOf(key: Key, objects: readonly JsonObject[]): string[] | undefined {
    const positions: string[] = [];
    for (const object of objects) {
      const entries = entriesOf(choicesOf(key, object, this.paths));
      if (entries === undefined) return undefined;
      for (const entry of entries) {
        const position = positionOf(entry, key);
        if (this.#entries.length + position.length > KEY_BYTES_MAX) return undefined;
        positions.push(position);
      }
    }
    return positions.length > 1 ? [...new Set(positions)] : positions;
  }

  unindexedKeys(rows: RangeReader, limit: number): Key[] {
    const prefix = this.#unindexed;
    const found = rows.range(INDEX_PARTITION, prefix, prefix + AFTER_ALL, false, limit);
    return found.map(({ key }) => keyAt(this.bucket, key));
  }

  #rowKeysOf(key: Key, objects: RowObjects): readonly Key[] {
    const positions = objects === DAMAGED ? undefined : this.positionsOf(key, objects);
    if (positions === undefined) return [(this.#unindexed + positionOf("", key)) as Key];
    // Unlike +, join returns a flat string, which the engine compares and copies faster.
    return positions.map((position) => [this.#entries, position].join("") as Key);
  }
}

export function indexWrite(key: Key, row: Uint8Array | undefined, canUseReserve = false): RowWrite {
  return { partition: INDEX_PARTITION, key, row, canUseReserve };
}

function without(keys: readonly Key[], others: readonly Key[]): readonly Key[] {
  if (others.length <= 1) return keys.filter((key) => key !== others[0]);
  const excluded = new Set(others);
  return keys.filter((key) => !excluded.has(key));
}
