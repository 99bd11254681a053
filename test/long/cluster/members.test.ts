/** Tests joining and restarting members, and reverting layout changes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { gramme, grammeJson, RunningProcess } from "../../support/clusters/cli.ts";
import { GrowingCluster, putAndGet, output } from "../../support/clusters/growing-cluster.ts";

const FEW: readonly string[] = ["--partitions", "16"];

test("members: initial and --join members restart with their original flags", async () => {
  const cluster = await GrowingCluster.start(1, 3, FEW);
  try {
    await putAndGet(cluster.addresses.slice(0, 1), 50);
    const joiner = cluster.launch(1, ["--auto-join"]);
    await output(joiner, /^ready n1/m);
    await cluster.settled();
    const waiting = cluster.launch(2);
    await output(
      waiting,
      /waiting: n2 is not a member of cluster gramme yet; run: gramme layout apply --add n2=/,
    );
    await cluster.apply(["--replicas", "3", "--add", `n2=${cluster.addresses[2]}`]);
    await output(waiting, /^ready n2/m);
    const status = await grammeJson(["status", "--node", cluster.addresses[2]!]);
    const { lastTransfer } = (status["nodes"] as readonly NodeStatus[])[2]!;
    assert.ok(lastTransfer!.partitions > 0 && lastTransfer!.bytes > 0);
    await putAndGet(cluster.addresses.slice(0, 1), 50);
    for (const index of [0, 1, 2]) {
      assert.equal(await cluster.running(index).stop(), 0);
      if (index === 0) await cluster.start(0);
      else await output(cluster.launch(index), /^ready/m);
    }
    // Restart with flags that describe the current cluster.
    const named = cluster.addresses.map((address, index) => `n${index}=${address}`).join(",");
    assert.equal(await cluster.running(0).stop(), 0);
    await cluster.start(0, ["--peers", named, "--replicas", "3"]);
    await putAndGet([cluster.addresses[1]!], 50);
    const { nodes } = (await cluster.layoutJson(["show"], 1)) as { readonly nodes: unknown[] };
    assert.equal(nodes.length, 3);
  } finally {
    await cluster.end();
  }
});

test("members: a change can be reverted, and invalid changes are rejected with a reason", async () => {
  const cluster = await GrowingCluster.start(3, 5, FEW);
  try {
    const refused = async (
      args: readonly string[],
      code: number,
      description: RegExp,
    ): Promise<void> => {
      const ended = await cluster.layout(args);
      assert.equal(ended.code, code, ended.stderr);
      assert.match(ended.stderr, description);
    };
    await refused(["apply", "--remove", "n1"], 2, /2 nodes cannot hold 3 replicas/);
    await refused(["apply", "--remove", "n9"], 2, /no node "n9"\n.*n0 n1 n2/);
    await refused(["apply"], 2, /no change specified/);
    await refused(["show", "--force"], 2, /unknown option '--force'/);
    const forced = await cluster.layoutJson(["plan", "--remove", "n1", "--force"]);
    assert.match(String(forced["risks"]), /2 replicas instead of 3/);
    for (const subcommand of ["revert", "pause", "resume"]) {
      await refused([subcommand], 2, /no layout change is in progress/);
    }
    await refused(["revert", "--replicas", "2"], 2, /unknown option '--replicas'/);
    const add = ["--add", `n3=${cluster.addresses[3]}`];
    await refused(
      ["apply", ...add, "--epoch", "9"],
      2,
      /is for epoch 9, but the layout is now at epoch 1/,
    );
    const plan = await cluster.layout(["plan", ...add]);
    assert.match(plan.stdout, /n3 +0 +12 +12 +0/);
    assert.match(plan.stdout, /with the same flags and --epoch 1$/m);
    // n3 is not running, so the change cannot finish.
    const begun = await cluster.layout(["apply", ...add, "--epoch", "1", "--no-wait"]);
    assert.match(begun.stdout, /changing to 4 nodes/);
    const amended = await cluster.layout(["apply", "--zone", "n3=b", "--force", "--no-wait"]);
    assert.equal(amended.code, 0, amended.stderr);
    const status = await gramme(["status", "--node", cluster.addresses[0]!]);
    assert.match(status.stdout, /changing to 4 nodes/);
    const node = ["--node", cluster.addresses[0]!];
    const watching = RunningProcess.watch(["layout", "apply", ...add, ...node]);
    await output(watching, /0 of 0 keys; blocked/);
    const paused = await cluster.layout(["pause"]);
    assert.match(paused.stdout, /is paused while changing to 4 nodes/);
    await output(watching, /no data moves until you run gramme layout resume/);
    assert.equal((await cluster.layout(["pause"])).code, 0, "pausing twice succeeds");
    const shown = await gramme(["status", "--node", cluster.addresses[1]!]);
    assert.match(shown.stdout, /paused while changing to 4 nodes/);
    const resumed = await cluster.layout(["resume", "--no-wait"]);
    assert.match(resumed.stdout, /is changing to 4 nodes/);
    type Change = { readonly id: number; readonly isPaused: boolean };
    const { id, isPaused } = (await cluster.layoutJson(["pause"]))["change"] as Change;
    const again = (await cluster.layoutJson(["resume", "--no-wait"]))["change"] as Change;
    assert.deepEqual([isPaused, again.isPaused], [true, false]);
    await cluster.layout(["pause"]);
    await refused(["revert", "--change", `${(id + 1) >>> 0}`], 2, /has been reverted or replaced/);
    const back = await cluster.layout(["revert", "--change", `${id}`]);
    assert.match(back.stderr, /n3 will be removed/);
    assert.equal(await watching.ended(), 3, "the requested change was not applied");
    assert.match(watching.stderr, /the change was reverted.* has members n0 n1 n2 at/);
    const { nodes, removed } = await cluster.layoutJson(["show"]);
    assert.equal((nodes as unknown[]).length, 3);
    assert.deepEqual(removed, ["n3"]);
    const late = cluster.launch(3);
    await output(late, /n3 is not a member of cluster gramme yet; .* --add n3=/);
    const outsider = RunningProcess.watch([...cluster.argsOf(4), "--cluster", "other"]);
    assert.equal(await outsider.ended(), 2);
    assert.match(outsider.stderr, /WRONG_CLUSTER/);
  } finally {
    await cluster.end();
  }
});
