/** Sets every setting from each of its sources. */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { Command } from "commander";
import { settingsJsonSchema } from "../../server/config/json-schema.ts";
import { SETTINGS, validateSetting } from "../../server/config/process-settings.ts";
import { flagName, type Setting } from "../../server/config/setting.ts";
import {
  checkSettings,
  type ConfiguredSettings,
  readSettings,
  readStartConfig,
  type ResolvedConfig,
  toArgs,
} from "./resolved-config.ts";
import { defineStart } from "./start.ts";

const FOLDER = mkdtempSync(join(tmpdir(), "gramme-settings-"));
const FILE = join(FOLDER, "gramme.yaml");
after(() => rmSync(FOLDER, { recursive: true }));

/** Returns the settings that `gramme start` would use, without starting a node. */
async function read(
  args: readonly string[],
  variables: Readonly<Record<string, string>> = {},
): Promise<ConfiguredSettings> {
  Object.assign(process.env, variables);
  try {
    const command = new Command();
    defineStart(command);
    command.action(() => {});
    await command.parseAsync(args, { from: "user" });
    return await readSettings(command);
  } finally {
    for (const name of Object.keys(variables)) delete process.env[name];
  }
}

/** Returns three valid values: for the file, the variable and the flag. */
function samplesOf(setting: Setting): readonly string[] {
  const candidates = [
    ...(setting.choices ?? []),

    ..."a b c a:1 b:1 c:1 a=1 b=1 c=1 0=a 0=b 0=c true 1 2 4 16 32 64 1024 2048 4096 131072 262144 524288 16777216 33554432 67108864 0.25 0.5 https://a https://b".split(
      " ",
    ),
  ];
  const valid = candidates.filter((text) => {
    try {
      return validateSetting(setting, setting.fromText(text)) !== undefined;
    } catch {
      return false;
    }
  });
  if (valid[0] === "true") return ["true", "true", "true"];
  return [valid[0]!, valid[1]!, valid[2] ?? valid[0]!];
}

for (const setting of SETTINGS.filter(({ isFlagOnly }) => !isFlagOnly)) {
  const { field, flag, name, section, variable = "" } = setting;
  test(`settings: ${name}: flag overrides variable, which overrides file`, async () => {
    const [first = "", second = "", third = ""] = samplesOf(setting);
    const line = `${field}: ${JSON.stringify(setting.fromText(first))}`;
    writeFileSync(FILE, section === "" ? line : `${section}:\n  ${line}`);
    const file = ["--config", FILE];
    const long = flagName(setting) ?? "--set";
    const text = flag === undefined ? `${name}=${third}` : third;
    const args = flag?.includes("<") === false ? [long] : [long, text];
    const sources = [
      [await read(file), first, `${FILE}:${section === "" ? 1 : 2}`],
      [await read(file, { [variable]: second }), second, variable],
      [await read([...file, ...args], { [variable]: second }), third, long],
    ] as const;
    const overridden = sources[0][0].get(name);
    for (const [index, [configured, sample, source]] of sources.entries()) {
      const value = validateSetting(setting, setting.fromText(sample));
      const entry = { value, source, ...(index > 0 && { overridden }) };
      assert.deepEqual([...configured], [[name, entry]]);
    }
  });
}

test("settings: values reach their section of the node or the process", async () => {
  const { node, process: processSettings } = checkSettings(
    await read([
      ..."--id n0 --peers n0,n1=b:1 --peers n2=c:1 --cluster shop --placement ring --w 2".split(
        " ",
      ),
      ..."--set request.timeoutMs=2s --set limits.drainMs=7 --data-dir d --restored".split(" "),
      ..."--http 127.0.0.1:1 --shutdown-delay 5s --tls-ca ca --tls-cert cert --tls-key key".split(
        " ",
      ),
    ]),
  );
  assert.deepEqual(node, {
    id: "n0",
    listen: "127.0.0.1:7400",
    secret: undefined,
    peers: [{ id: "n0" }, { id: "n1", address: "b:1" }, { id: "n2", address: "c:1" }],
    clusterId: "shop",
    placement: "ring",
    dataDir: "d",
    request: { w: 2, timeoutMs: 2_000 },
    limits: { drainMs: 7 },
    storage: { restored: true },
    tls: { ca: "ca", cert: "cert", key: "key" },
  });
  const http = { listen: "127.0.0.1:1", allowAnonymous: false, shutdownDelayMs: 5_000 };
  assert.deepEqual(processSettings.http, http);
});

test("settings: toArgs returns the arguments that produce the same settings", async () => {
  const args =
    "--cluster shop --r one --w 2 --set limits.drainMs=7 --restored --trust-restored-data".split(
      " ",
    );
  assert.deepEqual(toArgs(await read(args)), args);
});

test("settings: every flag of start is declared in the schema, and the help shows defaults", () => {
  const command = new Command();
  defineStart(command);
  const flags = command.options.map((option) => option.flags);
  const known = SETTINGS.flatMap(({ flag }) => flag ?? []);
  assert.deepEqual(
    flags.toSorted(),
    [...known, "--config <path>", "--help-all", "--memory", "--set <name=value>"].toSorted(),
  );
  assert.match(
    command.helpInformation(),
    /\(default:\s+25\s+s,\s+env:\s+GRAMME_SHUTDOWN_TIMEOUT\)/,
  );
});

