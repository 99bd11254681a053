import assert from "node:assert/strict";
import { test } from "node:test";
import { objectOf, valuesAt } from "./json-fields.ts";
import { Random } from "./random.ts";
import { utf8Encode } from "./utf8.ts";

const NAMES = ['"a"', '"b"', '"ab"', '"é"', '"\\u0061"', '"a\\""', '""'];
const SCALARS = [
  ...NAMES,
  '"}],\\\\"',
  '"\\ud800"',
  "-0",
  "1.5e3",
  "17",
  "90071992547409931",
  "true",
  "false",
  "null",
];
const PATHS = ["a", "b", "é", 'a"', "a.b", "a.a.ab"];

function drawText(random: Random, depth: number): string {
  const spaced = (text: string): string =>
    random.pick(["", " ", "\n\t"]) + text + random.pick(["", " "]);
  const kind = depth === 0 ? 0 : depth > 3 ? 2 : random.integer(4);
  if (kind >= 2) return spaced(random.pick(SCALARS));
  const parts = Array.from({ length: random.integer(5) }, () => {
    return (kind === 0 ? `${spaced(random.pick(NAMES))}:` : "") + drawText(random, depth + 1);
  });
  return spaced(kind === 0 ? `{${spaced(parts.join())}}` : `[${spaced(parts.join())}]`);
}

function parsedValuesAt(text: string, path: string): unknown[] {
  let values: unknown[] = [JSON.parse(text)];
  for (const name of path.split(".")) {
    values = values.flatMap((value) => {
      const hasField = typeof value === "object" && value !== null && name in value;
      return hasField ? (value as Record<string, unknown>)[name] : [];
    });
  }
  return values.map((value) => (typeof value === "object" ? null : value));
}

test("json fields: a valid text gives the values of JSON.parse", () => {
  const random = new Random(1);
  for (let count = 0; count < 3_000; count++) {
    const text = drawText(random, 0);
    const object = objectOf(utf8Encode(text))!;
    for (const path of PATHS) {
      assert.deepEqual(valuesAt(object, path), parsedValuesAt(text, path), text);
    }
  }
});

test("json fields: a damaged text does not throw, and a cut one is no object", () => {
  const random = new Random(2);
  for (let count = 0; count < 3_000; count++) {
    const bytes = utf8Encode(drawText(random, 0).trim());
    assert.equal(objectOf(bytes.subarray(0, random.integer(bytes.length))), undefined);
    bytes[random.integer(bytes.length)] = random.pick([...utf8Encode('"\\{}[],: x'), 0xff]);
    const object = objectOf(bytes);
    if (object !== undefined) for (const path of PATHS) valuesAt(object, path);
  }
  for (const text of ["", "17", "[{}]", "{} {}", "{a:1}"]) {
    assert.equal(objectOf(utf8Encode(text)), undefined);
  }
});
