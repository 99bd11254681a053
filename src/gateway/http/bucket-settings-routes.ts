/** The routes that read and change the settings of a bucket. */
import { type BucketSettings, removalOf } from "../../core/model/buckets/catalogue.ts";
import { BUCKET_SETTINGS_CHANGE } from "../../net/admin-rules.ts";
import { bodySchemaOf, readJsonBody } from "./json-body.ts";
import { BUCKET, bucketParam, PATH_ENCODING } from "./request-options.ts";
import { type HttpResponse, jsonResponse, JSON_TYPE } from "./response.ts";
import { component } from "./response-schemas.ts";
import type { Route, RouteContext } from "./route.ts";

const PATH = "/v1/buckets/{bucket}/settings";
const RESPONSES: Route["responses"] = {
  200: {
    type: JSON_TYPE,
    description: "The kind of the bucket, and its declared settings",
    schema: component("BucketSettings"),
  },
};

export const BUCKET_SETTINGS_ROUTES: readonly Route[] = [
  {
    method: "GET",
    path: PATH,
    auth: "token",
    name: "getBucketSettings",
    description: "Returns the settings of a bucket",
    parameters: [BUCKET, PATH_ENCODING],
    responses: RESPONSES,
    handle: (request, ctx) => {
      const bucket = ctx.bucket(bucketParam(request));
      return respond(ctx, bucket.name, bucket.settings());
    },
  },
  {
    method: "PATCH",
    path: PATH,
    auth: "token",
    name: "changeBucketSettings",
    description:
      "Changes the settings of a bucket. It needs the admin grant if any of them differ, " +
      "or the declare grant to add indexes",
    parameters: [BUCKET, PATH_ENCODING],
    requestBody: {
      type: JSON_TYPE,
      description: "The settings to change; null removes a setting",
      schema: bodySchemaOf(BUCKET_SETTINGS_CHANGE),
    },
    responses: RESPONSES,
    handle: async (request, ctx) => {
      const change = await readJsonBody(request, BUCKET_SETTINGS_CHANGE);
      const bucket = ctx.bucket(bucketParam(request));
      return respond(ctx, bucket.name, await bucket.configure(change));
    },
  },
  {
    method: "DELETE",
    path: PATH,
    auth: "admin",
    name: "removeBucketSettings",
    description:
      "Removes all settings of a bucket except kind, conflicts, r, w, quorums, group and sharded",
    parameters: [BUCKET, PATH_ENCODING],
    responses: RESPONSES,
    handle: async (request, ctx) => {
      const bucket = ctx.bucket(bucketParam(request));
      return respond(
        ctx,
        bucket.name,
        await bucket.configure(removalOf(bucket.name, bucket.settings())),
      );
    },
  },
];

function respond(ctx: RouteContext, bucket: string, settings: BucketSettings): HttpResponse {
  return jsonResponse({ kind: ctx.node.layout().catalogue.kindOf(bucket), ...settings });
}
