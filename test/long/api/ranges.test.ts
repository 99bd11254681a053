/** Tests tuple keys and ranges through every interface of one real cluster. */
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import * as v from "valibot";
import { json, type NoLevels, type RangeOptions, resolver, text, type TupleKey } from "gramme";
import { connect } from "gramme/client";
import { Catalogue } from "#src/gateway/grpc/generated/gramme/v1/catalogue_pb.ts";
import { KV } from "#src/gateway/grpc/generated/gramme/v1/kv_pb.ts";
import { Dev, gramme } from "../../support/clusters/cli.ts";
import { at, freeBasePort } from "../../support/ports.ts";
import { bucketOfKind, KINDS } from "../../support/bucket-kinds.ts";

const httpPort = await freeBasePort(6);
const grpcPort = httpPort + 3;
const dev = await Dev.start([
  "--memory",
  "--http-port",
  `${httpPort}`,
  "--grpc-port",
  `${grpcPort}`,
]);
const db = await connect([dev.addresses[0]!], { requestTimeoutMs: 10_000 });
after(async () => {
  await db.close();
  await dev.stop();
});

test("ranges: keys are returned in value order, within their bounds", async () => {
  const bucket = db.bucket("sorted", text);
  const parts = [-1.5, 0, 2, 10, "", "a", "a\0", "é", Uint8Array.of(0), Uint8Array.of(255)];
  const keys: TupleKey[] = [["ada"], ...parts.map((part) => ["ada", part])];
  keys.splice(4, 0, ["ada", 2, "x"]);
  for (const key of [...keys.toReversed(), "ada", ["adam", 1], [7, 1]]) await bucket.put(key, "v");
  const keysOf = async (options: RangeOptions & NoLevels): Promise<unknown[]> =>
    (await bucket.range(options).toArray()).map(({ key }) => key);
  assert.deepEqual(await keysOf({ prefix: ["ada"] }), keys);
  assert.deepEqual(await keysOf({ prefix: ["ada"], reverse: true }), keys.toReversed());
  assert.deepEqual(await keysOf({ prefix: ["ada", 2] }), keys.slice(3, 5));
  assert.deepEqual(await keysOf({ start: ["ada", 0], end: ["ada", 10] }), keys.slice(2, 5));
  assert.deepEqual(await keysOf({ end: ["ada", 2] }), keys.slice(1, 3));
  assert.deepEqual(await keysOf({ prefix: ["ada"], start: ["ada", 2] }), keys.slice(3, 6));
  assert.deepEqual(await keysOf({ start: ["ada", 2, "a"] }), keys.slice(4, 5));
  assert.deepEqual(await keysOf({ end: ["ada", 2, "y"] }), keys.slice(4, 5));
  assert.deepEqual(await keysOf({ prefix: ["ada"], start: ["ada", 2, "a"] }), keys.slice(4, 6));
  await assert.rejects(keysOf({ start: ["ada"] }), /is sharded/);
  assert.deepEqual(await keysOf({ prefix: [7] }), [[7, 1]]);
  assert.deepEqual(await keysOf({ prefix: ["7"] }), []);
  assert.deepEqual(bucket.ownersOf(["ada", 2]), bucket.ownersOf("ada"));
});

test("ranges: a cursor pages through more keys than one request returns", async () => {
  const bucket = db.bucket("paged", json<number>());
  const numbers = Array.from({ length: 600 }, (_, index) => index);
  await bucket.batch(numbers.map((value) => ({ type: "put", key: ["ada", value], value })));
  await bucket.delete(["ada", 300]);
  const seen: number[] = [];
  let cursor: string | undefined;
  do {
    const page = bucket.range({ prefix: ["ada"], reverse: true, limit: 270, cursor });
    for await (const { value } of page) seen.push(value);
    cursor = page.cursor;
  } while (cursor);
  assert.deepEqual(seen, numbers.filter((value) => value !== 300).toReversed());
});

