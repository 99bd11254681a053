/** Tests the HTTP routes that list buckets, read keys of any type and compare replicas. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { CopyDocument, InspectedKey, ValueDocument } from "#src/gateway/http/key-documents.ts";
import { connect } from "#src/index.ts";
import { Dev, gramme } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freeBasePort } from "../../support/ports.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";

test("http: inspecting data", async (t) => {
  const port = await freeBasePort(3);
  const redisPort = await freeBasePort(3);
  const dev = await Dev.start([
    "--memory",
    "--http-port",
    `${port}`,
    "--redis-port",
    `${redisPort}`,
  ]);
  t.after(() => dev.stop());
  await using db = await connect(dev.addresses);
  const send = (path: string, init = {}): Promise<Response> =>
    fetch(`http://${at(port)}/v1/${path}`, init);
  const json = async <T>(path: string): Promise<T> => (await (await send(path)).json()) as T;
  const put = async (path: string, body: string): Promise<void> =>
    assert.equal((await send(`kv/${path}`, { method: "PUT", body })).status, 204);
  const replicas = async (path: string): Promise<CopyDocument[]> => {
    const found = await json<{ replicas: CopyDocument[] }>(`replicas/${path}`);
    return found.replicas.sort((left, right) => left.node.localeCompare(right.node));
  };
  const states = async (path: string): Promise<string> =>
    (await replicas(path)).map(({ state, isCurrent }) => state + (isCurrent ? "" : "!")).join(" ");

  await t.test("collections are listed with their types, and are not plain values", async () => {
    await db.put("text", "a", { ttlMs: 600_000 });
    await db.counter("visits").add(2);
    await db.memberSet("tags").add("red");
    await db.touch("tags", 600_000);
    await db.fieldMap("user").set("name", "Ada");
    for (let n = 0; n < 101; n++) await db.sortedSet("top").set(`m${n}`, n);
    const lines: string[] = [];
    for (let cursor: string | null = ""; cursor !== null;) {
      const response = await send(`kv/default?limit=2${cursor && `&cursor=${cursor}`}`);
      assert.equal(response.status, 200);
      const page: string[] = (await response.text()).trim().split("\n");
      cursor = (JSON.parse(page.pop()!) as { next: string | null }).next;
      lines.push(...page);
    }
    assert.deepEqual(lines.sort(), [
      '{"key":"tags","type":"set"}',
      '{"key":"text","text":"a"}',
      '{"key":"top","type":"sorted-set"}',
      '{"key":"user","type":"map"}',
      '{"key":"visits","type":"counter","value":2}',
    ]);
    const plain = await send("kv/default/tags");
    assert.equal(plain.status, 409);
    assert.match(await plain.text(), /WRONG_TYPE.*the key holds a set, not a value/);
    await assert.rejects(db.get("user"), { code: "WRONG_TYPE" });
    assert.equal((await db.scan().toArray()).length, 2);
    const top = await json<InspectedKey>("inspect/default/top");
    assert.deepEqual([top.type, top.memberCount, top.members.length], ["sorted-set", 101, 100]);
    assert.deepEqual(top.members[10], {
      name: { text: "m10", bytes: 3 },
      value: { value: 10, text: "10", bytes: 2 },
    });
    assert.ok((await json<InspectedKey>("inspect/default/tags")).ttlMs! > 500_000);
    assert.equal((await json<InspectedKey>("inspect/default/missing")).type, null);
  });

  await t.test("collections are paged and changed over HTTP", async () => {
    const { next } = await json<InspectedKey>("inspect/default/top");
    const rest = await json<InspectedKey>(`inspect/default/top?cursor=${next}`);
    assert.deepEqual(
      [rest.members.map(({ name }) => textOf(name)), rest.next],
      [["m100"], undefined],
    );
    assert.deepEqual(await json("collections/default/top?min=99&max=inf&reverse=true&offset=1"), {
      type: "sorted-set",
      size: 101,
      members: [{ name: "m99", score: 99 }],
      next: null,
    });
    assert.equal((await json<{ rank: number }>("collections/default/top?member=m7")).rank, 7);
    const change = async (body: object): Promise<string> => {
      const headers = { "content-type": "application/json" };
      const init = { method: "POST", headers, body: JSON.stringify(body) };
      return (await send("collections/default/jobs", init)).text();
    };
    assert.match(
      await change({ op: "list.push", values: [{ value: "a" }, { base64: "/w==" }] }),
      /"result":2/,
    );
    assert.match(await change({ op: "list.pop" }), /"result":\{"base64":"\/w=="/);
    assert.match(await change({ op: "set.add", members: ["a"] }), /WRONG_TYPE/);
    assert.match(await change({ op: "list.trim" }), /body.start is required/);
    assert.equal((await send("collections/default/text")).status, 409);
  });

  await t.test("collections are shown and changed with the CLI", async () => {
    const run = async (line: string): Promise<string> => {
      const flags = ["--node", dev.addresses[0]!, "--bucket", "default", "--timeout", "20s"];
      const { stdout, stderr } = await gramme(["collection", ...line.split(" "), ...flags]);
      return stderr + stdout;
    };
    assert.match(await run("change top sorted-set.add m50 -0.5 --w all --json"), /"result": ?49.5/);
    assert.equal(
      await run("show top --min 49 --max 52 --reverse --offset 1 --limit 2 --r all"),
      "sorted-set of size 101\nm51\t51\nm50\t49.5\n",
    );
    assert.match(await run("show top --member m50 --json"), /"score":49.5\}\],"rank":50/);
    assert.match(await run("change top map.set name"), /map.set takes the arguments: field value/);
  });

  await t.test("a stream shows only its entries", async () => {
    using redis = new RawRedisClient(redisPort);
    const adds = Array.from({ length: 101 }, (_, n) => `XADD log ${n + 1} n "\\xff"`);
    await redis.send("GRAMME.BUCKET default");
    await redis.send("GRAMME.OPTIONS w all", "XGROUP CREATE log g 0 MKSTREAM", ...adds);
    const value = '["n",{"base64":"/w=="}]';
    const { type, memberCount, next } = await json<InspectedKey>("inspect/default/log");
    assert.deepEqual([type, memberCount], ["stream", 101]);
    const rest = await json<InspectedKey>(`inspect/default/log?cursor=${next}`);
    assert.deepEqual(
      [rest.members.map(({ name }) => textOf(name)), rest.next],
      [["101-0"], undefined],
    );
    // The copy of a large stream shows only its header, which may have no entries.
    await redis.send("XGROUP CREATE short g 0 MKSTREAM", 'XADD short 1 n "\\xff"');
    assert.deepEqual(
      (await replicas("default/short"))[0]!.contents!.members[0]!.value!.value,
      JSON.parse(value),
    );
    assert.deepEqual(await json("collections/default/log?member=7"), {
      type: "stream",
      size: 101,
      members: [{ name: "7-0", value: JSON.parse(value) as unknown }],
      rank: 6,
      next: null,
    });
    const { stdout, stderr } = await dev.run([
      "collection",
      "show",
      "log",
      "--reverse",
      "--limit",
      "1",
    ]);
    assert.equal(stderr + stdout, `stream of size 101\n101-0\t${value}\n`);
    assert.equal((await send("kv/default/log")).status, 409);
    await redis.send("DEL log");
  });

  await t.test("a watch reports the members of a collection", async () => {
    using watch = await db.watch({ prefix: "tags" });
    await db.memberSet("tags").add("blue");
    const { value } = await watch[Symbol.asyncIterator]().next();
    assert.deepEqual(value?.type === "collection" && value.members, [{ name: "blue" }]);
  });

  await t.test("base64url addresses the key .., and buckets are listed", async () => {
    await db.bucket("carts").configure({ kind: "dynamo", conflicts: "siblings" });
    await put("Y2FydHM/Li4?path=base64url", "42");
    const carts = db.bucket("carts", undefined, { conflicts: "siblings" });
    assert.equal(await carts.get(".."), 42);
    assert.equal((await send("kv/Y2FydHM/a.b?path=base64url")).status, 400);
    await put("stock/tea", "7");
    await put("empty/key", "");
    await db.bucket("empty").delete("key");
    await put('stock/["ada",1]?tuple=true', "7");
    const buckets = await Promise.all(
      [carts, db, db.bucket("stock")].map(async (bucket) => {
        return { name: bucket.name, keys: await bucket.count(), isExact: true };
      }),
    );
    await eventually("the counts are exact", async () => {
      assert.deepEqual(await json("buckets"), { buckets, isComplete: true });
    });
  });

  await t.test("replicas report their own copies", async () => {
    for (const value of ["book", `a${"é".repeat(600)}`]) {
      await put("carts/bob?w=all", value);
    }
    const { siblings } = (await replicas("carts/bob"))[1]!.contents!;
    const previews = new Set(siblings.map(textOf));
    assert.deepEqual(previews, new Set([`a${"é".repeat(511)}`, "book"]));
    assert.equal(new Set(siblings.map(({ version }) => version)).size, 2);
    assert.equal(await states("carts/nobody"), "absent absent absent");
    await eventually("all replicas have the value", async () => {
      assert.equal(await states("stock/tea"), "live live live");
      assert.equal(await states("empty/key"), "tombstone tombstone tombstone");
    });
    assert.equal(textOf((await replicas("stock/tea"))[2]!.contents!.siblings[0]), "7");
    await dev.killNode("n2");
    assert.equal(await states("carts/bob"), "live live unavailable!");
    assert.equal((await json<{ buckets: string[] }>("buckets")).buckets.length, 3);
  });
});

function textOf(shown: ValueDocument | undefined): string | undefined {
  return shown && "text" in shown ? shown.text : undefined;
}
