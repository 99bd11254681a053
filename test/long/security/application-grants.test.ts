/** Tests the grants `declare`, `group`, `queue` and `enqueue`, on the native port and over HTTP. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { bytes, connect, GrammeError, json } from "gramme";
import { BucketAccess } from "#src/client/api/buckets/bucket-access.ts";
import { type AdminBackend, CatalogueClient } from "#src/client/api/catalogue-client.ts";
import { stepItems } from "#src/client/api/queues/job-writes.ts";
import { QueueClient } from "#src/client/api/queues/queue-client.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import type { BucketSettingsChange } from "#src/core/model/buckets/catalogue.ts";
import { QUEUE_INDEXES } from "#src/core/model/buckets/index-definition.ts";
import { tupleKeyOf } from "#src/core/model/keys/tuple.ts";
import type { AtomicItem } from "#src/core/protocol/atomic-batch.ts";
import { addItems, internalKey, putItem, triggerItem } from "#src/core/protocol/enqueue-items.ts";
import { LOCAL_CLIENT } from "#src/core/protocol/request-client.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import type { CallOutcome } from "#src/core/retry/call-outcome.ts";
import { Authenticator } from "#src/gateway/auth/authenticator.ts";
import { GatewayBackend } from "#src/gateway/backend/gateway-backend.ts";
import type { JobsDocument } from "#src/gateway/http/key-documents.ts";
import { type Grant, parseGrant } from "#src/net/auth/grant.ts";
import { generateToken, hashToken, type Token } from "#src/net/auth/token.ts";
import { TokenFile, writeTokens } from "#src/net/auth/token-file.ts";
import { startStandaloneNode } from "#src/server/lifecycle/standalone-node.ts";
import { gramme, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { FILLED_COUNTS, fillQueue } from "../../support/filled-queue.ts";
import { at, freePorts } from "../../support/ports.ts";

const dir = mkdtempSync(join(tmpdir(), "gramme-grants-"));
const file = join(dir, "tokens");

const tokens: Token[] = [];

function createToken(name: string, ...lines: readonly string[]): string {
  const secret = generateToken(name);
  const grants = lines.map((line) => parseGrant(line) as Grant);
  tokens.push({ name, hash: hashToken(secret), grants, expiresMs: undefined });
  return secret;
}

const root = createToken("root", "admin", "read *", "write *");
const names = ["mails", "posted", "orders-sent", "sharded", "full", "other-index", "settings"];
const worker = createToken("worker", "group main", ...names.map((name) => `queue ${name}`));
const team = createToken("team", "read *", "write *", "declare a-*", "declare _a-*", "group a");
const hostile = createToken("hostile", "declare *", "group *");
const consumer = createToken("consumer", "queue p-ordered");
const PRODUCED = ["p-plain", "p-ordered", "p-bucket"];
const producer = createToken(
  "producer",
  "read p-data/*",
  "write p-data/*",
  ...PRODUCED.map((name) => `enqueue ${name}`),
);
const monitor = createToken("monitor", "monitor");
const viewer = createToken("viewer", "read orders-sent/*");
const writer = createToken("writer", "read new/*", "write new/*");
const prefixed = createToken("prefixed", "read people/a*", "read orders/*", "write people/a*");
writeTokens(file, tokens);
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
    const { counts } = await (await fillQueue(db, name!, group, all)).stats();
    assert.deepEqual([counts, db.bucket(name!).settings().group], [FILLED_COUNTS, group]);
  }
  // A worker hides the refusal of a journal request, and a declaration that of a wait.
  for (const node of nodes) assert.doesNotMatch(node.stderr, /was refused/);
  await assert.rejects(db.bucket("sharded").configure({ tenantLimit: 2 }), {
    code: "FORBIDDEN",
  });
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
    ["settings", { group: "other" }, true],
    ["mails", { group: false }, true],
    ["mails", { indexes: QUEUE_INDEXES, tenantLimit: 2 }],
    ["mails", { tenantLimit: null }, true],
    ["settings", { group: "main", ttlMs: 1 }, true],
    ["settings", { kind: "dynamo" }],
    ["settings", { sharded: true }, true],
    ["settings", { indexes: QUEUE_INDEXES, database: 1 }],
    ["mails", { indexes: { queue: { ...QUEUE_INDEXES["queue"]!, unique: true } } }],
    ["mails", { indexes: null }],
    ["other-index", { indexes: { queue: null } }],
    ["full", { indexes: QUEUE_INDEXES }],
    ["mails2", { indexes: QUEUE_INDEXES }, true],
    ["mails2", { group: "main" }, true],
  ];
  const isForbidden = (error: unknown): boolean => GrammeError.is(error, "FORBIDDEN");
  try {
    for (const [bucket, change, ifEmpty] of refused) {
      const sent = client.admin(undefined, "bucket.change", { bucket, change, ifEmpty });
      await assert.rejects(sent, isForbidden, JSON.stringify([bucket, change]));
      assert.equal((await call(worker, `buckets/${bucket}/settings`, change)).status, 403);
    }
    for (const change of [
      { indexes: QUEUE_INDEXES, tenantLimit: 2 },
      { kind: "dynamo" },
    ] as const) {
      const params = { bucket: "mails", change, ifEmpty: true };
      const result = await client.admin(undefined, "bucket.change", params);
      assert.match(JSON.stringify(result), /"rejected".*already exists/);
    }
    // This skips the listing with which a queue's handle looks for keys.
    const declared = new CatalogueClient(client).declare("full", { indexes: QUEUE_INDEXES });
    await assert.rejects(declared, { code: "KIND_MISMATCH", message: /has keys/ });
    const awaited = client.admin(undefined, "bucket.await", { bucket: "mails2", epoch: 0 });
    await assert.rejects(awaited, isForbidden);
  } finally {
    await client.close();
  }
  await assert.rejects(db.bucket("mails2").get("a"), isForbidden);
  assert.deepEqual([all.bucket("full").settings(), await all.bucket("full").get("a")], [{}, 1]);
  await all.bucket("full").put("a", 2);
  const indexes = { byName: { paths: ["name"] } };
  assert.equal((await call(worker, "buckets/settings/settings", { indexes })).status, 200);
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

test("declare grant: it declares what the handles state, in its own group only", async () => {
  await using own = await connect(cluster, { token: team });
  await own.bucket("a-carts", undefined, { conflicts: "siblings", w: "all" }).put("ada", 1);
  const users = own.group("a").bucket<{ mail: string }>("a-users");
  await users.configureIndexes({ byMail: { paths: ["mail"], unique: true } });
  await users.put("ada", { mail: "ada@example.com" });
  await own.queue("a-jobs", undefined, { tenantLimit: 3 }).enqueue(["ada", 1], 1);
  assert.equal(own.bucket("a-jobs").settings().tenantLimit, 3);
  await all.bucket("a-users").configure({ journal: { retentionMs: 60_000 } });
  const keys: unknown[] = [];
  await users.consume("mail", ({ key }) => keys.push(key), { snapshot: true, untilCaughtUp: true });
  assert.deepEqual([keys, own.bucket("_a-users.mail").settings().group], [["ada"], "a"]);

  for (const [group, bucket, grant] of [
    ["main", "a-new", "group main"],
    ["a2", "a-new", "group a2"],
    ["a", "b-new", "declare b-new"],
  ] as const) {
    const refusal = { code: "FORBIDDEN", message: new RegExp(`--allow "${grant}"`) };
    await assert.rejects(own.group(group).bucket(bucket).put("a", 1), refusal);
  }
  for (const change of [{ ttlMs: 1 }, { group: "a2" }, { indexes: { byMail: null } }] as const) {
    await assert.rejects(users.configure(change), { code: "FORBIDDEN" });
  }
});

test("declare grant: it repeats a declaration once the keys are gone", async () => {
  await using own = await connect(cluster, { token: team });
  await own.bucket("a-late").put("a", 1);
  await assert.rejects(own.group("a").bucket("a-late").get("a"), { code: "KIND_MISMATCH" });
  await own.bucket("a-late").delete("a");
  await own.group("a").bucket("a-late").put("a", 2);
});

test("declare grant: a node limits the running declarations, and a client waits", async (t) => {
  const client = await RemoteClient.connect(cluster, { token: hostile });
  t.after(() => client.close());
  const { id } = client.layout().nodes[0]!;
  const change = { group: "many" };
  const consumers = { bucket: "_consumers", change: { indexes: QUEUE_INDEXES } };
  await assert.rejects(client.admin(id, "bucket.change", consumers), { code: "FORBIDDEN" });
  const sent = Array.from({ length: 16 }, (_, index) => {
    return client.admin(id, "bucket.change", { bucket: `many${index}`, change, ifEmpty: true });
  });
  const excess = client.admin(id, "bucket.change", { bucket: "excess", change, ifEmpty: true });
  const backend: AdminBackend = {
    layout: () => client.layout(),
    admin: (node, method, params) => client.admin(node ?? id, method, params),
  };
  const declared = new CatalogueClient(backend).declare("excess", change);
  await assert.rejects(excess, { code: "OVERLOADED" });
  await Promise.all([...sent, declared]);
});

test("enqueue grant: it enqueues, also in transactions that conflict", async () => {
  await using narrow = await connect(cluster, { token: producer });
  const [plain, ordered] = [narrow.queue("p-plain"), narrow.queue("p-ordered")];
  await assert.rejects(plain.enqueue("a", 1), /FORBIDDEN.*once the queue has been declared/);
  await all.queue("p-plain").stats();
  await all.queue("p-ordered", undefined, { ordered: true }).stats();
  await Promise.all(["a", "b", "c"].map((key) => plain.enqueue(key, 1, { priority: 1 })));
  await ordered.enqueue(["ada", 0], 0);
  const data = narrow.bucket<number>("p-data");
  const send = () =>
    narrow.transaction(async (tx) => {
      const count = ((await tx.in(data).get("count")) ?? 0) + 1;
      tx.in(data).put("count", count);
      tx.in(ordered).enqueue(["ada", count], count);
      tx.in(plain).enqueue(`job ${count}`, count);
    });
  await Promise.all([send(), send(), send()]);
  assert.equal((await all.queue("p-plain").stats()).counts.ready, 6);
  const [values, stop] = [[] as unknown[], new AbortController()];
  const handle = ({ value }: { value: unknown }) => values.push(value) === 4 && stop.abort();
  await all.queue("p-ordered").work(handle, { signal: stop.signal });
  assert.deepEqual(values, [0, 1, 2, 3]);
});

test("enqueue grant: it reads, cancels, claims and replaces nothing", async (t) => {
  await all.queue("p-ordered").enqueue(["bob", 1], "kept");
  await all.bucket("p-bucket").put(["bob", 1], "kept");
  await using narrow = await connect(cluster, { token: producer });
  const queue = narrow.queue("p-ordered");
  for (const refused of [
    () => queue.get(["bob", 1]),
    () => queue.stats(),
    () => queue.cancel(["bob", 1]),
    () => narrow.transaction((tx) => tx.in(queue).cancel(["bob", 1])),
    () => queue.work(() => {}),
    () => queue.schedule("daily", "0 0 * * *", 1),
    () => narrow.bucket("p-ordered").delete(["bob", 1]),
    () => narrow.queue("mails").enqueue("a", 1),
  ]) {
    await assert.rejects(refused, { code: "FORBIDDEN" }, String(refused));
  }

  const client = await RemoteClient.connect(cluster, { token: producer });
  t.after(() => client.close());
  const key = tupleKeyOf("p-ordered", ["bob", 1]);
  const job = { id: "1", value: Buffer.from("1"), priority: 0, delayMs: 0, at: undefined };
  const unlisted = { ...job, entryId: undefined };
  const whole = addItems(key, { ...job, entryId: "e".repeat(20) });
  const [add, entry, trigger] = whole as [AtomicItem, AtomicItem, AtomicItem];
  const delayed = putItem(trigger.key, { state: "delayed", at: Number.MAX_SAFE_INTEGER });
  const codeOf = async (items: readonly AtomicItem[], ttlMs = 0): Promise<unknown> => {
    const body = { checks: [], items };
    const request = clientRequest({ operation: "batch", key: items[0]!.key, body, ttlMs });
    const outcome = await new Promise<CallOutcome>((resolve) => client.submit(request, resolve));
    return "code" in outcome ? outcome.code : outcome.kind;
  };
  for (const [problem, forged] of Object.entries({
    "no entry": [add],
    "no trigger": [add, entry],
    "only an entry": [entry],
    "only a trigger": [trigger],
    "a delayed trigger": [add, entry, delayed],
    "another tenant's trigger": [add, entry, triggerItem(tupleKeyOf("p-ordered", ["ada"]))],
    "a list that expires": [add, { ...entry, ttlMs: 1 }, trigger],
    "a short entry": addItems(key, { ...job, entryId: "e" }),
    "a schedule": addItems(internalKey(key, "schedule"), unlisted),
    "a claim": [...whole, ...stepItems({ key, expected: {}, change: { state: "running" } }, false)],
    "an end": [...whole, ...stepItems({ key, expected: {} }, false)],
    "no queue": addItems(tupleKeyOf("p-bucket", ["bob", 1]), unlisted),
  })) {
    assert.equal(await codeOf(forged), "FORBIDDEN", problem);
  }
  assert.equal(await codeOf(whole, 1), "FORBIDDEN");
  assert.equal((await all.queue("p-ordered").get(["bob", 1]))?.value, "kept");
  assert.equal(await codeOf(whole), "result");
});

test("a gateway declares a queue and enqueues with the same grants", async (t) => {
  const node = await startStandaloneNode();
  const gateway = new GatewayBackend();
  gateway.serve(node);
  t.after(() => gateway.close().then(() => node.host.close()));
  const authenticator = new Authenticator(new TokenFile(file));
  const queueOf = (token: string, tenantLimit?: number): QueueClient => {
    const scope = gateway.scope(
      authenticator.authenticate(`Bearer ${token}`, "token", LOCAL_CLIENT),
    );
    return new QueueClient(
      new BucketAccess({ scope, name: "p-ordered", codec: json() }),
      tenantLimit,
    );
  };
  const enqueue = (queue: QueueClient) => queue.enqueue(["ada", 1], Buffer.from("1"), {});
  await assert.rejects(enqueue(queueOf(team, 1)), /FORBIDDEN.*"declare p-ordered"/);
  await enqueue(queueOf(consumer, 1));
  await enqueue(queueOf(producer));
  await queueOf(producer).enqueue("plain", Buffer.from("1"), {});
  await assert.rejects(queueOf(producer).get("plain"), { code: "FORBIDDEN" });
});

function sendHttp(token: string, line: string, body?: string | Uint8Array): Promise<Response> {
  const [method, path] = line.split(" ") as [string, string];
  const headers = { authorization: `Bearer ${token}` };
  return fetch(`http://${at(http)}/v1/queues/${path}`, { method, headers, body: body ?? null });
}

test("queue grant: it enqueues over HTTP, but only in an existing queue", async () => {
  const post = async (path: string, body: string | Uint8Array = "1", token = worker) =>
    (await sendHttp(token, `POST posted/jobs/${path}`, body)).status;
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
    (await sendHttp(token, line.replace(" ", " orders-sent/jobs"))).status;
  const changes = ['POST /["dead",1]/replay?tuple=true', "DELETE /0"];
  for (const token of [monitor, writer]) assert.equal(await statusOf(token, "GET "), 403);
  for (const line of changes) assert.equal(await statusOf(viewer, line), 403);
  const listing = await sendHttp(viewer, "GET orders-sent/jobs?state=delayed");
  const { jobs, hasMore } = (await listing.json()) as JobsDocument;
  assert.deepEqual([jobs.length, hasMore], [100, true]);
  assert.deepEqual(jobs.at(-1)!.value, { text: `"${"x".repeat(1_023)}`, bytes: 2_002 });
  for (const line of changes) assert.equal(await statusOf(worker, line), 204);
});
