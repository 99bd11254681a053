/** Requests for the HTTP port, drawn from the parameters and body schemas of its routes. */
import type { JsonSchema } from "@valibot/to-json-schema";
import type { Route, RouteParameter } from "#src/gateway/http/route.ts";
import { ROUTES } from "#src/gateway/http/routes.ts";
import type { FieldValues } from "./field-values.ts";
import { dial, type FuzzedPort } from "./fuzzed-cluster.ts";

/** Writes JSON as text, which can hold numbers such as 1e999 that `JSON.stringify` cannot. */
function jsonFor(values: FieldValues, schema: JsonSchema | boolean, name: string): string {
  if (typeof schema === "boolean" || (values.isWrong() && values.oneIn(4))) {
    return values.pick([
      "null",
      "true",
      "[]",
      "{}",
      '""',
      "1e999",
      '"\\ud800"',
      "[[[[[[[[[]]]]]]]]]",
    ]);
  }
  const variants = schema.anyOf ?? schema.oneOf;
  if (variants !== undefined) return jsonFor(values, values.pick(variants), name);
  if (schema.const !== undefined) return JSON.stringify(schema.const);
  if (schema.enum !== undefined) return JSON.stringify(values.pick(schema.enum));
  switch (schema.type ?? values.pick(["string", "number"])) {
    case "object": {
      const { properties = {}, required = [], additionalProperties: others = false } = schema;
      const fields = Object.entries(properties).filter(([field]) => {
        return required.includes(field) || values.oneIn(field === "key" ? 1 : 3);
      });
      if (others !== false) fields.push([values.text("east"), others]);
      const members = fields.map(([field, inner]) => {
        return `${JSON.stringify(field)}:${jsonFor(values, inner, field)}`;
      });
      return `{${members.join()}}`;
    }
    case "array":
      return `[${values.list(() => jsonFor(values, schema.items as JsonSchema, name)).join()}]`;
    case "string":
      return JSON.stringify(values.textNamed(name));
    case "boolean":
      return `${values.flag()}`;
    case "null":
      return "null";
    default:
      return `${values.number()}`.replace("Infinity", "1e999");
  }
}

function textFor(values: FieldValues, { name, valueType, allowedValues }: RouteParameter): string {
  if (allowedValues !== undefined) return values.text(values.pick(allowedValues));
  if (valueType === "text") return values.textNamed(name);
  return values.text(`${valueType === "flag" ? values.flag() : values.unsigned(2)}`);
}

function percentEncoded(binary: string): string {
  return binary.replace(/\W/g, (byte) => `%${byte.charCodeAt(0).toString(16).padStart(2, "0")}`);
}

function isDestructive({ auth, method, path }: Route): boolean {
  return method !== "GET" && (auth === "admin" || path.startsWith("/v1/buckets"));
}

const DATA_ROUTES = ROUTES.filter((route) => !isDestructive(route));
/** The routes without input are drawn rarely. */
const ROUTES_WITH_INPUT = DATA_ROUTES.filter((route) => {
  return route.parameters.length > 0 || route.requestBody !== undefined;
});

export const HTTP_PORT: FuzzedPort<string> = {
  name: "HTTP",
  roundRequests: 32,
  draw(values) {
    const usual = values.oneIn(16) ? DATA_ROUTES : ROUTES_WITH_INPUT;
    const { method, path, parameters, requestBody } = values.pick(values.isAdmin ? ROUTES : usual);
    let [target, headers] = [path, ""];
    const query: string[] = [];
    for (const parameter of parameters) {
      if (parameter.in !== "path" && !values.oneIn(8) && !values.isWrong()) continue;
      const [name, text] = [parameter.name, textFor(values, parameter)];
      if (parameter.in === "path") target = target.replace(`{${name}}`, percentEncoded(text));
      else if (parameter.in === "query") query.push(`${name}=${percentEncoded(text)}`);
      else headers += `${name}: ${text.trim()}\r\n`;
    }
    if (query.length > 0) target += `?${query.join("&")}`;
    const { schema, type } = requestBody ?? {};
    let body = "";
    if (type !== undefined) {
      body = schema === undefined ? values.text() : jsonFor(values, schema, "");
      headers += `Content-Type: ${type}\r\nContent-Length: ${body.length}\r\n`;
    }
    return `${method} ${target} HTTP/1.1\r\nHost: localhost\r\n${headers}\r\n${body}`;
  },
  describe: (request) => request,
  /** A malformed request closes its connection and a watch never ends, so each has its own. */
  async send(requests, { http }) {
    const send = async (request: string): Promise<boolean> => {
      const socket = await dial(http.address);
      socket.write(request, "latin1");
      const head = await new Promise((resolve) => socket.on("data", resolve).on("close", resolve));
      socket.destroy();
      return head instanceof Buffer && head.toString("latin1", 9, 10) < "4";
    };
    const results = await Promise.all(requests.map(send));
    return { handled: requests.length, succeeded: results.filter(Boolean).length };
  },
};
