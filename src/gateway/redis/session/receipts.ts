/** What stood behind the last answers on a connection: for `GRAMME.RECEIPT`, and for `WAIT`. */
import type { Done } from "../../../client/request/call.ts";
import type { Receipt } from "../../../core/protocol/outcomes.ts";
import { type ClientRequest, onlyReads } from "../../../core/protocol/requests.ts";
import type { Key } from "../../../core/model/ring/key.ts";

export interface Written {
  readonly key: Key;
  /** Owners that are known to hold it, as bits, and the epoch that they are of. */
  held: number;
  epoch: number;
}

const WRITES_MAX = 128;

export class Receipts {
  last: Receipt | undefined = undefined;
  /** The latest, in no order. */
  readonly writes: Written[] = [];
  #count = 0;

  add({ receipt }: Done, { operation, key }: ClientRequest): void {
    this.last = receipt;
    const { needed, held, epoch } = receipt;
    if (onlyReads(operation) || needed === 0) return;
    this.writes[this.#count++ % WRITES_MAX] = { key, held, epoch };
  }
}
