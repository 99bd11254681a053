/** The table of all HTTP routes, used by the router, the OpenAPI document and the tests. */
import { jsonResponse, JSON_TYPE } from "./response.ts";
import { BATCH_ROUTES } from "./batch-route.ts";
import { BUCKET_CONTENTS_ROUTES } from "./bucket-contents-routes.ts";
import { BUCKET_SETTINGS_ROUTES } from "./bucket-settings-routes.ts";
import { CHANGES_ROUTES } from "./changes-routes.ts";
import { COLLECTION_ROUTES } from "./collection-routes.ts";
import { CONSOLE_ROUTES } from "./console-routes.ts";
import { INDEX_ROUTES } from "./index-routes.ts";
import { INSPECT_ROUTES } from "./inspect-routes.ts";
import { JOB_ROUTES } from "./job-routes.ts";
import { KV_ROUTES } from "./kv-routes.ts";
import { NODE_ROUTES } from "./node-routes.ts";
import { openApi } from "./openapi.ts";
import { QUEUES_ROUTE } from "./queues-route.ts";
import { RANGE_ROUTE } from "./range-route.ts";
import type { Route } from "./route.ts";
import { SCAN_ROUTE } from "./scan-route.ts";
import { UPSTASH_ROUTES } from "./upstash-routes.ts";
import { ADMIN_ROUTES } from "./admin-routes.ts";

export const ROUTES: readonly Route[] = [
  ...KV_ROUTES,
  SCAN_ROUTE,
  RANGE_ROUTE,
  ...INDEX_ROUTES,
  QUEUES_ROUTE,
  ...JOB_ROUTES,
  ...COLLECTION_ROUTES,
  ...INSPECT_ROUTES,
  ...BUCKET_CONTENTS_ROUTES,
  ...BUCKET_SETTINGS_ROUTES,
  ...CHANGES_ROUTES,
  ...BATCH_ROUTES,
  ...UPSTASH_ROUTES,
  ...NODE_ROUTES,
  ...ADMIN_ROUTES,
  ...CONSOLE_ROUTES,
  {
    method: "GET",
    path: "/openapi.json",
    auth: "token",
    name: "getOpenApi",
    description: "Returns the OpenAPI description of this API",
    parameters: [],
    responses: {
      200: { type: JSON_TYPE, description: "An OpenAPI 3.1 document", schema: { type: "object" } },
    },
    handle: () => jsonResponse(openApi(ROUTES)),
  },
];
