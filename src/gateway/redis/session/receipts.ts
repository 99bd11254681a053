/** Records the receipts of a connection's recent requests, for `GRAMME.RECEIPT` and `WAIT`. */
import type { CoreReceipt } from "../../../core/protocol/outcomes.ts";
import { type ClientRequest, isReadOnly } from "../../../core/protocol/requests.ts";
import type { Key } from "../../../core/model/keys/key.ts";

export interface RecentWrite {
  readonly key: Key;
  /** Whether the write went through a commit log. */
  readonly isLogged: boolean;
  /** A bitmask of the replicas known to store the write, relative to the layout of `epoch`. */
  stored: number;
  epoch: number;
}

const WRITES_MAX = 128;

export class Receipts {
  last: CoreReceipt | undefined = undefined;
  /** A ring buffer of the most recent writes. */
  readonly writes: RecentWrite[] = [];
  #count = 0;

  add(receipt: CoreReceipt, { operation, key }: ClientRequest): void {
    this.last = receipt;
    if (!isReadOnly(operation)) this.addWrite(receipt, key);
  }

  addWrite({ needed, stored, epoch, sequence }: CoreReceipt, key: Key): void {
    const isLogged = sequence !== undefined;
    if (needed > 0) this.writes[this.#count++ % WRITES_MAX] = { key, isLogged, stored, epoch };
  }
}
