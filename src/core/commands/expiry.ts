/**
 * Parses the expiry options of Redis commands, and applies them.
 *
 *     EX 10, PX 10000         relative to now, in seconds or milliseconds
 *     EXAT 1790000000         a Unix time in seconds; PXAT takes milliseconds
 */
import { parseInteger, parseLong } from "./arguments.ts";
import { CommandFailure } from "./command-failure.ts";
import { EXPIRY_MS_MAX } from "../model/causality/register.ts";
import type { KeyView } from "../model/crdt/key-view.ts";
import type { CommandContext } from "./command.ts";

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
  const isValid = [ms, ms + BigInt(Math.floor(startMs))].every(
    (each) => each === BigInt.asIntN(64, each),
  );
  if (isValid) return startMs + provided;
  throw new CommandFailure(`ERR invalid expire time in '${name}' command`);
}

/** Like `parseExpiry`, for commands that reject a zero or negative argument. */
export function parseFutureExpiry(
  option: ExpiryOption,
  arg: Uint8Array | undefined,
  name: string,
  wallMs: number,
): number {
  if (parseInteger(arg) > 0) return parseExpiry(option, arg, name, wallMs);
  throw new CommandFailure(`ERR invalid expire time in '${name}' command`);
}

/** Sets the expiry of an existing key, or deletes the key if that time has passed. */
export function setExpiry(view: KeyView, context: CommandContext, expiresAtMs: number): void {
  const isPast = expiresAtMs <= view.wallMs;
  if (isPast) view.clear();
  else view.expireAt(Math.min(expiresAtMs, EXPIRY_MS_MAX));
  context.notify("g", isPast ? "del" : "expire");
}

/** Returns whether the key had an expiry. */
export function persist(view: KeyView, context: CommandContext): boolean {
  if (view.expiresAtMs === Infinity) return false;
  view.expireAt(Infinity);
  context.notify("g", "persist");
  return true;
}
