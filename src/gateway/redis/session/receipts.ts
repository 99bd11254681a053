/** What stood behind the last answers on a connection: for `GRAMME.RECEIPT`, and for `WAIT`. */
import type { SuccessOutcome } from "../../../client/request/call.ts";
import type { CoreReceipt } from "../../../core/protocol/outcomes.ts";
import { type ClientRequest, isReadOnly } from "../../../core/protocol/requests.ts";
import type { Key } from "../../../core/model/ring/key.ts";

export interface RecentWrite {
  readonly key: Key;
  /** Owners that are known to hold it, as bits, and the epoch that they are of. */
  stored: number;
  epoch: number;
}

const WRITES_MAX = 128;

export class Receipts {
  last: CoreReceipt | undefined = undefined;
  /** The latest, in no order. */
  readonly writes: RecentWrite[] = [];
  #count = 0;

  add({ receipt }: SuccessOutcome, { operation, key }: ClientRequest): void {
    this.last = receipt;
    const { needed, stored, epoch } = receipt;
    if (isReadOnly(operation) || needed === 0) return;
    this.writes[this.#count++ % WRITES_MAX] = { key, stored, epoch };
  }
}
