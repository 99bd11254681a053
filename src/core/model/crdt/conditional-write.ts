/**
 * A conditional write: a mutation that the key's preferred coordinator applies only if the parts
 * that it names are unchanged since a read. `update` and the Redis gateway both use it.
 *
 * The condition compares live dots and not contexts. A delete therefore counts as a change, while
 * tombstone GC and context pruning do not.
 */
import { bytesEqual } from "../../base/bytes.ts";
import type { CausalRecord } from "../causality/record.ts";
import { type MutationStep, pathsOf } from "./mutation.ts";
import { NO_EXPIRY_CHECK, selectParts, versionTagOf } from "./query.ts";

export class ConditionalWrite {
  /** The condition, followed by the caller's steps. */
  readonly steps: readonly MutationStep[];
  readonly #versionTag: Uint8Array;

  /** `seen` is the result of the read from which `steps` were computed. */
  constructor(seen: CausalRecord, steps: readonly MutationStep[]) {
    this.#versionTag = versionTagOf(selectParts(seen, pathsOf(steps), NO_EXPIRY_CHECK));
    this.steps = [{ kind: "require-unchanged", versionTag: this.#versionTag }, ...steps];
  }

  /** `before` is the response to the mutation. After a conflict it is the current state. */
  wasApplied(before: CausalRecord): boolean {
    return bytesEqual(versionTagOf(before), this.#versionTag);
  }
}
