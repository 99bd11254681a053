/** The routes that count the keys of a bucket, and that drop it. */
import { setMaxListeners } from "node:events";
import type { CountOptions } from "../../client/api/buckets/bucket.ts";
import {
  BUCKET,
  bucketParam,
  PATH_ENCODING,
  PREFIX,
  prefixParam,
  READ_QUORUM,
} from "./request-options.ts";
import { jsonResponse } from "./response.ts";
import { INTEGER, jsonBody, object } from "./response-schemas.ts";
import type { Route, RouteRequest } from "./route.ts";

const R = READ_QUORUM.filter(({ name }) => name === "r");

export const BUCKET_CONTENTS_ROUTES: readonly Route[] = [
  {
    method: "GET",
    path: "/v1/buckets/{bucket}/count",
    auth: "token",
    name: "countKeys",
    description: "Counts the keys of a bucket",
    parameters: [BUCKET, PATH_ENCODING, PREFIX, ...R],
    responses: numberResponse("count", "The number of keys"),
    handle: async (request, ctx) => {
      const { r } = request.query as CountOptions;
      const bucket = ctx.bucket(bucketParam(request));
      const count = await bucket.count({
        prefix: prefixParam(request),
        r,
        signal: signalOf(request),
      });
      return jsonResponse({ count });
    },
  },
  {
    method: "DELETE",
    path: "/v1/buckets/{bucket}",
    auth: "token",
    name: "dropBucket",
    description: "Deletes all keys of a bucket, and removes its settings",
    parameters: [BUCKET, PATH_ENCODING],
    responses: numberResponse("deleted", "The number of keys deleted"),
    handle: async (request, ctx) => {
      const bucket = ctx.bucket(bucketParam(request));
      return jsonResponse({ deleted: await bucket.drop({ signal: signalOf(request) }) });
    },
  },
];

/** The work stops when the client disconnects. Many concurrent requests share the signal. */
function signalOf(request: RouteRequest): AbortSignal {
  const signal = request.closeSignal();
  setMaxListeners(0, signal);
  return signal;
}

function numberResponse(field: string, description: string): Route["responses"] {
  return { 200: jsonBody(description, object({ [field]: INTEGER })) };
}
