/** The CLI and the console reach an embedded store, and its directory can become a server. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { open } from "gramme";
import { temporaryDirectory } from "#src/server/disk/temporary-directory.fixture.ts";
import { gramme, RunningProcess } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";

async function run(dataDir: string, ...args: readonly string[]): Promise<string> {
  const flags = ["--data-dir", dataDir, "--timeout", "20s"];
  const { code, stdout, stderr } = await gramme([...args, ...flags]);
  assert.equal(code, 0, `${args.join(" ")}: ${stderr}`);
  return stdout;
}

for (const state of ["running", "closed"]) {
  test(`cli: --data-dir reads, writes, exports and backs up a ${state} store`, async (t) => {
    const [dataDir, backup] = [temporaryDirectory(t), temporaryDirectory(t)];
    await using db = await open({ dataDir, sync: "interval" });
    await db.put("a", { n: 1 });
    if (state === "closed") await db.close();
    assert.equal(await run(dataDir, "get", "a"), '{"n":1}\n');
    await run(dataDir, "put", "b", "two");
    assert.match(await run(dataDir, "scan"), /two/);
    assert.equal((await run(dataDir, "export", "-")).trim().split("\n").length, 2);
    assert.match(await run(dataDir, "status"), /healthy/);
    await run(dataDir, "backup", backup);
    const target = join(temporaryDirectory(t), state === "closed" ? "new/data" : "");
    await run(target, "restore", backup);
    await using restored = await open({ dataDir: target });
    assert.deepEqual([await restored.get("a"), await restored.get("b")], [{ n: 1 }, "two"]);
  });
}

test("cli: a command that lacks --bucket or --tuple says why it finds nothing", async (t) => {
  const dataDir = temporaryDirectory(t);
  await using db = await open({ dataDir });
  await db.bucket("loans").put(["dune", 1], "ada");
  const cases = [
    [["scan"], /^nothing found in bucket default/],
    [["export", "-b", "loan", "-"], /nothing found in bucket loan /],
    [["scan", "-b", "loans"], /^$/],
    [["get", "-b", "loans", '["dune",1]'], /add --tuple/],
    [["get", "-b", "loans", "--tuple", '["dune",1]'], /^$/],
  ] as const;
  for (const [args, expected] of cases) {
    const { stderr } = await gramme([...args, "--data-dir", dataDir, "--timeout", "20s"]);
    assert.match(stderr, expected, args.join(" "));
  }
});

test("cli: --data-dir creates no directory, and excludes --node and new members", async (t) => {
  const dataDir = join(temporaryDirectory(t), "data");
  assert.equal((await gramme(["put", "k", "v", "--data-dir", dataDir])).code, 5);
  assert.equal((await gramme(["restore", `${dataDir}-backup`, "--data-dir", dataDir])).code, 5);
  assert.ok(!existsSync(dataDir));
  const both = await gramme(["get", "k", "--data-dir", dataDir, "--node", "127.0.0.1:1"]);
  assert.match(both.stderr, /--node has no effect with --data-dir/);
  await using db = await open({ dataDir });
  const add = ["layout", "apply", "--add", "n1=127.0.0.1:1", "--timeout", "20s"];
  assert.match((await gramme([...add, "--data-dir", dataDir])).stderr, /gramme start --data-dir/);
  assert.equal(db.layout().nodes.length, 1);
});

test("cli: the console needs its secret path, and follows the store", async (t) => {
  const dataDir = temporaryDirectory(t);
  const options = { dataDir, sync: "interval" } as const;
  await using first = await open(options);
  await first.put("k", "one");
  const [port] = await freePorts(1);
  const server = RunningProcess.watch(["console", "--data-dir", dataDir, "--port", `${port}`]);
  t.after(() => server.kill("SIGKILL"));
  await eventually("the address", async () => assert.match(server.stdout, /\/\n/), 60_000);
  const url = /http\S+/.exec(server.stdout)![0];
  const text = async (path: string): Promise<string> => (await fetch(url + path)).text();
  assert.match(await text(""), /<html/);
  assert.equal(await text("v1/kv/default/k"), "one");
  for (const path of ["", `${"0".repeat(32)}/`]) {
    assert.equal((await fetch(`http://${at(port!)}/${path}v1/kv/default/k`)).status, 403);
  }
  await first.close();
  assert.ok((await fetch(`${url}v1/kv/default/k`, { method: "PUT", body: "two" })).ok);
  await using second = await open(options);
  assert.equal(await server.stop(), 0);
  assert.equal(await second.get("k"), "two");
});

test("cli: start takes an embedded directory with its engine, and gives it back", async (t) => {
  const dataDir = temporaryDirectory(t);
  await using db = await open({ dataDir, engine: "lmdb" });
  await db.put("k", "one");
  await db.close();
  const listen = at((await freePorts(1))[0]!);
  const node = await RunningProcess.start(["start", "--data-dir", dataDir, "--listen", listen]);
  t.after(() => node.kill("SIGKILL"));
  await using client = await open({ cluster: [listen] });
  assert.equal(await client.get("k"), "one");
  await client.bucket("seats").configure({ kind: "dynamo" });
  assert.equal(await node.stop(), 0);
  assert.match(await run(dataDir, "scan"), /one/);
});

test("the directory of a store that has gained members no longer opens by itself", async (t) => {
  const dataDir = temporaryDirectory(t);
  const [first, second] = (await freePorts(2)).map(at) as [string, string];
  {
    await using _n0 = await open({ node: { id: "n0", listen: first, dataDir, partitions: 16 } });
    await using _n1 = await open({
      node: { id: "n1", listen: second, join: [first], autoJoin: true },
    });
  }
  await assert.rejects(open({ dataDir }), /belongs to a cluster with the members n0, n1/);
});
