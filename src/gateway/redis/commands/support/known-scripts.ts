/**
 * Native implementations of well-known Lua scripts. Gramme has no Lua interpreter, but most scripts
 * that applications run come from a few lock and rate-limit libraries. These are recognized by
 * their SHA-1 digest, and each runs as one read-modify-write that the key's coordinator validates.
 */
import { bytesEqual } from "../../../../core/base/bytes.ts";
import { encodeNumber } from "../../../../core/model/causality/counter.ts";
import type { MutationStep } from "../../../../core/model/crdt/mutation.ts";
import type { CommandArgs } from "../../resp/command-reader.ts";
import type { WritePlan } from "./read-modify-write.ts";
import { parseFutureExpiry, parseExpiry, expiryStep } from "./expiry.ts";
import { RedisError } from "../../resp/redis-error.ts";
import { textSteps } from "./replacement.ts";
import type { KeySnapshot } from "../../session/key-snapshot.ts";
import { parseInteger, parseOption } from "../../resp/arguments.ts";

/** Computes the writes and the reply of a script that operates on a single string key. */
export type KnownScript = (snapshot: KeySnapshot, provided: CommandArgs) => WritePlan;

const NO_OP: WritePlan = { steps: [], reply: 0 };

export const KNOWN_SCRIPTS: ReadonlyMap<string, KnownScript> = new Map<string, KnownScript>([
  // rate-limiter-flexible 11
  ["a1de965f42e177aa339706bd580f049065eca79a", consume],
  // rate-limit-redis 6
  ["895b92e1712734e1b464999be23953485475357b", hit],
  ["6aeb97ed6086dcdeafdc6fda3999a0d0e38ec96a", hits],
  // redlock 5
  ["96da70f7716f27d278a5218544df37fd8b0a5e4c", acquire],
  ["aed6f382e410db8ba7926d4e5e9aab410bf2a78a", renew],
  ["e4612211c9f8f51c257e26e056b0a654b3187242", release],
  // The `Lock` class of redis-py
  ["c3f8721cbb97f72bc19e972846bd7aaf91901658", release],
  ["a4e8783852e6b949f9ef3a97212805108459a890", extend],
  ["1cac51482acf5858da00f6d685d68f886cd6b6b2", renew],
]);

function consume(snapshot: KeySnapshot, [points, seconds]: CommandArgs): WritePlan {
  const expiresAtMs = parseFutureExpiry("EX", seconds, "set");
  return counted(
    snapshot,
    parseInteger(points),
    snapshot.expiresAtMs === Infinity ? expiresAtMs : undefined,
  );
}

function hit(snapshot: KeySnapshot, [windowMs]: CommandArgs): WritePlan {
  if (remainingMs(snapshot) > 0) return counted(snapshot, 1, undefined);
  const steps = textSteps(encodeNumber(1), parseFutureExpiry("PX", windowMs, "set"));
  return { steps, reply: [1, parseInteger(windowMs)] };
}

function hits(snapshot: KeySnapshot): WritePlan {
  return { steps: [], reply: [snapshot.text ?? null, remainingMs(snapshot)] };
}

/**
 * Uses a counter increment rather than a write, so that the counts of two coordinators add up after
 * a network partition heals.
 */
function counted(
  snapshot: KeySnapshot,
  amount: number,
  newExpiresAtMs: number | undefined,
): WritePlan {
  const sum = (snapshot.text === undefined ? 0 : parseInteger(snapshot.text)) + amount;
  const add: MutationStep = { kind: "add", path: "", amount, isInteger: true };
  if (newExpiresAtMs === undefined) return { steps: [add], reply: [sum, remainingMs(snapshot)] };
  return { steps: [add, expiryStep(newExpiresAtMs)], reply: [sum, newExpiresAtMs - Date.now()] };
}

function acquire({ text }: KeySnapshot, [holder, ms]: CommandArgs): WritePlan {
  const expiresAtMs = parseFutureExpiry("PX", ms, "set");
  return text === undefined ? { steps: textSteps(holder!, expiresAtMs), reply: 1 } : NO_OP;
}

function renew(snapshot: KeySnapshot, [holder, ms]: CommandArgs): WritePlan {
  return ifHeld(snapshot, holder, expiryStep(parseExpiry("PX", ms, "pexpire")));
}

function extend(snapshot: KeySnapshot, [holder, ms, isReplaced]: CommandArgs): WritePlan {
  if (remainingMs(snapshot) < 0) return NO_OP;
  const carriedMs = parseOption(isReplaced) === "0" ? remainingMs(snapshot) : 0;
  return ifHeld(snapshot, holder, expiryStep(parseExpiry("PX", ms, "pexpire") + carriedMs));
}

function release(snapshot: KeySnapshot, [holder]: CommandArgs): WritePlan {
  return ifHeld(snapshot, holder, { kind: "clear" });
}

function ifHeld(
  { text }: KeySnapshot,
  holder: Uint8Array | undefined,
  step: MutationStep,
): WritePlan {
  if (holder === undefined) {
    throw new RedisError("ERR this lock script needs the lock token as an argument after the key");
  }
  return text !== undefined && bytesEqual(text, holder) ? { steps: [step], reply: 1 } : NO_OP;
}

/** Returns the same value as `PTTL`. */
function remainingMs({ dataType, expiresAtMs }: KeySnapshot): number {
  if (dataType === undefined) return -2;
  return expiresAtMs === Infinity ? -1 : Math.max(0, expiresAtMs - Date.now());
}
