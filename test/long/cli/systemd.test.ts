/** Checks deploy/systemd/gramme.service with systemd-analyze, and runs its command line. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { parse, stringify } from "yaml";
import { gramme, RunningProcess } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";
import { debianProgram } from "../../support/programs.ts";

const UNIT = readFileSync("deploy/systemd/gramme.service", "utf8");
/** The highest accepted exposure, from 0 to 100. The rating varies with systemd; 252 gives 19. */
const EXPOSURE_MAX = 25;

const analyze = debianProgram("systemd-analyze", "systemd");
const root = mkdtempSync(join(tmpdir(), "gramme-systemd-"));
after(() => rmSync(root, { recursive: true }));

function setting(name: string): string {
  return new RegExp(`^${name}=(.*)$`, "m").exec(UNIT)?.[1] ?? assert.fail(`${name} is not set`);
}

test("systemd: the unit is valid and hardened", analyze, () => {
  // The check fails unless the program exists.
  const path = join(root, "gramme.service");
  writeFileSync(path, UNIT.replace("ExecStart=gramme ", `ExecStart=${process.execPath} `));
  const verified = spawnSync(analyze.path, ["verify", path], { encoding: "utf8" });
  assert.equal(verified.status, 0, verified.stderr);
  assert.doesNotMatch(verified.stderr, /gramme/, "an unknown setting is only a warning");
  const args = ["security", "--offline=true", `--threshold=${EXPOSURE_MAX}`, path];
  const rated = spawnSync(analyze.path, args, { encoding: "utf8" });
  assert.equal(rated.status, 0, rated.stdout + rated.stderr);
});

test("systemd: ExecStart runs a node with the documented files, which stops cleanly", async () => {
  const relocate = (text: string): string => text.replace(/\/(?:etc|var)\//g, `${root}$&`);
  const [port = 0] = await freePorts(1);
  const guide = readFileSync("docs/how-to/run-a-cluster.md", "utf8");
  const documented = parse(relocate(/```yaml\n([^`]+)```/.exec(guide)![1]!)) as { dataDir: string };
  assert.equal(documented.dataDir, relocate(`/var/lib/${setting("StateDirectory")}`));
  mkdirSync(documented.dataDir, { recursive: true });
  mkdirSync(relocate("/etc/gramme"), { recursive: true });
  writeFileSync(relocate("/etc/gramme/secret"), "s".repeat(32), { mode: 0o600 });
  const config = { ...documented, peers: [`n0=${at(port)}`], listen: at(port), partitions: 16 };
  writeFileSync(relocate("/etc/gramme/gramme.yaml"), stringify(config));
  const notify = `#!/bin/sh\necho "$1" >> "$NOTIFY_SOCKET"\n`;
  writeFileSync(join(root, "systemd-notify"), notify, { mode: 0o755 });
  const env = { GRAMME_ID: "n0", PATH: root, NOTIFY_SOCKET: join(root, "notifications") };

  const [program, ...args] = relocate(setting("ExecStart")).split(" ");
  assert.equal(program, "gramme");
  const node = await RunningProcess.start(args, env);
  try {
    await eventually("systemd is notified", async () => {
      assert.equal(readFileSync(env.NOTIFY_SOCKET, "utf8"), "READY=1\n");
    });
    assert.equal((await gramme(["put", "k", "v", "--node", at(port)])).code, 0);
    const second = await gramme([...args, "--listen", at(0)], { env });
    assert.match(second.stderr, /in use/);
    assert.ok(setting("RestartPreventExitStatus").split(" ").includes(String(second.code)));
  } finally {
    assert.equal(await node.stop(), 0);
  }
});

test("systemd: the stop timeout exceeds the node's own shutdown timeout", () => {
  const settings = readFileSync("docs/reference/configuration.md", "utf8");
  const seconds = /^\| `shutdownTimeoutMs` \|[^|]+\| (\d+) s \|/m.exec(settings)?.[1];
  assert.ok(Number(setting("TimeoutStopSec")) > Number(seconds));
});
