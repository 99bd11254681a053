/**
 * Walks through everything that can be said to a node, in each of the ways in which it can be. What
 * the node makes of it is shown by the tests that test/acceptance/effects-shown.ts names.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { Command } from "commander";
import type { SettingJsonSchema } from "../../server/config/schema/kind.ts";
import { isForOneStart, type Setting } from "../../server/config/schema/setting.ts";
import { SETTINGS } from "../../server/config/schema/table.ts";
import { attributeOf } from "./node-flags.ts";
import { defineStart, settingsOf, type StartFlags } from "./start.ts";
import { type ResolvedConfig, resolveConfig } from "./resolved-config.ts";

const FOLDER = mkdtempSync(join(tmpdir(), "gramme-told-"));
const FILE = join(FOLDER, "gramme.yaml");
after(() => rmSync(FOLDER, { recursive: true }));

/** What the command itself does something with: names, or rooms. */
const BESIDE_NODE: ReadonlySet<string> = new Set([
  "overlay",
  "secretFile",
  "http",
  "grpc",
  "redis",
  "tokens",
  "log",
  "shutdownTimeoutMs",
]);

/** What must be said as well, for a setting of this room to mean something. */
const BESIDES: Readonly<Record<string, Partial<StartFlags>>> = {
  storage: { dataDir: "d" },
  tls: { tlsCa: "ca", tlsCert: "cert", tlsKey: "key" },
};

/** What the command would be told, without doing it. */
async function resolved(
  args: readonly string[],
  variables: Readonly<Record<string, string>> = {},
): Promise<ResolvedConfig<StartFlags>> {
  Object.assign(process.env, variables);
  try {
    const command = new Command();
    defineStart(command);
    command.action(() => {});
    await command.parseAsync(args, { from: "user" });
    return await resolveConfig(command, command.opts<StartFlags>());
  } finally {
    for (const name of Object.keys(variables)) delete process.env[name];
  }
}

/** Three values for each: of the file, of the variable, of the flag. */
function valuesOf({ name, kind }: Setting): readonly [string, string, string] {
  const { schema } = kind;
  if (name === "secretFile") return ["/a", "/b", "/c"];
  if (name === "overlay") return ["a:1", "b:1", "c:1"];
  if (kind.ofWord("one") === "one" && schema["anyOf"]) return ["one", "2", "all"];
  if (Array.isArray(schema["enum"])) {
    const [first, second, third = first] = schema["enum"] as [string, string, string?];
    return [first, second, third];
  }
  if (schema["type"] === "boolean") return ["true", "true", "true"];
  if (schema["type"] === "number") return ["0.25", "0.5", "0.75"];
  const [number = schema] = (schema["anyOf"] as SettingJsonSchema[] | undefined) ?? [];
  if (number["type"] !== "integer") return ["a", "b", "c"];
  const least = Math.max(1, number["minimum"] as number);
  return [`${least}`, `${2 * least}`, `${4 * least}`];
}

/** As the node is told it, whatever the way. */
function reached({ flags }: ResolvedConfig<StartFlags>, { name, flag }: Setting): unknown {
  if (BESIDE_NODE.has(name.split(".")[0]!)) return flags[attributeOf(flag!) as keyof StartFlags];
  let value: unknown = settingsOf({ ...BESIDES[name.split(".")[0]!], ...flags });
  for (const part of name.split(".")) value = (value as Record<string, unknown>)[part];
  if (flag !== undefined) assert.deepEqual(flags[attributeOf(flag) as keyof StartFlags], value);
  return value;
}

