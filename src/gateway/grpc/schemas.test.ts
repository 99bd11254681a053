/** Checks that `generated/` matches the .proto files, without running the code generator. */
import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";

const IN_SCHEMA = /^ +(?:rpc (\w+)\(|[^/\n]*?(\w+ = \d+);)/gm;
const IN_CODE = /@generated from (?:rpc [\w.]+\.(\w+)|(?:field|enum value): .*?(\w+ = \d+);)/g;

/** Returns the declared RPCs by name, and the fields and enum values by name and number. */
function declared(text: string, pattern: RegExp): readonly string[] {
  return [...text.matchAll(pattern)].map(([, call, numbered]) => call ?? numbered!).toSorted();
}

test("schemas: the generated code is up to date (if not, run npm run proto)", () => {
  const schemas = readdirSync("proto", { recursive: true, encoding: "utf8" });
  const names = schemas.filter((path) => path.endsWith(".proto"));
  assert.ok(names.length > 0);
  for (const name of names) {
    const path = `src/gateway/grpc/generated/${name.replace(/\.proto$/, "_pb.ts")}`;
    assert.ok(existsSync(path), `${name} has no generated code`);
    const inSchema = declared(readFileSync(`proto/${name}`, "utf8"), IN_SCHEMA);
    assert.deepEqual(declared(readFileSync(path, "utf8"), IN_CODE), inSchema, name);
  }
});
