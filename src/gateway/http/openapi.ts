/** Generates the OpenAPI 3.1 document from the route table. */
import type { JsonSchema } from "@valibot/to-json-schema";
import { VERSION } from "../../server/version.ts";
import { JSON_TYPE } from "./response.ts";
import { component, jsonBody, RESPONSE_SCHEMAS, STRING } from "./response-schemas.ts";
import type { BodySpec, RouteParameter, ParameterType, Route } from "./route.ts";
import { NAMED_LEVELS } from "../../core/model/buckets/level.ts";
import { reportComponents } from "./report-route.ts";

const PARAMETER_SCHEMAS: Readonly<Record<ParameterType, JsonSchema>> = {
  text: { type: "string" },
  number: { type: "integer", minimum: 0 },
  flag: { type: "boolean" },
  count: {
    oneOf: [
      { type: "integer", minimum: 1 },
      { type: "string", enum: [...NAMED_LEVELS] },
    ],
  },
};
const FAILURE: Omit<BodySpec, "description"> = { type: JSON_TYPE, schema: component("Failure") };
const FAILED = contentOf({
  ...FAILURE,
  description: "An error. With status 503, Retry-After gives the delay before a retry",
});
const FAILED_AS_TEXT = contentOf(jsonBody("An error", component("TextFailure")));

export function openApi(routes: readonly Route[]): object {
  const paths: Record<string, Record<string, object>> = {};
  for (const route of routes) {
    (paths[route.path] ??= {})[route.method.toLowerCase()] = operationOf(route);
  }
  return {
    openapi: "3.1.0",
    info: {
      title: "Gramme",
      version: VERSION,
      license: { name: "MIT", identifier: "MIT" },
      description:
        "The HTTP API of a leaderless, replicated key-value store. Any node can serve any key.",
    },
    servers: [{ url: "/" }],
    // The token is optional, because a gateway without a token file requires none.
    security: [{}, { token: [] }],
    paths,
    components: {
      schemas: { ...RESPONSE_SCHEMAS, ...reportComponents() },
      responses: { Failed: FAILED },
      securitySchemes: { token: { type: "http", scheme: "bearer" } },
    },
  };
}

function operationOf(route: Route): object {
  const { name, description, auth, parameters, requestBody, responses: declared } = route;
  const responses = Object.entries(declared).map(([status, response]) => [
    status,
    responseOf(Number(status), response, route),
  ]);
  return {
    operationId: name,
    summary: description,
    ...(auth === "none" ? { security: [] } : {}),
    parameters: parameters.map(parameterOf),
    ...(requestBody === undefined
      ? {}
      : { requestBody: { required: true, ...contentOf(requestBody) } }),
    responses: {
      ...Object.fromEntries(responses),
      default: route.hasTextErrors ? FAILED_AS_TEXT : { $ref: "#/components/responses/Failed" },
    },
  };
}

function responseOf(status: number, response: BodySpec | string, route: Route): object {
  const declared = typeof response === "string" ? { description: response } : contentOf(response);
  if (status >= 400) {
    return typeof response === "string"
      ? contentOf({ ...FAILURE, description: response })
      : declared;
  }
  const headers = Object.entries(route.responseHeaders ?? {}).map(([name, description]) => {
    return [name, { description, schema: STRING }] as const;
  });
  return headers.length === 0 ? declared : { ...declared, headers: Object.fromEntries(headers) };
}

function parameterOf({
  name,
  in: location,
  valueType,
  description,
  allowedValues,
}: RouteParameter): object {
  const schema = {
    ...PARAMETER_SCHEMAS[valueType],
    ...(allowedValues === undefined ? {} : { enum: allowedValues }),
  };
  return { name, in: location, required: location === "path", description, schema };
}

function contentOf({ type, description, schema = {} }: BodySpec): object {
  return { description, content: { [type]: { schema } } };
}
