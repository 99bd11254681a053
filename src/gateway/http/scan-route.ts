/**
 * What is in a bucket, a line for each value as it is found, and a last line that says where to go
 * on.
 *
 *     {"key":"ada","value":"1815"}
 *     {"key":{"base64":"AP8="},"value":{"base64":"AAEC"}}
 *     {"next":null}
 *
 * An answer that has begun cannot turn into another status: what goes wrong later is the last line
 * instead. One that ends without either was cut off.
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
  { name: "limit", in: "query", valueType: "number", description: "Ends after so many" },
  {
    name: "cursor",
    in: "query",
    valueType: "text",
    description: "Goes on from the `next` of another",
  },
  {
    name: "values",
    in: "query",
    valueType: "flag",
    description: "false: keys alone, which costs less",
  },
];

export const SCAN_ROUTE: Route = {
  method: "GET",
  path: "/v1/kv/{bucket}",
  auth: "token",
  name: "scanBucket",
  description: "Lists a bucket, in no order that means anything",
  parameters: [BUCKET, ...PARAMETERS, ...READ_PARAMETERS],
  responses: {
    200: { type: LINES, description: "A JSON document in each line; the last has `next`" },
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
  // What cannot begin is refused like anything else.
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
    yield lineOf({ next: found.cursor ?? null });
  } catch (error) {
    if (!hasStarted || !GrammeError.is(error)) throw error;
    yield lineOf({ error: errorDocument(error), next: found.cursor ?? null });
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
