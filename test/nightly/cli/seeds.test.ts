/** Tests `gramme start` with nodes that know only the member ids and a seed address. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { gramme, grammeJson, RunningProcess } from "../../support/clusters/cli.ts";
import { until } from "../../support/clusters/local-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";

interface Status {
  readonly nodes: readonly {
    readonly id: string;
    readonly address: string;
    readonly state: string;
    readonly peers: readonly { readonly id: string; readonly problem: string }[];
  }[];
}

function args(id: string, port: number, seeds: string, more: readonly string[] = []): string[] {
  const members = ["--peers", "n0,n1,n2", "--seeds", seeds];
  return ["start", "--id", id, "--listen", at(port), ...members, ...more];
}

async function status(port: number): Promise<Status> {
  return (await grammeJson(["status", "--node", at(port)])) as unknown as Status;
}

test("cli: three nodes form a cluster from one seed, and a node can change its address", async () => {
  const ports = await freePorts(4);
  const [first = 0, second = 0, third = 0, fourth = 0] = ports;
  const seed = `localhost:${first}`;
  const nodes = await Promise.all([
    RunningProcess.start(args("n0", first, seed)),
    RunningProcess.start(args("n1", second, seed)),
    RunningProcess.start(args("n2", third, seed)),
  ]);
  // A client that knows only the seed discovers the other nodes.
  const all = ["put", "key", "value", "-w", "all", "--node", at(first)];
  await untilDone(all);
  const before = await status(first);
  assert.deepEqual(
    before.nodes.map(({ id, address, state }) => [id, address, state]),
    [
      ["n0", at(first), "running"],
      ["n1", at(second), "running"],
      ["n2", at(third), "running"],
    ],
  );
  assert.equal(await nodes[2].stop(), 0);
  const alone = await gramme(["status", "--node", at(first)]);
  assert.match(alone.stderr, /n0 is not connected to n2: (lost|connect ECONNREFUSED)/);
  nodes[2] = await RunningProcess.start(args("n2", fourth, seed));
  await untilDone(all);
  const after = await status(second);
  assert.equal(after.nodes[2]!.address, at(fourth));
  for (const node of nodes) assert.equal(await node.stop(), 0);
});

test("cli: a node without peers logs the missing members and each failing seed", async () => {
  const [port = 0, outsider = 0, nowhere = 0] = await freePorts(3);
  const other = await RunningProcess.start([
    ...["start", "--id", "n0", "--listen", at(outsider), "--cluster", "blue"],
  ]);
  const seeds = `${at(outsider)},${at(nowhere)},no-such-name.invalid`;
  const node = RunningProcess.watch(args("n2", port, seeds));
  await until("the wrong cluster", () =>
    /seed \S+: .*WRONG_CLUSTER: n\d is in cluster/.test(node.stderr),
  );
  await until("the closed port", () => /seed \S+: .*ECONNREFUSED/.test(node.stderr));
  await until(
    "DNS",
    () => /seed no-such-name.invalid:7400: DNS: .* \(\w+\)/.test(node.stderr),
    15_000,
  );
  await until("waiting", () =>
    /not ready: waiting for n0 \(no address is known yet\), n1 \(no/.test(node.stderr),
  );
  const { nodes } = await status(port);
  const self = nodes.find(({ id }) => id === "n2")!;
  assert.deepEqual(
    self.peers.map(({ id, problem }) => [id, problem]),
    [
      ["n0", "no address is known yet"],
      ["n1", "no address is known yet"],
    ],
  );
  assert.equal(await node.stop(), 0);
  const lines = node.stderr.split("\n").filter((line) => line.includes("WRONG_CLUSTER"));
  assert.equal(lines.length, 1, node.stderr);
  assert.equal(await other.stop(), 0);
});

test("cli: a node with a data directory rejoins when all seeds are down", async () => {
  const folder = mkdtempSync(join(tmpdir(), "gramme-seeds-"));
  const [first = 0, second = 0, third = 0, fourth = 0] = await freePorts(4);
  const dir = ["--data-dir", join(folder, "n2")];
  try {
    const [n0, n1, n2] = await Promise.all([
      RunningProcess.start(args("n0", first, at(first))),
      RunningProcess.start(args("n1", second, at(first))),
      RunningProcess.start(args("n2", third, at(first), dir)),
    ]);
    await untilDone(["put", "key", "value", "-w", "all", "--node", at(first)]);
    assert.equal(await n2.stop(), 0);
    assert.equal(await n0.stop(), 0);
    const env = { GRAMME_PEERS: "n0,n1,n2", GRAMME_SEEDS: at(first) };
    const start = ["start", "--id", "n2", "--listen", at(fourth), ...dir];
    const again = await RunningProcess.start(start, env);
    assert.match(again.readyLine, /connected to 1 of 2 peers/);
    const read = await gramme(["get", "key", "--node", at(fourth)]);
    assert.equal(read.stdout, "value\n");
    assert.equal(await again.stop(), 0);
    assert.equal(await n1.stop(), 0);
  } finally {
    rmSync(folder, { recursive: true });
  }
});

/** Retries a command, because a new cluster takes a moment to connect. */
async function untilDone(command: readonly string[]): Promise<void> {
  for (let tries = 0; ; tries++) {
    const { code, stderr } = await gramme(command);
    if (code === 0) return;
    assert.ok(tries < 20, stderr);
  }
}
