/** The audit log of a real node, for actions on each of its ports. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { connect } from "gramme";
import { Admin } from "#src/gateway/grpc/generated/gramme/v1/admin_pb.ts";
import { Catalogue } from "#src/gateway/grpc/generated/gramme/v1/catalogue_pb.ts";
import { type Grant, parseGrant } from "#src/net/auth/grant.ts";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { generateToken, hashToken, type Token } from "#src/net/auth/token.ts";
import { gramme, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";

const KEY = "confidential-key";
const PASSWORD = "confidential-password";
const dir = mkdtempSync(join(tmpdir(), "gramme-audit-"));
const file = join(dir, "tokens");
const [native = 0, http = 0, grpc = 0, redis = 0] = await freePorts(4);
const [ops, reader] = [generateToken("ops"), generateToken("reader")];

function tokenOf(name: string, secret: string, ...scopes: string[]): Token {
  const grants = scopes.map((scope) => parseGrant(scope) as Grant);
  return { name, hash: hashToken(secret), grants, expiresMs: undefined };
}

const opsToken = tokenOf("ops", ops, "admin", "read *", "write *");
writeTokens(file, [opsToken, tokenOf("reader", reader, "read *")]);
// The audit log is written at every level.
const node = await RunningProcess.start([
  ...["start", "--listen", at(native), "--http", at(http), "--grpc", at(grpc)],
  ...["--redis", at(redis), "--tokens", file, "--log", "error", ...SMALL_RING],
]);
after(async () => {
  await node.stop("SIGKILL");
  rmSync(dir, { recursive: true });
});

let seen = 0;

/** Asserts the new records of a protocol. Each is its kind, token, action, bucket and result. */
async function assertRecords(protocol: string, expected: readonly string[]): Promise<void> {
  await eventually("the audit records", async () => {
    const all = node.entries.filter(({ audit }) => audit === true);
    // The lines that count requests for raw rows appear whenever their interval ends.
    const records = all
      .slice(seen)
      .filter((entry) => entry["protocol"] === protocol && entry.kind !== "rows-requested");
    const summaries = records.map(({ kind, token, action, bucket, result, keys }) =>
      [kind, token, action, bucket, result, keys]
        .filter((part) => part !== undefined)
        .map(String)
        .join(" "),
    );
    assert.deepEqual(summaries, expected, node.log);
    for (const { address } of records) assert.match(address as string, /^127\.0\.0\.1:\d+$/);
    seen = all.length;
  });
}

async function request(
  token: string,
  method: string,
  path: string,
  body?: object,
): Promise<number> {
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  const init = { method, headers, ...(body && { body: JSON.stringify(body) }) };
  const response = await fetch(`http://${at(http)}/v1/${path}`, init);
  await response.arrayBuffer();
  return response.status;
}

test("audit: the native port", async () => {
  await using db = await connect([at(native)], { token: ops });
  const carts = db.bucket("carts");
  await carts.put(KEY, 1);
  for (const command of ["backup", "restore"]) {
    const args = [command, join(dir, "backup"), "--node", at(native)];
    assert.equal((await gramme(args, { env: { GRAMME_TOKEN: ops } })).code, 0);
    await carts.clear({ prefix: command === "backup" ? "other" : KEY });
  }
  await carts.configure({ ttlMs: 60_000 });
  await using limited = await connect([at(native)], { token: reader });
  await assert.rejects(limited.bucket("carts").put(KEY, 1), /FORBIDDEN/);
  await assert.rejects(connect([at(native)], { token: generateToken("ops") }));
  await eventually("the last record", async () => assert.match(node.log, /^login-failed/m));
  assert.match(node.log, /Token ops at \S+ \(native\) sent 1 request to read raw rows/);
  assert.match(
    node.log,
    /ran bucket\.change \{"bucket":"carts","change":\{"ttlMs":60000\},"baseEpoch":\d+\}/,
  );
  assert.match(node.log, /has failed: its secret is not that of token ops/);
  await assertRecords("native", [
    "admin-operation ops backup started",
    "admin-operation ops backup succeeded 1",
    "admin-operation ops clear carts started",
    "admin-operation ops clear carts succeeded 0",
    "admin-operation ops restore started",
    "admin-operation ops restore succeeded 0",
    "admin-operation ops clear carts started",
    "admin-operation ops clear carts succeeded 1",
    "admin-command ops bucket.change succeeded",
    "permission-refused reader put carts",
    "login-failed",
  ]);
});

