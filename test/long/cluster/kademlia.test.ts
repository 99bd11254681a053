/** Kademlia clusters of real processes, in which nodes come and go without any command. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect, connectKademlia } from "gramme";
import { Dev, gramme, RunningProcess } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";

/** `npm run test:kademlia` sets this. It then also waits for the default replacement time. */
const FULL_NODES = process.env["GRAMME_TEST_NODES"];
const NODES = Number(FULL_NODES ?? 6);
const REPLACED = Math.ceil(NODES / 3);
const KEYS_PER_STEP = 40;
const WITHIN_MS = 180_000;
const PATIENT = { requestTimeoutMs: 10_000, connectTimeoutMs: 20_000 };

class Processes {
  readonly nodes: Map<string, RunningProcess> = new Map();
  readonly root: string = mkdtempSync(join(tmpdir(), "gramme-kademlia-"));

  start(address: string, flags: readonly string[]): void {
    const args = ["start", "--kademlia", "--listen", address, ...flags];
    this.nodes.set(address, RunningProcess.watch(args));
  }

  async stop(address: string, signal: NodeJS.Signals): Promise<RunningProcess> {
    const node = this.nodes.get(address)!;
    node.kill(signal);
    const hasEnded = async (): Promise<void> =>
      assert.notEqual(node.process.exitCode ?? node.process.signalCode, null, node.log);
    await eventually(`the end of ${address}`, hasEnded, WITHIN_MS);
    this.nodes.delete(address);
    return node;
  }

  /** Waits until exactly the running processes are members, with even shares. */
  untilSettled(): Promise<void> {
    const addresses = [...this.nodes.keys()].sort();
    const isSettled = async (): Promise<void> => {
      await using db = await connect(addresses, PATIENT);
      const { nodes, change } = db.layout();
      assert.deepEqual([nodes.map(({ address }) => address).sort(), change], [addresses, null]);
      for (const { share } of nodes) assert.ok(share >= 0.6 && share <= 1.5, `${share}`);
    };
    return eventually(`a cluster of ${addresses.length} nodes`, isSettled, WITHIN_MS);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.nodes.values()].map((node) => node.stop("SIGKILL")));
    rmSync(this.root, { recursive: true, force: true });
  }
}

test("kademlia: every key stays readable when two memory nodes leave and two join", async () => {
  const [seed = "", ...others] = (await freePorts(6)).map(at);
  await using cluster = new Processes();
  cluster.start(seed, ["--memory"]);
  for (const address of others.slice(0, 3)) cluster.start(address, ["--memory", "--seeds", seed]);
  await cluster.untilSettled();
  await using db = await connectKademlia([seed], PATIENT);
  const keys = Array.from({ length: 200 }, (_, index) => `key ${index}`);
  for (const key of keys) await db.put(key, key);

  const left = await Promise.all(others.slice(0, 2).map((each) => cluster.stop(each, "SIGTERM")));
  for (const { log, process } of left) {
    assert.match(log, /^leave-started [^]*^removed /m);
    assert.equal(process.exitCode, 0);
  }
  for (const address of others.slice(3)) cluster.start(address, ["--memory", "--seeds", seed]);
  for (const key of keys) assert.equal(await db.get(key), key);
  await cluster.untilSettled();
  for (const key of keys) assert.equal(await db.get(key, { r: "all" }), key);
});

test(`kademlia: ${NODES} processes keep every key while ${REPLACED} are killed and replaced`, async (t) => {
  const addresses = (await freePorts(NODES + REPLACED)).map(at);
  await using cluster = new Processes();
  const settings = ["overlay.k=4", "request.timeoutMs=10000"];
  if (FULL_NODES === undefined) settings.push("replacement.afterMs=5000");
  const start = (index: number): void =>
    cluster.start(addresses[index]!, [
      ...(index === 0 ? ["--partitions", "64"] : ["--seeds", [...cluster.nodes.keys()][0]!]),
      ...settings.flatMap((setting) => ["--set", setting]),
      "--data-dir",
      join(cluster.root, `${index}`),
    ]);

  start(0);
  await cluster.untilSettled();
  // This client keeps its contacts and its routes through all changes.
  await using db = await connectKademlia([addresses[0]!], PATIENT);
  const expected = new Map<string, number | undefined>();
  const write = async (step: number): Promise<void> => {
    for (let index = 0; index < KEYS_PER_STEP; index++) {
      const isDelete = index === 0 && step > 0;
      const key = isDelete ? `${step - 1}/1` : `${step}/${index}`;
      await eventually(
        `the write of ${key}`,
        (): Promise<unknown> => (isDelete ? db.delete(key) : db.put(key, step)),
        WITHIN_MS,
      );
      expected.set(key, isDelete ? undefined : step);
    }
  };
  await write(0);
  for (let index = 1; index < NODES; index++) start(index);
  await Promise.all([write(1), cluster.untilSettled()]);
  await write(2);

  for (let round = 0; round < REPLACED; round++) {
    // The first node, which was the only seed of the client, goes first.
    await cluster.stop(addresses[round * 2]!, "SIGKILL");
    start(NODES + round);
    await Promise.all([write(3 + round), cluster.untilSettled()]);
  }

  await using fresh = await connectKademlia([addresses.at(-1)!], PATIENT);
  await using member = await connect([addresses.at(-1)!], PATIENT);
  for (const [key, value] of expected) assert.equal(await fresh.get(key, { r: "all" }), value, key);
  const keys = [...expected.keys()].slice(0, 200);
  await eventually(
    "lookups that find the owners",
    async () => {
      for (const key of keys) {
        assert.deepEqual((await fresh.lookup(key)).closest, member.ownersOf(key));
      }
    },
    WITHIN_MS,
  );
  t.diagnostic(`${expected.size} keys on ${cluster.nodes.size} nodes`);
});

test("kademlia: gramme dev starts such a cluster, and the CLI shows its routing tables", async (t) => {
  const dev = await Dev.start(["--kademlia", "--memory", "--set", "overlay.alpha=1"]);
  t.after(() => dev.stop());
  assert.match((await dev.run(["status"])).stdout, /3 of 3 nodes up[^]*\(xor-1\)/);
  await eventually("both contacts", async () => {
    const { stdout } = await gramme(["kademlia", "table", "--node", dev.addresses[1]!]);
    assert.match(stdout, /^n1 has .* 2 contacts[^]*^[01] +00000000\w{4} +n0 /m);
  });
  assert.equal((await dev.json(["kademlia", "table", "n2"]))["node"], "n2");
  assert.match((await dev.run(["kademlia", "table", "n3"])).stderr, /n3 is not a member/);
  await dev.killNode("n0");
  await eventually("a restart command that joins the others", async () => {
    assert.match(dev.running.stderr, /start --id n0 .*--seeds /);
  });
});
