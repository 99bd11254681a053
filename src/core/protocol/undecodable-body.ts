/** Marks a request whose body is malformed. */
import { callOf } from "../commands/command.ts";
import type { ClientRequest, ClientRequestBody, OperationKind } from "./requests.ts";
import { SUMMARY_SIGNATURE } from "../commands/signatures.ts";

/**
 * These stand for a body that cannot be decoded, whose bytes are then the request's `value`. Only
 * that request fails, and the others of its connection go on.
 */
export const UNDECODABLE_BODIES: Readonly<Partial<Record<OperationKind, ClientRequestBody>>> = {
  query: callOf(SUMMARY_SIGNATURE, undefined),
  mutate: callOf(SUMMARY_SIGNATURE, undefined),
  range: { from: "", to: "", reverse: false, limit: 0 },
  batch: { checks: [], items: [] },
};

export function isUndecodable({ operation, body }: ClientRequest): boolean {
  return body !== undefined && body === UNDECODABLE_BODIES[operation];
}
