/**
 * The admin routes for layout changes, repair and hints. Each requires a JSON body, even an empty
 * one, because a cross-origin page cannot make a browser send that content type (CSRF protection).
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
const EPOCH_DESCRIPTION = "The epoch at which the change was committed";
const HINTS_DESCRIPTION = "The hints that this node still stores, by target";

export const ADMIN_ROUTES: readonly Route[] = [
  route({
    path: "/v1/layout/plan",
    name: "planLayout",
    description: "Previews a layout with exactly these members, without changing anything",
    requestBody: v.strictObject({ desired: DESIRED_LAYOUT }),
    responses: "The partitions that would move, the risks, and the epoch that the plan is based on",
    execute: (node, { desired }) => planLayout(node, desired),
  }),
  route({
    path: "/v1/layout/apply",
    name: "applyLayout",
    description: "Starts a change to the desired layout if the current epoch matches the plan",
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
    description: "Starts anti-entropy between this node and the other replicas",
    requestBody: v.strictObject({ partition: v.exactOptional(COUNT) }),
    responses: "The number of comparisons that remain",
    execute: (node, { partition }) => startRepair(node, partition),
  }),
  route({
    path: "/v1/hints/deliver",
    name: "deliverHints",
    description: "Starts delivering the hints stored on this node",
    requestBody: v.strictObject({ target: v.exactOptional(v.string()) }),
    responses: HINTS_DESCRIPTION,
    execute: (node, { target }) =>
      callAdmin(node, "hints.deliver", { target: target || undefined }),
  }),
  route({
    path: "/v1/hints/drop",
    name: "dropHints",
    description: "Discards the hints that this node stores for one target",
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
    requestBody: {
      type: JSON_TYPE,
      description: "The parameters of the command",
      schema: bodySchemaOf(requestBody),
    },
    responses: { 200: { type: JSON_TYPE, description: responses, schema: { type: "object" } } },
    handle: async (request, ctx) => {
      const input = await readJsonBody(request, requestBody);
      return jsonResponse(await execute(ctx.node, input));
    },
  };
}
