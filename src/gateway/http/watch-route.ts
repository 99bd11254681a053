/**
 * The keys of a bucket as they are written, as server-sent events.
 *
 *     event: ready     data: {}                              from here on nothing is missed
 *     event: change    data: {"key":"ada","value":"1815"}    null when it was deleted
 *     event: gap       data: {}                              something may have been
 *     event: failure   data: {"error":{…}}                   the last one
 */
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { Watch } from "../../client/api/watch.ts";
import { textOrBytes } from "./answer.ts";
import { BUCKET, bucketIn, callTerms, PREFIX, READING } from "./call-terms.ts";
import { errorDocument } from "./problem.ts";
import type { Route } from "./route.ts";

const EVENTS = "text/event-stream";
/** Proxies close what is silent for long, and so does this door. */
const QUIET_MS_MAX = 15_000;

export const WATCH_ROUTE: Route = {
  method: "GET",
  path: "/v1/watch/{bucket}",
  needs: "token",
  name: "watchBucket",
  meaning: "Tells of keys as they are written",
  parameters: [BUCKET, PREFIX, ...READING],
  answers: { 200: { type: EVENTS, meaning: "Events: ready, change, gap, failure" } },
  handle: async (ask, visit) => {
    const { mode, options } = callTerms(ask);
    const watch = await visit
      .bucket(bucketIn(ask), mode)
      .watch({ ...options, signal: ask.ended() });
    return { status: 200, type: EVENTS, pieces: keptAlive(events(watch)) };
  },
};

async function* events(watch: Watch<Uint8Array>): AsyncGenerator<string, void> {
  yield eventOf("ready", {});
  try {
    for await (const event of watch) {
      if (event.type === "gap") yield eventOf("gap", {});
      else {
        const value = event.value === undefined ? null : textOrBytes(event.value);
        yield eventOf("change", { key: textOrBytes(event.key), value });
      }
    }
  } catch (error) {
    if (!GrammeError.is(error)) throw error;
    yield eventOf("failure", { error: errorDocument(error) });
  }
}

/** With an empty comment whenever there is nothing to say for a while. */
async function* keptAlive(pieces: AsyncGenerator<string, void>): AsyncGenerator<string, void> {
  for (let next = pieces.next(); ;) {
    let timer: NodeJS.Timeout | undefined;
    const quiet = new Promise<undefined>((resolve) => {
      timer = setTimeout(resolve, QUIET_MS_MAX, undefined);
    });
    const piece = await Promise.race([next, quiet]).finally(() => clearTimeout(timer));
    if (piece?.done === true) return;
    yield piece?.value ?? ":\n\n";
    if (piece !== undefined) next = pieces.next();
  }
}

function eventOf(name: string, document: object): string {
  return `event: ${name}\ndata: ${JSON.stringify(document)}\n\n`;
}
