/** Tests `gramme start --config` and `gramme config`. */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { gramme, grammeJson, RunningProcess } from "../../support/clusters/cli.ts";
import { at, freePorts } from "../../support/ports.ts";

interface Printed {
  readonly name: string;
  readonly value: unknown;
  readonly from: string;
}

const FILE = `
# yaml-language-server: $schema=gramme.schema.json
id: filed
clusterId: from-file
partitions: 32
request:
  valueBytesMax: 1 KiB
`;

test("cli: a node applies its --config file, and flags and variables override it", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "gramme-config-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const file = join(folder, "gramme.yaml");
  writeFileSync(file, FILE);
  const [port = 0] = await freePorts(1);
  const args = ["--config", file, "--memory", "--listen", at(port), "--partitions", "64"];
  const env = {
    GRAMME_CLUSTER: "from-env",
    GRAMME_SECRET: "swordfish-and-more-than-32-characters",
  };

  const node = await RunningProcess.start(["start", ...args], env);
  const large = await gramme(["put", "key", "x".repeat(1_025), "--node", at(port)]);
  const { clusterId, partitions } = await grammeJson(["ring", "--node", at(port)]);
  assert.equal(await node.stop(), 0);
  assert.match(node.readyLine, /^filed is ready /);
  assert.match(large.stderr, /VALUE_TOO_LARGE/);
  assert.deepEqual([clusterId, partitions], ["from-env", 64]);

  const { stdout } = await gramme(["config", "print", "--json", ...args], { env });
  const { settings } = JSON.parse(stdout) as { settings: readonly Printed[] };
  const printed = (name: string): unknown => settings.find((setting) => setting.name === name);
  for (const [name, value, from] of [
    ["id", "filed", `${file}:3`],
    ["listen", at(port), "--listen"],
    ["clusterId", "from-env", "GRAMME_CLUSTER"],
    ["secretFile", "(not shown)", "GRAMME_SECRET"],
    ["partitions", 64, "--partitions"],
    ["request.valueBytesMax", 1_024, `${file}:7`],
    ["limits.drainMs", 5_000, "default"],
  ] as const) {
    assert.deepEqual(printed(name), { name, value, from });
  }
  assert.ok(!stdout.includes("swordfish"));
  const table = await gramme(["config", "print", ...args], { env });
  assert.match(table.stdout, /^request\.valueBytesMax +1 KiB +.*gramme\.yaml:7$/m);
  assert.ok(!table.stdout.includes("swordfish"));
});

test("cli: config check fails like start does, and names the line", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "gramme-config-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const file = join(folder, "gramme.yaml");
  writeFileSync(file, FILE);
  const good = await gramme(["config", "check", "--config", file]);
  assert.deepEqual([good.code, good.stderr], [0, ""]);
  assert.match(good.stdout, /^filed can start: 4 of \d+ settings are set/);
  const checked = await gramme(["config", "check", "--config", file, "--json"]);
  assert.equal((JSON.parse(checked.stdout) as { id: string }).id, "filed");
  writeFileSync(file, `${FILE}  timeout: 5\n`);
  for (const command of [["config", "check"], ["start"]]) {
    const { code, stderr, stdout } = await gramme([...command, "--config", file]);
    assert.deepEqual([code, stdout], [2, ""]);
    assert.match(stderr, /gramme\.yaml:8: request\.timeout: there is no such setting\n/);
    assert.match(stderr, /request\.timeoutMs/);
  }
  const { code, stderr } = await gramme(["start", "--config", join(folder, "none.yaml")]);
  assert.equal(code, 2);
  assert.match(stderr, /--config .*none\.yaml: ENOENT/);
});

test("cli: config explain finds a setting by key, flag or variable", async () => {
  const { stdout } = await gramme(["config", "explain", "request.timeoutMs"]);
  assert.match(stdout, /^request\.timeoutMs: .*\n +allowed +from 1 ms to 10 min/);
  const names = ["--replicas", "GRAMME_REPLICAS"];
  const result = await Promise.all(names.map((name) => gramme(["config", "explain", name])));
  for (const each of result) assert.match(each.stdout, /^replicas: Number of replicas of each key/);
  const described = await gramme(["config", "explain", "replicas", "--json"]);
  assert.match(described.stdout, /^\{"settings":\[\{"name":"replicas",/);
  const all = await gramme(["config", "explain"]);
  assert.match(all.stdout, /^limits\.drainMs +Time that/m);
  const unknown = await gramme(["config", "explain", "speed"]);
  assert.equal(unknown.code, 2);
});

test("cli: config schema prints the packaged JSON schema", async () => {
  const { stdout } = await gramme(["config", "schema"]);
  assert.equal(stdout, readFileSync("dist/gramme.schema.json", "utf8"));
});
