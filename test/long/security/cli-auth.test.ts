/** Tokens on the native port, and authentication between nodes, with real processes. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { targetLayoutOf } from "#src/core/model/ring/placement/desired-layout.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { GrammeError, connect, json, open } from "#src/index.ts";
import { ADMIN_METHODS, checkAdminParams } from "#src/net/admin-methods.ts";
import { type Grant, parseGrant } from "#src/net/auth/grant.ts";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { generateToken, hashToken, type Token } from "#src/net/auth/token.ts";
import { Certificates } from "../../support/certificates.ts";
import { gramme, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";
import { streamOpen } from "../../support/partition-rows.ts";

const ENV = { GRAMME_SECRET: "a secret that is long enough for a cluster" };
const dir = mkdtempSync(join(tmpdir(), "gramme-auth-"));
const file = join(dir, "tokens");
const tokens = new Map<string, Token>();
const root = addToken("root", ["admin", "read *", "write *"]);
const shop = addToken("shop", ["read carts/a*", "write carts/a*", "read locks/a*"]);
const reader = addToken("reader", ["read indexed/*"]);
const operator = addToken("operator", ["admin"]);
const monitor = addToken("monitor", ["monitor"]);
const revoked = addToken("revoked", ["read *"]);
const watcher = addToken("watcher", ["read seen/a*", "read seen/b*"]);
const slow = addToken("slow", ["read *"], { rate: 1 });
const counter = addToken("counter", ["read *"], { rate: 1 });
const expired = addToken("expired", ["read *"], { expiresMs: 1 });
const [port0 = 0, port1 = 0, redisPort = 0, sparePort = 0] = await freePorts(4);
const cluster = [at(port0), at(port1)];
const nodes: RunningProcess[] = [];

function addToken(name: string, lines: readonly string[], fields: Partial<Token> = {}): string {
  const secret = generateToken(name);
  const grants = lines.map((line) => parseGrant(line) as Grant);
  tokens.set(name, { name, hash: hashToken(secret), grants, expiresMs: undefined, ...fields });
  writeTokens(file, tokens.values());
  return secret;
}

async function collect<Item>(source: AsyncIterable<Item>): Promise<Item[]> {
  const items: Item[] = [];
  for await (const item of source) items.push(item);
  return items;
}

function isForbidden(error: unknown): boolean {
  return GrammeError.is(error, "FORBIDDEN");
}

// A bootstrap makes the nodes use status, layout and peer connections.
before(async () => {
  const shared = ["--bootstrap-expect", "2", "--seeds", cluster.join(), "--tokens", file];
  const start = async (id: string, port: number, more: readonly string[] = []): Promise<void> => {
    const args = ["start", "--id", id, "--listen", at(port), ...shared, ...SMALL_RING, ...more];
    nodes.push(await RunningProcess.start(args, ENV));
  };
  await Promise.all([start("db-0", port0, ["--redis", at(redisPort)]), start("db-1", port1)]);
});

after(async () => {
  await Promise.all(nodes.map((node) => node.stop()));
  rmSync(dir, { recursive: true });
});

test("auth: the native port rejects a missing, unknown or expired token", async () => {
  for (const token of [undefined, generateToken("root"), expired]) {
    await assert.rejects(connect(cluster, { token }), isForbidden);
  }
  await assert.rejects(connect(cluster, { token: "hunter2" }), (error: GrammeError) => {
    return error.code === "INVALID_ARGUMENT" && !error.message.includes("hunter2");
  });
});

test("auth: a narrow token reads, writes, scans and watches only its own keys", async () => {
  await using all = await connect(cluster, { token: root });
  await using db = await open({ cluster, token: shop });
  const carts = db.bucket("carts");
  const locks = db.bucket("locks", json());
  using watch = await carts.watch({ prefix: "a" });
  await all.bucket("carts").put("bob", 1);
  for (const key of ["ada", "bob"]) {
    await all.bucket("locks", json()).put(key, 1);
  }
  await carts.put("ada", 2);
  const { value: event } = await watch[Symbol.asyncIterator]().next();
  assert.deepEqual(event?.type === "put" && [event.key, event.value], ["ada", 2]);
  for (const bucket of [carts, locks]) {
    assert.deepEqual(await collect(bucket.keys({ prefix: "a" })), ["ada"]);
    await assert.rejects(collect(bucket.keys()), isForbidden);
    await assert.rejects(bucket.watch(), isForbidden);
    await assert.rejects(bucket.get("bob"), isForbidden);
    await assert.rejects(bucket.put("bob", 3), isForbidden);
    await assert.rejects(bucket.delete("bob"), isForbidden);
  }
  await assert.rejects(locks.put("ada", 3), isForbidden);
  await assert.rejects(db.status(), isForbidden);
  assert.equal(await all.bucket("carts").get("bob"), 1);

  // The gateway lists keys over its node's own connections to the other member.
  using redis = new RawRedisClient(redisPort);
  await all.put("motto", "hello");
  assert.match(await redis.send(`AUTH ${root}`, "GRAMME.BUCKET default", "KEYS *"), /motto/);
});

test("auth: a declaration needs the admin grant only if it changes something", async () => {
  const indexes = { byN: { paths: ["n"] }, byM: { paths: ["m"], unique: false } };
  await using all = await connect(cluster, { token: root });
  const settings = { group: "main", indexes: { byId: { paths: ["id"], unique: true } } };
  await all.bucket("indexed").configure(settings);
  await all.bucket("indexed").configureIndexes(indexes);
  await all.bucket("indexed").put("a", { n: 1 });
  await using db = await connect(cluster, { token: reader });
  const { byN } = await db.bucket("indexed").configureIndexes(indexes);
  assert.equal((await byN.find([1]))?.key, "a");
  const bucket = db.bucket("indexed");
  await bucket.configureIndexes({ byN: indexes.byN });
  await assert.rejects(bucket.configureIndexes({ byK: { paths: ["k"] } }), isForbidden);
  await assert.rejects(bucket.configure({ indexes: { byN: null } }), isForbidden);
  assert.deepEqual(await bucket.configure(settings), bucket.settings());
  await assert.rejects(bucket.configure({ ...settings, ttlMs: 1 }), isForbidden);
});

test("auth: locate shows versions only to an admin who may read the key", async () => {
  await using all = await connect(cluster, { token: root });
  await all.put("located", 1, { w: "all" });
  for (const token of [root, operator, watcher]) {
    const args = ["locate", "located", "--json", "--node", cluster[0]!];
    const { code, stdout } = await gramme(args, { env: { GRAMME_TOKEN: token } });
    assert.deepEqual([code, stdout.includes('"actor"')], token === root ? [0, true] : [2, false]);
  }
});

test("auth: a monitor token reads status, but no data, and changes nothing", async () => {
  const client = await RemoteClient.connect(cluster, { token: monitor });
  await using db = await connect(cluster, { token: monitor });
  try {
    await db.status();
    assert.ok("stages" in (await client.admin(undefined, "layout.status", {}, 5_000)));
    await assert.rejects(client.admin(undefined, "layout.pause", {}, 5_000), isForbidden);
    await assert.rejects(db.get("motto"), isForbidden);
  } finally {
    await client.close();
  }
});

test("auth: admin methods need a grant, and raw rows need data grants too", async () => {
  const narrow = await RemoteClient.connect(cluster, { token: shop });
  const admin = await RemoteClient.connect(cluster, { token: operator });
  try {
    const layout = narrow.layout();
    const { epoch } = layout;
    const node = nodeId("db-0");
    const change = { baseEpoch: epoch, target: targetLayoutOf(layout) };
    const settings = { bucket: "carts", change: { ttlMs: 1_000 } };
    // These two reveal only the layout's epoch and the token's own grants.
    const forAnyToken = ["layout.await", "access.read"];
    assert.deepEqual(await narrow.admin(node, "layout.await", { epoch }, 5_000), { epoch });
    const access = await narrow.admin(node, "access.read", { prefix: "" }, 5_000);
    assert.deepEqual(access, { isAllowed: false });
    for (const method of ADMIN_METHODS.filter((each) => !forAnyToken.includes(each))) {
      const valid = [
        {},
        { target: node },
        { from: 0 },
        { epoch },
        change,
        settings,
        { flags: "" },
        { isOn: false },
        { group: "b", isOn: false },
        { node: { id: node, address: "", weight: 1, zone: "" }, freeBytes: 0 },
        { partition: 0, keyHash: 0 },
        { action: "backup", result: "started" },
        { keys: 1, slowRequests: 1 },
        { partitions: [] },
        { span: "5m" },
        { bucket: "b", group: "b" },
        { bucket: "b", epoch: 0 },
        { args: [], caller: 0, after: 0 },
        { node, listener: "a", sequence: 0, counts: [] },
        { sender: { id: "0".repeat(40), node, address: "db-0:1" }, request: { kind: "ping" } },
      ]
        .map((params) => checkAdminParams(method, params))
        .find((checked) => "params" in checked);
      assert.ok(valid !== undefined, `add parameters for ${method}`);
      await assert.rejects(narrow.admin(node, method, valid.params, 5_000), isForbidden, method);
    }
    assert.ok("stages" in (await admin.admin(node, "layout.status", {}, 5_000)));
    const records = [{ key: "carts/ada" as Key, record: Uint8Array.of(0) }];
    for (const request of [
      { kind: "rows-request", epoch, partition: 0, message: streamOpen() },
      { kind: "merge-request", epoch, records },
      { kind: "record-request", epoch, key: records[0]!.key },
    ] as const) {
      await assert.rejects(narrow.copy(node, request, 5_000), isForbidden);
      await assert.rejects(admin.copy(node, request, 5_000), isForbidden);
    }
  } finally {
    await Promise.all([narrow.close(), admin.close()]);
  }
});

test("auth: a count of keys counts toward the rate limit", async (t) => {
  const client = await RemoteClient.connect(cluster, { token: counter });
  t.after(() => client.close());
  const counts = Array.from({ length: 20 }, () => {
    return client.admin(nodeId("db-0"), "keys.count", { partitions: [0] }, 5_000);
  });
  await assert.rejects(Promise.all(counts), /limited to 1 requests per second/);
});

test("auth: rate limits and revocation apply to open connections", async () => {
  await using limited = await connect(cluster, { token: slow });
  await using writer = await connect(cluster, { token: root });
  using feed = await limited.watch({ prefix: "fed" });
  const reads = Array.from({ length: 20 }, () => limited.get("a", { retries: 0 }));
  await assert.rejects(Promise.all(reads), /limited to 1 requests per second/);
  // The token has no requests left, but its feed continues.
  const changes = feed[Symbol.asyncIterator]();
  for (let count = 0; count < 20; count++) {
    await writer.put("fed", count);
    const { value: change } = await changes.next();
    assert.equal(change?.type === "put" && change.value, count);
  }

  await using db = await connect(cluster, { token: revoked });
  using watch = await db.bucket("quiet").watch();
  await db.get("a");
  tokens.delete("revoked");
  writeTokens(file, tokens.values());
  await assert.rejects(collect(watch), isForbidden);
  await eventually("the revocation", () => assert.rejects(db.get("a"), isForbidden));
});

test("auth: watches share requests within each grant, and end when theirs is gone", async () => {
  await using db = await connect(cluster, { token: watcher });
  await using writer = await connect(cluster, { token: root });
  const [seen, written] = [db.bucket("seen"), writer.bucket("seen")];
  const keys = Array.from({ length: 600 }, (_, index) => `${index % 2 ? "b" : "a"}${index}:`);
  const refused = assert.rejects(seen.watch({ prefix: "c" }), isForbidden);
  const feeds = await Promise.all(keys.map((prefix) => seen.watch({ prefix })));
  await refused;
  const iterators = feeds.map((feed) => feed[Symbol.asyncIterator]());
  const nextKey = async (index: number): Promise<unknown> => {
    const { value: change } = await iterators[index]!.next();
    return change?.type === "put" && change.key;
  };
  const first = Promise.all(keys.map((_, index) => nextKey(index)));
  await Promise.all(keys.map((key) => written.put(key, 1)));
  assert.deepEqual(await first, keys);

  const grants = ["read seen/a0:*", "read seen/b*"].map((line) => parseGrant(line) as Grant);
  tokens.set("watcher", { ...tokens.get("watcher")!, grants });
  writeTokens(file, tokens.values());
  await assert.rejects(nextKey(2), isForbidden);
  for (const index of [0, 1]) {
    await written.put(keys[index]!, 2);
    assert.equal(await nextKey(index), keys[index]);
  }
});

test("auth: client commands take a token from --token-file or GRAMME_TOKEN", async () => {
  const node = ["--node", at(port0)];
  const backup = ["backup", join(dir, "backup")];
  const safeToStop = ["safe-to-stop", "db-0"];
  const reweight = ["layout", "apply", "--weight", "db-0=2"];
  const declare = ["bucket", "set", "carts", "--ttl", "1s"];
  const finalize = ["finalize-upgrade", "--yes"];
  for (const command of [
    ["put", "a", "1"],
    ["atomic-batch", "delete", '["a"]'],
    reweight,
    backup,
    safeToStop,
    finalize,
    declare,
  ]) {
    for (const env of [{}, { GRAMME_TOKEN: shop }]) {
      const { code, stderr } = await gramme([...command, ...node], { env });
      assert.equal(code, 2, stderr);
      assert.match(stderr, /FORBIDDEN/);
      assert.ok(!stderr.includes(shop));
    }
  }
  writeFileSync(join(dir, "root"), `${root}\n`);
  const allowed = await gramme([...backup, ...node, "--token-file", join(dir, "root")]);
  assert.equal(allowed.code, 0, allowed.stderr);
  const verdict = await gramme([...safeToStop, ...node, "--token-file", join(dir, "root")]);
  assert.match(verdict.stdout, /^db-0 is (not )?safe to stop/, verdict.stderr);
});

test("auth: a node with a wrong secret or none cannot join, and both sides log the reason", async () => {
  const args = ["start", "--id", "db-9", "--listen", at(sparePort), "--join", at(port0)];
  const wrong = join(dir, "wrong");
  writeFileSync(wrong, "another secret that is also long enough");
  for (const [more, reason] of [
    [["--secret-file", wrong], /WRONG_SECRET.*different cluster secrets/],
    [[], /WRONG_SECRET.*only one of the two/],
  ] as const) {
    const intruder = RunningProcess.watch([...args, "--auto-join", ...more]);
    try {
      await eventually("both messages", async () => {
        assert.match(intruder.stderr, reason);
        assert.match(nodes.map(({ stderr }) => stderr).join(), reason);
      });
    } finally {
      await intruder.stop();
    }
  }
  const client = await RemoteClient.connect(cluster, { token: shop });
  assert.equal(client.layout().nodes.length, 2);
  await client.close();

  const { code, stderr } = await gramme([...args, "--tokens", file]);
  assert.equal(code, 2);
  assert.match(stderr, /claiming to be a node/);
});

test("auth: with TLS, a client needs a token and a node needs only its certificate", async (t) => {
  const certificates = new Certificates();
  t.after(() => certificates.remove());
  const node = { id: "n0", listen: at(sparePort), partitions: 16, tokens: file };
  await using member = await open({ node: { ...node, tls: certificates.make("node", "n0") } });
  await member.put("a", 1);
  const tls = certificates.make("client", "app");
  await assert.rejects(connect([node.listen], { tls }), isForbidden);
  await using client = await connect([node.listen], { tls, token: shop });
  await assert.rejects(client.get("a"), isForbidden);
  await using peer = await connect([node.listen], { tls: certificates.make("node", "n1") });
  assert.equal(await peer.get("a"), 1);
});
