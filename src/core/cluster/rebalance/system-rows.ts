/**
 * The few rows in which a node keeps what it must not forget of the layout: behind the partitions
 * of the ring, of the hints, and that of the era.
 *
 *     layout        the one that it goes by
 *     vote          what it has said as a voter, signed with its actor
 *     witness       nothing but its actor: it is this one that has stored the layout
 *     met           the same: it is this one that has heard another member
 *     filled-12     the epoch at which it had all rows of partition 12
 *     erasing-12    rows of partition 12 that it must not take for its own any more
 */
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import { IdTable } from "../../base/id-table.ts";
import { type ActorId, sameIdentity } from "../../model/causality/actor.ts";
import type { Key } from "../../model/ring/key.ts";
import { PARTITION_COUNT_MAX } from "../../model/ring/slot.ts";
import {
  type DiskWriteResult,
  type Engine,
  type EngineStats,
  type RowWrite,
  DAMAGED,
} from "../../storage/engine.ts";
import { PartitionCursor } from "../../storage/partition-cursor.ts";
import type { RowStore } from "./row-store.ts";

export const LAYOUT_PARTITION: number = 2 * PARTITION_COUNT_MAX + 1;
/** Tokens of writes: those of purging begin below. */
export const LAYOUT_TOKENS_MIN: number = 2 ** 52 + 2 ** 51;
const SCAN_BATCH_ROWS = 256;

export type SignedRowName = "vote" | "witness" | "met";

/** Of all that an engine holds, what is no note of the node's own. */
export function statsWithoutSystemRows(engine: Pick<Engine, "scan" | "stats">): EngineStats {
  let { keys, bytes } = engine.stats();
  const cursor = new PartitionCursor(engine, LAYOUT_PARTITION);
  while (!cursor.isDone) {
    const { entries, damaged } = cursor.read(SCAN_BATCH_ROWS);
    keys -= entries.length + damaged.length;
    for (const { key, row } of entries) bytes -= key.length + row.length;
  }
  return { keys, bytes };
}

type Done = (now: Instant, result: DiskWriteResult) => void;

export class SystemRows {
  readonly #store: Pick<RowStore, "get" | "persist">;
  readonly #actor: ActorId;
  readonly #waiting: IdTable<Done> = new IdTable(LAYOUT_TOKENS_MIN);

  constructor(store: Pick<RowStore, "get" | "persist">, actor: ActorId) {
    this.#store = store;
    this.#actor = actor;
  }

  /** One that cannot be read is learned from the others, as one that was never there. */
  get(name: string): Uint8Array | undefined {
    const row = this.#store.get(LAYOUT_PARTITION, name as Key);
    return row === DAMAGED ? undefined : row;
  }

  /**
   * Nothing when another actor has signed it: the disk was put back or copied, and what was said
   * after it is not known.
   */
  getSigned(name: SignedRowName): Uint8Array | undefined {
    const reader = new ByteReader(this.get(name) ?? EMPTY_BYTES);
    const isOwn = sameIdentity({ high: reader.i32(), low: reader.i32() }, this.#actor);
    return isOwn && !reader.failed ? reader.raw(reader.remaining) : undefined;
  }

  /** As `putVital`. */
  putSigned(name: SignedRowName, row: Uint8Array, done: Done): void {
    const writer = new ByteWriter();
    writer.u32(this.#actor.high);
    writer.u32(this.#actor.low);
    writer.raw(row);
    this.putVital(name, writer.finish(), done);
  }

  /** What was written before is durable too when this is. */
  put(name: string, row: Uint8Array, done: Done): void {
    this.#write({ partition: LAYOUT_PARTITION, key: name as Key, row }, done);
  }

  /**
   * On a full disk as well: a member that could not go on to the next layout would hold up
   * everybody, also those who come to help.
   */
  putVital(name: string, row: Uint8Array, done: Done): void {
    this.#write({ partition: LAYOUT_PARTITION, key: name as Key, row, canUseReserve: true }, done);
  }

  #write(write: RowWrite, done: Done): void {
    const token = this.#waiting.nextId();
    this.#waiting.set(token, done);
    this.#store.persist(write, token);
  }

  completed(now: Instant, token: number, result: DiskWriteResult): void {
    this.#waiting.take(token)?.(now, result);
  }
}
