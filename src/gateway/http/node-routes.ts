/** Read-only routes for node and cluster status, health probes and Prometheus metrics. */
import { layoutView } from "../../client/api/layout-view.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { toFullKey } from "../../client/request/user-key.ts";
import { EVENT_LEVELS } from "../../core/node/reports/cluster-view.ts";
import { HISTORY_SPANS, type HistorySpan } from "../../core/node/reports/history.ts";
import { locateKey } from "../../core/node/reports/locate-key.ts";
import { TOP_ENTRIES_DEFAULT, TOP_ENTRIES_MAX } from "../../core/node/reports/top-report.ts";
import { METRICS_CONTENT_TYPE } from "../../server/telemetry/registry.ts";
import { callAdmin, validParams } from "../backend/admin-operations.ts";
import { bucketParam, keyParam, KEY_PARAMETERS, query } from "./request-options.ts";
import { jsonResponse } from "./response.ts";
import {
  anyOf,
  BOOLEAN,
  jsonBody,
  object,
  component,
  STRING,
  STRINGS,
} from "./response-schemas.ts";
import type { Route } from "./route.ts";
import { reportRoute } from "./report-route.ts";

type GetRouteSpec = Pick<Route, "path" | "auth" | "name" | "description" | "responses" | "handle">;

const SAFETY = component("StopVerdict");
const LIVENESS = object({ alive: BOOLEAN });
const READINESS = object({ ready: BOOLEAN, reasons: STRINGS });

