/** What a request (`linearizable.ts`) proposes to the term of its log (`term.ts`). */
import type { Instant } from "../base/instant.ts";
import type { CallReply } from "../protocol/call-id.ts";
import type { LogRow } from "../journal/written-row.ts";
import type { HoldChange } from "../plans/held-scopes.ts";
import type { PlannedWrite } from "../plans/plan.ts";
import type { CoreReceipt } from "../protocol/outcomes.ts";
import type { RowChange } from "../protocol/row-change.ts";

/** A dropped commit has had no effect and never will. */
export type ProposalFate = "chosen" | "dropped" | "unknown";

/** The commits of one request. It has no changes if the request has only read pending ones. */
export interface LogProposal {
  readonly changes: readonly RowChange[];
  /** The encoded changes. */
  readonly rows: readonly LogRow[];
  /**
   * Set for a run of several commands. It divides the rows into groups with distinct keys, which no
   * other proposal shares.
   */
  readonly groupSizes?: readonly number[] | undefined;
  /** Undefined if the request has no call ID. */
  readonly reply: CallReply | undefined;
  readonly onlyDeletes: boolean;
  readonly holdChange?: HoldChange | undefined;
  /** Set if it needs an entry even without changes and without a reply. */
  readonly needsEntry?: boolean;
  /** Whether the plan has seen pending changes. It is then dropped if an earlier proposal is. */
  readonly isDependent: boolean;
  /** The time after which nobody waits for the fate. */
  readonly deadlineAt: Instant;
  /** Called just before the commit is sent. If it returns false, the commit is dropped. */
  onSend(): boolean;
  /** Set if the commit may be direct. It is called once the rows of such a commit are stored. */
  readonly onDirect?: (() => void) | undefined;
  /** `accepted` is a bitmask of the holders that have stored the entry. */
  done(now: Instant, fate: ProposalFate, token: number, accepted: number): void;
}

/** `voters` is a bitmask of the holders that have accepted the entry, or confirmed the term. */
export function receiptOf(
  { env, admitted }: Pick<PlannedWrite, "env" | "admitted">,
  sequence: number,
  voters: number,
  siblings: number,
): CoreReceipt {
  const { epoch, writeNeeded: needed, replicas } = admitted;
  const stored = voters & ((1 << replicas.length) - 1);
  const coordinator = env.self;
  return { coordinator, epoch, needed, answered: stored, stored, hinted: 0, siblings, sequence };
}
