/** Tests `gramme start` with single nodes and manually assembled clusters. */
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { gramme, grammeJson, RunningProcess } from "../../support/clusters/cli.ts";
import { at, freePorts, untilFree } from "../../support/ports.ts";

test("cli: a single node listens, becomes ready, serves requests and exits with 0", async () => {
  const [port = 0] = await freePorts(1);
  const node = await RunningProcess.start(["start", "--id", "solo", "--listen", at(port)]);
  assert.equal(node.entries[0]!.message, `solo listens at ${at(port)}.`);
  assert.equal(node.readyLine, `solo is ready at ${at(port)}, and is connected to 0 of 0 peers.`);
  const stored = await gramme(["put", "key", "value", "--node", at(port)]);
  assert.equal(stored.stdout, "stored, acknowledged by solo (needed 1)\n");
  assert.equal(await node.stop(), 0);
  assert.deepEqual([node.stdout, node.entries.at(-1)!.kind], ["", "stopped"]);
  await untilFree([port]);
});

test("cli: start without arguments keeps its data, and --memory writes none", async (t) => {
  const cwd = mkdtempSync(join(tmpdir(), "gramme-cli-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  const [port = 0] = await freePorts(1);
  const env = { GRAMME_LISTEN: at(port), GRAMME_NODE: at(port) };
  const memory = await RunningProcess.start(
    ["start", "--memory"],
    { ...env, GRAMME_DATA_DIR: "d" },
    cwd,
  );
  await memory.stop();
  assert.deepEqual(readdirSync(cwd), []);

  const first = await RunningProcess.start(["start"], env, cwd);
  await gramme(["put", "key", "value"], { env });
  await first.stop("SIGKILL");
  const second = await RunningProcess.start(["start"], env, cwd);
  const { stdout } = await gramme(["get", "key"], { env });
  await second.stop();
  assert.equal(stdout, "value\n");
  assert.match(second.readyLine, /^n0 is ready /);
  assert.match(first.stderr, /n0 stores its data in \S+\.gramme.node-n0\. /);
  const printed = await gramme(["config", "print"]);
  assert.match(printed.stdout, /^id +n0 +default\nlisten +127\.0\.0\.1:7400 +default$/m);
});

test("cli: a node becomes ready once every key has a quorum", async () => {
  const ports = await freePorts(3);
  const peers = ports.map((port, index) => `n${index}=${at(port)}`).join(",");
  const args = (index: number): readonly string[] => [
    ..."start --placement ring --virtual-nodes 8 --cluster by-hand".split(" "),
    ...["--id", `n${index}`, "--listen", at(ports[index]!), "--peers", peers],
  ];
  // The first two nodes form a quorum, so neither waits indefinitely for the third.
  const nodes = await Promise.all([RunningProcess.start(args(0)), RunningProcess.start(args(1))]);
  for (const node of nodes) assert.match(node.readyLine, /connected to 1 of 2 peers\.$/);
  const ring = await grammeJson(["ring", "--node", at(ports[0]!)]);
  const { clusterId, strategy, virtualNodes } = ring;
  assert.deepEqual([clusterId, strategy, virtualNodes], ["by-hand", "ring", 8]);
  assert.equal((await gramme(["put", "key", "value", "--node", at(ports[1]!)])).code, 0);
  for (const node of nodes) assert.equal(await node.stop(), 0);
});

test("cli: a node can be configured through environment variables", async () => {
  const [port = 0] = await freePorts(1);
  const env = {
    GRAMME_ID: "quiet",
    GRAMME_LISTEN: at(port),
    GRAMME_PARTITIONS: "64",
    GRAMME_CLUSTER: "from-env",
    GRAMME_WEIGHT: "3",
    GRAMME_ZONE: "rack-a",
  };
  const node = await RunningProcess.start(["start", "--partitions", "32"], env);
  const { clusterId, partitions, nodes } = await grammeJson(["ring", "--node", at(port)]);
  assert.deepEqual([clusterId, partitions], ["from-env", 32], "flags win");
  const [{ id, weight, zone }] = nodes as [{ id: string; weight: number; zone: string }];
  assert.deepEqual({ id, weight, zone }, { id: "quiet", weight: 3, zone: "rack-a" });
  assert.equal(await node.stop(), 0);
});

test("cli: --peers accepts a zone and weight for each member", async () => {
  const ports = await freePorts(2);
  const peers = `n0=${at(ports[0]!)}@rack-a,n1=${at(ports[1]!)}@rack-b*2`;
  const args = ["start", "--replicas", "1", "--peers", peers];
  const nodes = await Promise.all([
    RunningProcess.start([...args, "--id", "n0", "--listen", at(ports[0]!), "--zone", "rack-a"]),
    RunningProcess.start([
      ...args,
      "--id",
      "n1",
      "--listen",
      at(ports[1]!),
      "--zone",
      "rack-b",
      "--weight",
      "2",
    ]),
  ]);
  const ring = await grammeJson(["ring", "--node", at(ports[0]!)]);
  const shares = (ring["nodes"] as readonly { partitions: number; zone: string }[]).map(
    ({ partitions, zone }) => [partitions, zone],
  );
  assert.deepEqual(shares, [
    [85, "rack-a"],
    [171, "rack-b"],
  ]);
  for (const node of nodes) assert.equal(await node.stop(), 0);
});

test("cli: a context signed with one secret is rejected under another", async () => {
  const folder = mkdtempSync(join(tmpdir(), "gramme-cli-"));
  const [port = 0] = await freePorts(1);
  const args = ["start", "--id", "n0", "--listen", at(port)];
  try {
    const file = join(folder, "secret");
    writeFileSync(file, "a first secret of 32 or more characters\n");
    const first = await RunningProcess.start([...args, "--secret-file", file]);
    const { context } = await grammeJson(["put", "key", "value", "--node", at(port)]);
    await first.stop();
    // The trailing newline in the file is not part of the secret.
    const same = await RunningProcess.start(args, {
      GRAMME_SECRET: "a first secret of 32 or more characters",
    });
    const accepted = await gramme([
      "put",
      "key",
      "v",
      "--context",
      context as string,
      "--node",
      at(port),
    ]);
    assert.equal(accepted.code, 0, accepted.stderr);
    await same.stop();
    const other = await RunningProcess.start(args, {
      GRAMME_SECRET: "another secret of 32 or more characters",
    });
    const refused = await gramme([
      "put",
      "key",
      "v",
      "--context",
      context as string,
      "--node",
      at(port),
    ]);
    assert.equal(refused.code, 2);
    assert.match(refused.stderr, /CONTEXT_INVALID/);
    await other.stop();
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test("cli: settings passed with --set take effect", async () => {
  const [port = 0] = await freePorts(1);
  const settings = ["--set", "request.valueBytesMax=10", "--set", "limits.clientConnectionsMax=7"];
  const node = await RunningProcess.start([
    "start",
    "--id",
    "n0",
    "--listen",
    at(port),
    ...settings,
  ]);
  const large = await gramme(["put", "key", "eleven bytes", "--node", at(port)]);
  assert.equal(large.code, 2);
  assert.match(large.stderr, /VALUE_TOO_LARGE: put failed, the value has 12 bytes, but \S+ is 10/);
  assert.equal(await node.stop(), 0);
});
