/** The messages of a handover. Each of them may be lost or repeated. See `handover.ts`. */

interface Roles<Kind> {
  readonly kind: Kind;
  /** The IDs of a node's claims increase. A grant repeats the ID of its claim. */
  readonly id: number;
  readonly roles: readonly number[];
}

/**
 * Every claim gets a grant at once, which may be empty. Further grants have the other roles. A
 * revocation has the ID 0, and tells a former coordinator that its grant has been replaced.
 */
export type HandoverMessage =
  | Roles<"handover-claim">
  | Roles<"handover-grant">
  | Roles<"handover-revoke">;

export interface HandoverEnvelope {
  readonly kind: "handover";
  readonly payload: HandoverMessage;
}
