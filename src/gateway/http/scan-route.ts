/**
 * `GET /v1/kv/{bucket}`: streams one JSON line per key, and a final line with the cursor.
 *
 *     {"key":"ada","value":"1815"}
 *     {"key":{"base64":"AP8="},"value":{"base64":"AAEC"}}
 *     {"key":"tags","type":"set"}
 *     {"next":null}
 *
 * The status cannot change once the response has started, so a later error is reported in the final
 * line. A response without a final line was truncated.
 */
import type { Scan } from "../../client/api/scan.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { errorDocument } from "./http-error.ts";
import {
  BUCKET,
  bucketParam,
  parseCallOptions,
  PATH_ENCODING,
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
  parameters: [BUCKET, PATH_ENCODING, ...PARAMETERS, ...READ_PARAMETERS],
  responses: {
    200: { type: LINES, description: "One JSON object per line; the last line has `next`" },
  },
  handle: scan,
};

async function scan(request: RouteRequest, ctx: RouteContext): Promise<HttpResponse> {
  const { mode, options } = parseCallOptions(request);
  const found = ctx.bucket(bucketParam(request), mode).entries({ values: true, ...options });
  const chunks = lines(found, ({ key, type, value }) => ({
    key: textOrBytes(key),
    type: type === "value" ? undefined : type,
    value: value && textOrBytes(value),
  }));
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
