/** The routes of `@upstash/redis`, which sends Redis commands as JSON arrays. */
import * as v from "valibot";
import type { UpstashRequest } from "../redis/upstash-layer.ts";
import { bodySchemaOf, readJsonBody } from "./json-body.ts";
import { JSON_TYPE, jsonResponse } from "./response.ts";
import { anyOf, component, jsonBody, list, object } from "./response-schemas.ts";
import type { Route, RouteParameter } from "./route.ts";

/** The Redis gateway checks the arguments, so that a wrong one fails only its own command. */
const COMMAND = v.pipe(
  v.array(v.unknown()),
  v.description("The name and the arguments: strings, booleans, and numbers in double precision"),
);
const COMMANDS = v.array(COMMAND);
const RESULT = object({ result: { description: "The reply, as in RESP2" } });
const RESULTS = list(anyOf(RESULT, component("TextFailure")));

/** A page of another origin may send only the headers that some route lists. */
const HEADERS: readonly RouteParameter[] = [
  header("Encoding", "With base64, every string in a result but the status OK is encoded"),
  header("Sync-Token", "It is ignored, because the kind of the bucket decides what a read sees"),
  ...["Sdk", "Runtime", "Platform", "Retry"].map((name) => {
    return header(`Telemetry-${name}`, "It is ignored");
  }),
];

export const UPSTASH_ROUTES: readonly Route[] = [
  upstashRoute("command", "runRedisCommand", "Runs one Redis command"),
  upstashRoute("pipeline", "runRedisPipeline", "Runs Redis commands in order"),
  upstashRoute("multi-exec", "runRedisTransaction", "Runs Redis commands as a MULTI block"),
];

function header(name: string, description: string): RouteParameter {
  return { name: `Upstash-${name}`, in: "header", valueType: "text", description };
}

function upstashRoute(kind: UpstashRequest["kind"], name: string, description: string): Route {
  const isSingle = kind === "command";
  const schema = bodySchemaOf(isSingle ? COMMAND : COMMANDS);
  return {
    method: "POST",
    path: isSingle ? "/" : `/${kind}`,
    auth: "token",
    hasTextErrors: true,
    name,
    description,
    parameters: HEADERS,
    requestBody: jsonBody(isSingle ? "The command" : "The commands", schema),
    responses: { 200: jsonBody("One reply per command", isSingle ? RESULT : RESULTS) },
    handle: async (request, ctx) => {
      const commands = isSingle
        ? [await readJsonBody(request, COMMAND)]
        : await readJsonBody(request, COMMANDS);
      const isBase64 = request.header("upstash-encoding") === "base64";
      const result = await ctx.runRedis({ kind, commands, isBase64, holdBytes: request.holdBytes });
      if ("error" in result) return jsonResponse(result, 400);
      return { status: 200, type: JSON_TYPE, body: result.json };
    },
  };
}
