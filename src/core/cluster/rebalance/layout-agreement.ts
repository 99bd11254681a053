/** The result of a proposal to the layout register. */
import type { Instant } from "../../base/instant.ts";
import type { RegisterOutcome } from "../register/operation.ts";
import type { Layout } from "../../model/ring/layout.ts";

/** The chosen layout, which may come from another proposal, or the reason why it is unknown. */
export type LayoutAgreement =
  | { readonly kind: "agreed"; readonly layout: Layout; readonly isOurs: boolean }
  | Extract<RegisterOutcome, { kind: "unavailable" | "unknown" }>;

export type OnAgreement = (now: Instant, agreement: LayoutAgreement) => void;