test("ranges: tuple keys work with resolvers, updates, counters and watches", async () => {
  const merge = resolver<number>("sum", (siblings) => siblings.reduce((sum, one) => sum + one));
  const bucket = db.bucket("merged", json(v.number()), { merge });
  using watch = await bucket.watch({ prefix: ["ada"] });
  await bucket.update(["bob", 1], () => 1);
  for (const value of [1, 2]) await bucket.put(["ada", 1], value, { asSibling: true });
  for await (const event of watch) {
    if (event.type === "gap") continue;
    assert.deepEqual(event.key, ["ada", 1]);
    break;
  }
  await bucket.update(["ada", 2], () => 5);
  await bucket.counter(["ada", 3]).add(7);
  const entries = await bucket.range({ prefix: ["ada"] }).toArray();
  assert.deepEqual(
    entries.map(({ value }) => value),
    [3, 5, 7],
  );
});

test("ranges: invalid input is rejected with its reason", async () => {
  const bucket = db.bucket("sorted", text);
  const other = bucket.range({ prefix: ["ada"], limit: 1 });
  await other.toArray();
  const cases: readonly (readonly [object, RegExp])[] = [
    [{ prefix: 7 }, /prefix must be a string, bytes or an array/],
    [{ prefix: ["ada", Number.NaN] }, /finite number/],
    [{ prefix: ["ada"], end: ["bob", 1] }, /end must start with the prefix/],
    [{ start: ["ada", 2], end: ["ada", 1] }, /start must not be above end/],
    [{ prefix: ["bob"], cursor: other.cursor }, /not a cursor of this range/],
    [{ prefix: ["ada"], session: true }, /unknown option session/],
  ];
  for (const [options, message] of cases) assert.throws(() => bucket.range(options), message);
  const locks = db.bucket("locks", text);
  await locks.put(["ada", 1], "v", { ifAbsent: true });
  assert.equal(await locks.get(["ada", 1]), "v");
  assert.equal((await locks.range({ prefix: ["ada"] }).toArray()).length, 1);
});

for (const kind of KINDS) {
  test(`ranges: a grouped ${kind} bucket is listed in key order`, async () => {
    const bucket = bucketOfKind(db.group(kind), kind, `whole-${kind}`, text);
    const tuples = [[-1], [2, "x"], [10], ["a", 1], ["a", 2], ["ab"], ["b", 1], [Uint8Array.of(0)]];
    const plain = ["/", "a", "ab", "b", "k".repeat(4_096), Uint8Array.of(255, 255)];
    const all = [...tuples, ...plain];
    for (const key of [...all.toReversed(), "gone"]) await bucket.put(key, "v");
    await bucket.delete("gone");
    await bucket.memberSet("set").add(["member"]);
    const cases: readonly (readonly [RangeOptions & NoLevels, readonly unknown[]])[] = [
      [{}, all],
      [{ prefix: [] }, tuples],
      [{ start: [2] }, tuples.slice(1, 3)],
      [{ end: [10] }, tuples.slice(0, 2)],
      [{ start: ["a", 2] }, [["a", 2]]],
      [{ prefix: [], start: ["a", 2] }, tuples.slice(4, 7)],
      [{ start: ["a", 2], end: ["b", 2] }, tuples.slice(4, 7)],
      [{ prefix: "a" }, ["a", "ab"]],
      [{ prefix: Uint8Array.of(255) }, plain.slice(5)],
      [{ start: "ab" }, plain.slice(2)],
      [{ start: "a", end: "b" }, ["a", "ab"]],
    ];
    for (const [options, expected] of cases) {
      for (const [reverse, limit] of [
        [false, 1],
        [true, 3],
        [false, 100],
      ] as const) {
        const seen: unknown[] = [];
        let cursor: string | undefined;
        do {
          const page = bucket.range({ ...options, reverse, limit, cursor });
          for await (const { key } of page) seen.push(key);
          cursor = page.cursor;
        } while (cursor);
        assert.deepEqual(reverse ? seen.toReversed() : seen, expected);
      }
    }
    const listed = await dev.run(["range", "-b", bucket.name, "--start", "a", "--end", "b"]);
    assert.equal(listed.stdout, "a\tv\nab\tv\n");
    const response = await fetch(`http://${at(httpPort)}/v1/range/${bucket.name}?prefix=b`);
    assert.equal(await response.text(), '{"key":"b","text":"v"}\n{"next":null}\n');
  });
}

