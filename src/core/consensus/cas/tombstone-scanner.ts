/**
 * Finds this node's `cas` registers that have no value, because they were deleted or never written,
 * so that register GC can remove them. It scans one partition at a time.
 *
 * Unreadable registers are returned too. The other owners know their state, and a request for one
 * triggers its recovery.
 */
import { decodeAcceptorState, isEmpty } from "../paxos/acceptor-state.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { PartitionCursor } from "../../storage/partition-cursor.ts";
import type { AcceptorStore } from "./acceptor-store.ts";

export interface EmptyRegister {
  readonly partition: number;
  readonly key: Key;
}

export class TombstoneScanner {
  readonly #self: NodeId;
  readonly #rows: AcceptorStore;
  readonly #layout: () => Layout;
  #cursor: PartitionCursor | undefined = undefined;

  constructor(self: NodeId, rows: AcceptorStore, layout: () => Layout) {
    this.#self = self;
    this.#rows = rows;
    this.#layout = layout;
  }

  /** True if no row has been scanned since the last pass ended. */
  get isAtStart(): boolean {
    return this.#cursor === undefined;
  }

  /** Scans about `rowsMax` rows. An empty partition counts as one row. */
  next(rowsMax: number): readonly EmptyRegister[] {
    const layout = this.#layout();
    const found: EmptyRegister[] = [];
    const cursor = this.#cursor ?? new PartitionCursor(this.#rows, 0, layout.partitionCount);
    let remaining = rowsMax;
    while (remaining > 0 && !cursor.isDone) {
      // A partition can move to other nodes in the middle of its scan.
      if (!layout.isHolder(this.#self, cursor.partition)) cursor.seek(cursor.partition + 1);
      else remaining -= this.#scanSlice(cursor, remaining, found);
    }
    this.#cursor = cursor.isDone ? undefined : cursor;
    return found;
  }

  #scanSlice(cursor: PartitionCursor, rowsMax: number, found: EmptyRegister[]): number {
    const { partition } = cursor;
    const { entries, damaged } = cursor.read(rowsMax);
    for (const { key, row } of entries) {
      const vote = decodeAcceptorState(row);
      if (vote === undefined || isEmpty(vote)) found.push({ partition, key });
    }
    for (const key of damaged) found.push({ partition, key });
    return Math.max(1, entries.length + damaged.length);
  }
}
