/** Runs the CLI commands against a cluster of three processes. */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { connect, text } from "gramme/client";
import { Dev, gramme } from "../../support/clusters/cli.ts";
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";

let dev: Dev;
before(async () => {
  dev = await Dev.start(["--partitions", "256"]);
});
after(async () => dev.stop());

test("cli: dev prints one ready line with the node addresses", () => {
  assert.equal(dev.running.readyLine, `ready 3 nodes at ${dev.addresses.join(" ")}`);
  assert.equal(dev.running.stdout.match(/^ready /gm)?.length, 1);
});

test("cli: dev explains why the gateways are off with another base port", async () => {
  await dev.run(["status"]);
  assert.match(dev.running.stdout, /^HTTP is off because --base-port .* --http-port\.$/m);
  assert.match(dev.running.stdout, /^Redis is off because --base-port .* --redis-port\.$/m);
});

test("cli: put, get, delete", async () => {
  const stored = await dev.run(["put", "greeting", "hello"]);
  assert.match(stored.stdout, /^stored, acknowledged by n\d n\d.* \(needed 2\)\n$/);
  assert.deepEqual(await dev.run(["get", "greeting"]), { code: 0, stdout: "hello\n", stderr: "" });
  assert.match((await dev.run(["delete", "greeting"])).stdout, /^deleted/);
  const gone = await dev.run(["get", "greeting"]);
  const stderr = "not found in bucket default (for Redis keys, try --bucket db0)\n";
  assert.deepEqual(gone, { code: 1, stdout: "", stderr });
  const again = await dev.run(["del", "greeting"]);
  assert.deepEqual(again, { code: 0, stdout: "nothing to delete\n", stderr: "" });
});

test("cli: a put with --ttl expires", async () => {
  await dev.run(["put", "brief", "v", "--ttl", "1ms"]);
  await dev.run(["put", "long", "v", "--ttl", "1.5h"]);
  while ((await dev.run(["get", "brief"])).code === 0) {}
  assert.equal((await dev.run(["get", "long"])).stdout, "v\n");
  for (const time of ["0s", "5", "-1s", "1y", "40000d"]) {
    const { code, stderr } = await dev.run(["put", "long", "v", "--ttl", time]);
    assert.equal(code, 2, time);
    assert.match(stderr, /a duration from 1ms to 36525d/);
  }
});

test("cli: scan lists a bucket in a format that import accepts", async () => {
  const input = '_key,_text\na,1\nb,"two\nlines"\nc,3';
  await dev.run(["import", "-b", "listed", "--format", "csv", "-"], { input });
  const only = await dev.run(["scan", "-b", "listed", "--prefix", "c"]);
  assert.deepEqual(only, { code: 0, stdout: "c\t3\n", stderr: "" });
  const { stdout } = await dev.run(["scan", "-b", "listed", "--json"]);
  const lines = stdout.trimEnd().split("\n").toSorted();
  const second = { key: "b", text: "two\nlines" };
  assert.deepEqual(JSON.parse(lines[1]!), second);
  const copied = await dev.run(["import", "-b", "copy", "-"], { input: stdout });
  assert.equal(copied.stdout, "stored 3 rows\n");
  const keys = await dev.run(["scan", "-b", "copy", "--keys", "--limit", "2"]);
  assert.match(keys.stdout, /^[abc]\n[abc]\n$/);
});

test("cli: put --json prints the context and receipt", async () => {
  const put = await dev.json(["put", "told", "v"]);
  assert.deepEqual(Object.keys(put), [
    "key",
    "stored",
    "context",
    "version",
    "receipt",
    "elapsedMs",
  ]);
  assert.equal(put["stored"], true);
  const receipt = put["receipt"] as { needed: number; stored: string[]; answered: string[] };
  assert.equal(receipt.needed, 2);
  assert.ok(receipt.stored.length >= 2, receipt.stored.join());
  for (const id of [...receipt.stored, ...receipt.answered]) assert.match(id, /^n[012]$/);
});

test("cli: get --json prints the same fields for present and missing keys", async () => {
  await dev.json(["put", "told", "v"]);
  const found = await dev.json(["get", "told"]);
  const fields = "key found value values siblings encoding context receipt elapsedMs version".split(
    " ",
  );
  assert.deepEqual(Object.keys(found), fields);
  assert.deepEqual(
    { ...found, context: "", receipt: "", elapsedMs: 0, version: "" },
    {
      key: "told",
      found: true,
      value: "v",
      values: ["v"],
      siblings: 1,
      encoding: "utf8",
      context: "",
      receipt: "",
      elapsedMs: 0,
      version: "",
    },
  );
  const { code, stdout } = await dev.run(["get", "never", "--json"]);
  const missing = JSON.parse(stdout) as Record<string, unknown>;
  assert.equal(code, 1);
  assert.deepEqual(Object.keys(missing), fields);
  assert.equal(missing["found"], false);
  assert.equal(missing["value"], null);
  assert.ok((missing["elapsedMs"] as number) < 500, "a missing key is reported quickly");
});

