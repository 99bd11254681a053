/** Kademlia clusters of real processes, in which nodes come and go without any command. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connectKademlia } from "gramme";
import { Dev, gramme } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";
import { PATIENT, Processes } from "./kademlia-processes.ts";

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
