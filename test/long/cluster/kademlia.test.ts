/** A Kademlia cluster of real processes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Dev, gramme } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";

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
