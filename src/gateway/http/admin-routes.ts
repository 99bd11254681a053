/**
 * What operators order. Each takes a JSON document, also where that has nothing to say: no page of
 * another origin can make a browser send one.
 */
import {
  applyLayout,
  type DesiredLayoutInput,
  planLayout,
  STEERINGS,
  steerLayout,
  startRepair,
  deliverHints,
  dropHints,
} from "../backend/admin-operations.ts";
import type { ServedNode } from "../backend/gateway-backend.ts";
import { readJsonBody, assertMatchesSchema } from "./json-body.ts";
import { jsonResponse, JSON_TYPE } from "./response.ts";
import type { Route, OpenApiSchema } from "./route.ts";

interface AdminRouteSpec<Input> extends Pick<Route, "path" | "name" | "description"> {
  readonly requestBody: OpenApiSchema;
  readonly responses: string;
  readonly execute: (node: ServedNode, input: Input) => object | Promise<object>;
}

const TEXT: OpenApiSchema = { type: "string" };
const COUNT: OpenApiSchema = { type: "integer", minimum: 0 };
const MEMBER = object({ id: TEXT }, { address: TEXT, weight: COUNT, zone: TEXT });
const DESIRED_LAYOUT = object(
  { members: { type: "array", items: MEMBER } },
  { replicas: COUNT, isForced: { type: "boolean" } },
);
const EPOCH_DESCRIPTION = "The epoch from which on it is so, or on its way";
const HINTS_DESCRIPTION = "What this node still keeps, and for whom";

export const ADMIN_ROUTES: readonly Route[] = [
  route<{ desired: DesiredLayoutInput }>({
    path: "/v1/layout/plan",
    name: "planLayout",
    description: "What it would mean to have exactly these members; nothing is changed",
    requestBody: object({ desired: DESIRED_LAYOUT }),
    responses: "What would move, the risks, and the epoch that it is planned from",
    execute: (node, { desired }) => planLayout(node, desired),
  }),
  route<{ desired: DesiredLayoutInput; epoch: number }>({
    path: "/v1/layout/apply",
    name: "applyLayout",
    description: "The cluster shall be so, if its layout is still of the plan's epoch",
    requestBody: object({ desired: DESIRED_LAYOUT, epoch: COUNT }),
    responses: EPOCH_DESCRIPTION,
    execute: (node, { desired, epoch }) => applyLayout(node, desired, epoch),
  }),
  route<{ steering: (typeof STEERINGS)[number] }>({
    path: "/v1/layout/steer",
    name: "steerLayout",
    description: "The change under way shall turn back, stay as it is, or go on",
    requestBody: object({ steering: { ...TEXT, enum: STEERINGS } }),
    responses: EPOCH_DESCRIPTION,
    execute: (node, { steering }) => steerLayout(node, steering),
  }),
  route<{ partition?: number }>({
    path: "/v1/repair",
    name: "repair",
    description: "This node compares what it holds with the other owners, now",
    requestBody: object({}, { partition: COUNT }),
    responses: "How many comparisons are left",
    execute: (node, { partition }) => ({ remaining: startRepair(node, partition) }),
  }),
  route<{ target?: string }>({
    path: "/v1/hints/deliver",
    name: "deliverHints",
    description: "This node brings home what it keeps for others, now",
    requestBody: object({}, { target: TEXT }),
    responses: HINTS_DESCRIPTION,
    execute: (node, { target = "" }) => deliverHints(node, target),
  }),
  route<{ target: string }>({
    path: "/v1/hints/drop",
    name: "dropHints",
    description: "This node gives up what it keeps for one owner",
    requestBody: object({ target: TEXT }),
    responses: HINTS_DESCRIPTION,
    execute: (node, { target }) => dropHints(node, target),
  }),
];

function route<Input>({ requestBody, responses, execute, ...named }: AdminRouteSpec<Input>): Route {
  return {
    ...named,
    method: "POST",
    auth: "admin",
    parameters: [],
    requestBody: { type: JSON_TYPE, description: "The order", schema: requestBody },
    responses: { 200: { type: JSON_TYPE, description: responses, schema: { type: "object" } } },
    handle: async (request, ctx) => {
      const input = await readJsonBody(request);
      assertMatchesSchema("body", input, requestBody);
      return jsonResponse(await execute(ctx.node, input as Input));
    },
  };
}

function object(
  needed: Record<string, OpenApiSchema>,
  optional: Record<string, OpenApiSchema> = {},
): OpenApiSchema {
  const properties = { ...needed, ...optional };
  return { type: "object", required: Object.keys(needed), properties, additionalProperties: false };
}
