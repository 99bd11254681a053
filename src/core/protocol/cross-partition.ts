/**
 * What the nodes exchange for a transaction across partitions (`cross-partition/home.ts`).
 *
 *     step   what a node asks of the leader of a scope, as a field of an atomic batch
 *     hold   in every log entry, for each scope that is prepared and not finished
 */
import {
  inRange,
  key,
  list,
  name,
  oneOf,
  struct,
  varint,
  type WireField,
} from "../codec/schema.ts";
import type { Key } from "../model/keys/key.ts";
import { SCOPE_END } from "../model/ring/scope.ts";

export const SCOPES_MAX = 100;
/** The keys and values that a transaction may write in each scope but its home. */
export const PART_BYTES_MAX: number = 1024 * 1024;

export interface Attempt {
  /** No other attempt has this number. */
  readonly attempt: number;
  /** The row in which its home records that it has committed. */
  readonly decisionKey: Key;
}

/** A finish is an `apply` or a `drop`. An `ask` reads a decision, and ignores `scope`. */
export interface PeerStep extends Attempt {
  readonly kind: "prepare" | "apply" | "drop" | "ask";
  readonly scope: number;
}

/** A home gives its own part the step `decide`, which no message carries. */
export type CommitStep = PeerStep | { readonly kind: "decide" };

export interface ScopeHold extends Attempt {
  readonly scope: number;
  /** The buckets that its intent writes. A part that only checks has none, and no intent. */
  readonly buckets: readonly string[];
}

export const NO_HOLDS: readonly ScopeHold[] = [];

export function isSameHold(one: ScopeHold, other: ScopeHold): boolean {
  return one.attempt === other.attempt && one.scope === other.scope;
}

export const SCOPE: WireField<number> = inRange(varint, 0, SCOPE_END - 1);
const attempt = { attempt: varint, decisionKey: key };

const STEP_KIND = oneOf(["prepare", "apply", "drop", "ask"]);
const STEP_FIELDS = struct<Omit<PeerStep, "kind">>({ ...attempt, scope: SCOPE });

export const PEER_STEP: WireField<PeerStep> = {
  write(writer, step) {
    STEP_KIND.write(writer, step.kind);
    STEP_FIELDS.write(writer, step);
  },
  read: (reader) => ({ kind: STEP_KIND.read(reader), ...STEP_FIELDS.read(reader) }),
};
export const SCOPE_HOLD: WireField<ScopeHold> = struct<ScopeHold>({
  ...attempt,
  scope: SCOPE,
  buckets: list(varint, name),
});
