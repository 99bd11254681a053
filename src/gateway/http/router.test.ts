import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { HttpError } from "./http-error.ts";
import { Router } from "./router.ts";
import { ROUTES } from "./routes.ts";

const router = new Router(ROUTES);

test("router: decodes path parameters as bytes and query parameters by type", () => {
  const { route, pathParams, query } = router.find(
    "GET",
    "/v1/kv/b/%2fé%00?r=2&pr=all&session=true",
  );
  assert.equal(route.name, "getValue");
  assert.deepEqual(pathParams["key"], new Uint8Array([0x2f, 0xe9, 0]));
  assert.deepEqual(query, { r: 2, pr: "all", session: true });
});

test("router: any input either matches a route or throws an HttpError", async () => {
  const methods = fc.constantFrom("GET", "PUT", "HEAD", "OPTIONS", "");
  const chunk = fc.oneof(
    fc.constantFrom("/", "?", "&", "=", "%", "%2", "%2f", "v1", "kv", "r", "constructor", "{key}"),
    fc.string({ unit: "binary", maxLength: 4 }),
  );
  const urls = fc.array(chunk, { maxLength: 12 }).map((chunks) => chunks.join(""));
  const prefixes = fc.constantFrom("", "/v1/kv/b/", "/v1/kv/b/k?");
  await fc.assert(
    fc.property(methods, prefixes, urls, (method, prefix, url) => {
      try {
        router.find(method, `${prefix}${url}`);
      } catch (error) {
        assert.ok(error instanceof HttpError, String(error));
      }
    }),
  );
});
