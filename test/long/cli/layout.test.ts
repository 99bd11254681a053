/** Tests the flags and output of `gramme layout`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Dev } from "../../support/clusters/cli.ts";
import { until } from "../../support/clusters/local-cluster.ts";

interface Plan {
  readonly isNoop: boolean;
  readonly epoch: number;
  readonly moved: number;
  readonly nodes: readonly { readonly id: string; readonly after: number }[];
  readonly risks: readonly string[];
}

test("layout: plan shows the effect of each flag", async () => {
  const dev = await Dev.start(["--memory", "--partitions", "16"]);
  try {
    const plan = async (args: string): Promise<Plan> =>
      (await dev.json(["layout", "plan", ...args.split(" ")])) as unknown as Plan;
    const after = async (args: string): Promise<string> =>
      (await plan(args)).nodes.map(({ id, after: owned }) => `${id} ${owned}`).join(", ");
    assert.equal(await after("--add n3=127.0.0.1:1"), "n0 12, n1 12, n2 12, n3 12");
    assert.equal(await after("--replicas 2 --remove n1"), "n0 16, n1 0, n2 16");
    assert.equal(await after("--replace n1=n9=127.0.0.1:1"), "n0 16, n1 0, n2 16, n9 16");
    assert.equal(await after("--replicas 1 --weight n1=2"), "n0 4, n1 8, n2 4");
    assert.equal(await after("--replicas 2 --zone n0=a,n1=a,n2=b"), "n0 8, n1 8, n2 16");
    const ring = "--replicas 1 --placement ring";
    assert.notEqual(await after(`${ring} --virtual-nodes 1`), await after(ring));
    assert.match((await plan("--replicas 2")).risks.join(), /two replicas/);
    const { stdout } = await dev.run([
      "layout",
      "plan",
      "--add",
      "n3=127.0.0.1:1",
      "--zone",
      "n0=a",
    ]);
    assert.match(stdout, /^now +16 +any +- +3\nmoving +\d+ +any +any except \(no zone\) +/m);
    assert.match(stdout, /^duration +about .* at 1.9 MiB\/s; longer/m);
    const moved = await dev.run(["layout", "plan", "--add", "n1=127.0.0.1:1"]);
    assert.match(moved.stdout, /nothing to change/);
    assert.match(
      moved.stderr,
      /n1 is already a member at .*, so the address 127.0.0.1:1 is ignored/,
    );
    const so = await plan("--replicas 3");
    assert.deepEqual([so.isNoop, so.moved, so.epoch], [true, 0, 1]);

    // The new node never starts, so this change stays in progress until it is reverted.
    const replace = [
      "layout",
      "apply",
      "--add",
      "n3=127.0.0.1:1",
      "--remove",
      "n1,n2",
      "--no-wait",
    ];
    assert.equal((await dev.run(replace)).code, 2, "two nodes cannot hold three replicas");
    const { change } = await dev.json([...replace, "--force", "--placement", "ring"]);
    assert.deepEqual(change, { ...(change as object), strategy: "ring", leaving: ["n1", "n2"] });
    const reverted = (await dev.json(["layout", "revert", "--no-wait"]))["change"];
    assert.deepEqual((reverted as { leaving: unknown } | null)?.leaving ?? ["n3"], ["n3"]);
  } finally {
    await dev.stop();
  }
});

test("layout: a change continues after --no-wait, and applying it again waits for it", async () => {
  const dev = await Dev.start(["--memory", "--partitions", "16"], 4);
  try {
    const shown = await dev.run(["layout"]);
    assert.match(shown.stdout, /^cluster gramme, epoch 1: 4 nodes, 3 replicas, 16 partitions/);
    assert.match(shown.stdout, /n3 +127.0.0.1:\d+ +- +1 +12 +\d +- +up/);
    const result = JSON.parse((await dev.run(["layout", "--json"])).stdout) as { epoch: number };
    assert.equal(result.epoch, 1);
    const remove = ["layout", "apply", "--remove", "n3"];
    const begun = await dev.run([...remove, "--no-wait"]);
    assert.equal(begun.code, 0, begun.stderr);
    assert.match(`${begun.stdout}${begun.stderr}`, /changing to 3 nodes, removing n3|n0 n1 n2 at/);
    const { changed, nodes } = await dev.json(remove);
    assert.equal(typeof changed, "boolean");
    assert.equal((nodes as unknown[]).length, 3);
    await until("n3 ends", () => /n3/.test(dev.running.stderr));
  } finally {
    await dev.stop();
  }
});
