/** The code in `generated/` against the schemas that it was made of, without the tools for that. */
import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";

const IN_SCHEMA = /^ +(?:rpc (\w+)\(|[^/\n]*?(\w+ = \d+);)/gm;
const IN_CODE = /@generated from (?:rpc [\w.]+\.(\w+)|(?:field|enum value): .*?(\w+ = \d+);)/g;

/** Calls by their names; fields and values by name and number. */
function declared(text: string, pattern: RegExp): readonly string[] {
  return [...text.matchAll(pattern)].map(([, call, numbered]) => call ?? numbered!).toSorted();
}

test("schemas: their code was made of them as they are (else: npm run proto)", () => {
  const schemas = readdirSync("proto", { recursive: true, encoding: "utf8" });
  const names = schemas.filter((path) => path.endsWith(".proto"));
  assert.ok(names.length > 0);
  for (const name of names) {
    const path = `src/gateway/grpc/generated/${name.replace(/\.proto$/, "_pb.ts")}`;
    assert.ok(existsSync(path), `${name} has no code`);
    const inSchema = declared(readFileSync(`proto/${name}`, "utf8"), IN_SCHEMA);
    assert.deepEqual(declared(readFileSync(path, "utf8"), IN_CODE), inSchema, name);
  }
});
