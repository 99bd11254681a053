/**
 * How a request to the overlay ended. Absent, not enough answers and unknown are different things
 * here too (law 4), and a failure names both numbers.
 *
 *     located     the closest nodes to a place that answered
 *     found       what the closest hold, newest value first, and the context that covers it
 *     not-found   enough of the closest answered, and none holds a live value
 *     stored      at least W of the closest hold it; a deletion is stored as well
 *     superseded  what is held already is newer: nothing was written
 *     owners      whom the layout has made owners of a partition, as they last said
 *     failed      only OUTCOME_UNKNOWN may have had an effect
 */
import type { CausalContext } from "../model/causality/context.ts";
import type { Sibling } from "../model/causality/register.ts";
import type { Contact } from "./messages.ts";
import type { OwnerAnnouncement } from "./owner-announcement.ts";

export type OverlayOutcome =
  | {
      readonly kind: "located";
      readonly closest: readonly Contact[];
      readonly hops: number;
      readonly queries: number;
    }
  | {
      readonly kind: "found";
      readonly siblings: readonly Sibling[];
      readonly context: CausalContext;
      /** Of the N closest, how many answered, and how many of them hold all that was found. */
      readonly responded: number;
      readonly stored: number;
    }
  | {
      readonly kind: "not-found";
      readonly context: CausalContext;
      readonly responded: number;
      readonly stored: number;
    }
  | {
      readonly kind: "stored";
      /** Covers the write and what it replaced, and no sibling that its writer has not seen. */
      readonly context: CausalContext;
      /** When W was reached; more may follow. */
      readonly stored: number;
    }
  | { readonly kind: "superseded" }
  | { readonly kind: "owners"; readonly announcement: OwnerAnnouncement }
  | {
      readonly kind: "failed";
      readonly code: OverlayFailure;
      readonly needed: number;
      readonly got: number;
    };

export type OverlayFailure =
  | "QUORUM_NOT_MET"
  | "OUTCOME_UNKNOWN"
  | "OVERLOADED"
  | "VALUE_TOO_LARGE"
  | "EPOCHS_EXHAUSTED";
