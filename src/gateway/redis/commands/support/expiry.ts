/**
 * For how long something lives, in the ways in which Redis commands say it.
 *
 *     EX 10, PX 10000         from now on
 *     EXAT 1790000000         until then, in seconds; PXAT in milliseconds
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

/** The moment when it ends, in wall milliseconds; it may be over. */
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

/** The same, for commands that take no time that is over from the beginning. */
export function parseFutureExpiry(
  option: ExpiryOption,
  arg: Uint8Array | undefined,
  name: string,
): number {
  if (parseInteger(arg) > 0) return parseExpiry(option, arg, name);
  throw new RedisError(`ERR invalid expire time in '${name}' command`);
}

/** Milliseconds from now on; 0 for ever, as for whatever outlives a century. */
export function ttlUntil(expiresAtMs: number): number {
  const ttlMs = expiresAtMs - Date.now();
  return ttlMs > TTL_MS_MAX ? 0 : Math.max(1, ttlMs);
}

/** The key lives until then: it is gone at once when that is over. */
export function expiryStep(expiresAtMs: number): MutationStep {
  const remainingMs = expiresAtMs - Date.now();
  return remainingMs <= 0
    ? { kind: "clear" }
    : { kind: "expire-at", untilMs: remainingMs > TTL_MS_MAX ? 0 : expiresAtMs };
}
