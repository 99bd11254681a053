/** Tests the membership check of `--bootstrap-expect` after a restart. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { gramme, RunningProcess } from "../../support/clusters/cli.ts";
import { SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { output } from "../../support/clusters/growing-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";

test("restarts: members that were declared lost neither confirm each other nor add themselves", async (context) => {
  const root = mkdtempSync(join(tmpdir(), "gramme-restarts-"));
  const addresses = (await freePorts(3)).map(at);
  const nodes: RunningProcess[] = [];
  context.after(async () => {
    await Promise.all(nodes.map((node) => node.stop("SIGKILL")));
    rmSync(root, { recursive: true });
  });
  const start = (index: number, ...more: readonly string[]): RunningProcess => {
    const args = [
      ["start", "--id", `n${index}`, "--listen", addresses[index]!, "--partitions", "16"],
      ["--data-dir", join(root, `${index}`), ...SMALL_RESERVE, ...more],
      ["--bootstrap-expect", "3", "--seeds", addresses.join()],
    ];
    nodes[index] = RunningProcess.watch(args.flat());
    return nodes[index];
  };
  await Promise.all([0, 1, 2].map((index) => output(start(index), /^ready/m)));
  await Promise.all(nodes.map((node) => node.stop()));

  await output(start(0), /no response from n1, n2\. .* --skip-membership-check/);
  await nodes[0]!.stop();
  await output(start(0, "--skip-membership-check"), /^listening/m);
  const change = ["--replicas", "1", "--remove", "n1,n2", "--accept-data-loss", "n1,n2"];
  const applied = await gramme(["layout", "apply", ...change, "--node", addresses[0]!]);
  assert.equal(applied.code, 0, applied.stderr);

  for (const node of [start(1), start(2)]) {
    await output(node, /is not a member of cluster gramme yet; run: gramme layout apply --add/);
    assert.doesNotMatch(node.log, /^listening/m);
  }
});
