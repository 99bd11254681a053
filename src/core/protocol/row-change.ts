/** The change to one row in a write of several rows, before it is encoded. */
import type { CausalRecord } from "../model/causality/record.ts";
import { decodeRecord } from "../model/causality/record-codec.ts";
import type { Overwrite } from "../model/causality/simple-overwrite.ts";
import type { Key } from "../model/keys/key.ts";

export interface RowChange {
  readonly key: Key;
  readonly delta: CausalRecord;
  /** Whether the delta's context has a dot that this node has just assigned for this key. */
  readonly isMinted: boolean;
  /** Set if the write changes the TTL of values that it does not replace. */
  readonly changesTtl?: boolean;
  /** The record from which the delta was planned, if other replicas must store it too. */
  readonly base?: CausalRecord;
  /** Set for a put that was planned on an encoded row. Reading its `delta` decodes this. */
  readonly overwrite?: Overwrite;
}

/** The change of a put that replaces the only value of a row. It is decoded only on demand. */
export class OverwriteChange implements RowChange {
  readonly key: Key;
  readonly overwrite: Overwrite;
  readonly isMinted = true;
  #delta: CausalRecord | undefined = undefined;

  constructor(key: Key, overwrite: Overwrite) {
    this.key = key;
    this.overwrite = overwrite;
  }

  get delta(): CausalRecord {
    return (this.#delta ??= decodeRecord(this.overwrite.record)!);
  }
}