test("cli: delete --json reports whether the key existed", async () => {
  await dev.json(["put", "short-lived", "v"]);
  assert.equal((await dev.json(["delete", "short-lived"]))["existed"], true);
  assert.equal((await dev.json(["delete", "short-lived"]))["existed"], false);
});

test("cli: an empty value is stored and found", async () => {
  await dev.json(["put", "empty", ""]);
  assert.deepEqual(await dev.run(["get", "empty"]), { code: 0, stdout: "\n", stderr: "" });
  const found = await dev.json(["get", "empty"]);
  assert.equal(found["found"], true);
  assert.equal(found["value"], "");
});

test("cli: a value from stdin may be any bytes", async () => {
  const bytes = new Uint8Array([0xff, 0, 0xfe, 10]);
  assert.equal((await dev.run(["put", "bytes", "-"], { input: bytes })).code, 0);
  const found = await dev.json(["get", "bytes"]);
  assert.equal(found["encoding"], "base64");
  assert.equal(found["value"], Buffer.from(bytes).toString("base64"));
  await dev.run(["put", "letter", "-"], { input: "two\nlines" });
  assert.equal((await dev.run(["get", "letter", "--raw"])).stdout, "two\nlines");
});

test("cli: the bucket default has quorums, batches, and siblings with contexts", async () => {
  await dev.json(["batch", "cart", "book", "-w", "all"]);
  const { context } = await dev.json(["get", "cart", "-r", "1"]);
  await dev.json(["put", "cart", "book,pen", "--context", context as string, "-w", "3"]);
  await dev.json(["put", "cart", "book,ink", "--context", context as string]);
  assert.deepEqual(await dev.run(["get", "cart"]), { code: 0, stdout: "book,ink\n", stderr: "" });
  const shown = await dev.run(["get", "cart", "--siblings"]);
  assert.equal(shown.stdout, "book,ink\nbook,pen\n");
  assert.match(shown.stderr, /2 siblings.*--context/s);
  const both = await dev.json(["get", "cart"]);
  assert.deepEqual(both["values"], ["book,ink", "book,pen"], "the newest first");
  assert.equal(both["siblings"], 2);
  await dev.json(["put", "cart", "book,pen,ink", "--context", both["context"] as string]);
  assert.deepEqual((await dev.json(["get", "cart"]))["values"], ["book,pen,ink"]);
  assert.equal((await dev.json(["delete", "cart", "-r", "2", "-w", "2"]))["existed"], true);
});

test("cli: a command that needs the other kind of bucket gets the remedy", async () => {
  const { context } = await dev.json(["put", "taken", "v"]);
  const needsLinearizable = /KIND_MISMATCH.*bucket with another name/s;
  const needsDynamo = /KIND_MISMATCH.*gramme bucket set named --kind dynamo/s;
  for (const [line, remedy] of [
    ["put taken v --if-absent", needsLinearizable],
    ["index add byN n --unique", needsLinearizable],
    ["get -b named k -r 1", needsDynamo],
    [`delete -b named k --context ${context as string}`, needsDynamo],
    ["bench -w 1", /KIND_MISMATCH.*--bucket default/s],
  ] as const) {
    const { code, stderr } = await dev.run(line.split(" "));
    assert.match(stderr, remedy, line);
    assert.equal(code, 2, line);
  }
});

test("cli: after 200 blind puts there is one value", async () => {
  const store = await connect(dev.addresses);
  const bucket = store.bucket("default", text);
  for (let count = 1; count <= 200; count++) await bucket.put("counted", `${count}`);
  await store.close();
  assert.deepEqual((await dev.json(["get", "counted"]))["values"], ["200"]);
});

