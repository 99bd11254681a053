import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { HeldBytes } from "./held-bytes.ts";
import { Problem } from "./problem.ts";
import { Router } from "./router.ts";
import { ROUTES } from "./routes.ts";

const router = new Router(ROUTES);

test("router: a path is any bytes, and what a query says is read as the table tells", () => {
  const { route, parts, query } = router.find("GET", "/v1/kv/b/%2fé%00?r=2&pr=all&session=true");
  assert.equal(route.name, "getValue");
  assert.deepEqual(parts["key"], new Uint8Array([0x2f, 0xe9, 0]));
  assert.deepEqual(query, { r: 2, pr: "all", session: true });
});

test("router: whatever is asked, it answers or says what is wrong", () => {
  const methods = fc.constantFrom("GET", "PUT", "HEAD", "OPTIONS", "");
  const piece = fc.oneof(
    fc.constantFrom("/", "?", "&", "=", "%", "%2", "%2f", "v1", "kv", "r", "constructor", "{key}"),
    fc.string({ unit: "binary", maxLength: 4 }),
  );
  const urls = fc.array(piece, { maxLength: 12 }).map((pieces) => pieces.join(""));
  const prefixes = fc.constantFrom("", "/v1/kv/b/", "/v1/kv/b/k?");
  fc.assert(
    fc.property(methods, prefixes, urls, (method, prefix, url) => {
      try {
        router.find(method, `${prefix}${url}`);
      } catch (error) {
        assert.ok(error instanceof Problem, String(error));
      }
    }),
  );
});

test("held bytes: together they have a bound, and one alone is let in", () => {
  const held = new HeldBytes(10);
  const [one, other, third] = [held.share(), held.share(), held.share()];
  one.take(12);
  assert.throws(() => other.take(1), { code: "OVERLOADED" });
  one.end();
  other.take(4);
  third.take(6);
  assert.throws(() => third.take(1), { code: "OVERLOADED" });
  third.end();
  other.end();
  assert.equal(held.bytes, 0);
});
