/** Checks the sources of examples/shop against the claims of its guide. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { readSource } from "../../../scripts/tidy/source-text.ts";

const ROOT = fileURLToPath(new URL("../../../../", import.meta.url));
const SOURCES = `${ROOT}examples/shop/`;

test("shop: it has no casts, and its data layer has under 150 lines and no loop", () => {
  for (const name of readdirSync(SOURCES).filter((each) => each.endsWith(".ts"))) {
    const { code, comments } = readSource(name, readFileSync(SOURCES + name, "utf8"));
    const statements = code.replaceAll(/^import [^;]*;/gm, "");
    assert.equal(/.*(\bas\b|\bany\b|[\w)\]]!).*/.exec(statements)?.[0], undefined, name);
    assert.doesNotMatch(comments, /@ts-|lint-disable/, name);
    if (name !== "data.ts") assert.doesNotMatch(code, /\.bucket\b/, name);
    else {
      assert.ok(code.trimEnd().split("\n").length < 150);
      assert.doesNotMatch(code, /\b(for|while|catch|let|globalThis)\b/);
    }
  }
  // An index, a lock or an outbox would need another bucket, or more keys than later tests count.
  const data = readFileSync(`${SOURCES}data.ts`, "utf8");
  const buckets = [...data.matchAll(/\.bucket\(("\w+")?/g)].map(([, name]) => name).join();
  assert.equal(buckets, '"users","sessions","products","taken","reservations","messages","orders"');
});

test("shop: the code samples of its guide are part of its data layer", () => {
  const squeezed = (code: string): string => code.replaceAll(/\s+/g, " ");
  const data = squeezed(readFileSync(`${SOURCES}data.ts`, "utf8"));
  const guide = readFileSync(`${ROOT}docs/how-to/model-your-data.md`, "utf8");
  const samples = [...guide.matchAll(/```ts\n(.*?)```/gs)].map(([, code]) => squeezed(code!));
  assert.ok(samples.length > 0);
  assert.deepEqual(
    samples.filter((sample) => !data.includes(sample)),
    [],
  );
});
