/** The operations of a collection run, with what each of them was meant to do. */
import type { HistoryEntry } from "./history.ts";

/** One change to a map. Values are unique in a run, and an addition adds 2 to the power `bit`. */
export type CollectionAction =
  | { readonly kind: "put"; readonly field: string; readonly value: string }
  | { readonly kind: "add"; readonly field: string; readonly bit: number }
  | { readonly kind: "remove"; readonly field: string }
  | { readonly kind: "clear" }
  | { readonly kind: "replace" }
  | { readonly kind: "expire"; readonly untilMs: number };

/** One request for a map. */
export interface CollectionEntry {
  /** The times and the status of the request. */
  readonly entry: HistoryEntry;
  /** The changes of a write, in order. A read has none. */
  readonly actions: readonly CollectionAction[];
  /** The earliest wall time among the key's replicas when the request started. */
  readonly wallMs: number;
  /** The result of a successful read. */
  fields: ReadonlyMap<string, string> | undefined;
}
