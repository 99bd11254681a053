/** The routes for browsing data: the buckets, a key of any type, and each replica's copy of it. */
import {
  requestHandle,
  RECORD_QUERY,
  storedRecordOf,
} from "../../client/api/collections/collection-handle.ts";
import { sendRequest } from "../../client/api/key-request.ts";
import { checkOptions } from "../../client/request/call-options.ts";
import { Context } from "../../client/request/context.ts";
import { toFullKey } from "../../client/request/user-key.ts";
import { formatVersion, valueVersionOf } from "../../core/model/crdt/key-version.ts";
import { NO_EXPIRY_CHECK } from "../../core/model/crdt/stored-parts.ts";
import { bucketOf, type Key } from "../../core/model/keys/key.ts";
import { dataTypeOf } from "../../core/model/crdt/data-type.ts";
import { includes, parseGrant } from "../../net/auth/grant.ts";
import { assertReadable, assertWithinRate } from "../auth/authorized-backend.ts";
import { MEMBERS_MAX, PREVIEW_BYTES, pageContents, recordContents } from "./key-contents.ts";
import type { BucketsDocument, CopyDocument, InspectedKey } from "./key-documents.ts";
import { compareCopies } from "../../client/scan/compare-copies.ts";
import {
  bucketParam,
  keyParam,
  KEY_PARAMETERS,
  parseCallOptions,
  READ_PARAMETERS,
} from "./request-options.ts";
import { jsonResponse } from "./response.ts";
import { BOOLEAN, jsonBody, list, object, component, INTEGER, STRING } from "./response-schemas.ts";
import type { Route, RouteContext, RouteParameter, RouteRequest } from "./route.ts";

const CURSOR: RouteParameter = {
  name: "cursor",
  in: "query",
  valueType: "text",
  description: "For a collection: the value of next in the previous response",
};

const BUCKET_SIZE = object({ name: STRING }, { keys: INTEGER, isExact: BOOLEAN });

export const INSPECT_ROUTES: readonly Route[] = [
  {
    method: "GET",
    path: "/v1/buckets",
    auth: "token",
    name: "listBuckets",
    description: "Lists the buckets that the token may read and that have keys or settings",
    parameters: [],
    responses: {
      200: jsonBody(
        "The buckets with their numbers of keys, and whether the list is complete",
        object({ buckets: list(BUCKET_SIZE), isComplete: BOOLEAN }),
      ),
    },
    handle: async (_request, ctx) => jsonResponse(await listBuckets(ctx)),
  },
  {
    method: "GET",
    path: "/v1/inspect/{bucket}/{key}",
    auth: "token",
    name: "inspectKey",
    description: "Reads a key of any type",
    parameters: [...KEY_PARAMETERS, CURSOR, ...READ_PARAMETERS],
    responses: {
      200: jsonBody(
        "The type, siblings or members, TTL and context of the key",
        component("InspectedKey"),
      ),
    },
    handle: async (request, ctx) => jsonResponse(await inspectKey(request, ctx)),
  },
  {
    method: "GET",
    path: "/v1/replicas/{bucket}/{key}",
    auth: "admin",
    name: "getReplicas",
    description: "Reads each replica's copy of a key, without a quorum and without read repair",
    parameters: KEY_PARAMETERS,
    responses: {
      200: jsonBody(
        "The copies, starting with the preferred coordinator's",
        object({ replicas: list(component("ReplicaCopy")) }),
      ),
    },
    handle: async (request, ctx) => {
      const { access, rows } = ctx;
      const key = fullKeyParam(request);
      if (access !== undefined) assertReadable(access, key);
      const replicas = (await compareCopies(rows, key)).map(({ record, ...copy }): CopyDocument => {
        if (record === undefined || copy.state !== "live") return copy;
        return { ...copy, contents: recordContents(record, ctx.node.host.wallMs(), PREVIEW_BYTES) };
      });
      return jsonResponse({ replicas });
    },
  },
];

async function listBuckets(ctx: RouteContext): Promise<BucketsDocument> {
  const { access } = ctx;
  if (access !== undefined) assertWithinRate(access);
  const prefixes = ctx.grants().grants.flatMap((text) => {
    const grant = parseGrant(text);
    return "permission" in grant && includes(grant, "read") ? [grant.prefix] : [];
  });
  const isReadable = (name: string): boolean =>
    prefixes.some((each) => `${name}/`.startsWith(each));
  const hasWholeBucket = prefixes.some((each) => each === "" || isReadable(bucketOf(each)));
  const listing = hasWholeBucket ? await ctx.buckets() : { buckets: [], isComplete: true };
  // A count would reveal keys that the token may not read. Its grants already name these buckets.
  const partial = new Set(prefixes.filter((each) => each !== "").map(bucketOf));
  const buckets = [
    ...listing.buckets.filter(({ name }) => isReadable(name)),
    ...[...partial].filter((name) => !isReadable(name)).map((name) => ({ name })),
  ];
  return { ...listing, buckets: buckets.sort((one, other) => (one.name < other.name ? -1 : 1)) };
}

async function inspectKey(request: RouteRequest, ctx: RouteContext): Promise<InspectedKey> {
  const { cursor, ...others } = request.query;
  const options = parseCallOptions({ query: others, header: (name) => request.header(name) });
  const checked = checkOptions("get", options);
  const ref = { scope: ctx.scope, key: fullKeyParam(request) };
  const query = { operation: "query", body: RECORD_QUERY } as const;
  const read = await sendRequest(ref, query, checked, (done) => done);
  const context = new Context(read.context).toString();
  const record = storedRecordOf(read);
  const shape = dataTypeOf(record, NO_EXPIRY_CHECK) ?? "text";
  if (shape === "text") {
    const version = formatVersion(valueVersionOf(record, NO_EXPIRY_CHECK));
    return {
      ...recordContents(record, ctx.node.host.wallMs(), Infinity, NO_EXPIRY_CHECK),
      context,
      version,
    };
  }
  const selector = { limit: MEMBERS_MAX, cursor: cursor as string | undefined };
  const page = await requestHandle(ref, shape).page(selector, checked);
  return {
    ...pageContents(page, ctx.node.host.wallMs()),
    context,
    ...(page.cursor !== undefined && { next: page.cursor }),
  };
}

function fullKeyParam(request: RouteRequest): Key {
  return toFullKey(bucketParam(request), keyParam(request));
}
