/** The cursor of a scan or a range: its start, or the key after which it continues. */
import { bucketOf, type Key, kindOf } from "../../core/model/keys/key.ts";
import { isValidKey } from "../../core/model/keys/tuple.ts";

interface KeyCursor {
  /** The last key that was returned or skipped. */
  readonly after: Key | undefined;
}

const START = "start";

export function formatKeyCursor({ after }: KeyCursor): string {
  if (after === undefined) return START;
  return Buffer.from(after.slice(bucketOf(after).length), "latin1").toString("base64url");
}

/** Returns undefined if the text is not a cursor. */
export function parseKeyCursor(bucket: string, text: unknown = START): KeyCursor | undefined {
  if (text === START) return { after: undefined };
  if (typeof text !== "string") return undefined;
  const after = bucket + Buffer.from(text, "base64url").toString("latin1");
  if (!isValidKey(after) || kindOf(after) === "chunk") return undefined;
  return formatKeyCursor({ after }) === text ? { after } : undefined;
}
