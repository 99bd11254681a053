/**
 * For how long something lives, in the ways in which Redis commands say it.
 *
 *     EX 10, PX 10000         from now on
 *     EXAT 1790000000         until then, in seconds; PXAT in milliseconds
 */
import { TTL_MS_MAX } from "../../../../core/protocol/requests.ts";
import { Refusal } from "../../resp/refusal.ts";
import { integerOf } from "../../resp/word.ts";
import type { Step } from "../../../../core/model/crdt/change.ts";

export type LifeOption = "EX" | "PX" | "EXAT" | "PXAT";

const UNITS_MS: Readonly<Record<LifeOption, number>> = { EX: 1000, PX: 1, EXAT: 1000, PXAT: 1 };

export function isLifeOption(option: string): option is LifeOption {
  return Object.hasOwn(UNITS_MS, option);
}

/** The moment when it ends, in wall milliseconds; it may be over. */
export function lifeEnd(option: LifeOption, word: Uint8Array | undefined, name: string): number {
  const given = integerOf(word) * UNITS_MS[option];
  const endMs = option === "EX" || option === "PX" ? Date.now() + given : given;
  if (Number.isSafeInteger(endMs)) return endMs;
  throw new Refusal(`ERR invalid expire time in '${name}' command`);
}

/** The same, for commands that take no time that is over from the beginning. */
export function futureEnd(option: LifeOption, word: Uint8Array | undefined, name: string): number {
  if (integerOf(word) > 0) return lifeEnd(option, word, name);
  throw new Refusal(`ERR invalid expire time in '${name}' command`);
}

/** Milliseconds from now on; 0 for ever, as for whatever outlives a century. */
export function ttlUntil(endMs: number): number {
  const ttlMs = endMs - Date.now();
  return ttlMs > TTL_MS_MAX ? 0 : Math.max(1, ttlMs);
}

/** The key lives until then: it is gone at once when that is over. */
export function lifeStep(endMs: number): Step {
  const leftMs = endMs - Date.now();
  return leftMs <= 0
    ? { kind: "clear" }
    : { kind: "live", untilMs: leftMs > TTL_MS_MAX ? 0 : endMs };
}
