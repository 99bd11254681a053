/**
 * Register operations and their outcomes.
 *
 * An operation is a function from the current value to the new one. Its proposal may need several
 * rounds, and its ID ensures that it is applied at most once.
 */
import type { QuorumShortfall } from "./joint-quorum.ts";

/** It is called again after every rejection, so it must have no effects. */
export type ChangeFunction = (current: Uint8Array | undefined) => Uint8Array | "keep";

export interface RegisterOperation {
  /** Must be globally unique. */
  readonly id: number;
  readonly change: ChangeFunction;
}

/**
 * The result of a register operation:
 *
 *     changed      the operation was applied. `value` is the current value, which others may have
 *                  changed since
 *     kept         it was a read, or the condition was false; `value` is the current value
 *     unavailable  there was no majority; the operation has not taken effect and never will
 *     unknown      the operation may have taken effect, or still may
 */
export type RegisterOutcome =
  | { readonly kind: "changed" | "kept"; readonly value: Uint8Array | undefined }
  | ({ readonly kind: "unavailable" } & QuorumShortfall)
  | { readonly kind: "unknown" };
