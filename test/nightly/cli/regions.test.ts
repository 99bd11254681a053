/** Tests clients and restarts while a whole region is down. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { connect } from "#src/client/connect.ts";
import { Dev, gramme, grammeJson, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { at, freePorts } from "../../support/ports.ts";

test("regions: clients use their own region, and another one while it is down", async (t) => {
  const flags = ["--memory", "--regions", "eu,us", "--replicas", "1"];
  const dev = await Dev.start(flags, 4);
  t.after(() => dev.stop());
  const writes = async (): Promise<readonly boolean[]> => {
    const { nodes } = (await dev.json(["status"])) as { nodes: readonly NodeStatus[] };
    return nodes.map(({ requests }) => requests.writes > 0);
  };
  const seed = dev.addresses.slice(0, 1);
  await assert.rejects(connect(seed, { region: "ap" }), /has no region ap.*eu, us/s);
  const store = await connect(seed, { region: "us" });
  t.after(() => store.close());
  for (let i = 0; i < 30; i++) await store.put(`${i}`, "value", { w: "local-quorum" });
  assert.deepEqual(await writes(), [false, false, true, true]);
  await store.put("1", "value");
  for (const id of ["n2", "n3"]) await dev.killNode(id);
  assert.equal(await store.get("1", { r: 1 }), "value");
});

test("regions: a node restarts and serves local requests while the other region is down", async (t) => {
  const addresses = (await freePorts(3)).map(at);
  const directory = mkdtempSync(join(tmpdir(), "gramme-regions-"));
  const shared = ["--bootstrap-expect", "3", "--seeds", addresses.join(), "--replicas", "1"];
  const start = (index: number): Promise<RunningProcess> => {
    const own = [
      "--id",
      `n${index}`,
      "--listen",
      addresses[index]!,
      "--region",
      index ? "us" : "eu",
    ];
    const storage = ["--data-dir", join(directory, `${index}`)];
    return RunningProcess.start(["start", ...own, ...storage, ...shared, ...SMALL_RING]);
  };
  const nodes = await Promise.all([0, 1, 2].map(start));
  t.after(async () => {
    await Promise.all(nodes.map((node) => node.stop("SIGKILL")));
    rmSync(directory, { recursive: true });
  });
  const local = ["--node", addresses[0]!];
  await grammeJson(["put", "greeting", "hello", ...local]);
  for (const node of nodes) await node.stop("SIGKILL");
  // n0 is only one of three layout voters.
  nodes[0] = await start(0);
  const { stdout, stderr } = await gramme(["get", "greeting", "-r", "local-quorum", ...local]);
  assert.equal(stdout.trim(), "hello", stderr);
  await grammeJson(["put", "other", "value", "-w", "local-quorum", ...local]);
});
