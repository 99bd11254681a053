/**
 * There is no Lua here. But most scripts that programs run are the same few, of libraries for locks
 * and rate limits: those are known by their SHA-1, and what they do is done as one decision of the
 * key's home.
 */
import { bytesEqual } from "../../../../core/base/bytes.ts";
import { digitsOf } from "../../../../core/model/causality/count.ts";
import type { Step } from "../../../../core/model/crdt/change.ts";
import type { Words } from "../../resp/command-reader.ts";
import type { Decision } from "./decision.ts";
import { futureEnd, lifeEnd, lifeStep } from "./lifetime.ts";
import { Refusal } from "../../resp/refusal.ts";
import { textSteps } from "./replacement.ts";
import type { SeenKey } from "../../session/seen-key.ts";
import { integerOf, optionOf } from "../../resp/word.ts";

/** Of one key, which holds a text. */
export type Script = (seen: SeenKey, given: Words) => Decision;

const NOTHING_DONE: Decision = { steps: [], reply: 0 };

export const KNOWN_SCRIPTS: ReadonlyMap<string, Script> = new Map<string, Script>([
  // rate-limiter-flexible 11
  ["a1de965f42e177aa339706bd580f049065eca79a", consume],
  // rate-limit-redis 6
  ["895b92e1712734e1b464999be23953485475357b", hit],
  ["6aeb97ed6086dcdeafdc6fda3999a0d0e38ec96a", hits],
  // redlock 5
  ["96da70f7716f27d278a5218544df37fd8b0a5e4c", acquire],
  ["aed6f382e410db8ba7926d4e5e9aab410bf2a78a", renew],
  ["e4612211c9f8f51c257e26e056b0a654b3187242", release],
  // The lock of redis-py
  ["c3f8721cbb97f72bc19e972846bd7aaf91901658", release],
  ["a4e8783852e6b949f9ef3a97212805108459a890", extend],
  ["1cac51482acf5858da00f6d685d68f886cd6b6b2", renew],
]);

function consume(seen: SeenKey, [points, seconds]: Words): Decision {
  const endMs = futureEnd("EX", seconds, "set");
  return counted(seen, integerOf(points), seen.endMs === Infinity ? endMs : undefined);
}

function hit(seen: SeenKey, [windowMs]: Words): Decision {
  if (leftMs(seen) > 0) return counted(seen, 1, undefined);
  const steps = textSteps(digitsOf(1), futureEnd("PX", windowMs, "set"));
  return { steps, reply: [1, integerOf(windowMs)] };
}

function hits(seen: SeenKey): Decision {
  return { steps: [], reply: [seen.text ?? null, leftMs(seen)] };
}

/** Counted and not written: what two homes have counted adds up when they meet again. */
function counted(seen: SeenKey, amount: number, newEndMs: number | undefined): Decision {
  const sum = (seen.text === undefined ? 0 : integerOf(seen.text)) + amount;
  const add: Step = { kind: "add", path: "", amount, isWhole: true };
  if (newEndMs === undefined) return { steps: [add], reply: [sum, leftMs(seen)] };
  return { steps: [add, lifeStep(newEndMs)], reply: [sum, newEndMs - Date.now()] };
}

function acquire({ text }: SeenKey, [holder, ms]: Words): Decision {
  const endMs = futureEnd("PX", ms, "set");
  return text === undefined ? { steps: textSteps(holder!, endMs), reply: 1 } : NOTHING_DONE;
}

function renew(seen: SeenKey, [holder, ms]: Words): Decision {
  return ifHeld(seen, holder, lifeStep(lifeEnd("PX", ms, "pexpire")));
}

function extend(seen: SeenKey, [holder, ms, isReplaced]: Words): Decision {
  if (leftMs(seen) < 0) return NOTHING_DONE;
  const keptMs = optionOf(isReplaced) === "0" ? leftMs(seen) : 0;
  return ifHeld(seen, holder, lifeStep(lifeEnd("PX", ms, "pexpire") + keptMs));
}

function release(seen: SeenKey, [holder]: Words): Decision {
  return ifHeld(seen, holder, { kind: "clear" });
}

function ifHeld({ text }: SeenKey, holder: Uint8Array | undefined, step: Step): Decision {
  if (holder === undefined) throw new Refusal("ERR the script is not told who holds the lock");
  return text !== undefined && bytesEqual(text, holder)
    ? { steps: [step], reply: 1 }
    : NOTHING_DONE;
}

/** As `PTTL`. */
function leftMs({ shape, endMs }: SeenKey): number {
  if (shape === undefined) return -2;
  return endMs === Infinity ? -1 : Math.max(0, endMs - Date.now());
}
