/**
 * Register operations and their outcomes.
 *
 * An operation is a function from the current value to the new one. It may be retried, even by
 * another proposer. Its ID ensures that it is applied at most once.
 */
import type { QuorumShortfall } from "./joint-quorum.ts";

/**
 * Must be pure, because it is called again after every rejection. Undefined stands for an absent
 * value, so returning undefined deletes the value. `counter` is higher than that of every earlier
 * change of the register, even if the register was removed in between.
 */
export type ChangeFunction = (
  current: Uint8Array | undefined,
  counter: number,
) => Uint8Array | undefined | "keep";

/** Whether a value has expired by this node's clock. Nodes may disagree. */
export type ExpiryCheck = (value: Uint8Array) => boolean;

export interface RegisterOperation {
  /** Must be globally unique, and the same for every retry of the operation. */
  readonly id: number;
  readonly change: ChangeFunction;
  /** The `since` of an earlier attempt's `unknown` outcome, or 0 if that has been lost. */
  readonly since?: number;
}

/**
 * The result of a register operation:
 *
 *     changed      the operation was applied. With `isDuplicate`, an earlier attempt applied it,
 *                  and `value` is the current value, which others may have changed since
 *     kept         it was a read, or the condition was false; `value` is the current value
 *     unavailable  there was no majority; the operation has not taken effect and never will
 *     unknown      the operation may have taken effect, or still may
 */
export type RegisterOutcome =
  | {
      readonly kind: "changed";
      readonly value: Uint8Array | undefined;
      readonly isDuplicate: boolean;
    }
  | { readonly kind: "kept"; readonly value: Uint8Array | undefined }
  | ({ readonly kind: "unavailable" } & QuorumShortfall)
  | { readonly kind: "unknown"; readonly since: number };
