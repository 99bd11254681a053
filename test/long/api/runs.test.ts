/** The concurrent calls of a store are sent in runs, to real nodes. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { connect, type GrammeError, open, type Store, text } from "#src/index.ts";
import { FollowerRead } from "#src/core/commit-log/followers/follower-read.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { heldBytes } from "#src/core/protocol/request-memory.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { runOf } from "#src/core/protocol/run.ts";
import { LOG_PARTITION } from "#src/core/storage/engine.ts";
import { MemoryEngine } from "#src/core/storage/memory-engine.ts";
import { type Grant, parseGrant } from "#src/net/auth/grant.ts";
import { RateLimiter } from "#src/net/auth/rate-limiter.ts";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { generateToken, hashToken, type Token } from "#src/net/auth/token.ts";
import { temporaryDirectory } from "#src/server/disk/temporary-directory.fixture.ts";
import { startNode } from "#src/server/lifecycle/start-node.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";

const NAMES = Array.from({ length: 40 }, (_, index) => `k${index}`);

async function checkConcurrentCalls(db: Store): Promise<void> {
  const bucket = db.group("g").bucket("b", text);
  await bucket.memberSet("members").add("x");
  for (const round of ["first", "second"]) {
    const stored = await Promise.all(NAMES.map((name) => bucket.put(name, `${round} ${name}`)));
    const found = await Promise.all(NAMES.map((name) => bucket.getVersioned(name)));
    assert.deepEqual(
      found.map(({ value, version }) => [value, version]),
      NAMES.map((name, index) => [`${round} ${name}`, stored[index]!.version]),
    );
    assert.ok(stored.every(({ fencingToken }, i) => fencingToken <= found[i]!.fencingToken!));
  }
  const puts = await Promise.all(NAMES.map((name) => bucket.put("hot", name)));
  assert.equal(new Set(puts.map(({ fencingToken }) => fencingToken)).size, NAMES.length);
  const additions = NAMES.map((_, index) => bucket.counter(index === 5 ? "members" : "n").add(1));
  const sums = await Promise.allSettled(additions);
  assert.equal((sums.splice(5, 1)[0] as { reason: GrammeError }).reason.code, "WRONG_TYPE");
  assert.deepEqual(
    new Set(sums.map((sum) => sum.status === "fulfilled" && sum.value)),
    new Set(sums.map((_, index) => index + 1)),
  );
}

test("runs: concurrent calls get their own results from an embedded store", async () => {
  await using db = await open({ memory: true });
  await checkConcurrentCalls(db);
});

test("runs: concurrent calls get their own results from a cluster, in few requests", async (t) => {
  const writes = t.mock.method(MemoryEngine.prototype, "write").mock;
  const cluster = await LocalCluster.start({ settings: { partitions: 16 } });
  t.after(() => cluster.stop());
  await using db = await connect(cluster.addresses);
  await checkConcurrentCalls(db);
  const requests = cluster.nodes.map(({ host }) => t.mock.method(host, "handleRequest").mock);
  const bucket = db.group("g").bucket("b", text);
  await bucket.get("k0");
  await Promise.all(NAMES.map((name) => bucket.put(name, "last")));
  const count = requests.reduce((sum, mock) => sum + mock.callCount(), 0);
  assert.ok(count < NAMES.length / 4, `${count} requests`);
  const partitions = writes.calls.flatMap(({ arguments: [rows] }) =>
    rows.map((row) => row.partition),
  );
  assert.ok(!partitions.includes(LOG_PARTITION), "a node in memory stores no rows for its logs");
});

async function storeWith(t: TestContext, lines: readonly string[], rate?: number): Promise<Store> {
  const [tokens, token] = [join(temporaryDirectory(t), "tokens"), generateToken("ada")];
  const grants = lines.map((line) => parseGrant(line) as Grant);
  const limit = rate === undefined ? {} : { rate };
  writeTokens(tokens, [
    { name: "ada", hash: hashToken(token), grants, expiresMs: undefined, ...limit },
  ]);
  const listen = at((await freePorts(1))[0]!);
  const node = await startNode({ id: "n0", listen, partitions: 16, tokens });
  t.after(() => node.stop());
  return connect([node.address], { token });
}

test("runs: each command needs its own grant, and a refusal does not affect the others", async (t) => {
  await using db = await storeWith(t, ["read b/*", "write b/{t}own*"]);
  const bucket = db.bucket("b", text);
  await bucket.put("{t}own", "v");
  const names = ["own1", "own2", "other", "own3"].map((name) => `{t}${name}`);
  const results = await Promise.allSettled(names.map((name) => bucket.put(name, "v")));
  assert.deepEqual(
    results.map((each) => each.status === "fulfilled" || (each.reason as GrammeError).code),
    [true, true, "FORBIDDEN", true],
  );
  assert.deepEqual(await Promise.all(names.map((name) => bucket.get(name))), [
    "v",
    "v",
    undefined,
    "v",
  ]);
});

test("runs: each command counts toward the rate limit of its token", async (t) => {
  const rate = 30;
  await using db = await storeWith(t, ["read *", "write *"], rate);
  const bucket = db.bucket("b", text);
  await bucket.put("{t}", "v");
  const startedAt = performance.now();
  await Promise.all(NAMES.map((name) => bucket.get(`{t}${name}`)));
  // The first second is a burst.
  assert.ok(performance.now() - startedAt >= (1_000 * (NAMES.length - rate - 1)) / rate);
});

test("runs: a resent run passes the rate limit even if it is longer than a burst", () => {
  const limiter = new RateLimiter();
  const token = { name: "ada", rate: 10 } as Token;
  assert.equal(limiter.tryAcquire(token, 0, 40)?.code, "OVERLOADED");
  assert.equal(limiter.tryAcquire(token, 0, 40, 1), undefined);
  assert.equal(limiter.tryAcquire(token, 0)?.retryAfterMs, 3_100);
});

test("runs: the keys of the later commands count as the memory of their request", () => {
  const get = clientRequest({ operation: "get", key: keyOf("b", "k".repeat(1_000)) });
  assert.ok(heldBytes(runOf(get, [get, get])) > 2_000);
});

test("runs: a client with a small frame limit sends none", async (t) => {
  const cluster = await LocalCluster.start({ count: 1, settings: { partitions: 16 } });
  t.after(() => cluster.stop());
  await using db = await connect(cluster.addresses, { frameBytesMax: 128 * 1024 });
  const bucket = db.bucket("b", text);
  await bucket.put("{t}", "x".repeat(10_000));
  const values = await Promise.all(NAMES.map(() => bucket.get("{t}")));
  assert.ok(values.every((value) => value?.length === 10_000));
  const names = NAMES.map((name) => `{t}${name}`);
  await Promise.all(names.map((name) => bucket.put(name, values[0]!)));
  await Promise.all([
    ...["{t}a", "{t}b"].map((name) => bucket.put(name, "v")),
    ...names.map((name) => bucket.get(name)),
  ]);
});

test("runs: each follower of a group answers gets, and returns the last write", async (t) => {
  const cluster = await LocalCluster.start({ settings: { partitions: 16 } });
  t.after(() => cluster.stop());
  await using db = await connect(cluster.addresses);
  const bucket = db.group("g").bucket<number>("b");
  const { mock } = t.mock.method(FollowerRead.prototype, "start");
  const followers = (): number =>
    new Set(mock.calls.map((call) => (call.this as FollowerRead).env.self)).size;
  await eventually("both followers have answered", async () =>
    assert.equal((await bucket.get("k"), followers()), 2),
  );
  for (let count = 0; count < 30; count++) {
    await bucket.put("k", count);
    assert.equal(await bucket.get("k"), count);
  }
  mock.resetCalls();
  for (let get = 0; get < 3; get++) await bucket.getVersioned("k");
  assert.equal(followers(), 0);
});
