/** Tests the grant `queue NAME` with real tokens, on the native port and over HTTP. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { bytes, connect, GrammeError } from "gramme";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import type { BucketSettingsChange } from "#src/core/model/buckets/catalogue.ts";
import { QUEUE_INDEXES } from "#src/core/model/buckets/index-definition.ts";
import type { JobsDocument } from "#src/gateway/http/key-documents.ts";
import { gramme, grammeJson, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { FILLED_COUNTS, fillQueue } from "../../support/filled-queue.ts";
import { at, freePorts } from "../../support/ports.ts";

const dir = mkdtempSync(join(tmpdir(), "gramme-queue-grant-"));
const file = join(dir, "tokens");

async function createToken(name: string, ...grants: readonly string[]): Promise<string> {
  const args = ["tokens", "create", name, "--file", file, "--allow", ...grants];
  return String((await grammeJson(args))["token"]);
}

const root = await createToken("root", "admin", "read *", "write *");
const names = ["mails", "posted", "orders-sent", "sharded", "full", "other-index", "settings"];
const worker = await createToken("worker", ...names.map((name) => `queue ${name}`));
const monitor = await createToken("monitor", "monitor");
const viewer = await createToken("viewer", "read orders-sent/*");
const writer = await createToken("writer", "read new/*", "write new/*");
const prefixed = await createToken(
  "prefixed",
  "read people/a*",
  "read orders/*",
  "write people/a*",
);
const [http = 0, ...ports] = await freePorts(3);
const cluster = ports.map(at);
const nodes = await Promise.all(
  cluster.map((listen, index) => {
    const shared = ["--bootstrap-expect", "2", "--seeds", cluster.join(), ...SMALL_RING];
    const own = ["--id", `n${index}`, "--listen", listen, ...(index ? [] : ["--http", at(http)])];
    const env = { GRAMME_SECRET: "a secret that is long enough for a cluster" };
    return RunningProcess.start(["start", ...own, ...shared, "--tokens", file], env);
  }),
);
const [all, db] = [
  await connect(cluster, { token: root }),
  await connect(cluster, { token: worker }),
];
after(async () => {
  await Promise.all([all.close(), db.close()]);
  await Promise.all(nodes.map((node) => node.stop()));
  rmSync(dir, { recursive: true });
});

function call(token: string, path: string, change?: object): Promise<Response> {
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  const patch = change && { method: "PATCH", body: JSON.stringify(change) };
  return fetch(`http://${at(http)}/v1/${path}`, { headers, ...patch });
}

test("queue grant: it declares a queue, enqueues and works without a refusal", async () => {
  for (const [name, group] of [["mails", "main"], ["sharded"]]) {
    const { counts } = await (await fillQueue(db, name!, group)).stats();
    assert.deepEqual([counts, db.bucket(name!).settings().group], [FILLED_COUNTS, group]);
  }
  // A worker hides the refusal of a journal request, and a declaration that of a wait.
  for (const node of nodes) assert.doesNotMatch(node.stderr, /was refused/);
  await assert.rejects(db.bucket("sharded").configure({ indexes: { queue: null } }), {
    code: "FORBIDDEN",
  });
});

function send(token: string, line: string, body?: string | Uint8Array): Promise<Response> {
  const [method, path] = line.split(" ") as [string, string];
  const headers = { authorization: `Bearer ${token}` };
  return fetch(`http://${at(http)}/v1/queues/${path}`, { method, headers, body: body ?? null });
}

test("queue grant: it enqueues over HTTP, but only in an existing queue", async () => {
  const post = async (path: string, body: string | Uint8Array = "1", token = worker) =>
    (await send(token, `POST posted/jobs/${path}`, body)).status;
  assert.equal(await post("early"), 404);
  const queue = db.queue("posted");
  await queue.stats();
  await eventually("an enqueue", async () => assert.equal(await post("low", '{"n":1}'), 204));
  const dueAt = Date.now() + 3_600_000;
  const statuses = [
    await post("high?priority=5", '{"n":2}'),
    await post('["ada",17]?tuple=true&delayMs=3600000&timeoutMs=10000'),
    await post(`bytes?at=${dueAt}`, Uint8Array.of(0, 255)),
    await post("both?at=1&delayMs=1"),
    await post("refused", "1", writer),
    await post("refused", "1", "gramme_unknown"),
  ];
  assert.deepEqual(statuses, [204, 204, 204, 400, 403, 401]);
  assert.equal((await queue.get(["ada", 17]))?.state, "delayed");
  const binary = (await db.queue("posted", bytes).get("bytes"))!;
  assert.deepEqual([binary.at, [...binary.value]], [dueAt, [0, 255]]);
  const [ran, stop] = [[] as unknown[], new AbortController()];
  await queue.work(({ key, value }) => ran.push([key, value]) === 2 && stop.abort(), {
    concurrency: 1,
    signal: stop.signal,
  });
  assert.deepEqual(ran, [
    ["high", { n: 2 }],
    ["low", { n: 1 }],
  ]);
});

test("queue grant: over HTTP, a listing needs read, and a cancel or a replay also write", async () => {
  await fillQueue(all, "orders-sent", "main");
  const keys = Array.from({ length: 101 }, (_, index) => `${index}`);
  await all.transaction((tx) => {
    const queue = tx.in(all.queue("orders-sent"));
    for (const key of keys) queue.enqueue(key, "x".repeat(2_000), { delayMs: 3_600_000 });
  });
  const statusOf = async (token: string, line: string): Promise<number> =>
    (await send(token, line.replace(" ", " orders-sent/jobs"))).status;
  const changes = ['POST /["dead",1]/replay?tuple=true', "DELETE /0"];
  for (const token of [monitor, writer]) assert.equal(await statusOf(token, "GET "), 403);
  for (const line of changes) assert.equal(await statusOf(viewer, line), 403);
  const listing = await send(viewer, "GET orders-sent/jobs?state=delayed");
  const { jobs, hasMore } = (await listing.json()) as JobsDocument;
  assert.deepEqual([jobs.length, hasMore], [100, true]);
  assert.deepEqual(jobs.at(-1)!.value, { text: `"${"x".repeat(1_023)}`, bytes: 2_002 });
  for (const line of changes) assert.equal(await statusOf(worker, line), 204);
});

test("prefix grant: an empty listing causes no refusal, and is checked if it may be", async () => {
  for (const name of ["people", "orders"]) await all.group("main").bucket(name).put(["ada", 1], 1);
  await using narrow = await connect(cluster, { token: prefixed });
  const [people, orders] = [narrow.bucket("people"), narrow.bucket("orders")];
  const options = { prefix: "ada" };
  assert.deepEqual(await people.keys(options).toArray(), []);
  assert.deepEqual(await people.range(options).toArray(), []);
  assert.equal((await call(prefixed, "kv/people?prefix=ada")).status, 200);
  await assert.rejects(orders.keys(options).toArray(), { code: "INVALID_ARGUMENT" });
  await assert.rejects(orders.range(options).toArray(), { code: "INVALID_ARGUMENT" });
  assert.equal((await call(prefixed, "kv/orders?prefix=ada")).status, 400);
  for (const node of nodes) assert.doesNotMatch(node.stderr, /Token prefixed .* was refused/);
});

test("queue grant: a token without it is told the grant", async () => {
  await using narrow = await connect(cluster, { token: writer });
  for (const [place, name] of [
    [narrow, "mails"],
    [narrow, "unknown"],
    [narrow, "new"],
    [narrow.group("main"), "new"],
    [db, "mails2"],
  ] as const) {
    const queue = place.queue(name);
    const refusal = { code: "FORBIDDEN", message: new RegExp(`"queue ${name}"`) };
    await assert.rejects(queue.enqueue("a", 1), refusal);
    await assert.rejects(
      queue.work(() => {}),
      refusal,
    );
  }
});

test("queue grant: it moves no keys, and changes nothing else", async () => {
  await all.bucket("full").put("a", 1);
  await assert.rejects(db.group("main").queue("full").enqueue("b", 1), { code: "KIND_MISMATCH" });
  await assert.rejects(db.group("next").queue("mails").enqueue("b", 1), { code: "KIND_MISMATCH" });
  await all.bucket("other-index").configureIndexes({ queue: { paths: ["n"] } });
  const client = await RemoteClient.connect(cluster, { token: worker });
  const refused: readonly [string, BucketSettingsChange, ifEmpty?: true][] = [
    ["full", { group: "main" }],
    // The first declaration has found keys, and each repetition would make two more layouts.
    ["full", { group: "main" }, true],
    ["mails", { group: false }, true],
    ["settings", { group: "main", ttlMs: 1 }, true],
    ["settings", { kind: "dynamo" }, true],
    ["settings", { indexes: QUEUE_INDEXES, database: 1 }],
    ["settings", { indexes: { ...QUEUE_INDEXES, byN: { paths: ["n"] } } }],
    ["settings", { indexes: { queue: { paths: ["n"] } } }],
    ["mails", { indexes: { queue: { ...QUEUE_INDEXES["queue"]!, unique: true } } }],
    ["mails", { indexes: null }],
    ["other-index", { indexes: { queue: null } }],
    ["mails2", { indexes: QUEUE_INDEXES }],
    ["mails2", { group: "main" }, true],
  ];
  const isForbidden = (error: unknown): boolean => GrammeError.is(error, "FORBIDDEN");
  try {
    for (const [bucket, change, ifEmpty] of refused) {
      const sent = client.admin(undefined, "bucket.change", { bucket, change, ifEmpty });
      await assert.rejects(sent, isForbidden, JSON.stringify([bucket, change]));
      assert.equal((await call(worker, `buckets/${bucket}/settings`, change)).status, 403);
    }
    const awaited = client.admin(undefined, "bucket.await", { bucket: "mails2", epoch: 0 });
    await assert.rejects(awaited, isForbidden);
  } finally {
    await client.close();
  }
  await assert.rejects(db.bucket("mails2").get("a"), isForbidden);
  assert.deepEqual([all.bucket("full").settings(), await all.bucket("full").get("a")], [{}, 1]);
  const declared = await call(worker, "buckets/settings/settings", { indexes: QUEUE_INDEXES });
  assert.equal(declared.status, 200);
});

test("queue grant: only a token that may read a queue sees its keys", async () => {
  const queuesOf = async (token: string): Promise<string> => (await call(token, "queues")).text();
  await eventually("a reading", async () => assert.match(await queuesOf(worker), /"tuple"/));
  assert.match(await queuesOf(monitor), /"oldestDue":{"state"/);
  assert.equal(await queuesOf(writer), '{"queues":[]}\n');
  assert.match(await (await call(worker, "buckets")).text(), /"mails"/);
  const run = (...args: string[]) =>
    gramme(["queue", ...args, "--node", cluster[0]!], { env: { GRAMME_TOKEN: writer } });
  assert.match((await run()).stderr, /queue mails is omitted/);
  assert.equal((await run("stats", "mails")).code, 2);
});
