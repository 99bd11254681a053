/**
 * `GET /v1/watch/{bucket}`: streams changes as server-sent events.
 *
 *     event: ready     data: {}                              the watch is active
 *     event: change    data: {"key":"ada","value":"1815"}    the value is null after a delete
 *     event: gap       data: {}                              changes may have been missed
 *     event: failure   data: {"error":{…}}                   the stream ends
 */
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { Watch } from "../../client/api/watch.ts";
import { keyFields, textOrBytes } from "./response.ts";
import {
  BUCKET,
  bucketParam,
  parseCallOptions,
  PREFIX,
  READ_PARAMETERS,
} from "./request-options.ts";
import { errorDocument } from "./http-error.ts";
import type { Route } from "./route.ts";

const EVENTS = "text/event-stream";
/**
 * The interval of keep-alive comments, sent because proxies and this gateway close idle
 * connections.
 */
const KEEP_ALIVE_MS = 15_000;

export const WATCH_ROUTE: Route = {
  method: "GET",
  path: "/v1/watch/{bucket}",
  auth: "token",
  name: "watchBucket",
  description: "Streams changes to the keys of a bucket",
  parameters: [BUCKET, PREFIX, ...READ_PARAMETERS],
  responses: {
    200: { type: EVENTS, description: "Server-sent events: ready, change, gap, failure" },
  },
  handle: async (request, ctx) => {
    const { mode, options } = parseCallOptions(request);
    const watch = await ctx
      .bucket(bucketParam(request), mode)
      .watch({ ...options, signal: request.closeSignal() });
    return { status: 200, type: EVENTS, chunks: withKeepAlive(events(watch)) };
  },
};

async function* events(watch: Watch<Uint8Array>): AsyncGenerator<string, void> {
  yield eventOf("ready", {});
  try {
    for await (const event of watch) {
      if (event.type === "gap") yield eventOf("gap", {});
      else {
        const value = event.value === undefined ? null : textOrBytes(event.value);
        yield eventOf("change", { ...keyFields(event.key), value });
      }
    }
  } catch (error) {
    if (!GrammeError.is(error)) throw error;
    yield eventOf("failure", { error: errorDocument(error) });
  }
}

/** Inserts an empty SSE comment after each `KEEP_ALIVE_MS` without an event. */
async function* withKeepAlive(chunks: AsyncGenerator<string, void>): AsyncGenerator<string, void> {
  for (let next = chunks.next(); ;) {
    let timer: NodeJS.Timeout | undefined;
    const quiet = new Promise<undefined>((resolve) => {
      timer = setTimeout(resolve, KEEP_ALIVE_MS, undefined);
    });
    const chunk = await Promise.race([next, quiet]).finally(() => clearTimeout(timer));
    if (chunk?.done === true) return;
    yield chunk?.value ?? ":\n\n";
    if (chunk !== undefined) next = chunks.next();
  }
}

function eventOf(name: string, document: object): string {
  return `event: ${name}\ndata: ${JSON.stringify(document)}\n\n`;
}
