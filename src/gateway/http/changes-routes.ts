/**
 * Streams a change feed as server-sent events. The `id` of an event is a cursor, so a client that
 * reconnects with `Last-Event-ID` misses nothing.
 *
 *     event: ready       data: {"cursor":"…"}                  the start of the feed is fixed
 *     event: change      data: {"type":"put","key":"ada",…}    see change-document.ts
 *     event: heartbeat   data: {"cursor":"…","waitsFor":[]}    nothing has changed for a second
 *     event: failure     data: {"error":{…}}                   the stream ends
 */
import type { Bucket } from "../../client/api/bucket.ts";
import type { Changes, WatchOptions } from "../../client/api/changes.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { WireMode } from "../backend/gateway-backend.ts";
import { changeDocument } from "./change-document.ts";
import { errorDocument } from "./http-error.ts";
import { BUCKET, bucketParam, MODE, PREFIX, query } from "./request-options.ts";
import type { HttpResponse } from "./response.ts";
import type { Route, RouteContext, RouteParameter, RouteRequest } from "./route.ts";

const EVENTS = "text/event-stream";
/** The events of a batch are written together, up to about this many characters at a time. */
const CHUNK_LENGTH = 64 * 1024;

const PARAMETERS: readonly RouteParameter[] = [
  BUCKET,
  PREFIX,
  MODE,
  query("cursor", "text", "Resumes after the event that had this cursor"),
  {
    name: "Last-Event-ID",
    in: "header",
    valueType: "text",
    description: "A cursor, which takes precedence over the one in the query",
  },
];
const RESPONSES = {
  200: { type: EVENTS, description: "Server-sent events: ready, change, heartbeat, failure" },
};

export const CHANGES_ROUTES: readonly Route[] = [
  {
    method: "GET",
    path: "/v1/changes/{bucket}",
    auth: "token",
    name: "followChanges",
    description: "Streams the changes of a bucket that has the setting `journal`",
    parameters: [
      ...PARAMETERS,
      query("snapshot", "flag", "Without a cursor, begins with a change for every key"),
    ],
    responses: RESPONSES,
    handle: (request, ctx) => {
      const snapshot = request.query["snapshot"] === true;
      return respond(bucketOf(request, ctx).changes({ ...optionsOf(request), snapshot }));
    },
  },
  {
    method: "GET",
    path: "/v1/watch/{bucket}",
    auth: "token",
    name: "watchBucket",
    description: "Streams the changes of any bucket from now on",
    parameters: PARAMETERS,
    responses: RESPONSES,
    handle: async (request, ctx) => respond(await bucketOf(request, ctx).watch(optionsOf(request))),
  },
];

function bucketOf(request: RouteRequest, ctx: RouteContext): Bucket<Uint8Array> {
  return ctx.bucket(bucketParam(request), request.query["mode"] as WireMode | undefined);
}

function optionsOf(request: RouteRequest): WatchOptions {
  const { cursor, prefix } = request.query as Partial<Record<string, string>>;
  const signal = request.closeSignal();
  return { cursor: request.header("last-event-id") || cursor, prefix, signal };
}

/** Starts the feed before responding, so that an early failure gets an error status. */
async function respond(feed: Changes<Uint8Array>): Promise<HttpResponse> {
  return { status: 200, type: EVENTS, chunks: events(feed, await feed.start()) };
}

async function* events(feed: Changes<Uint8Array>, start: string): AsyncGenerator<string, void> {
  yield eventOf("ready", { cursor: start }, start);
  try {
    for await (const { changes, cursor, waitsFor } of feed.batches()) {
      let chunk = changes.length === 0 ? eventOf("heartbeat", { cursor, waitsFor }, cursor) : "";
      for (const change of changes) {
        if (chunk.length >= CHUNK_LENGTH) {
          yield chunk;
          chunk = "";
        }
        const document = changeDocument(change);
        chunk += eventOf("change", document, document.cursor);
      }
      yield chunk;
    }
  } catch (error) {
    if (!GrammeError.is(error)) throw error;
    yield eventOf("failure", { error: errorDocument(error) });
  }
}

function eventOf(name: string, document: object, id?: string): string {
  const idLine = id === undefined ? "" : `id: ${id}\n`;
  return `event: ${name}\n${idLine}data: ${JSON.stringify(document)}\n\n`;
}
