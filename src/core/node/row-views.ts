/**
 * The rows of a node as its subsystems see them: each knows what it may do with them, and none
 * knows who does it.
 */
import { decodeRecord } from "../model/causality/record-codec.ts";
import type { NodeSetup } from "./node-setup.ts";
import type { RowStore } from "../cluster/rebalance/row-store.ts";
import type { PurgeStore } from "../replication/tombstone-gc/purge-store.ts";
import type { RepairStore } from "../replication/anti-entropy/repair-store.ts";
import type { Replica } from "../replication/replica/replica.ts";
import { isOverRow, mayBeOverRow, recordBytesOf, rowDigest } from "../replication/replica/row.ts";
import type { Key } from "../model/ring/key.ts";
import type { Service } from "./service.ts";
import { DAMAGED } from "../storage/engine.ts";

/** Who does it. Asked for when it is needed: some are made later than others. */
export interface RowKeepers {
  readonly replica: () => Replica;
  readonly service: () => Service;
  readonly keepsHint: (partition: number, key: Key) => boolean;
  /** What the clock on the wall says. */
  readonly wallMs: () => number;
}

export function rowsToCompare({ rows }: NodeSetup, { replica, service }: RowKeepers): RepairStore {
  return {
    digest: (partition, key) => replica().digest(partition, key),
    record: (partition, key) => replica().recordBytes(partition, key),
    merge: (partition, key, record) => void service().mend(partition, key, record),
    scan: (partition, from, limit) => rows.scan(partition, from, limit),
    rowDigest,
  };
}

export function rowsToForget({ rows, effects }: NodeSetup, keepers: RowKeepers): PurgeStore {
  const { replica, keepsHint, wallMs } = keepers;
  return {
    get: (partition, key) => rows.get(partition, key),
    scan: (partition, from, limit) => rows.scan(partition, from, limit),
    mayBeOver: mayBeOverRow,
    tombstoneIn: (row) => (isOverRow(row, wallMs()) ? rowDigest(row) : undefined),
    isTombstone: (partition, key, digest) =>
      replica().isTombstone({ partition, key }, digest, wallMs()),
    keepsHint,
    remove: (partition, key, digest, isVouchedFor) =>
      replica().purge({ partition, key }, digest, isVouchedFor, wallMs()),
    persist: (write, token) => effects.persist([write], token),
  };
}

export function rowsToMove(
  { rows, effects }: NodeSetup,
  { replica, service }: RowKeepers,
): RowStore {
  return {
    get: (partition, key) => rows.get(partition, key),
    scan: (partition, from, limit) => rows.scan(partition, from, limit),
    recordIn: recordBytesOf,
    // What is no record was none at its owner either.
    merge: (partition, key, record) => service().mend(partition, key, record) !== "refused",
    absorbs: (partition, key, outline) => {
      const [row, theirs] = [replica().load(partition, key), decodeRecord(outline)];
      return row !== DAMAGED && theirs !== undefined && row.record.absorbs(theirs);
    },
    erase: (partition, key) => replica().erase({ partition, key }),
    persist: (write, token) => effects.persist([write], token),
  };
}
