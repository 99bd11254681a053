/**
 * The outcome of an overlay request. As in a cluster, a missing key, a missed quorum and an unknown
 * outcome are distinct results, and a failure reports `needed` and `got`.
 *
 *     located     the closest nodes that responded
 *     found       the siblings, newest first, and the context that covers them
 *     not-found   enough of the closest nodes responded, and none has a live value
 *     stored      at least W of the closest nodes stored the value or tombstone
 *     superseded  the write's precondition failed, and nothing was written
 *     owners      the latest announcement of a partition's owners
 *     failed      the request had no effect, unless the code is OUTCOME_UNKNOWN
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
      /** How many of the N closest responded. `stored` counts those that were up to date. */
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
      /**
       * Covers the write and the versions that it replaced, but no sibling unknown to the writer.
       */
      readonly context: CausalContext;
      /** The acknowledgments when W was reached. More nodes may store the record later. */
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
