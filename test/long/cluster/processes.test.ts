/** Tests `gramme start --processes` with real processes: nodes of two processes and of one. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { gramme, grammeJson, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { output } from "../../support/clusters/growing-cluster.ts";
import { at, freeBasePort } from "../../support/ports.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";

const KEYS = Array.from({ length: 40 }, (_, index) => `key${index}`);

test("processes: a node with several processes is served, seen, stopped and replaced as one", async (t) => {
  const base = await freeBasePort(10);
  const [redis, http] = [base + 8, `http://${at(base + 9)}`];
  const address = (node: number): string => at(base + 2 * node);
  const root = mkdtempSync(join(tmpdir(), "gramme-processes-"));
  const started: RunningProcess[] = [];
  t.after(async () => {
    await Promise.all(started.map((running) => running.stop()));
    rmSync(root, { recursive: true, force: true });
  });
  const peers = `n0=${address(0)}/2,n1=${address(1)}/2,n2=${address(2)}/1`;
  const argsOf = (node: number, processes: number): string[] => [
    ...`start --id n${node} --listen ${address(node)} --processes ${processes}`.split(" "),
    ...SMALL_RESERVE,
    "--data-dir",
    join(root, `n${node}`),
    ...(node === 3 ? ["--join", address(0)] : ["--peers", peers, ...SMALL_RING]),
    ...(node === 0 ? ["--redis", at(redis), "--http", at(base + 9)] : []),
  ];
  const start = (node: number, processes: number): RunningProcess => {
    started.push(RunningProcess.watch(argsOf(node, processes)));
    return started.at(-1)!;
  };
  const [n0, n1, n2] = [start(0, 2), start(1, 2), start(2, 1)];
  for (const node of [n0, n1, n2]) await output(node, /^ready .* of 2 peers/m);

  // Consecutive connections go to different processes.
  using one = new RawRedisClient(redis);
  using other = new RawRedisClient(redis);
  for (const client of [one, other]) await client.send("GRAMME.BUCKET default");
  const written = await one.send(...KEYS.map((key) => `SET ${key} ${key}`));
  assert.equal(written, "+OK\r\n".repeat(KEYS.length));
  const values = KEYS.map((key) => `$${key.length}\r\n${key}\r\n`).join("");
  const assertAllKeys = async (): Promise<void> =>
    assert.equal(await one.send(...KEYS.map((key) => `GET ${key}`)), values);
  other.socket.write("SUBSCRIBE news\r\n");
  await once(other.socket, "data");
  const message = once(other.socket, "data");
  assert.equal(await one.send("PUBLISH news hello"), ":1\r\n", "the other process's subscriber");
  assert.match(String(await message), /hello/);

  const cli = ["--node", address(0)];
  const nodes = (await grammeJson(["status", ...cli]))["nodes"] as readonly NodeStatus[];
  assert.deepEqual(
    nodes.map((node) => [node.id, ...node.peers.map(({ id }) => id)].join()),
    ["n0,n1,n2", "n1,n0,n2", "n2,n0,n1"],
  );
  const metrics = await (await fetch(`${http}/metrics`)).text();
  assert.equal(metrics.match(/^# TYPE process_cpu_seconds_total/gm)?.length, 1);
  assert.equal(metrics.match(/^process_cpu_seconds_total\{process="[01]"\} /gm)?.length, 2);
  const statusOf = async (path: string): Promise<number> => (await fetch(http + path)).status;
  await eventually("safe", async () => assert.equal(await statusOf("/v1/safe-to-stop"), 200));

  // The crash of one process stops its node, and the others keep a quorum of every partition.
  const client = await RemoteClient.connect([address(0)]);
  const { pid } = (await client.status(nodeId("n1~p1"))) as NodeStatus;
  await client.close();
  process.kill(pid, "SIGKILL");
  assert.equal(await n1.ended(), 3);
  assert.match(n1.stderr, /n1 has failed: process 1 has ended with SIGKILL/);
  await assertAllKeys();
  assert.equal(await statusOf("/v1/safe-to-stop"), 503);
  for (const processes of [1, 3]) {
    const alone = argsOf(1, processes).filter((arg) => arg !== "--peers" && arg !== peers);
    const { code, stderr } = await gramme(alone);
    assert.equal(code, 5, stderr);
    assert.match(stderr, /it was written with --processes 2/);
  }
  await output(start(1, 2), /^ready /m);

  const n3 = start(3, 2);
  await output(n3, new RegExp(`--add n3=${address(3)}/2`));
  const replaced = await gramme(["layout", "apply", "--replace", `n1=n3=${address(3)}/2`, ...cli]);
  assert.match(replaced.stdout, /has members n0 n2 n3 /, replaced.stderr);
  assert.equal(await started.at(-2)!.ended(), 0);
  assert.equal(await n2.stop(), 0);
  await assertAllKeys();
  assert.equal(await n0.stop(), 0);
  assert.equal(n0.log.match(/^(listening|ready|stopped) n0/gm)?.length, 3, n0.log);
});

test("processes: the first node of a grown cluster stops if it has lost its data", async (t) => {
  const base = await freeBasePort(3);
  const [first, second] = [at(base), at(base + 2)];
  const start = (flags: string): RunningProcess => {
    const running = RunningProcess.watch(["start", ...flags.split(" ")]);
    t.after(() => running.stop());
    return running;
  };
  const flags = `--id n0 --listen ${first} --processes 2 ${SMALL_RING.join(" ")}`;
  const n0 = start(flags);
  await output(n0, /^ready /m);
  await output(start(`--id n1 --listen ${second} --join ${first}`), /--add n1=/);
  const added = await gramme(["layout", "apply", "--add", `n1=${second}`, "--node", first]);
  assert.equal(added.code, 0, added.stderr);
  const { stdout } = await gramme(["status", "--node", first]);
  assert.deepEqual(stdout.match(/\w+(?= would start a second cluster)/g), ["n0"]);
  assert.equal(await n0.stop(), 0);
  for (const seeds of ["", ` --seeds ${second}`]) {
    const alone = start(flags + seeds);
    assert.notEqual(await alone.ended(), 0);
    assert.match(alone.stderr, /n0 has started a cluster by itself.*--join/);
  }
});

test("processes: settings that cannot work with several processes are rejected", async () => {
  for (const [flags, problem] of [
    ["--redis 127.0.0.1:7401", /--listen and --redis both need port 7401/],
    ["--listen 127.0.0.1:0", /--listen needs 2 consecutive ports/],
    ["--kademlia", /cannot be combined with --kademlia/],
  ] as const) {
    const { code, stderr } = await gramme(["start", "--processes", "2", ...flags.split(" ")]);
    assert.equal(code, 2);
    assert.match(stderr, problem);
  }
});
