/**
 * Goes over the registers that this node holds, partition by partition, and names those without a
 * value.
 *
 * Also those that cannot be read: the others know what they are, and to ask for one has it mended.
 */
import { decodeAcceptorState, isEmpty } from "../paxos/acceptor-state.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { ScanPosition } from "../../storage/engine.ts";
import type { AcceptorStore } from "./acceptor-store.ts";

export interface EmptyRegister {
  readonly partition: number;
  readonly key: Key;
}

export class TombstoneScanner {
  readonly #self: NodeId;
  readonly #rows: AcceptorStore;
  readonly #layout: () => Layout;
  #partition = 0;
  #position: ScanPosition | undefined = undefined;

  constructor(self: NodeId, rows: AcceptorStore, layout: () => Layout) {
    this.#self = self;
    this.#rows = rows;
    this.#layout = layout;
  }

  /** Nothing was looked at since the last end. */
  get isAtStart(): boolean {
    return this.#partition === 0 && this.#position === undefined;
  }

  /** After about so many rows it rests; a partition without any counts as one. */
  next(rowsMax: number): readonly EmptyRegister[] {
    const layout = this.#layout();
    const found: EmptyRegister[] = [];
    let remaining = rowsMax;
    while (remaining > 0 && this.#partition < layout.partitionCount) {
      if (layout.isHolder(this.#self, this.#partition)) {
        remaining -= this.#scanSlice(remaining, found);
      }
      // It has gone to others in the middle of the walk.
      else this.#position = undefined;
      if (this.#position === undefined) this.#partition++;
    }
    if (this.#partition >= layout.partitionCount) this.#partition = 0;
    return found;
  }

  #scanSlice(rowsMax: number, found: EmptyRegister[]): number {
    const partition = this.#partition;
    const { entries, damaged = [], next } = this.#rows.scan(partition, this.#position, rowsMax);
    for (const { key, row } of entries) {
      const vote = decodeAcceptorState(row);
      if (vote === undefined || isEmpty(vote)) found.push({ partition, key });
    }
    for (const key of damaged) found.push({ partition, key });
    this.#position = next;
    return Math.max(1, entries.length + damaged.length);
  }
}
