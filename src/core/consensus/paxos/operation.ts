/**
 * What is asked of a register, and what comes of it.
 *
 * To change it is to say what to make of its value. The same operation may be tried again, also by
 * another proposer: it is known by its id, and done once.
 */
import type { QuorumShortfall } from "./joint-quorum.ts";

/**
 * Without side effects, and the same for the same value: it is called again after every refusal.
 * Nothing is an absent value, and to make it absent is to delete it.
 */
export type ChangeFunction = (current: Uint8Array | undefined) => Uint8Array | undefined | "keep";

export interface RegisterOperation {
  /** Of no other operation, ever, and the same whenever this one is tried again. */
  readonly id: number;
  readonly change: ChangeFunction;
  /** Of the unknown outcome of an earlier try; 0 when that is not known any more. */
  readonly since?: number;
}

/**
 *     changed      by this operation. `isRepeated`: by an earlier try, and `value` is what is there
 *                  now, perhaps changed further by others
 *     kept         it was a read, or the condition was false: this is what is there
 *     unavailable  no majority; this operation has changed nothing, and will not
 *     unknown      it may have changed the value, or may still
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
