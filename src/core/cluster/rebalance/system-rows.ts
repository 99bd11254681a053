/**
 * The rows in which a node persists its layout state. They are in a reserved partition, after those
 * of the ring, the hints and the GC epoch.
 *
 *     layout        the adopted layout
 *     vote          the layout register's acceptor state, stamped with the node's actor ID
 *     witness       only the stamp, to show that this actor stored the layout
 *     met           only the stamp, to show that this actor has seen another member
 *     incomplete    a stamped bitmap of the partitions that this actor has not refilled
 *     filled-12     the epoch at which the node had received all rows of partition 12
 *     cursors       the keys up to which the node has copied the partitions that it is receiving
 *     moved-carts   the end of the move after which bucket carts had no misplaced rows
 *     erased, taken placeholders, written to learn when earlier erasures or merges are durable
 *
 * A stamped row starts with the actor ID of the node that wrote it. A node takes a new actor when
 * its disk was restored or copied, so the stamp tells its own rows from those of an old copy, which
 * may be outdated.
 */
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../../base/bytes.ts";
import { type ActorId, sameIdentity } from "../../model/causality/actor.ts";
import { TRANSACTIONS_BUCKET } from "../../model/buckets/catalogue.ts";
import { type Key, keyspace } from "../../model/keys/key.ts";
import { PARTITION_COUNT_MAX } from "../../model/ring/slot.ts";
import type { OnCompleted } from "../../protocol/completions.ts";
import {
  type Engine,
  type EngineStats,
  type RowWrite,
  DAMAGED,
  GC_EPOCH_PARTITION,
  INDEX_PARTITION,
  JOURNAL_PARTITION,
  LOG_PARTITION,
} from "../../storage/engine.ts";
import type { RowStore } from "./row-store.ts";

export const LAYOUT_PARTITION: number = 2 * PARTITION_COUNT_MAX + 1;

/** Once this write is durable, all earlier ones are too. */
export const BARRIER_WRITE: RowWrite = {
  partition: LAYOUT_PARTITION,
  key: "taken" as Key,
  row: new Uint8Array(1),
  canUseReserve: true,
};

/** The rows that are stamped with the node's actor ID. */
export type StampedRowName = "vote" | "witness" | "met" | "incomplete";

/** Leaves out system rows, logs, journals, secondary indexes, intents and decisions. */
export function statsWithoutSystemRows(
  engine: Pick<Engine, "keyspaces" | "stats">,
  partitionCount: number,
): EngineStats {
  let { keys, bytes } = engine.stats();
  for (let partition = 0; partition < partitionCount; partition++) {
    const totals = engine.keyspaces(partition).get(keyspace(TRANSACTIONS_BUCKET, "plain"));
    keys -= totals?.keys ?? 0;
    bytes -= totals?.bytes ?? 0;
  }
  for (const partition of [
    GC_EPOCH_PARTITION,
    LAYOUT_PARTITION,
    LOG_PARTITION,
    JOURNAL_PARTITION,
    INDEX_PARTITION,
  ]) {
    for (const totals of engine.keyspaces(partition).values()) {
      keys -= totals.keys;
      bytes -= totals.bytes;
    }
  }
  return { keys, bytes };
}

export class SystemRows {
  readonly #store: Pick<RowStore, "get" | "persist">;
  readonly #actor: ActorId;

  constructor(store: Pick<RowStore, "get" | "persist">, actor: ActorId) {
    this.#store = store;
    this.#actor = actor;
  }

  /** Treats an unreadable row as absent, so that it is learned again from other nodes. */
  get(name: string): Uint8Array | undefined {
    const row = this.#store.get(LAYOUT_PARTITION, name as Key);
    return row === DAMAGED ? undefined : row;
  }

  /**
   * Returns undefined if the row is absent or stamped with another actor ID. In the second case the
   * disk was restored or copied, and later versions of the row may be lost.
   */
  getStamped(name: StampedRowName): Uint8Array | undefined {
    const reader = new ByteReader(this.get(name) ?? EMPTY_BYTES);
    const isOwn = sameIdentity({ high: reader.i32(), low: reader.i32() }, this.#actor);
    return isOwn && !reader.failed ? reader.raw(reader.remaining) : undefined;
  }

  /** Like `putVital`, but stamps the row with this node's actor ID. */
  putStamped(name: StampedRowName, row: Uint8Array, done: OnCompleted): void {
    const writer = new ByteWriter();
    writer.u32(this.#actor.high);
    writer.u32(this.#actor.low);
    writer.raw(row);
    this.putVital(name, writer.finish(), done);
  }

  /** Writes or removes a row. When that is durable, all earlier writes are durable too. */
  put(name: string, row: Uint8Array | undefined, done: OnCompleted): void {
    this.#store.persist({ partition: LAYOUT_PARTITION, key: name as Key, row }, done);
  }

  /**
   * Like `put`, but may use the reserve of a full disk. A member that could not adopt the next
   * layout would block every change, including one that adds capacity.
   */
  putVital(name: string, row: Uint8Array, done: OnCompleted): void {
    this.#store.persist(
      { partition: LAYOUT_PARTITION, key: name as Key, row, canUseReserve: true },
      done,
    );
  }
}
