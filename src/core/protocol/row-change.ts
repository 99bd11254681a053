/** The change to one row in a write of several rows, before it is encoded. */
import type { CausalRecord } from "../model/causality/record.ts";
import type { Key } from "../model/ring/key.ts";

export interface RowChange {
  readonly key: Key;
  readonly delta: CausalRecord;
  /** Whether the delta's context has a dot that this node has just assigned for this key. */
  readonly isMinted: boolean;
  /** Set if the write changes the TTL of values that it does not replace. */
  readonly changesTtl?: boolean;
  /** The record from which the delta was planned, if other replicas must store it too. */
  readonly base?: CausalRecord;
}
