/**
 * What operators order. Each takes a JSON document, also where that has nothing to say: no page of
 * another origin can make a browser send one.
 */
import * as v from "valibot";
import {
  applyLayout,
  callAdmin,
  controlLayoutChange,
  planLayout,
  startRepair,
} from "../backend/admin-operations.ts";
import type { ServedNode } from "../backend/gateway-backend.ts";
import { bodySchemaOf, readJsonBody } from "./json-body.ts";
import { jsonResponse, JSON_TYPE } from "./response.ts";
import type { Route } from "./route.ts";

interface AdminRouteSpec<Input> extends Pick<Route, "path" | "name" | "description"> {
  readonly requestBody: v.GenericSchema<unknown, Input>;
  readonly responses: string;
  readonly execute: (node: ServedNode, input: Input) => object | Promise<object>;
}

const COUNT = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
const MEMBER = v.strictObject({
  id: v.string(),
  address: v.exactOptional(v.string()),
  weight: v.exactOptional(COUNT),
  zone: v.exactOptional(v.string()),
});
const DESIRED_LAYOUT = v.strictObject({
  members: v.array(MEMBER),
  replicas: v.exactOptional(COUNT),
  isForced: v.exactOptional(v.boolean()),
});
const EPOCH_DESCRIPTION = "The epoch from which on it is so, or on its way";
const HINTS_DESCRIPTION = "What this node still keeps, and for whom";

export const ADMIN_ROUTES: readonly Route[] = [
  route({
    path: "/v1/layout/plan",
    name: "planLayout",
    description: "What it would mean to have exactly these members; nothing is changed",
    requestBody: v.strictObject({ desired: DESIRED_LAYOUT }),
    responses: "What would move, the risks, and the epoch that it is planned from",
    execute: (node, { desired }) => planLayout(node, desired),
  }),
  route({
    path: "/v1/layout/apply",
    name: "applyLayout",
    description: "The cluster shall be so, if its layout is still of the plan's epoch",
    requestBody: v.strictObject({ desired: DESIRED_LAYOUT, epoch: COUNT }),
    responses: EPOCH_DESCRIPTION,
    execute: (node, { desired, epoch }) => applyLayout(node, desired, epoch),
  }),
  layoutControlRoute("pause", "Pauses the layout change in progress"),
  layoutControlRoute("resume", "Resumes a paused layout change"),
  layoutControlRoute(
    "revert",
    "Reverts the layout change in progress; a second call undoes the first",
  ),
  route({
    path: "/v1/repair",
    name: "repair",
    description: "This node compares what it holds with the other owners, now",
    requestBody: v.strictObject({ partition: v.exactOptional(COUNT) }),
    responses: "How many comparisons are left",
    execute: (node, { partition }) => startRepair(node, partition),
  }),
  route({
    path: "/v1/hints/deliver",
    name: "deliverHints",
    description: "This node brings home what it keeps for others, now",
    requestBody: v.strictObject({ target: v.exactOptional(v.string()) }),
    responses: HINTS_DESCRIPTION,
    execute: (node, { target }) =>
      callAdmin(node, "hints.deliver", { target: target || undefined }),
  }),
  route({
    path: "/v1/hints/drop",
    name: "dropHints",
    description: "This node gives up what it keeps for one owner",
    requestBody: v.strictObject({ target: v.string() }),
    responses: HINTS_DESCRIPTION,
    execute: (node, { target }) => callAdmin(node, "hints.drop", { target }),
  }),
];

function layoutControlRoute(action: "pause" | "resume" | "revert", description: string): Route {
  return route({
    path: `/v1/layout/${action}`,
    name: `${action}Layout`,
    description,
    requestBody: v.strictObject({}),
    responses: EPOCH_DESCRIPTION,
    execute: (node) => controlLayoutChange(node, action),
  });
}

function route<Input>({ requestBody, responses, execute, ...named }: AdminRouteSpec<Input>): Route {
  return {
    ...named,
    method: "POST",
    auth: "admin",
    parameters: [],
    requestBody: { type: JSON_TYPE, description: "The order", schema: bodySchemaOf(requestBody) },
    responses: { 200: { type: JSON_TYPE, description: responses, schema: { type: "object" } } },
    handle: async (request, ctx) => {
      const input = await readJsonBody(request, requestBody);
      return jsonResponse(await execute(ctx.node, input));
    },
  };
}
