/**
 * The admin routes for layout changes, repair and hints. Each requires a JSON body, even an empty
 * one, because a cross-origin page cannot make a browser send that content type (CSRF protection).
 */
import * as v from "valibot";
import {
  applyLayout,
  callAdmin,
  callAllNodes,
  controlLayoutChange,
  planLayout,
  startRepair,
} from "../backend/admin-operations.ts";
import { bodySchemaOf, readJsonBody } from "./json-body.ts";
import { JSON_TYPE } from "./response.ts";
import type { Route } from "./route.ts";
import { COUNT, type RuleSchema } from "../../net/admin-rules.ts";
import { reportRoute, type ReportRouteSpec, type Reports } from "./report-route.ts";

interface AdminRouteSpec<Name extends keyof Reports, Input> extends ReportRouteSpec<Name, Input> {
  readonly requestBody: RuleSchema<Input>;
}

const ALL_NODES = v.exactOptional(v.boolean());
const MEMBER = v.strictObject({
  id: v.string(),
  address: v.exactOptional(v.string()),
  weight: v.exactOptional(COUNT),
  zone: v.exactOptional(v.string()),
  region: v.exactOptional(v.string()),
  processes: v.exactOptional(COUNT),
});
const DESIRED_LAYOUT = v.strictObject({
  members: v.array(MEMBER),
  replicas: v.exactOptional(COUNT),
  regionReplicas: v.exactOptional(v.record(v.string(), COUNT)),
  isForced: v.exactOptional(v.boolean()),
});
const EPOCH = ["CommittedEpoch", "The epoch at which the change was committed"] as const;
const HINTS = [
  "HintCommandResult",
  "The hints that this node still stores, by target, or with allNodes their total",
] as const;

export const ADMIN_ROUTES: readonly Route[] = [
  route({
    path: "/v1/layout/plan",
    name: "planLayout",
    description: "Previews a layout with exactly these members, without changing anything",
    requestBody: v.strictObject({ desired: DESIRED_LAYOUT }),
    returns: [
      "LayoutPlan",
      "The partitions that would move, the risks, and the epoch that the plan is based on",
    ],
    run: async ({ node, monitor }, { desired }) =>
      planLayout(node, desired, await monitor.statuses(), await monitor.work()),
  }),
  route({
    path: "/v1/layout/apply",
    name: "applyLayout",
    description: "Starts a change to the desired layout if the current epoch matches the plan",
    requestBody: v.strictObject({ desired: DESIRED_LAYOUT, epoch: COUNT }),
    returns: EPOCH,
    run: (ctx, { desired, epoch }) => applyLayout(ctx, desired, epoch),
  }),
  layoutControlRoute("pause", "Pauses the layout change in progress"),
  layoutControlRoute("resume", "Resumes a paused layout change"),
  route({
    path: "/v1/layout/revert",
    name: "revertLayout",
    description: "Reverts the layout change in progress",
    requestBody: v.strictObject({ changeId: v.exactOptional(COUNT) }),
    returns: EPOCH,
    run: (ctx, params) => controlLayoutChange(ctx, "revert", params),
  }),
  route({
    path: "/v1/repair",
    name: "repair",
    description: "Starts anti-entropy between this node, or all nodes, and the other replicas",
    requestBody: v.strictObject({ partition: v.exactOptional(COUNT), allNodes: ALL_NODES }),
    returns: ["RemainingWork", "The number of comparisons that remain"],
    run: (ctx, { partition, allNodes }) =>
      allNodes ? callAllNodes(ctx, "repair.compare", { partition }) : startRepair(ctx, partition),
  }),
  route({
    path: "/v1/hints/deliver",
    name: "deliverHints",
    description: "Starts delivering the hints stored on this node, or on all nodes",
    requestBody: v.strictObject({ target: v.exactOptional(v.string()), allNodes: ALL_NODES }),
    returns: HINTS,
    run: (ctx, { target, allNodes }) => {
      const params = { target: target || undefined };
      return allNodes
        ? callAllNodes(ctx, "hints.deliver", params)
        : callAdmin(ctx, "hints.deliver", params);
    },
  }),
  route({
    path: "/v1/hints/drop",
    name: "dropHints",
    description: "Discards the hints that this node, or all nodes, store for one target",
    requestBody: v.strictObject({ target: v.string(), allNodes: ALL_NODES }),
    returns: HINTS,
    run: (ctx, { target, allNodes }) =>
      allNodes
        ? callAllNodes(ctx, "hints.drop", { target })
        : callAdmin(ctx, "hints.drop", { target }),
  }),
];

function layoutControlRoute(action: "pause" | "resume", description: string): Route {
  return route({
    path: `/v1/layout/${action}`,
    name: `${action}Layout`,
    description,
    requestBody: v.strictObject({}),
    returns: EPOCH,
    run: (ctx) => controlLayoutChange(ctx, action),
  });
}

function route<Name extends keyof Reports, Input>(spec: AdminRouteSpec<Name, Input>): Route {
  const { requestBody, run } = spec;
  return reportRoute<Name>({
    ...spec,
    method: "POST",
    auth: "admin",
    requestBody: {
      type: JSON_TYPE,
      description: "The parameters of the command",
      schema: bodySchemaOf(requestBody),
    },
    run: async (ctx, request) => run(ctx, await readJsonBody(request, requestBody)),
  });
}
