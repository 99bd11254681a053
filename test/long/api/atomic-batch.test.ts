/** Writes atomic batches to real processes, and follows their keys through a move and a backup. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, test } from "node:test";
import { connect, open, text } from "gramme";
import { gramme, grammeJson } from "../../support/clusters/cli.ts";
import { GrowingCluster } from "../../support/clusters/growing-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";

const cluster = await GrowingCluster.start(1, 2, ["--replicas", "1"]);
after(() => cluster.end());
const node = ["--node", cluster.addresses[0]!];

test("atomic batch: the command applies its bucket, conflict rule and TTL", async () => {
  await using db = await connect(node.slice(1));
  const bucket = db.bucket("cli", text, { conflicts: "siblings" });
  assert.equal(await bucket.count(), 0);
  const run = ["atomic-batch", ...node, "--bucket", "cli", "--ttl", "1h"];
  const first = await gramme([...run, "put", '["a",1]', "old", "put", '["a",2]', "old"]);
  assert.equal(first.stdout, "stored 2 writes atomically\n", first.stderr);
  const second = await gramme([...run, "--json", "put", '["a",1]', "new", "delete", '["a",2]']);
  const { results } = JSON.parse(second.stdout) as { results: unknown[] };
  assert.deepEqual(results[1], { type: "delete", tuple: ["a", 2], existed: true });
  assert.equal((await gramme([...run, "put", '["a",1]'])).code, 2);
  assert.deepEqual((await bucket.getSiblings(["a", 1])).values, ["new", "old"]);
  assert.ok((await bucket.ttl(["a", 1]))! <= 3_600_000);
});

test("atomic batch: the command checks the versions that get, put and range print", async () => {
  const common = [...node, "--bucket", "checked"];
  const { version } = await grammeJson([
    "put",
    ...common,
    "--tuple",
    '["a",1]',
    "open",
    "--if-absent",
  ]);
  assert.equal((await grammeJson(["get", ...common, "--tuple", '["a",1]']))["version"], version);
  const listed = await gramme(["range", ...common, '["a"]', "--versions"]);
  assert.equal((JSON.parse(listed.stdout) as { version: string }).version, version);
  const run = async (...checks: string[]): Promise<unknown> => {
    return (
      await gramme([
        "atomic-batch",
        ...common,
        ...checks,
        "put",
        '["a",2]',
        "x",
        "add",
        "{a}n",
        "2",
      ])
    ).code;
  };
  const [range, absent] = [
    ["if-range", '["a"]', String(version)],
    ["if-absent", "{a}n"],
  ];
  assert.equal(await run(...range, ...absent, "if-version", '["a",1]', String(version)), 0);
  assert.deepEqual(
    [await run(...range), await run(...absent), await run("if-range", "[]", "")],
    [7, 7, 2],
  );
  const remove = ["delete", ...common, "--tuple", '["a",1]', "--if-version", String(version)];
  assert.deepEqual([(await gramme(remove)).code, (await gramme(remove)).code], [0, 7]);
});

test("atomic batch: a watch reports every key", async () => {
  await using db = await connect(node.slice(1));
  const bucket = db.bucket("watched", text);
  const watch = await bucket.watch();
  await bucket.atomicBatch([1, 2].map((id) => ({ type: "put", key: ["a", id], value: "v" })));
  const keys = new Set<string>();
  for await (const event of watch) {
    if (event.type !== "gap" && keys.add(JSON.stringify(event.key)).size === 2) break;
  }
  assert.deepEqual([...keys].sort(), ['["a",1]', '["a",2]']);
});

test("atomic batch: tuple keys keep their order and deletes through a move and a restore", async () => {
  const customers = Array.from({ length: 30 }, (_, index) => `customer ${index}`);
  const parts = [-1, 2, 10, "a", Uint8Array.of(0, 255)];
  const verify = async (address: string): Promise<void> => {
    await using db = await connect([address]);
    for (const customer of customers) {
      const entries = await db
        .bucket("orders", text)
        .range({ prefix: [customer] })
        .toArray();
      assert.deepEqual(
        entries,
        parts.slice(1).map((part) => ({ key: [customer, part], value: "v" })),
      );
    }
  };
  await using db = await connect(node.slice(1));
  const orders = db.bucket("orders", text);
  for (const customer of customers) {
    await orders.atomicBatch(
      parts.map((part) => ({ type: "put", key: [customer, part], value: "v" })),
    );
    await orders.atomicBatch([{ type: "delete", key: [customer, -1] }]);
  }
  cluster.launch(1);
  await cluster.apply(["--add", `n1=${cluster.addresses[1]!}`]);
  await cluster.settled();
  await verify(cluster.addresses[1]!);

  const archive = join(cluster.root, "backup");
  assert.equal((await grammeJson(["backup", archive, ...node]))["complete"], true);
  const listen = at((await freePorts(1))[0]!);
  await using _restored = await open({ node: { id: "fresh", listen } });
  const { code, stderr } = await gramme(["restore", archive, "--node", listen]);
  assert.equal(code, 0, stderr);
  await verify(listen);
});

test("atomic batch: the step in chooses the bucket of the following steps", async () => {
  const steps = "put ada 1 in emails if-absent a@x put a@x ada".split(" ");
  const run = () => gramme(["atomic-batch", ...node, "--bucket", "members", ...steps]);
  assert.deepEqual([(await run()).code, (await run()).code], [0, 7]);
  await using db = await connect(node.slice(1));
  assert.equal(await db.bucket("members", text).get("ada"), "1");
  assert.equal(await db.bucket("emails", text).get("a@x"), "ada");
});