test("ranges: a transaction validates a range over a whole bucket", async () => {
  const bucket = db.group("seats").bucket("seats", text);
  const book = (key: string | TupleKey): Promise<void> =>
    bucket.transaction(async (tx) => {
      const { length } = await tx.range().toArray();
      if (length >= 3) return;
      tx.put(key, "taken");
      const own = await tx.range({ reverse: true }).toArray();
      assert.ok(own.some((entry) => String(entry.key) === String(key)));
    });
  await Promise.all([1, 2, 3, 4].flatMap((place) => [book(`seat ${place}`), book([place])]));
  assert.equal((await bucket.range().toArray()).length, 3);
});

test("ranges: the error for a sharded bucket shows the declaration to make", async () => {
  const bucket = db.bucket("sorted", text);
  const error = { code: "INVALID_REQUEST", message: /gramme bucket set \S+ --group main/ };
  for (const options of [{}, { prefix: "a" }, { start: ["ada", 1], end: ["bob", 1] }]) {
    await assert.rejects(bucket.range(options).toArray(), error);
    await assert.rejects(
      bucket.transaction((tx) => tx.range(options).toArray()),
      error,
    );
  }
  const checks = [{ prefix: "a", ifVersions: [] }];
  await assert.rejects(bucket.atomicBatch([{ type: "delete", key: "a" }], { checks }), error);
});

test("ranges: HTTP", async () => {
  const base = `http://${at(httpPort)}/v1`;
  const tuples = [
    ["ada", 1],
    ["ada", 2],
    ["ada", { base64: "/w==" }],
  ];
  const urlOf = (tuple: unknown): string =>
    `${base}/kv/web/${encodeURIComponent(JSON.stringify(tuple))}?tuple=true`;
  for (const tuple of tuples) await fetch(urlOf(tuple), { method: "PUT", body: "v" });
  assert.equal((await fetch(urlOf(tuples[0]), { method: "DELETE" })).status, 204);
  assert.equal(await (await fetch(urlOf(tuples[1]))).text(), "v");
  assert.equal((await fetch(urlOf("ada"))).status, 400);
  const lines = async (query: string): Promise<Record<string, unknown>[]> => {
    const body = await (await fetch(`${base}/range/web?prefix=["ada"]&${query}`)).text();
    return body
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line) as Record<string, unknown>);
  };
  const [first, last] = await lines("reverse=true&limit=1");
  assert.deepEqual(first, { tuple: tuples[2], text: "v" });
  const rest = await lines(`reverse=true&values=false&cursor=${last!["next"] as string}`);
  assert.deepEqual(rest, [{ tuple: tuples[1] }, { next: null }]);
});

