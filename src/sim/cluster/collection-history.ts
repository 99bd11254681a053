/** The operations of a collection run, with what each of them was meant to do. */
import type { Key } from "../../core/model/ring/key.ts";
import type { HistoryEntry } from "./history.ts";

/**
 * One change to a collection. Values are unique, and an addition adds 2 to the power `bit`.
 * A member of a set or an element of a list is a field whose value equals its name.
 */
export type CollectionAction =
  | {
      readonly kind: "put";
      readonly field: string;
      readonly value: string;
      readonly end?: "first" | "last";
    }
  | { readonly kind: "add"; readonly field: string; readonly bit: number }
  | { readonly kind: "remove"; readonly field: string }
  /** A removal of unknown parts: a trim by rank, or a pop without a response. */
  | { readonly kind: "trim" }
  | { readonly kind: "clear" }
  | { readonly kind: "replace" }
  | { readonly kind: "expire"; readonly untilMs: number };

/** One request for a collection. */
export interface CollectionEntry {
  readonly key: Key;
  /** The times and the status of the request. The steps of a script share it. */
  readonly entry: HistoryEntry;
  /** The changes of a write, in order. A read has none, and a pop gets them from its result. */
  actions: readonly CollectionAction[];
  /** The earliest wall time among the key's replicas when the request started or succeeded. */
  wallMs: number;
  /** The latest wall time among them, when the request started or was acknowledged. */
  latestWallMs: number;
  /** What a successful read, pop or single addition has seen, in the order of the collection. */
  fields: ReadonlyMap<string, string> | undefined;
  /** The size that a successful read has reported. A write has none. */
  size?: number;
}
