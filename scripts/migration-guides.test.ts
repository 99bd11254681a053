/**
 * Checks that every Gramme name in the migration guides exists. The test reads all inline code and
 * all `gramme` command lines. It skips the first column of each table, which holds the names of the
 * other system.
 */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import * as api from "gramme";
import { ROUTES } from "#src/gateway/http/routes.ts";
import { SETTINGS } from "#src/server/config/process-settings.ts";
import { fullHelp } from "../test/support/clusters/cli.ts";

const GUIDES = ["riak", "cassandra", "dynamodb"];
const PROTO = "proto/gramme/v1";
const FLAG = /(?<![\w-])--[a-z][\w-]*/g;
const METRIC = /\bgramme_\w+/g;
const ERROR_CODE = /\b(?!GRAMME_)(?:[A-Z]+_[A-Z_]+|CONFLICT|OVERLOADED)\b/g;
const OPTION = /\b(?:if[A-Z]\w+|(?<![\w.])[a-z]+Ms)\b/g;

const SPANS = GUIDES.flatMap((name) => codeSpans(read(`docs/how-to/migrate-from-${name}.md`)));
const COMMAND_LINES = SPANS.filter((span) => span.startsWith("gramme "));

test("every command in the migration guides exists and has the flags shown", async () => {
  const linesByCommand = new Map<string, string[]>();
  for (const line of COMMAND_LINES) {
    const command = /^gramme((?: [a-z][a-z-]*)+)/.exec(line)![1]!.trim();
    linesByCommand.set(command, [...(linesByCommand.get(command) ?? []), line]);
  }
  assert.ok(linesByCommand.size > 10);
  for (const [command, lines] of linesByCommand) {
    const stdout = await fullHelp(command.split(" "));
    assert.ok(stdout.startsWith(`Usage: gramme ${command} `), `unknown command: ${command}`);
    const flags = matches(stdout, FLAG);
    for (const flag of matches(lines.join("\n"), FLAG)) {
      assert.ok(flags.includes(flag), `gramme ${command} has no flag ${flag}`);
    }
  }
});

test("every other flag in the migration guides is a setting or a flag of import", async () => {
  const stdout = (await fullHelp(["import"])) + (await fullHelp(["bucket", "set"]));
  const known = matches([stdout, ...SETTINGS.map(({ flag }) => flag)].join("\n"), FLAG);
  assertAllExist(/^--[a-z][\w-]*/gm, known);
});

test("every setting in the migration guides exists", () => {
  const known = SETTINGS.map(({ name }) => name);
  assertAllExist(/^[a-z]+\.[a-z]\w*(?<!\.mjs)$/gm, known);
});

test("every metric in the migration guides is in the metrics reference", () => {
  assertAllExist(METRIC, matches(read("docs/reference/metrics.md"), METRIC));
});

test("every call in the migration guides exists", async () => {
  await using db = await api.open({ memory: true });
  const objects = [
    api,
    api.Context,
    db,
    db.bucket("named"),
    db.counter("key"),
    db.memberSet("key"),
    db.fieldMap("key"),
  ];
  assertAllExist(/\b[a-z]\w*(?=\()/g, objects.flatMap(propertyNames));
});

test("every call option in the migration guides is in the API reference", () => {
  assertAllExist(OPTION, matches(read("docs/reference/api.md"), OPTION));
});

test("every error code in the migration guides exists", () => {
  assertAllExist(ERROR_CODE, matches(read("src/client/request/gramme-error.ts"), ERROR_CODE));
});

test("every HTTP route in the migration guides exists", () => {
  const known = ROUTES.flatMap(({ method, path }) => [path, `${method} ${path}`]);
  assertAllExist(/^(?:[A-Z]+ )?\/\S+/gm, known);
});

test("every gRPC method in the migration guides is in the schemas", () => {
  const schemas = readdirSync(PROTO).map((file) => read(`${PROTO}/${file}`));
  const services = [...schemas.join("\n").matchAll(/^service (\w+) \{(.*?)^\}/gms)];
  const known = services.flatMap(([, service, body]) =>
    matches(body!, /(?<=^ {2}rpc )\w+/gm).map((method) => `${service}.${method}`),
  );
  assertAllExist(/\b[A-Z]\w+\.[A-Z]\w+/g, known);
});

function assertAllExist(pattern: RegExp, known: readonly string[]): void {
  const named = matches(SPANS.join("\n"), pattern);
  assert.ok(named.length > 2, `too few names match ${pattern.source}`);
  assert.deepEqual(
    named.filter((name) => !known.includes(name)),
    [],
  );
}

function codeSpans(markdown: string): readonly string[] {
  const commands = matches(markdown, /(?<=^ +(?:\$ )?)gramme [^|\n]+/gm);
  const prose = markdown.replace(/```.*?```/gs, "").replace(/^\|[^|]*/gm, "");
  return [...commands, ...matches(prose, /`[^`]+`/g).map((span) => span.slice(1, -1))];
}

/** Includes inherited properties, such as the methods of a class. */
function propertyNames(object: object | null): readonly string[] {
  if (object === null) return [];
  const prototype = Object.getPrototypeOf(object) as object | null;
  return [...Object.getOwnPropertyNames(object), ...propertyNames(prototype)];
}

function matches(text: string, pattern: RegExp): readonly string[] {
  return [...new Set(text.match(pattern))];
}

function read(path: string): string {
  return readFileSync(path, "utf8");
}
