/**
 * What operators order. Each takes a JSON document, also where that has nothing to say: no page of
 * another origin can make a browser send one.
 */
import type { ServedNode } from "../backend/backstage.ts";
import {
  applyLayout,
  type LayoutGoal,
  planLayout,
  STEERINGS,
  steerLayout,
} from "../backend/layout-calls.ts";
import { beginRepair, deliverHints, dropHints } from "../backend/upkeep-calls.ts";
import { jsonAnswer, JSON_TYPE } from "./answer.ts";
import { jsonIn, refuseUnlike } from "./json-body.ts";
import type { Route } from "./route.ts";
import type { Schema } from "./schema.ts";

interface Order<Given> extends Pick<Route, "path" | "name" | "meaning"> {
  readonly takes: Schema;
  readonly answers: string;
  readonly obey: (node: ServedNode, given: Given) => object | Promise<object>;
}

const TEXT: Schema = { type: "string" };
const COUNT: Schema = { type: "integer", minimum: 0 };
const MEMBER = object({ id: TEXT }, { address: TEXT, weight: COUNT, zone: TEXT });
const GOAL = object(
  { members: { type: "array", items: MEMBER } },
  { replicas: COUNT, isForced: { type: "boolean" } },
);
const AGREED = "The epoch from which on it is so, or on its way";
const KEPT = "What this node still keeps, and for whom";

export const ORDER_ROUTES: readonly Route[] = [
  route<{ goal: LayoutGoal }>({
    path: "/v1/layout/plan",
    name: "planLayout",
    meaning: "What it would mean to have exactly these members; nothing is changed",
    takes: object({ goal: GOAL }),
    answers: "What would move, the risks, and the epoch that it is planned from",
    obey: (node, { goal }) => planLayout(node, goal),
  }),
  route<{ goal: LayoutGoal; epoch: number }>({
    path: "/v1/layout/apply",
    name: "applyLayout",
    meaning: "The cluster shall be so, if its layout is still of the plan's epoch",
    takes: object({ goal: GOAL, epoch: COUNT }),
    answers: AGREED,
    obey: (node, { goal, epoch }) => applyLayout(node, goal, epoch),
  }),
  route<{ steering: (typeof STEERINGS)[number] }>({
    path: "/v1/layout/steer",
    name: "steerLayout",
    meaning: "The change under way shall turn back, stay as it is, or go on",
    takes: object({ steering: { ...TEXT, enum: STEERINGS } }),
    answers: AGREED,
    obey: (node, { steering }) => steerLayout(node, steering),
  }),
  route<{ partition?: number }>({
    path: "/v1/repair",
    name: "repair",
    meaning: "This node compares what it holds with the other owners, now",
    takes: object({}, { partition: COUNT }),
    answers: "How many comparisons are left",
    obey: (node, { partition }) => ({ left: beginRepair(node, partition) }),
  }),
  route<{ target?: string }>({
    path: "/v1/hints/deliver",
    name: "deliverHints",
    meaning: "This node brings home what it keeps for others, now",
    takes: object({}, { target: TEXT }),
    answers: KEPT,
    obey: (node, { target = "" }) => deliverHints(node, target),
  }),
  route<{ target: string }>({
    path: "/v1/hints/drop",
    name: "dropHints",
    meaning: "This node gives up what it keeps for one owner",
    takes: object({ target: TEXT }),
    answers: KEPT,
    obey: (node, { target }) => dropHints(node, target),
  }),
];

function route<Given>({ takes, answers, obey, ...named }: Order<Given>): Route {
  return {
    ...named,
    method: "POST",
    needs: "admin",
    parameters: [],
    takes: { type: JSON_TYPE, meaning: "The order", schema: takes },
    answers: { 200: { type: JSON_TYPE, meaning: answers, schema: { type: "object" } } },
    handle: async (ask, visit) => {
      const given = await jsonIn(ask);
      refuseUnlike("body", given, takes);
      return jsonAnswer(await obey(visit.node, given as Given));
    },
  };
}

function object(needed: Record<string, Schema>, optional: Record<string, Schema> = {}): Schema {
  const properties = { ...needed, ...optional };
  return { type: "object", required: Object.keys(needed), properties, additionalProperties: false };
}
