/** Tests collections with tuple keys through every interface of one real cluster. */
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import assert from "node:assert/strict";
import { after, test } from "node:test";
import * as v from "valibot";
import type { Change, UserKey } from "gramme";
import { connect, json } from "gramme/client";
import { Counters, Sets } from "#src/gateway/grpc/generated/gramme/v1/collections_pb.ts";
import { newDirectory } from "../../support/backups.ts";
import { Dev, grammeJson } from "../../support/clusters/cli.ts";
import { freeBasePort } from "../../support/ports.ts";
import { bucketOfKind } from "../../support/bucket-kinds.ts";

const httpPort = await freeBasePort(6);
const grpcPort = httpPort + 3;
const ports = ["--http-port", `${httpPort}`, "--grpc-port", `${grpcPort}`];
const dev = await Dev.start(["--memory", ...ports]);
const node = ["--node", dev.addresses[0]!];
const db = await connect([dev.addresses[0]!], { requestTimeoutMs: 10_000 });
after(async () => {
  await db.close();
  await dev.stop();
});

/** These keys have one partition key, and each tuple extends the previous one. */
const KEYS: readonly UserKey[] = ["ada", ["ada"], ["ada", "cart"], ["ada", "cart", 1]];

/** Returns enough members for several chunks. */
function membersOf(key: UserKey): string[] {
  return Array.from({ length: 150 }, (_, at) => `${JSON.stringify(key)} ${1_000 + at}`);
}

function sorted(keys: readonly UserKey[]): string[] {
  return keys.map((key) => JSON.stringify(key)).sort();
}

for (const [name, kind, from] of [
  ["dynamo", "dynamo", db],
  ["linearizable", "linearizable", db],
  ["grouped", "linearizable", db.group("main")],
] as const) {
  test(`tuple collections: large ones are separate, and are listed once (${name})`, async () => {
    const bucket = bucketOfKind(from, kind, `separate-${name}`, json(v.unknown()));
    for (const key of KEYS) await bucket.memberSet(key).add(membersOf(key));
    assert.deepEqual(sorted(await bucket.keys().toArray()), sorted(KEYS));
    for (const key of KEYS) assert.equal((await bucket.collection(key).page()).type, "set");
    await bucket.delete(["ada"]);
    await bucket.put(["ada", "cart"], "value");
    await bucket.counter(["ada", "visits"]).add(2);
    for (const key of [KEYS[0]!, KEYS[3]!]) {
      assert.deepEqual([...(await bucket.memberSet(key).members())], membersOf(key));
    }
    assert.deepEqual(await bucket.range({ prefix: ["ada"], limit: 2 }).toArray(), [
      { key: ["ada", "cart"], value: "value" },
      { key: ["ada", "visits"], value: 2 },
    ]);
    assert.equal((await bucket.scan().toArray()).length, 2);
    await bucket.delete(["ada", "cart"]);
    for (const key of KEYS.slice(1, 3)) assert.equal(await bucket.memberSet(key).add("new"), 1);
    for (const key of KEYS.slice(1, 3)) assert.equal(await bucket.memberSet(key).size(), 1);
  });

  if (kind === "dynamo") continue;

  test(`tuple collections: a transaction uses them with a range (${name})`, async () => {
    const bucket = from.bucket(`transactions-${name}`, json(v.unknown()));
    await bucket.memberSet(["ada", "seen"]).add(membersOf("seen"));
    await bucket.fieldMap(["ada", "cart"]).set("tea", 2);
    await bucket.put(["ada", "name"], "Ada");
    let runs = 0;
    const listed = await bucket.transaction(async (tx) => {
      const items = await tx.fieldMap(["ada", "cart"]).entries();
      tx.put(["ada", "order"], Object.fromEntries(items));
      tx.delete(["ada", "cart"]);
      tx.valueList(["ada", "log"]).push("ordered");
      tx.memberSet(["ada", "seen"]).add("tea");
      tx.counter(["ada", "orders"]).add();
      const entries = await tx.range({ prefix: ["ada"] }).toArray();
      // The first run has read the cart. No run has read the set.
      if (++runs === 1) await tx.outside(() => bucket.fieldMap(["ada", "cart"]).set("ink", 1));
      await tx.outside(() => bucket.memberSet(["ada", "seen"]).add(`run ${runs}`));
      return entries;
    });
    assert.equal(runs, 2);
    assert.deepEqual(listed, [
      { key: ["ada", "name"], value: "Ada" },
      { key: ["ada", "order"], value: { ink: 1, tea: 2 } },
      { key: ["ada", "orders"], value: 1 },
    ]);
    assert.deepEqual(await bucket.range({ prefix: ["ada"] }).toArray(), listed);
    assert.equal(await bucket.memberSet(["ada", "seen"]).size(), 153);
    assert.deepEqual(await bucket.valueList(["ada", "log"]).values(), ["ordered"]);
  });
}

