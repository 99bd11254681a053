/** How the node is, for people, probes and Prometheus. */
import { layoutView } from "../../client/api/layout-view.ts";
import { METRICS_CONTENT_TYPE } from "../../server/telemetry/registry.ts";
import { jsonAnswer, JSON_TYPE } from "./answer.ts";
import type { Body, Route } from "./route.ts";

type Looking = Pick<Route, "path" | "needs" | "name" | "meaning" | "answers" | "handle">;

export const NODE_ROUTES: readonly Route[] = [
  look({
    path: "/v1/status",
    needs: "admin",
    name: "getStatus",
    meaning: "How this node is: the document that gramme status --json has for each",
    answers: { 200: document("See docs/cli.md for its fields") },
    handle: (_ask, { node }) => jsonAnswer(node.status()),
  }),
  look({
    path: "/v1/layout",
    needs: "admin",
    name: "getLayout",
    meaning: "Who owns what, as this node knows it",
    answers: { 200: document("Its nodes, and the owners of each partition, home first") },
    handle: (_ask, { node }) => jsonAnswer(layoutView(node.layout())),
  }),
  look({
    path: "/v1/hints",
    needs: "admin",
    name: "getHints",
    meaning: "What this node keeps for owners that could not be reached",
    answers: { 200: document("How much for whom, and what is being done about it") },
    handle: (_ask, { node }) => jsonAnswer(node.host.hints({ kind: "list" })),
  }),
  look({
    path: "/healthz",
    needs: "nothing",
    name: "getHealth",
    meaning: "Whether the process is worth keeping: no more than that",
    answers: { 200: document("It is"), 503: document("The node has stopped") },
    handle: (_ask, { readiness: { isAlive } }) => {
      return jsonAnswer({ alive: isAlive }, isAlive ? 200 : 503);
    },
  }),
  look({
    path: "/readyz",
    needs: "nothing",
    name: "getReadiness",
    meaning: "Whether clients should be sent to this node",
    answers: { 200: document("They should"), 503: document("They should not, and why") },
    handle: (_ask, { readiness: { reasons } }) => {
      const isReady = reasons.length === 0;
      return jsonAnswer({ ready: isReady, reasons }, isReady ? 200 : 503);
    },
  }),
  look({
    path: "/metrics",
    needs: "admin",
    name: "getMetrics",
    meaning: "All metrics, as Prometheus reads them",
    answers: { 200: { type: "text/plain", meaning: "See docs/metrics.md" } },
    handle: (_ask, visit) => {
      return { status: 200, type: METRICS_CONTENT_TYPE, body: visit.metrics() };
    },
  }),
];

function look(route: Looking): Route {
  return { method: "GET", parameters: [], ...route };
}

function document(meaning: string): Body {
  return { type: JSON_TYPE, meaning, schema: { type: "object" } };
}
