/** All routes: the table that the router, the OpenAPI document and the tests read. */
import { jsonAnswer, JSON_TYPE } from "./answer.ts";
import { BATCH_ROUTE } from "./batch-route.ts";
import { KV_ROUTES } from "./kv-routes.ts";
import { NODE_ROUTES } from "./node-routes.ts";
import { openApi } from "./openapi.ts";
import type { Route } from "./route.ts";
import { SCAN_ROUTE } from "./scan-route.ts";
import { ORDER_ROUTES } from "./order-routes.ts";
import { WATCH_ROUTE } from "./watch-route.ts";

export const ROUTES: readonly Route[] = [
  ...KV_ROUTES,
  SCAN_ROUTE,
  WATCH_ROUTE,
  BATCH_ROUTE,
  ...NODE_ROUTES,
  ...ORDER_ROUTES,
  {
    method: "GET",
    path: "/openapi.json",
    needs: "token",
    name: "getOpenApi",
    meaning: "This table, for programs",
    parameters: [],
    answers: {
      200: { type: JSON_TYPE, meaning: "An OpenAPI 3.1 document", schema: { type: "object" } },
    },
    handle: () => jsonAnswer(openApi(ROUTES)),
  },
];