test("cli: status lists every node", async () => {
  const { nodes, cluster: view, ...cluster } = await dev.json(["status"]);
  assert.equal((view as ClusterView).totals.availability, 1);
  assert.deepEqual(cluster, {
    clusterId: "gramme",
    epoch: 1,
    strategy: "balanced",
    virtualNodes: 0,
    replicas: 3,
    partitions: 256,
  });
  const list = nodes as readonly Record<string, unknown>[];
  assert.deepEqual(
    list.map(({ id, address, state }) => [id, address, state]),
    dev.addresses.map((address, index) => [`n${index}`, address, "running"]),
  );
  for (const node of list) {
    assert.ok((node["pid"] as number) > 0);
    assert.ok((node["keys"] as number) > 0);
    assert.equal((node["peers"] as readonly unknown[]).length, 2);
  }
  const brief = (await dev.run(["status"])).stdout;
  assert.match(brief, /^healthy: 3 of 3 nodes up, all keys have a quorum\n/);
  assert.match(brief, /\n\nNODE +ADDRESS +STATE +PID .*\n(n\d .*\n){3}$/, "there is one table");
  const shown = await dev.run(["status", "--details"]);
  assert.match(shown.stdout, /^availability +100 % of nodes$/m);
  assert.match(shown.stdout, /^requests +[1-9].*mean read [\d.]+ ms, mean write [\d.]+ ms$/m);
  assert.doesNotMatch(shown.stdout, /.{101}/, "every line fits in 100 columns");
  assert.match(shown.stdout, /MEMORY.*\nn0 .* [\d.]+ MiB of [\d.]+ [MGT]iB /);
  assert.doesNotMatch(shown.stdout, /\u001b/, "no color without a terminal");
});

test("cli: FORCE_COLOR enables color, and NO_COLOR overrides it", async () => {
  const env = { FORCE_COLOR: "1" };
  assert.match((await dev.run(["status"], { env })).stdout, /\u001b\[32mup/);
  const none = await dev.run(["status"], { env: { ...env, NO_COLOR: "1" } });
  assert.doesNotMatch(none.stdout, /\u001b/);
});

test("cli: ring shows partition ownership, and locate agrees with it", async () => {
  const ring = await dev.json(["ring"]);
  assert.equal((ring["owners"] as readonly unknown[]).length, 256);
  const nodes = ring["nodes"] as readonly { partitions: number; coordinated: number }[];
  assert.deepEqual(
    nodes.map(({ partitions }) => partitions),
    [256, 256, 256],
  );
  assert.equal(
    nodes.reduce((sum, { coordinated }) => sum + coordinated, 0),
    256,
  );
  const { slot, partition, replicas } = (await dev.json(["locate", "cart"])) as {
    slot: number;
    partition: number;
    replicas: { node: string }[];
  };
  assert.equal(partition, slot >>> 6);
  assert.deepEqual(
    replicas.map(({ node }) => node),
    (ring["owners"] as readonly string[][])[partition],
  );
  assert.match((await dev.run(["ring"])).stdout, /^slot 0 {6}[abc]{64}$/m);
});

test("cli: any node serves a put, at the requested consistency level", async () => {
  for (const address of dev.addresses) {
    const stored = await gramme(["put", "through", address, "-w", "all", "--node", address]);
    assert.match(stored.stdout, /acknowledged by n\d n\d n\d \(needed 3\)/);
    const read = await gramme(["get", "through", "-c", "one", "--json", "--node", address]);
    const { value, receipt } = JSON.parse(read.stdout) as Record<string, unknown>;
    assert.equal(value, address);
    assert.equal((receipt as { needed: number }).needed, 1);
  }
});

test("cli: GRAMME_NODE and GRAMME_BUCKET set defaults that flags override", async () => {
  const env = { GRAMME_NODE: dev.addresses.join(","), GRAMME_BUCKET: "from-env" };
  assert.equal((await gramme(["put", "k", "v"], { env })).code, 0);
  assert.equal((await gramme(["get", "k"], { env })).stdout, "v\n");
  assert.equal((await gramme(["get", "k", "--bucket", "other"], { env })).code, 1);
});

test("cli: bench measures a running cluster", async () => {
  const args = "bench -o mixed --duration 0.3s --warm-up 0.1s --keys 100 --in-flight 8".split(" ");
  const { operationsPerSecond, latency, failures } = await dev.json(args);
  assert.ok((operationsPerSecond as number) > 0);
  assert.deepEqual(failures, {});
  const { count, p50Ms, p99Ms } = latency as { count: number; p50Ms: number; p99Ms: number };
  assert.ok(count > 0 && p50Ms > 0 && p50Ms <= p99Ms);
});

// This test changes the layout epoch, which the status test expects to be 1.
test("cli: under the rule siblings, a get prints the values of all blind puts", async () => {
  await dev.json(["bucket", "set", "kept", "--kind", "dynamo", "--conflicts", "siblings"]);
  for (const value of ["a", "b"]) await dev.json(["put", "note", value, "--bucket", "kept"]);
  assert.equal((await dev.run(["get", "note", "--bucket", "kept"])).stdout, "b\na\n");
  assert.equal((await dev.run(["get", "note"])).code, 1, "buckets have separate key spaces");
});