test("audit: HTTP and the console", async () => {
  assert.equal(await request(ops, "GET", "hints"), 200);
  assert.equal(await request(ops, "POST", "hints/drop", { target: "n7", allNodes: true }), 200);
  assert.equal(await request(ops, "POST", "repair", {}), 200);
  assert.equal(await request(ops, "POST", "layout/pause", {}), 400);
  assert.equal(await request(ops, "DELETE", "buckets/carts"), 200);
  assert.equal(await request(reader, "POST", "repair", {}), 403);
  assert.equal(await request(reader, "DELETE", `kv/carts/${KEY}`), 403);
  // The console signs in with this request.
  assert.equal(await request(PASSWORD, "GET", "grants"), 200);
  await assertRecords("http", [
    "admin-command ops hints.drop succeeded",
    "admin-command ops repair.compare succeeded",
    "admin-command ops layout.pause failed",
    "admin-operation ops drop carts started",
    "admin-command ops bucket.change succeeded",
    "admin-command ops bucket.change succeeded",
    "admin-operation ops drop carts succeeded 0",
    "permission-refused reader repair",
    "permission-refused reader deleteValue carts",
    "login-failed",
  ]);
});

test("audit: gRPC", async () => {
  const transport = createGrpcTransport({ baseUrl: `http://${at(grpc)}` });
  const [admin, catalogue] = [createClient(Admin, transport), createClient(Catalogue, transport)];
  const as = (token: string) => ({ headers: { authorization: `Bearer ${token}` } });
  await admin.dropHints({ target: "n7" }, as(ops));
  await catalogue.dropBucket({ bucket: "other" }, as(ops));
  await assert.rejects(admin.dropHints({ target: "n7" }, as(reader)));
  await assert.rejects(admin.dropHints({ target: "n7" }, as(PASSWORD)));
  await assertRecords("grpc", [
    "admin-command ops hints.drop succeeded",
    "admin-operation ops drop other started",
    "admin-operation ops drop other succeeded 0",
    "permission-refused reader DropHints",
    "login-failed",
  ]);
});

test("audit: Redis", async () => {
  using client = new RawRedisClient(redis);
  await client.send(`AUTH ${KEY} ${PASSWORD}`, `AUTH ${ops}`);
  for (const line of [
    `SET ${KEY} 1`,
    "CLIENT LIST",
    "CONFIG SET maxmemory 100mb",
    "FLUSHALL",
    `AUTH ${reader}`,
    `EVAL "return redis.call('SET', KEYS[1], 1)" 1 ${KEY}`,
    "CONFIG SET maxmemory 0",
    "FLUSHDB NOW",
  ]) {
    await client.send(line);
  }
  await assertRecords("redis", [
    "login-failed",
    "admin-command ops bucket.change succeeded",
    "admin-operation ops flushall started",
    "admin-operation ops flushall succeeded",
    "permission-refused reader eval db0",
    "permission-refused reader config|set",
    "admin-operation reader flushdb db0 started",
    "admin-operation reader flushdb db0 failed",
  ]);
});

test("audit: token changes are recorded, a flood is counted, and no secret is logged", async () => {
  writeTokens(file, [opsToken, tokenOf("shop", generateToken("shop"), "read *")]);
  await eventually("the reload", async () => {
    const { audit, message } = node.entries.find(({ kind }) => kind === "reloaded")!;
    assert.deepEqual(
      [audit, message],
      [true, "n0 reloaded its tokens: reader was revoked, shop was added."],
    );
  });
  using client = new RawRedisClient(redis);
  const guesses = Array.from({ length: 500 }, (_, i) => `AUTH ${PASSWORD}${i}`);
  await client.send(`AUTH ${ops}`, ...guesses);
  assert.equal(await node.stop(), 0);
  const failed = node.entries.filter(
    ({ kind, protocol }) => kind === "login-failed" && protocol === "redis",
  );
  assert.ok(failed.length <= 4, node.log);
  assert.equal(
    failed.reduce((sum, { count = 1 }) => sum + (count as number), 0),
    501,
  );
  for (const secret of ["confidential", ops.slice(-43), reader.slice(-43)]) {
    assert.ok(!node.stderr.includes(secret), node.stderr);
  }
});
