/**
 * A conditional write: a mutation that the key's preferred coordinator applies only if the parts
 * that it names are unchanged since a read. `update` uses it.
 *
 * The condition compares live dots and not contexts. A delete therefore counts as a change, while
 * tombstone GC and context pruning do not.
 */
import { bytesEqual } from "../../base/bytes.ts";
import { CausalRecord, KEY_TTL } from "../causality/record.ts";
import { type MutationStep, pathsOf } from "./mutation.ts";
import { versionTagOf } from "./query.ts";

export class ConditionalWrite {
  /** The condition, followed by the caller's steps. */
  readonly steps: readonly MutationStep[];
  readonly #versionTag: Uint8Array;

  /** `seen` is the result of the read from which `steps` were computed. */
  constructor(seen: CausalRecord, steps: readonly MutationStep[]) {
    const paths = pathsOf(steps);
    const named = paths && new Set(paths);
    // The key TTL counts even if none of the parts that were read exists.
    const dots = seen.dots.filter(
      ({ kind, path }) => kind === KEY_TTL || named?.has(path) !== false,
    );
    this.#versionTag = versionTagOf(new CausalRecord(seen.context, dots));
    this.steps = [{ kind: "require-unchanged", versionTag: this.#versionTag }, ...steps];
  }

  /** `before` is the response to the mutation. After a conflict it is the current state. */
  wasApplied(before: CausalRecord): boolean {
    return bytesEqual(versionTagOf(before), this.#versionTag);
  }
}
