/**
 * Declares a route that returns an admin report. The name of the report selects both the type that
 * the handler must return and the schema in the OpenAPI document.
 */
import { type JsonSchema, toJsonSchemaDefs } from "@valibot/to-json-schema";
import type { LayoutView } from "../../client/api/layout-view.ts";
import type {
  ClusterView,
  CommittedEpoch,
  EventsView,
  GrantsView,
  KeyLocation,
  LayoutPlan,
  RemainingWork,
} from "../../core/node/reports/cluster-view.ts";
import type { HistoryView } from "../../core/node/reports/history.ts";
import type { StopVerdict } from "../../core/node/reports/safe-to-stop.ts";
import type { NodeStatus } from "../../core/node/reports/status.ts";
import type { TopReport } from "../../core/node/reports/top-report.ts";
import type { HintReport } from "../../core/dynamo/handoff/admin.ts";
import { NODE_ID, type RuleSchema } from "../../net/admin-rules.ts";
import { REPORT_SCHEMAS } from "./generated/report-schemas.ts";
import { jsonResponse } from "./response.ts";
import { component, jsonBody, STRING } from "./response-schemas.ts";
import type { Route, RouteContext, RouteRequest } from "./route.ts";

type HintCommandResult = HintReport | RemainingWork;

/** `npm run generate` writes the schemas of these types, and of all types that they contain. */
export interface Reports {
  NodeStatus: NodeStatus;
  ClusterView: ClusterView;
  EventsView: EventsView;
  HistoryView: HistoryView;
  TopReport: TopReport;
  KeyLocation: KeyLocation;
  GrantsView: GrantsView;
  StopVerdict: StopVerdict;
  LayoutView: LayoutView;
  LayoutPlan: LayoutPlan;
  CommittedEpoch: CommittedEpoch;
  RemainingWork: RemainingWork;
  HintReport: HintReport;
  HintCommandResult: HintCommandResult;
}

const SCHEMAS: Record<string, RuleSchema<unknown>> & {
  readonly [Name in keyof Reports]: RuleSchema<Reports[Name]>;
} = REPORT_SCHEMAS;

export interface ReportRouteSpec<Name extends keyof Reports, Input = RouteRequest> extends Pick<
  Route,
  "path" | "name" | "description"
> {
  readonly returns: readonly [report: Name, description: string];
  readonly run: (ctx: RouteContext, input: Input) => Reports[Name] | Promise<Reports[Name]>;
}

/** By default, the route has the method GET and no parameters. */
export function reportRoute<Name extends keyof Reports>(
  spec: ReportRouteSpec<Name> & Pick<Route, "auth"> & Partial<Route>,
): Route {
  const { returns, run, ...route } = spec;
  const [report, description] = returns;
  return {
    method: "GET",
    parameters: [],
    responses: { 200: jsonBody(description, component(report)) },
    handle: async (request, ctx) => jsonResponse(await run(ctx, request)),
    ...route,
  };
}

/** Returns the components of the OpenAPI document that describe the reports. */
export function reportComponents(): Record<string, JsonSchema> {
  return toJsonSchemaDefs(SCHEMAS, {
    target: "draft-2020-12",
    // The limits of lists apply to the report of one member, and a route merges several.
    ignoreActions: ["max_length"],
    overrideSchema: ({ valibotSchema, jsonSchema }) => {
      if (valibotSchema === NODE_ID) return STRING;
      // The converter reports a record with enumerated keys as an error, but describes it well.
      return valibotSchema.type === "record" ? jsonSchema : undefined;
    },
    overrideRef: ({ referenceId }) => component(referenceId).$ref,
  });
}