test("settings: the JSON Schema has bounds and defaults, and no flag-only settings", () => {
  const { weight, storage } = settingsJsonSchema().properties as Record<
    string,
    Record<string, unknown>
  >;
  assert.deepEqual([weight!["type"], weight!["minimum"], weight!["default"]], ["integer", 1, 1]);
  assert.equal(storage!["additionalProperties"], false);
  const fields = Object.keys(storage!["properties"] as object);
  assert.ok(fields.includes("engine") && !fields.includes("restored"));
});

test("settings: GRAMME_CONFIG names the file", async () => {
  writeFileSync(FILE, "id: n7");
  assert.equal(checkSettings(await read([], { GRAMME_CONFIG: FILE })).node.id, "n7");
});

test("settings: a switch that is false counts as not set", async () => {
  writeFileSync(FILE, "id: n0\nautoJoin: false");
  const configured = await read(["--config", FILE], { GRAMME_TLS_OPTIONAL: "false" });
  const { autoJoin, tls } = checkSettings(configured).node;
  assert.deepEqual([autoJoin, tls], [undefined, undefined]);
  const invalid = read([], { GRAMME_AUTO_JOIN: "perhaps" });
  await assert.rejects(invalid, /GRAMME_AUTO_JOIN: autoJoin: must be true or false/);
});

test("settings: a switch that is on by default can be turned off, also for dev", async () => {
  const args = ["--set", "request.readRepair=false", "--set", "hints.enabled=false"];
  const configured = await read(args);
  const { config } = checkSettings(configured, { id: "n0" }).resolved;
  assert.deepEqual([config.readRepair, config.hintedHandoff], [false, false]);
  assert.deepEqual(toArgs(configured), args);
});

test("settings: GRAMME_SECRET overrides the file's secretFile, and is not recorded", async () => {
  writeFileSync(FILE, "secretFile: /nowhere");
  const configured = await read(["--config", FILE], { GRAMME_SECRET: "swordfish" });
  assert.deepEqual(configured.get("secretFile"), {
    value: undefined,
    source: "GRAMME_SECRET",
    overridden: { value: "/nowhere", source: `${FILE}:1` },
  });
});

test("settings: unknown variables of a section are rejected", async () => {
  const wrong = read([], { GRAMME_REQUEST_TIMEOUT: "5" });
  await assert.rejects(wrong, /GRAMME_REQUEST_TIMEOUT: there is no such setting/);
  await assert.rejects(read([], { GRAMME_REQUEST_R: "1" }), { remedy: "did you mean GRAMME_R?" });
});

test("settings: an error names the source of the invalid value", async () => {
  const check = async (...input: Parameters<typeof read>): Promise<unknown> =>
    checkSettings(await read(...input));
  writeFileSync(FILE, "id: n0\nrequest:\n  r: 3");
  await assert.rejects(check(["--config", FILE]), /yaml:3: request\.r: .* 1 replica \(got 3\)/);
  await assert.rejects(check([], { GRAMME_SEEDS: "db1:0" }), /GRAMME_SEEDS: seeds\[0\]: /);
  await assert.rejects(check(["--weight", "0"]), /--weight: weight: .*\(got 0\)/);
  await assert.rejects(check(["--id", "n0", "--engine", "lmdb"]), { remedy: /--data-dir/ });
  await assert.rejects(check(["--id", "n0", "--tls-ca", "ca"]), { remedy: /--tls-cert/ });
  await assert.rejects(check(["--shutdown-delay", "1s"]), /--shutdown-delay: .*requires --http/);
});

test("settings: gramme.example.yaml shows the defaults, and its examples are valid", async () => {
  const configOf = async (...args: string[]): Promise<ResolvedConfig> => {
    const command = new Command();
    defineStart(command);
    return readStartConfig(await command.action(() => {}).parseAsync(args, { from: "user" }));
  };
  const defaults = await configOf();
  const example = await configOf("--config", "gramme.example.yaml");
  assert.ok(example.configured.size > 10);
  assert.deepEqual([example.resolved, example.process], [defaults.resolved, defaults.process]);

  const text = readFileSync("gramme.example.yaml", "utf8").replace(/^( *)# (?=\w+: )/gm, "$1");
  const secret = join(FOLDER, "secret");
  writeFileSync(secret, "s".repeat(32));
  writeFileSync(FILE, text.replace("/etc/gramme/secret", secret));
  assert.equal((await configOf("--config", FILE)).resolved.members.length, 3);
});

test("settings: every duration takes a unit", () => {
  const durations = SETTINGS.filter(({ name, flag }) => /Ms(Min|Max)?$|<time>/.test(flag ?? name));
  assert.ok(durations.length > 15);
  for (const setting of durations) {
    assert.equal(validateSetting(setting, setting.fromText("1.1s")), 1_100, setting.name);
  }
});
