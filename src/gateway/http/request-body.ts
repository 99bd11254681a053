/**
 * The body of a request, whole: it is a value, or a document that means nothing in part.
 *
 * One that says that it is too long is refused before a byte of it is read, and one that turns out
 * to be is left unread from there on. Node.js throws away what nobody reads, for as long as a
 * request may take.
 */
import type { IncomingMessage } from "node:http";
import type { Share } from "./held-bytes.ts";
import { Problem } from "./problem.ts";

export function readBody(
  request: IncomingMessage,
  bytesMax: number,
  held: Share,
): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    const said = Number(request.headers["content-length"] ?? 0);
    if (said > bytesMax) return reject(tooLong(bytesMax));
    const chunks: Uint8Array[] = [];
    let length = 0;
    const giveUp = (problem: Error): void => {
      request.off("data", onData);
      request.resume();
      chunks.length = 0;
      reject(problem);
    };
    const onData = (chunk: Uint8Array): void => {
      length += chunk.length;
      if (length > bytesMax) return giveUp(tooLong(bytesMax));
      try {
        held.take(chunk.length);
        chunks.push(chunk);
      } catch (problem) {
        giveUp(problem as Problem);
      }
    };
    request.on("data", onData);
    request.on("end", () =>
      resolve(chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks, length)),
    );
    request.on("close", () => {
      // Nobody hears this: the connection is gone.
      if (!request.complete) reject(new Problem("MALFORMED", "the body broke off", ""));
    });
    request.on("error", reject);
  });
}

function tooLong(bytesMax: number): Problem {
  const hint = "Send less in one request";
  return new Problem("VALUE_TOO_LARGE", `a body has at most ${bytesMax} bytes`, hint);
}
