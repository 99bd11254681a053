/** Implements `has`, `ttl` and `touch`, for plain values and collections. */
import { callOf, type CommandCall } from "../../core/commands/command.ts";
import { type GetOptions, checkTtl } from "../request/call-options.ts";
import { type KeyRef, sendCommand } from "./key-request.ts";
import { SUMMARY_SIGNATURE, SET_TTL_SIGNATURE } from "../../core/commands/signatures.ts";

/**
 * The node has decided that the key is alive, so the result is positive even if this clock is
 * ahead.
 */
export async function readTtl(ref: KeyRef, options: GetOptions): Promise<number | undefined> {
  const expiresAtMs = await readExpiry(ref, options);
  return expiresAtMs === undefined
    ? undefined
    : Math.max(1, expiresAtMs - (ref.scope.backend.wallMs?.() ?? Date.now()));
}

export function touchCall(ttlMs: number): CommandCall<boolean> {
  if (ttlMs !== Infinity) checkTtl(ttlMs);
  return callOf(SET_TTL_SIGNATURE, { dataType: undefined, ttlMs });
}

export async function readExpiry(ref: KeyRef, options: GetOptions): Promise<number | undefined> {
  const summary = await sendCommand(ref, callOf(SUMMARY_SIGNATURE, undefined), options);
  return summary.dataType === undefined ? undefined : summary.expiresAtMs;
}
