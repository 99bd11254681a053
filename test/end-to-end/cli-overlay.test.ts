/** Tests `gramme overlay` with real node processes. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { openOverlay, text } from "gramme";
import { gramme, grammeJson, RunningProcess } from "../support/cli.ts";
import { eventually } from "../support/eventually.ts";
import { at, freePorts } from "../support/ports.ts";

test("cli: an overlay keeps its data after one node is killed", async (context) => {
  const [first, second, third] = (await freePorts(3)).map(at) as [string, string, string];
  const start = (listen: string, ...args: readonly string[]): Promise<RunningProcess> =>
    RunningProcess.start(["overlay", "start", "--listen", listen, ...args]);
  const nodes = [await start(first)];
  context.after(() => nodes.forEach((node) => node.kill("SIGKILL")));
  nodes.push(await start(second, "--seeds", first), await start(third, "--seeds", first));
  const overlay = (args: string, node: string): ReturnType<typeof gramme> =>
    gramme(["overlay", ...args.split(" "), "--node", node]);

  const stored = await overlay("put greeting hello -w all", first);
  assert.deepEqual(stored, {
    code: 0,
    stdout: "stored, acknowledged by 3 nodes (needed 3)\n",
    stderr: "",
  });
  await nodes[2]!.stop("SIGKILL");
  assert.equal((await overlay("get greeting", second)).stdout, "hello\n");
  const refused = await overlay("get greeting -r all", second);
  assert.equal(refused.code, 3);
  assert.match(refused.stderr, /QUORUM_NOT_MET: get failed, needed 3, got 2/);

  const found = await grammeJson(["overlay", "get", "greeting", "--node", first]);
  const { context: seen } = found as { readonly context: string };
  assert.equal((await overlay(`put greeting bye --context ${seen}`, first)).code, 0);
  assert.equal((await overlay("put -m siblings greeting hi", second)).code, 0);
  const both = await overlay("get greeting", first);
  assert.equal(both.stdout, "hi\nbye\n");
  assert.match(both.stderr, /gramme overlay put KEY VALUE --context TOKEN/);
  assert.match((await overlay("delete greeting", first)).stdout, /^deleted, acknowledged by 2/);
  assert.equal((await overlay("delete greeting", second)).stdout, "nothing to delete\n");
  assert.equal((await overlay("get greeting", second)).code, 1);

  const status = await grammeJson(["overlay", "status", "--node", second]);
  assert.equal(status["address"], second);
  assert.equal((await overlay("get greeting --name other", first)).code, 3);
  assert.equal((await overlay("status", third)).code, 3);
  const strange = await gramme(["get", "greeting", "--node", first]);
  assert.match(strange.stderr, /this node belongs to overlay\.open, not to a cluster/);
});

test("cli: a cluster member publishes its address to an overlay", async (context) => {
  const [overlay, member] = (await freePorts(2)).map(at) as [string, string];
  const nodes = [await RunningProcess.start(["overlay", "start", "--listen", overlay])];
  context.after(() => nodes.forEach((node) => node.kill("SIGKILL")));
  nodes.push(
    await RunningProcess.start(["start", "--id", "n0", "--listen", member, "--overlay", overlay]),
  );
  assert.equal((await gramme(["put", "greeting", "hello", "--node", member])).code, 0);
  await using client = await openOverlay({ seeds: [overlay] });
  const cluster = await eventually("the member has published its address", () => client.cluster());
  assert.equal(await cluster.bucket("default", text).get("greeting"), "hello");
  await cluster.close();
  assert.equal(await nodes[1]!.stop(), 0);
  assert.equal(await nodes[0]!.stop(), 0);
});

test("overlay: flags of the key commands take effect", async (context) => {
  const [address] = (await freePorts(1)).map(at) as [string];
  const flags = ["--name", "lab", "--replicas", "1", "--listen", address];
  const node = await RunningProcess.start(["overlay", "start", ...flags]);
  context.after(() => node.kill("SIGKILL"));
  const run = (args: string): ReturnType<typeof gramme> =>
    gramme(["overlay", ...args.split(" "), "--node", address, "--name", "lab"]);

  assert.match((await run("put key one --bucket two --json")).stdout, /"stored":true/);
  assert.equal((await run("get key")).code, 1);
  const seen = JSON.parse((await run("get key --bucket two --json")).stdout) as { context: string };
  await run("put key other --bucket two --mode siblings");
  for (const args of ["put key value -w 2", "get key -r 2", "delete key -w 2"]) {
    assert.notEqual((await run(`${args} --bucket two`)).code, 0, args);
  }
  await run(`delete key --bucket two --context ${seen.context}`);
  assert.equal((await run("get key --bucket two --raw")).stdout, "other");

  node.kill("SIGSTOP");
  const startedAt = performance.now();
  assert.equal((await run("status --timeout 50")).code, 3);
  assert.ok(performance.now() - startedAt < 10_000, "it does not wait for the default timeout");
});

test("overlay: flags of start take effect", async (context) => {
  const dir = mkdtempSync(join(tmpdir(), "gramme-overlay-"));
  context.after(() => rmSync(dir, { recursive: true }));
  const [port = 0, grpcPort = 0] = await freePorts(2);
  const exposed = ["--listen", `0.0.0.0:${port}`, "--advertise", at(port)];
  const grpc = ["--listen", at(port), "--grpc", `0.0.0.0:${grpcPort}`];
  const rejected: readonly (readonly [readonly string[], RegExp])[] = [
    [exposed, /--allow-insecure/],
    [grpc, /grpc/],
    [["--listen", at(port), "--grpc", at(grpcPort), "--tokens", join(dir, "none")], /tokens/],
    [["--ttl", "500ms"], /ttl/i],
  ];
  for (const [flags, problem] of rejected) {
    const { code, stderr } = await gramme(["overlay", "start", ...flags]);
    assert.equal(code, 2, stderr);
    assert.match(stderr, problem);
  }
  const idAndAddress = async (...flags: readonly string[]): Promise<string> => {
    const node = await RunningProcess.start(["overlay", "start", "--data-dir", dir, ...flags]);
    await node.stop();
    const { overlayId, address } = node.entries.find(({ kind }) => kind === "ready")!;
    return `${overlayId as string} at ${address as string}`;
  };
  const first = await idAndAddress(...exposed, "--allow-insecure", "--ttl", "1m");
  assert.ok(first.endsWith(` at ${at(port)}`), first);
  assert.equal(await idAndAddress(...grpc, "--grpc-allow-anonymous"), first, "it keeps its id");
});