test("tuple collections: a feed reports the members of chunks under their own key", async () => {
  const bucket = db.bucket("fed");
  await bucket.configure({ journal: { retentionMs: 600_000 } });
  for (const key of KEYS.slice(0, 3)) await bucket.memberSet(key).add(membersOf(key));
  using feed = bucket.changes({ snapshot: true });
  await feed.start();
  const changes: Change<unknown>[] = [];
  for await (const change of feed) {
    if (changes.push(change) === 1) {
      await bucket.memberSet(KEYS[3]!).add(membersOf(KEYS[3]!));
      await bucket.put(["ada", "end"], 1);
    }
    if (change.type === "put" && !change.isSnapshot) break;
  }
  for (const key of KEYS) {
    const names = changes.flatMap((change) => {
      if (change.type !== "collection" || sorted([change.key])[0] !== sorted([key])[0]) return [];
      return change.members.map(({ name }) => String(name));
    });
    assert.deepEqual(new Set(names), new Set(membersOf(key)));
  }
});

test("tuple collections: a tuple prefix selects their chunks in a watch and a clear", async () => {
  const bucket = db.bucket("selected");
  const prefix = ["ada", "cart"];
  using watch = await bucket.watch({ prefix });
  for (const key of KEYS) await bucket.memberSet(key).add(membersOf(key));
  await bucket.put([...prefix, "end"], 1);
  const names = new Set<unknown>();
  for await (const change of watch) {
    if (change.type !== "collection") break;
    for (const { name } of change.members) names.add(name);
  }
  assert.deepEqual(names, new Set(KEYS.slice(2).flatMap(membersOf)));
  assert.equal(await bucket.clear({ prefix }), 3);
  const sizes = await Promise.all(KEYS.map((key) => bucket.memberSet(key).size()));
  assert.deepEqual(sizes, [150, 150, 0, 0]);
});

test("tuple collections: a restore brings back their chunks", async () => {
  const bucket = db.bucket("saved");
  for (const key of KEYS) await bucket.memberSet(key).add(membersOf(key));
  const dir = newDirectory();
  await grammeJson(["backup", dir, ...node]);
  await bucket.delete(["ada"]);
  await bucket.memberSet(["ada", "cart"]).add("later");
  const restore = (...flags: string[]) => {
    return grammeJson(["restore", dir, ...node, "-b", "saved", ...flags]);
  };
  assert.equal((await restore("--as", "copy"))["restored"], 4);
  assert.equal((await restore("--overwrite"))["restored"], 2);
  for (const each of [bucket, db.bucket("copy")]) {
    for (const key of KEYS) {
      assert.deepEqual([...(await each.memberSet(key).members())], membersOf(key));
    }
  }
});

test("tuple collections: HTTP, gRPC and the CLI use the same key", async () => {
  const url = `http://127.0.0.1:${httpPort}/v1/collections/shared/["ada",17]?tuple=true`;
  const added = await fetch(url, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ op: "set.add", members: ["http"] }),
  });
  assert.deepEqual(await added.json(), { result: 1 });
  const sets = createClient(Sets, createGrpcTransport({ baseUrl: `http://127.0.0.1:${grpcPort}` }));
  const tuple = [
    { kind: { case: "text", value: "ada" } },
    { kind: { case: "number", value: 17 } },
  ] as const;
  await sets.add({ location: { bucket: "shared", tuple: [...tuple] }, members: ["grpc"] });
  const key = ['["ada",17]', "--tuple", "-b", "shared", ...node];
  await grammeJson(["collection", "change", ...key, "set.add", "cli"]);
  const members = await db.bucket("shared").memberSet(["ada", 17]).members();
  assert.deepEqual([...members], ["cli", "grpc", "http"]);
  assert.deepEqual(
    await grammeJson(["collection", "show", ...key]),
    await (await fetch(url)).json(),
  );
});

test("tuple collections: HTTP, gRPC and the CLI give a counter a TTL", async () => {
  const ttlMs = 600_000;
  await fetch(`http://127.0.0.1:${httpPort}/v1/collections/limits/["http"]?tuple=true`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ op: "counter.add", amount: 1, ttlMs }),
  });
  const transport = createGrpcTransport({ baseUrl: `http://127.0.0.1:${grpcPort}` });
  await createClient(Counters, transport).add({
    location: { bucket: "limits", tuple: [{ kind: { case: "text", value: "grpc" } }] },
    ttlMs: BigInt(ttlMs),
  });
  const key = ['["cli"]', "--tuple", "-b", "limits", ...node];
  await grammeJson(["collection", "change", ...key, "counter.add", "1", `${ttlMs}`]);
  for (const name of ["http", "grpc", "cli"]) {
    assert.ok((await db.bucket("limits").ttl([name]))! <= ttlMs, name);
  }
});
