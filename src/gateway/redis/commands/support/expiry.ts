/**
 * Parses the expiry options of Redis commands and converts them to TTLs and mutation steps.
 *
 *     EX 10, PX 10000         relative to now, in seconds or milliseconds
 *     EXAT 1790000000         a Unix time in seconds; PXAT takes milliseconds
 */
import { TTL_MS_MAX } from "../../../../core/protocol/requests.ts";
import { RedisError } from "../../resp/redis-error.ts";
import { parseInteger } from "../../resp/arguments.ts";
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
): number {
  const provided = parseInteger(arg) * UNITS_MS[option];
  const expiresAtMs = option === "EX" || option === "PX" ? Date.now() + provided : provided;
  if (Number.isSafeInteger(expiresAtMs)) return expiresAtMs;
  throw new RedisError(`ERR invalid expire time in '${name}' command`);
}

/** Like `parseExpiry`, for commands that reject a zero or negative argument. */
export function parseFutureExpiry(
  option: ExpiryOption,
  arg: Uint8Array | undefined,
  name: string,
): number {
  if (parseInteger(arg) > 0) return parseExpiry(option, arg, name);
  throw new RedisError(`ERR invalid expire time in '${name}' command`);
}

/** Converts an expiry time to a TTL in milliseconds. Returns 0 (no expiry) beyond a century. */
export function ttlUntil(expiresAtMs: number): number {
  if (expiresAtMs === Infinity) return 0;
  const ttlMs = expiresAtMs - Date.now();
  return ttlMs > TTL_MS_MAX ? 0 : Math.max(1, ttlMs);
}

/** Returns the step that sets the key's expiry, or deletes the key if that time has passed. */
export function expiryStep(expiresAtMs: number): MutationStep {
  const remainingMs = expiresAtMs - Date.now();
  return remainingMs <= 0
    ? { kind: "clear" }
    : { kind: "expire-at", untilMs: remainingMs > TTL_MS_MAX ? 0 : expiresAtMs };
}
