/** The cursor of a scan or a range: its start, its end, or the key after which it continues. */
import { bucketOf, type Key, kindOf } from "../../core/model/ring/key.ts";
import { isValidKey } from "../../core/model/ring/tuple.ts";

export interface KeyCursor {
  /** The last key that was returned or skipped. */
  readonly after: Key | undefined;
  readonly isDone: boolean;
}

const START = "start";
const END = "end";

export function formatKeyCursor({ after, isDone }: KeyCursor): string {
  if (isDone) return END;
  if (after === undefined) return START;
  return Buffer.from(after.slice(bucketOf(after).length), "latin1").toString("base64url");
}

/** Returns undefined if the text is not a cursor. */
export function parseKeyCursor(bucket: string, text: unknown = START): KeyCursor | undefined {
  if (text === START || text === END) return { after: undefined, isDone: text === END };
  if (typeof text !== "string") return undefined;
  const after = bucket + Buffer.from(text, "base64url").toString("latin1");
  if (!isValidKey(after) || kindOf(after) === "chunk") return undefined;
  const cursor = { after, isDone: false };
  return formatKeyCursor(cursor) === text ? cursor : undefined;
}