for (const setting of SETTINGS) {
  const { flag, kind, name, variable } = setting;
  if (isForOneStart(setting)) continue;
  test(`told: ${name} by file, by variable and by flag, each over the one before`, async () => {
    const [first, second, third] = valuesOf(setting);
    const isList = kind.schema["type"] === "array";
    const [section, field] = name.includes(".") ? name.split(".") : ["", name];
    const line = `${field}: ${isList ? `[${first}]` : first}`;
    writeFileSync(FILE, section === "" ? line : `${section}:\n  ${line}`);
    const file = ["--config", FILE];
    const [long = "--set"] = flag?.split(" ") ?? [];
    const text = flag === undefined ? `${name}=${third}` : third;
    const args = flag?.includes("<") === false ? [long] : [long, text];
    const sources = [
      [await resolved(file), first, `${FILE}:${section === "" ? 1 : 2}`],
      [await resolved(file, { [variable!]: second }), second, variable],
      [await resolved([...file, ...args], { [variable!]: second }), third, long],
    ] as const;
    for (const [variant, value, source] of sources) {
      assert.deepEqual(reached(variant, setting), kind.ofWord(value), source);
      assert.equal(variant.configured.get(name)?.source, source);
    }
  });
}

test("told: every flag of start is a setting, with its row in src/settings", () => {
  const command = new Command();
  defineStart(command);
  const flags = command.options.map(({ flags: args }) => args);
  const known = SETTINGS.flatMap(({ flag }) => flag ?? []);
  assert.deepEqual(
    flags.toSorted(),
    [...known, "--config <path>", "--set <name=value>"].toSorted(),
  );
});

test("told: a file whose name is in the environment counts as well", async () => {
  writeFileSync(FILE, "id: n7");
  assert.equal((await resolved([], { GRAMME_CONFIG: FILE })).flags.id, "n7");
});

test("told: false is as good as nothing", async () => {
  writeFileSync(FILE, "autoJoin: false");
  assert.equal((await resolved(["--config", FILE])).flags.autoJoin, undefined);
  assert.equal((await resolved([], { GRAMME_AUTO_JOIN: "false" })).flags.autoJoin, undefined);
  await assert.rejects(
    resolved([], { GRAMME_AUTO_JOIN: "perhaps" }),
    /GRAMME_AUTO_JOIN: must be true or false/,
  );
});

test("told: a secret of the environment wins over the file's, and is not repeated", async () => {
  writeFileSync(FILE, "secretFile: /nowhere");
  const { flags, configured } = await resolved(["--config", FILE], { GRAMME_SECRET: "swordfish" });
  assert.equal(flags.secretFile, undefined);
  assert.deepEqual(configured.get("secretFile"), { value: undefined, source: "GRAMME_SECRET" });
});

test("told: variables that mean nothing are refused, but not those of Kubernetes", async () => {
  const wrong = resolved([], { GRAMME_CONFIG_REQUEST_TIMEOUT: "5" });
  await assert.rejects(wrong, /GRAMME_CONFIG_REQUEST_TIMEOUT: there is no such setting/);
  await assert.rejects(resolved([], { GRAMME_CONFIG_R: "1" }), { hint: "did you mean GRAMME_R?" });
  const services = { GRAMME_STORAGE_PORT: "tcp://10.0.0.1:80", GRAMME_STORAGE_SERVICE_HOST: "h" };
  assert.equal((await resolved([], services)).configured.size, 0);
});

test("told: what cannot be is refused with the place where it was said", async () => {
  writeFileSync(FILE, "id: n0\nconfig:\n  r: 3");
  const { check, flags } = await resolveChecked(["--config", FILE]);
  assert.throws(() => check(flags), /gramme\.yaml:3: config\.r: a key has 1 owner \(got 3\)/);
  const other = await resolveChecked(["--id", "n0"], { GRAMME_SEEDS: "db1:0" });
  assert.throws(() => other.check(other.flags), /^CommandError: GRAMME_SEEDS: seeds\[0\]: /);
  const byFlag = await resolveChecked(["--id", "n0", "--weight", "0"]);
  assert.throws(() => byFlag.check(byFlag.flags), /^SettingsError: weight: .*\(got 0\)/);
});

async function resolveChecked(
  ...cliFlags: Parameters<typeof resolved>
): Promise<{ readonly flags: StartFlags; readonly check: (flags: StartFlags) => void }> {
  const all = await resolved(...cliFlags);
  return { flags: all.flags, check: (flags) => all.check(settingsOf(flags)) };
}
