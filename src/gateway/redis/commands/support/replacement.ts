/** How commands replace all that a key holds: by other parts, or by a text made of the old one. */
import { keyIn } from "../../../../client/request/user-key.ts";
import type { Step } from "../../../../core/model/crdt/change.ts";
import { partPath, type Shape } from "../../../../core/model/crdt/shape.ts";
import { ALL_KEYS, type More } from "../../session/command.ts";
import { decide } from "./decision.ts";
import { lifeStep } from "./lifetime.ts";
import { Refusal } from "../../resp/refusal.ts";
import type { Reply } from "../../resp/reply.ts";
import type { Session } from "../../session/session.ts";

export const WHOLE = "The key's home decides. While there are two, the newer whole value stays.";
export const STORED: More = {
  keys: ALL_KEYS,
  concurrently: "Each key is read for itself: together they are no snapshot.",
};

export function replacingSteps(
  shape: Shape,
  parts: Iterable<readonly [name: string, value: Uint8Array]>,
  endMs: number = Infinity,
): readonly Step[] {
  const steps: Step[] = [{ kind: "clear" }];
  for (const [name, value] of parts) {
    steps.push({ kind: "put", path: partPath(shape, name), value, when: "always" });
  }
  return endMs === Infinity ? steps : [...steps, lifeStep(endMs)];
}

export function textSteps(value: Uint8Array, endMs?: number): readonly Step[] {
  return replacingSteps("text", [["", value]], endMs);
}

/** The key lives as long as before. Without a new value it stays as it is. */
export function rewrite(
  { bucket, keyspace }: Session,
  word: Uint8Array,
  make: (before?: Uint8Array) => { readonly value?: Uint8Array; readonly reply: Reply },
): Promise<Reply> {
  return decide(keyspace, keyIn(bucket, word), "text", ({ text, endMs }) => {
    const { value, reply } = make(text);
    return { steps: value === undefined ? [] : textSteps(value, endMs), reply };
  });
}

/** A copy of at least so many bytes. */
export function grown({ server }: Session, value: Uint8Array, length: number): Uint8Array {
  if (length > server.valueBytesMax) {
    throw new Refusal("ERR string exceeds maximum allowed size (proto-max-bulk-len)");
  }
  const copy = new Uint8Array(Math.max(value.length, length));
  copy.set(value);
  return copy;
}
