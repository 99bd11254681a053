/**
 * `GET /v1/kv/{bucket}`: streams one JSON line per key, and a final line with the cursor.
 *
 *     {"key":"ada","value":"1815"}
 *     {"key":{"base64":"AP8="},"value":{"base64":"AAEC"}}
 *     {"next":null}
 *
 * The status cannot change once the response has started, so a later error is reported in the final
 * line. A response without a final line was truncated.
 */
import type { Scan, ScanOptions } from "../../client/api/scan.ts";
import type { CallOptions } from "../../client/request/call-options.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { errorDocument } from "./http-error.ts";
import {
  BUCKET,
  bucketParam,
  parseCallOptions,
  PREFIX,
  READ_PARAMETERS,
} from "./request-options.ts";
import { type HttpResponse, textOrBytes } from "./response.ts";
import type { RouteRequest, RouteParameter, Route, RouteContext } from "./route.ts";

const LINES = "application/x-ndjson";
const PARAMETERS: readonly RouteParameter[] = [
  PREFIX,
  { name: "limit", in: "query", valueType: "number", description: "Maximum number of entries" },
  {
    name: "cursor",
    in: "query",
    valueType: "text",
    description: "Resumes from the `next` value of an earlier scan",
  },
  {
    name: "values",
    in: "query",
    valueType: "flag",
    description: "Set to false to list only keys, which is cheaper",
  },
];

export const SCAN_ROUTE: Route = {
  method: "GET",
  path: "/v1/kv/{bucket}",
  auth: "token",
  name: "scanBucket",
  description: "Lists the keys and values of a bucket, in unspecified order",
  parameters: [BUCKET, ...PARAMETERS, ...READ_PARAMETERS],
  responses: {
    200: { type: LINES, description: "One JSON object per line; the last line has `next`" },
  },
  handle: scan,
};

async function scan(request: RouteRequest, ctx: RouteContext): Promise<HttpResponse> {
  const { mode, options } = parseCallOptions(request);
  const { values = true, ...scanning }: ScanOptions & CallOptions & { values?: boolean } = options;
  const { traceparent: _, consistency: r, ...listing } = scanning;
  const bucket = ctx.bucket(bucketParam(request), mode);
  const chunks = values
    ? lines(bucket.scan(scanning), ({ key, value }) => {
        return { key: textOrBytes(key), value: textOrBytes(value) };
      })
    : lines(bucket.keys({ r, ...listing }), (key) => ({ key: textOrBytes(key) }));
  // Fetch the first line before responding, so that an early failure gets an error status.
  const first = await chunks.next();
  return { status: 200, type: LINES, chunks: withFirst(first.value ?? "", chunks) };
}

async function* lines<Item>(
  found: Scan<Item>,
  documentOf: (item: Item) => object,
): AsyncGenerator<string, void> {
  let hasStarted = false;
  try {
    for await (const item of found) {
      yield lineOf(documentOf(item));
      hasStarted = true;
    }
    yield lineOf({ next: found.isDone ? null : found.cursor });
  } catch (error) {
    if (!hasStarted || !GrammeError.is(error)) throw error;
    yield lineOf({ error: errorDocument(error), next: found.isDone ? null : found.cursor });
  }
}

async function* withFirst(
  first: string,
  rest: AsyncGenerator<string, void>,
): AsyncGenerator<string, void> {
  yield first;
  yield* rest;
}

function lineOf(document: object): string {
  return `${JSON.stringify(document)}\n`;
}
