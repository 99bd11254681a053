/**
 * Parses the expiry options of Redis commands and converts them to mutation steps.
 *
 *     EX 10, PX 10000         relative to now, in seconds or milliseconds
 *     EXAT 1790000000         a Unix time in seconds; PXAT takes milliseconds
 */
import { EXPIRY_MS_MAX } from "../../../../core/model/causality/register.ts";
import { RedisError } from "../../resp/redis-error.ts";
import { parseInteger, parseLong } from "../../resp/arguments.ts";
import type { MutationStep } from "../../../../core/model/crdt/mutation.ts";

export type ExpiryOption = "EX" | "PX" | "EXAT" | "PXAT";

const UNITS_MS: Readonly<Record<ExpiryOption, number>> = { EX: 1000, PX: 1, EXAT: 1000, PXAT: 1 };

export function isExpiryOption(option: string): option is ExpiryOption {
  return Object.hasOwn(UNITS_MS, option);
}

/** Returns the expiry as a Unix time in milliseconds, which may be in the past. */
export function parseExpiry(
  option: ExpiryOption,
  arg: Uint8Array | undefined,
  name: string,
  wallMs: number,
): number {
  const provided = parseInteger(arg) * UNITS_MS[option];
  const startMs = option === "EX" || option === "PX" ? wallMs : 0;
  if (Math.abs(provided) < EXPIRY_MS_MAX) return startMs + provided;
  const ms = parseLong(arg) * BigInt(UNITS_MS[option]);
  const isValid = [ms, ms + BigInt(startMs)].every((each) => each === BigInt.asIntN(64, each));
  if (isValid) return startMs + provided;
  throw new RedisError(`ERR invalid expire time in '${name}' command`);
}

/** Like `parseExpiry`, for commands that reject a zero or negative argument. */
export function parseFutureExpiry(
  option: ExpiryOption,
  arg: Uint8Array | undefined,
  name: string,
  wallMs: number,
): number {
  if (parseInteger(arg) > 0) return parseExpiry(option, arg, name, wallMs);
  throw new RedisError(`ERR invalid expire time in '${name}' command`);
}

/** Returns the step that sets the key's expiry, or deletes the key if that time has passed. */
export function expiryStep(expiresAtMs: number, wallMs: number): MutationStep {
  return expiresAtMs <= wallMs ? { kind: "clear" } : expireAtStep(expiresAtMs);
}

export function expireAtStep(expiresAtMs: number): MutationStep {
  return { kind: "expire-at", untilMs: Math.min(expiresAtMs, EXPIRY_MS_MAX) };
}
