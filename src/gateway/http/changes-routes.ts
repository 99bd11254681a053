/**
 * Streams a change feed as server-sent events. The `id` of an event is a cursor, so a client that
 * reconnects with `Last-Event-ID` misses nothing.
 *
 *     event: ready       data: {"cursor":"…"}                  the start of the feed is fixed
 *     event: change      data: {"type":"put","key":"ada",…}    see change-document.ts
 *     event: heartbeat   data: {"cursor":"…","waitsFor":[]}    nothing has changed for a second
 *     event: lease       data: {"lease":"…"}                   a named consumer has taken over
 *     event: failure     data: {"error":{…}}                   the stream ends
 *
 * A change that was sent may not have been processed, so a named consumer commits its own cursors.
 * Its events have no `id`, because it resumes from the committed cursor.
 */
import * as v from "valibot";
import type { Changes } from "../../client/api/changes.ts";
import type { WatchOptions } from "../../client/api/feed-contract.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { bytesToBinary } from "../../core/base/utf8.ts";
import { changeDocument } from "./change-document.ts";
import { errorDocument } from "./http-error.ts";
import { bodySchemaOf, readJsonBody } from "./json-body.ts";
import { stringify } from "./json-text.ts";
import {
  BUCKET,
  bucketParam,
  PATH_ENCODING,
  PREFIX,
  prefixParam,
  query,
} from "./request-options.ts";
import { type HttpResponse, JSON_TYPE, jsonResponse } from "./response.ts";
import { BOOLEAN, jsonBody, object, component } from "./response-schemas.ts";
import type { Route, RouteParameter, RouteRequest } from "./route.ts";

const EVENTS = "text/event-stream";
/** The events of a batch are written together, up to about this many characters at a time. */
const CHUNK_LENGTH = 64 * 1024;

const PARAMETERS: readonly RouteParameter[] = [
  BUCKET,
  PATH_ENCODING,
  PREFIX,
  query("cursor", "text", "Resumes after the event that had this cursor"),
  {
    name: "Last-Event-ID",
    in: "header",
    valueType: "text",
    description: "A cursor, which takes precedence over the one in the query",
  },
];
const RESPONSES = {
  200: {
    type: EVENTS,
    description:
      "Server-sent events: ready, change, heartbeat, lease and failure. The schema describes data",
    schema: component("FeedEvent"),
  },
};

const CONSUMER_PATH = "/v1/changes/{bucket}/consumers/{consumer}";
const CONSUMER: RouteParameter = {
  name: "consumer",
  in: "path",
  valueType: "text",
  description: "The name of the consumer",
};
const COMMIT = v.strictObject({ lease: v.string(), cursor: v.string() });

export const CHANGES_ROUTES: readonly Route[] = [
  {
    method: "GET",
    path: "/v1/changes/{bucket}",
    auth: "token",
    // It creates a named consumer, and takes its lease.
    changesState: true,
    name: "followChanges",
    description: "Streams the changes of a bucket that has the setting `journal`",
    parameters: [
      ...PARAMETERS,
      query("snapshot", "flag", "Without a cursor, begins with a change for every key"),
      query("consumer", "text", "Resumes from the cursor that was committed under this name"),
    ],
    responses: RESPONSES,
    handle: (request, ctx) => {
      const snapshot = request.query["snapshot"] === true;
      const consumer = request.query["consumer"] as string | undefined;
      const named = consumer === undefined ? {} : { consumer, autoCommit: false };
      const feed = ctx
        .bucket(bucketParam(request))
        .changes({ ...optionsOf(request), snapshot, ...named });
      return respond(feed, consumer === undefined);
    },
  },
  {
    method: "PUT",
    path: CONSUMER_PATH,
    auth: "token",
    name: "commitCursor",
    description: "Stores the cursor of a named consumer",
    parameters: [BUCKET, CONSUMER],
    requestBody: {
      type: JSON_TYPE,
      description: "The lease of the stream, and the cursor of the last processed event",
      schema: bodySchemaOf(COMMIT),
    },
    responses: { 204: "The cursor is stored", 412: "Another stream has taken over" },
    handle: async (request, ctx) => {
      const { lease, cursor } = await readJsonBody(request, COMMIT);
      await ctx.bucket(bucketParam(request)).commitCursor(consumerParam(request), lease, cursor);
      return { status: 204 };
    },
  },
  {
    method: "DELETE",
    path: CONSUMER_PATH,
    auth: "token",
    name: "removeConsumer",
    description: "Removes a named consumer",
    parameters: [BUCKET, CONSUMER],
    responses: {
      200: jsonBody("Whether the consumer existed", object({ existed: BOOLEAN })),
      412: "The consumer is running",
    },
    handle: async (request, ctx) => {
      const existed = await ctx.bucket(bucketParam(request)).removeConsumer(consumerParam(request));
      return jsonResponse({ existed });
    },
  },
  {
    method: "GET",
    path: "/v1/watch/{bucket}",
    auth: "token",
    // It turns the journal on.
    changesState: true,
    name: "watchBucket",
    description: "Streams the changes of any bucket from now on",
    parameters: PARAMETERS,
    responses: RESPONSES,
    handle: async (request, ctx) =>
      respond(await ctx.bucket(bucketParam(request)).watch(optionsOf(request))),
  },
];

function consumerParam({ pathParams }: RouteRequest): string {
  return bytesToBinary(pathParams["consumer"]!);
}

function optionsOf(request: RouteRequest): WatchOptions {
  const { cursor } = request.query as Partial<Record<string, string>>;
  const signal = request.closeSignal();
  return {
    cursor: request.header("last-event-id") || cursor,
    prefix: prefixParam(request),
    signal,
  };
}

/** Starts the feed before responding, so that an early failure gets an error status. */
async function respond(feed: Changes<Uint8Array>, hasIds = true): Promise<HttpResponse> {
  return { status: 200, type: EVENTS, chunks: events(feed, await feed.start(), hasIds) };
}

async function* events(
  feed: Changes<Uint8Array>,
  start: string,
  hasIds: boolean,
): AsyncGenerator<string, void> {
  const eventOf = (name: string, document: Readonly<Record<string, unknown>>): string => {
    const { cursor } = document;
    const id = hasIds && typeof cursor === "string" ? `id: ${cursor}\n` : "";
    return `event: ${name}\n${id}data: ${stringify(document)}\n\n`;
  };
  yield eventOf("ready", { cursor: start });
  let announced: string | null = null;
  try {
    for await (const { changes, cursor, waitsFor, lease = null } of feed.batches()) {
      let chunk = lease === announced ? "" : eventOf("lease", { lease });
      announced = lease;
      if (changes.length === 0) chunk += eventOf("heartbeat", { cursor, waitsFor });
      for (const change of changes) {
        if (chunk.length >= CHUNK_LENGTH) {
          yield chunk;
          chunk = "";
        }
        chunk += eventOf("change", changeDocument(change));
      }
      yield chunk;
    }
  } catch (error) {
    if (!GrammeError.is(error)) throw error;
    yield eventOf("failure", { error: errorDocument(error) });
  }
}