export const NODE_ROUTES: readonly Route[] = [
  reportRoute({
    path: "/v1/status",
    auth: "monitor",
    name: "getStatus",
    description: "Returns this node's status, in the per-node format of gramme status --json",
    returns: ["NodeStatus", "The status; docs/reference/cli.md describes its fields"],
    run: (ctx) => ctx.status(),
  }),
  reportRoute({
    path: "/v1/cluster",
    auth: "monitor",
    name: "getCluster",
    description: "Queries all members for the health of the cluster and the work that is pending",
    returns: ["ClusterView", "The verdict, the nodes, and the progress of background work"],
    run: ({ monitor }) => monitor.view(),
  }),
  reportRoute({
    path: "/v1/events",
    auth: "monitor",
    name: "getEvents",
    description: "Queries all members for their recent notable events",
    parameters: [
      query("node", "text", "Selects the events that this node recorded or that are about it"),
      { ...query("level", "text", "The lowest level to list"), allowedValues: EVENT_LEVELS },
      query("kind", "text", "Selects the events of this kind"),
      query("text", "text", "Selects the events whose message contains this text"),
    ],
    returns: ["EventsView", "The events, with the newest first"],
    run: ({ monitor }, request) => monitor.events(validParams("events.list", request.query)),
  }),
  reportRoute({
    path: "/v1/history",
    auth: "monitor",
    name: "getHistory",
    description: "Queries the members for their recent load",
    parameters: [
      { ...query("span", "text", "The time to cover (default: 5m)"), allowedValues: HISTORY_SPANS },
      query("node", "text", "The ID of one node (default: all nodes together)"),
    ],
    returns: ["HistoryView", "The samples, with the oldest first"],
    run: ({ monitor }, request) => {
      const { span = "5m", node } = request.query as { span?: HistorySpan; node?: string };
      return monitor.history(span, node);
    },
  }),
  reportRoute({
    path: "/v1/top",
    auth: "admin",
    name: "getTop",
    description: "Queries the members for their hot keys, large keys and slow requests",
    parameters: [
      { name: "node", in: "query", valueType: "text", description: "Queries only this node" },
      {
        name: "limit",
        in: "query",
        valueType: "number",
        description: `The length of each list, from 1 to ${TOP_ENTRIES_MAX}`,
      },
    ],
    returns: ["TopReport", "The three lists, as in gramme top --json"],
    run: ({ monitor }, request) => {
      const { node, limit = TOP_ENTRIES_DEFAULT } = request.query as {
        node?: string;
        limit?: number;
      };
      if (limit < 1 || limit > TOP_ENTRIES_MAX) {
        const problem = `limit must be from 1 to ${TOP_ENTRIES_MAX}, got ${limit}`;
        throw new GrammeError("INVALID_ARGUMENT", problem);
      }
      return monitor.top(node, limit);
    },
  }),
  reportRoute({
    path: "/v1/locate/{bucket}/{key}",
    auth: "monitor",
    name: "locateKey",
    description: "Returns the position of a key on the ring and its preference list",
    parameters: KEY_PARAMETERS,
    returns: ["KeyLocation", "The slot, partition, replicas and fallbacks of the key"],
    run: ({ node }, request) => {
      const key = toFullKey(bucketParam(request), keyParam(request));
      return locateKey(node.layout(), key);
    },
  }),
  reportRoute({
    path: "/v1/grants",
    auth: "none",
    name: "getGrants",
    description: "Returns the grants of the caller's token, and whether a token is required",
    returns: ["GrantsView", "The grants, which are empty for a missing or invalid token"],
    run: (ctx) => ctx.grants(),
  }),
  reportRoute({
    path: "/v1/layout",
    auth: "monitor",
    name: "getLayout",
    description: "Returns this node's view of the cluster layout",
    returns: [
      "LayoutView",
      "The members, and the replicas of each partition with the preferred coordinator first",
    ],
    run: ({ node }) => layoutView(node.layout()),
  }),
  reportRoute({
    path: "/v1/hints",
    auth: "admin",
    name: "getHints",
    description: "Lists the hints that this node stores for unreachable replicas",
    returns: ["HintReport", "The size and delivery state of the hints, by target"],
    run: (ctx) => callAdmin(ctx, "hints.list", {}),
  }),
  getRoute({
    path: "/v1/safe-to-stop",
    auth: "monitor",
    name: "getSafeToStop",
    description: "Checks whether the cluster keeps its data and quorums if this node stops now",
    responses: {
      200: jsonBody("The node is safe to stop", SAFETY),
      503: jsonBody(
        "The node is not safe to stop; the body lists the reasons",
        anyOf(SAFETY, component("Failure")),
      ),
    },
    handle: async (_request, { node }) => {
      const verdict = await node.host.safeToStop();
      return jsonResponse(verdict, verdict.safe ? 200 : 503);
    },
  }),
  getRoute({
    path: "/healthz",
    auth: "none",
    name: "getHealth",
    description: "Liveness probe",
    responses: {
      200: jsonBody("The process is alive", LIVENESS),
      503: jsonBody("The node has stopped", LIVENESS),
    },
    handle: (_request, { readiness: { isAlive } }) => {
      return jsonResponse({ alive: isAlive }, isAlive ? 200 : 503);
    },
  }),
  getRoute({
    path: "/readyz",
    auth: "none",
    name: "getReadiness",
    description: "Readiness probe",
    responses: {
      200: jsonBody("The node is ready for client traffic", READINESS),
      503: jsonBody("The node is not ready; the body lists the reasons", READINESS),
    },
    handle: (_request, { readiness: { reasons } }) => {
      const isReady = reasons.length === 0;
      return jsonResponse({ ready: isReady, reasons }, isReady ? 200 : 503);
    },
  }),
  getRoute({
    path: "/metrics",
    auth: "monitor",
    name: "getMetrics",
    description: "Returns all metrics in the Prometheus text format",
    responses: {
      200: { type: "text/plain", description: "See docs/reference/metrics.md", schema: STRING },
    },
    handle: async (_request, ctx) => {
      return { status: 200, type: METRICS_CONTENT_TYPE, body: await ctx.metrics() };
    },
  }),
];

function getRoute(route: GetRouteSpec): Route {
  return { method: "GET", parameters: [], ...route };
}
