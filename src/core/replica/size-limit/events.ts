/** The events of size limits. */
import type { CausalContext } from "../../model/causality/context.ts";
import type { Key } from "../../model/keys/key.ts";

export interface KeyEvicted {
  readonly kind: "key-evicted";
  readonly key: Key;
  /** The versions that are deleted, or undefined for a collection that has chunks. */
  readonly context: CausalContext | undefined;
}
