/** The error for a client that could not connect through any seed, with the reason for each. */
import { UNAUTHENTICATED } from "../../core/wire/auth-codec.ts";

export interface ConnectAttempt {
  readonly address: string;
  readonly reason: string;
}

/** Returns "address: reason". System errors end with the address, which is not repeated. */
export function formatAttempt(address: string, reason: string): string {
  const suffix = ` ${address.replace(/[[\]]/g, "")}`;
  return `${address}: ${reason.endsWith(suffix) ? reason.slice(0, -suffix.length) : reason}`;
}

export class ConnectError extends Error {
  override readonly name = "ConnectError";
  /** `UNAVAILABLE`, `INVALID_ADDRESS`, or a handshake rejection code such as `WRONG_CLUSTER`. */
  readonly code: string;
  readonly attempts: readonly ConnectAttempt[];

  constructor(code: string, attempts: readonly ConnectAttempt[]) {
    const tries = attempts.map(({ address, reason }) => formatAttempt(address, reason));
    const problem = code === UNAUTHENTICATED ? "authentication failed" : "no node could be reached";
    super(`${problem} (${tries.join("; ")})`);
    this.code = code;
    this.attempts = attempts;
  }
}