test("prefixes: HTTP, gRPC and the CLI select tuple keys by whole parts", async (t) => {
  const bucket = db.bucket("selected", json(), { conflicts: "newest" });
  const keys = [["ada", 1], ["ada", 2], ["adam", 1], "ada", "[x"];
  for (const key of keys) await bucket.put(key, 1, { w: "all" });
  const http = (path: string): Promise<Response> => fetch(`http://${at(httpPort)}/v1/${path}`);
  const cli = async (...args: string[]): Promise<string> => (await dev.run(args)).stdout;
  for (const [prefix, count] of [
    ['["ada"]', 2],
    ["ada", 1],
    ['"[x"', 1],
  ] as const) {
    assert.deepEqual(await (await http(`buckets/selected/count?prefix=${prefix}`)).json(), {
      count,
    });
    const lines = await (await http(`kv/selected?prefix=${prefix}`)).text();
    assert.equal(lines.trim().split("\n").length, count + 1);
  }
  assert.equal((await http("kv/selected?prefix=[x")).status, 400);
  assert.equal(
    await cli("scan", "-b", "selected", "-k", "-p", '["ada"]'),
    '["ada",1]\n["ada",2]\n',
  );
  assert.equal((await dev.run(["scan", "--prefix", ""])).code, 2);

  const transport = createGrpcTransport({ baseUrl: `http://${at(grpcPort)}` });
  const tuplePrefix = [{ kind: { case: "text", value: "ada" } } as const];
  const request = { bucket: "selected", tuplePrefix };
  const catalogue = createClient(Catalogue, transport);
  assert.equal((await catalogue.countKeys(request)).count, 2n);
  await assert.rejects(catalogue.countKeys({ ...request, prefix: Uint8Array.of(1) }), /both set/);
  let listed = 0;
  for await (const page of createClient(KV, transport).scan(request)) listed += page.entries.length;
  assert.equal(listed, 2);

  const backup = mkdtempSync(join(tmpdir(), "gramme-prefix-"));
  t.after(() => rmSync(backup, { recursive: true }));
  await dev.json(["backup", backup, "--bucket", "selected"]);
  await bucket.clear({ all: true });
  for (const key of [
    ["ada", 3],
    ["adam", 3],
  ]) {
    await bucket.put(key, 1);
  }
  await dev.json(["restore", backup, "--exact", "--prefix", '["ada"]']);
  const restored = (await bucket.keys().toArray()).map(String).sort();
  assert.deepEqual(restored, ["ada,1", "ada,2", "adam,3"]);
});

test("ranges: gRPC", async () => {
  const kv = createClient(KV, createGrpcTransport({ baseUrl: `http://${at(grpcPort)}` }));
  const ada = { kind: { case: "text", value: "ada" } } as const;
  const keyOf = (value: number) => {
    return { bucket: "rpc", tuple: [ada, { kind: { case: "number", value } } as const] };
  };
  for (const value of [1, 2, 3]) await kv.put({ ...keyOf(value), value: Uint8Array.of(value) });
  assert.equal((await kv.delete(keyOf(2))).existed, true);
  assert.equal((await kv.get(keyOf(3))).values[0]![0], 3);
  await assert.rejects(kv.get({ ...keyOf(3), key: Uint8Array.of(1) }), /both set/);
  const seen: unknown[] = [];
  let pageToken = "";
  do {
    for await (const page of kv.range({ bucket: "rpc", prefix: [ada], limit: 1, pageToken })) {
      seen.push(...page.entries.map(({ tuple }) => tuple[1]!.kind.value));
      pageToken = page.nextPageToken;
    }
  } while (pageToken !== "");
  assert.deepEqual(seen, [1, 3]);
});

test("ranges: the CLI", async () => {
  const run = (...args: readonly string[]) => dev.run([...args, "--bucket", "cli"]);
  await db.bucket("cli").configure({ kind: "dynamo" });
  const input = [1, 2, 3, 4].map((part) => JSON.stringify({ tuple: ["ada", part], text: "v" }));
  await dev.run(["import", "--bucket", "cli", "-"], { input: input.join("\n") });
  await run("put", "--tuple", '["ada",5]', "tea");
  await run("delete", "--tuple", '["ada",4]');
  assert.equal((await run("get", "--tuple", '["ada",5]')).stdout, "tea\n");
  assert.match((await run("locate", "--tuple", '["ada",5]')).stdout, /^cli\/\["ada",5\]: slot/);
  const first = await run("range", '["ada"]', "--reverse", "--limit", "2", "--r", "all");
  assert.equal(first.stdout, '["ada",5]\ttea\n["ada",3]\tv\n');
  const cursor = /--cursor (\S+)/.exec(first.stderr)![1]!;
  const bounds = ["--start", '["ada",2]', "--end", '["ada",9]', "--timeout", "5000", "--json"];
  const rest = await run("range", '["ada"]', "--reverse", "--cursor", cursor, ...bounds);
  assert.deepEqual(JSON.parse(rest.stdout), { tuple: ["ada", 2], text: "v" });
  assert.equal((await gramme(["range", "ada", "--node", dev.addresses[0]!])).code, 2);
});
