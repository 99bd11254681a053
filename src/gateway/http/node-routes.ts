/** How the node is, for people, probes and Prometheus. */
import { layoutView } from "../../client/api/layout-view.ts";
import { METRICS_CONTENT_TYPE } from "../../server/telemetry/registry.ts";
import { jsonResponse, JSON_TYPE } from "./response.ts";
import type { BodySpec, Route } from "./route.ts";

type GetRouteSpec = Pick<Route, "path" | "auth" | "name" | "description" | "responses" | "handle">;

export const NODE_ROUTES: readonly Route[] = [
  getRoute({
    path: "/v1/status",
    auth: "admin",
    name: "getStatus",
    description: "How this node is: the document that gramme status --json has for each",
    responses: { 200: document("See docs/reference/cli.md for its fields") },
    handle: (_ask, { node }) => jsonResponse(node.status()),
  }),
  getRoute({
    path: "/v1/layout",
    auth: "admin",
    name: "getLayout",
    description: "Who owns what, as this node knows it",
    responses: { 200: document("Its nodes, and the owners of each partition, home first") },
    handle: (_ask, { node }) => jsonResponse(layoutView(node.layout())),
  }),
  getRoute({
    path: "/v1/hints",
    auth: "admin",
    name: "getHints",
    description: "What this node keeps for owners that could not be reached",
    responses: { 200: document("How much for whom, and what is being done about it") },
    handle: (_ask, { node }) => jsonResponse(node.host.hints({ kind: "list" })),
  }),
  getRoute({
    path: "/healthz",
    auth: "none",
    name: "getHealth",
    description: "Whether the process is worth keeping: no more than that",
    responses: { 200: document("It is"), 503: document("The node has stopped") },
    handle: (_ask, { readiness: { isAlive } }) => {
      return jsonResponse({ alive: isAlive }, isAlive ? 200 : 503);
    },
  }),
  getRoute({
    path: "/readyz",
    auth: "none",
    name: "getReadiness",
    description: "Whether clients should be sent to this node",
    responses: { 200: document("They should"), 503: document("They should not, and why") },
    handle: (_ask, { readiness: { reasons } }) => {
      const isReady = reasons.length === 0;
      return jsonResponse({ ready: isReady, reasons }, isReady ? 200 : 503);
    },
  }),
  getRoute({
    path: "/metrics",
    auth: "admin",
    name: "getMetrics",
    description: "All metrics, as Prometheus reads them",
    responses: { 200: { type: "text/plain", description: "See docs/reference/metrics.md" } },
    handle: (_ask, ctx) => {
      return { status: 200, type: METRICS_CONTENT_TYPE, body: ctx.metrics() };
    },
  }),
];

function getRoute(route: GetRouteSpec): Route {
  return { method: "GET", parameters: [], ...route };
}

function document(description: string): BodySpec {
  return { type: JSON_TYPE, description, schema: { type: "object" } };
}
