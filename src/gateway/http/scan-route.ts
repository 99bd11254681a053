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
import { type Answer, textOrBytes } from "./answer.ts";
import { BUCKET, bucketIn, callTerms, PREFIX, READING } from "./call-terms.ts";
import type { CallOptions } from "../../client/request/call-options.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { Scan, ScanOptions } from "../../client/api/scan.ts";
import { errorDocument } from "./problem.ts";
import type { Ask, Parameter, Route } from "./route.ts";
import type { Visit } from "./visit.ts";

const LINES = "application/x-ndjson";
const PARAMETERS: readonly Parameter[] = [
  PREFIX,
  { name: "limit", in: "query", reading: "number", meaning: "Ends after so many" },
  { name: "cursor", in: "query", reading: "text", meaning: "Goes on from the `next` of another" },
  { name: "values", in: "query", reading: "flag", meaning: "false: keys alone, which costs less" },
];

export const SCAN_ROUTE: Route = {
  method: "GET",
  path: "/v1/kv/{bucket}",
  needs: "token",
  name: "scanBucket",
  meaning: "Lists a bucket, in no order that means anything",
  parameters: [BUCKET, ...PARAMETERS, ...READING],
  answers: { 200: { type: LINES, meaning: "A JSON document in each line; the last has `next`" } },
  handle: scan,
};

async function scan(ask: Ask, visit: Visit): Promise<Answer> {
  const { mode, options } = callTerms(ask);
  const { values = true, ...scanning }: ScanOptions & CallOptions & { values?: boolean } = options;
  const { traceparent: _, consistency: r, ...listing } = scanning;
  const bucket = visit.bucket(bucketIn(ask), mode);
  const pieces = values
    ? lines(bucket.scan(scanning), ({ key, value }) => {
        return { key: textOrBytes(key), value: textOrBytes(value) };
      })
    : lines(bucket.keys({ r, ...listing }), (key) => ({ key: textOrBytes(key) }));
  // What cannot begin is refused like anything else.
  const first = await pieces.next();
  return { status: 200, type: LINES, pieces: withFirst(first.value ?? "", pieces) };
}

async function* lines<Item>(
  found: Scan<Item>,
  documentOf: (item: Item) => object,
): AsyncGenerator<string, void> {
  let hasBegun = false;
  try {
    for await (const item of found) {
      yield lineOf(documentOf(item));
      hasBegun = true;
    }
    yield lineOf({ next: found.cursor ?? null });
  } catch (error) {
    if (!hasBegun || !GrammeError.is(error)) throw error;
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
