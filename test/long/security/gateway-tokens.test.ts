/** Tests token authentication, grants and TLS on the HTTP, gRPC and Redis gateways. */
import { Code, type CallOptions, ConnectError, createClient } from "@connectrpc/connect";
import { createConnectTransport, createGrpcTransport } from "@connectrpc/connect-node";
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { get } from "node:https";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { after, test } from "node:test";
import { type Grant, allows, formatGrant, parseGrant } from "#src/net/auth/grant.ts";
import { generateToken, hashToken } from "#src/net/auth/token.ts";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { Admin } from "#src/gateway/grpc/generated/gramme/v1/admin_pb.ts";
import { Counters } from "#src/gateway/grpc/generated/gramme/v1/collections_pb.ts";
import { KV } from "#src/gateway/grpc/generated/gramme/v1/kv_pb.ts";
import { Health } from "#src/gateway/grpc/generated/grpc/health/v1/health_pb.ts";
import { GrpcGateway } from "#src/gateway/grpc/grpc-gateway.ts";
import { HttpGateway } from "#src/gateway/http/http-gateway.ts";
import type { BucketsDocument } from "#src/gateway/http/key-documents.ts";
import { startStandaloneNode } from "#src/server/lifecycle/standalone-node.ts";
import { Certificates } from "../../support/certificates.ts";
import { gramme, RunningProcess } from "../../support/clusters/cli.ts";
import { at, freePorts } from "../../support/ports.ts";
import { Redis } from "ioredis";
import { eventually } from "../../support/eventually.ts";
import { redisNode, RawRedisClient } from "../../support/redis/raw-redis-client.ts";
import { chunkKeyOf } from "#src/core/model/keys/key.ts";
import { toFullKey } from "#src/client/request/user-key.ts";
import { Catalogue } from "#src/gateway/grpc/generated/gramme/v1/catalogue_pb.ts";

const GRANTS = {
  reader: ["read carts/*"],
  writer: ["write carts/*"],
  shop: ["read carts/user:*", "write carts/user:*"],
  ada: ['read carts/["ada"]', 'write carts/["ada"]'],
  monitor: ["monitor"],
  operator: ["admin"],
  root: ["read *", "write *", "admin"],
};
type Caller = keyof typeof GRANTS;

const certificates = new Certificates();
const tokens = join(certificates.dir, "tokens");
const secrets = Object.fromEntries(
  Object.keys(GRANTS).map((name) => [name, generateToken(name)]),
) as Record<Caller, string>;
writeTokens(
  tokens,
  Object.entries(GRANTS).map(([name, lines]) => {
    const grants = lines.map((line) => parseGrant(line) as Grant);
    return { name, hash: hashToken(secrets[name as Caller]), grants, expiresMs: undefined };
  }),
);
after(() => certificates.remove());

function authHeaders(caller: Caller | undefined): { readonly headers: Record<string, string> } {
  return { headers: caller === undefined ? {} : { authorization: `Bearer ${secrets[caller]}` } };
}

test("gateways: HTTP requires a token and enforces its grants", async () => {
  const gateway = await HttpGateway.listen({ listen: "0.0.0.0:0", tokens });
  const { host, ...node } = await startStandaloneNode();
  const refill = { ...node.status().refill, damagedKeys: ["sessions/secret"] };
  gateway.serve({ host, ...node, status: () => ({ ...node.status(), refill }) });
  const base = `http://127.0.0.1:${gateway.address.split(":")[1]}`;
  const status = async (caller: Caller | undefined, path: string, init = {}): Promise<number> => {
    const response = await fetch(`${base}${path}`, { ...init, ...authHeaders(caller) });
    await response.arrayBuffer();
    return response.status;
  };
  try {
    const put = { method: "PUT", body: "book" };
    const ada = "/v1/kv/carts/user:ada";
    assert.equal(await status("writer", ada, put), 204);
    assert.equal(await status("reader", ada, put), 403);
    assert.equal(await status("reader", ada), 200);
    assert.equal(await status("writer", ada), 403);
    assert.equal(await status("shop", "/v1/kv/carts?prefix=user:"), 200);
    assert.equal(await status("shop", "/v1/kv/carts?prefix=use&values=false"), 403);
    for (const [caller, first, stored, read] of [
      ["ada", "ada", 204, 200],
      ["ada", "adam", 403, 403],
      ["shop", "user:ada", 403, 403],
    ] as const) {
      assert.equal(await status(caller, `/v1/kv/carts/["${first}",":"]?tuple=true`, put), stored);
      for (const route of ["range/carts", "kv/carts", "buckets/carts/count"]) {
        assert.equal(await status(caller, `/v1/${route}?prefix=["${first}"]`), read);
      }
    }
    for (const path of ["kv/carts/ada", "kv/carts?prefix=ada", 'watch/carts?prefix=["adam"]']) {
      assert.equal(await status("ada", `/v1/${path}`), 403, path);
    }
    for (const key of ["carts/admin", "secrets/a"]) await status("root", `/v1/kv/${key}`, put);
    const buckets = async (caller: Caller): Promise<string[]> => {
      const response = await fetch(`${base}/v1/buckets`, authHeaders(caller));
      return ((await response.json()) as BucketsDocument).buckets.map(({ name, keys }) =>
        keys === undefined ? `${name} without a count` : name,
      );
    };
    assert.deepEqual(await buckets("root"), ["carts", "secrets"]);
    assert.deepEqual(await buckets("shop"), ["carts without a count"]);
    assert.deepEqual([await buckets("writer"), await buckets("monitor")], [[], []]);
    assert.equal(await status(undefined, "/v1/buckets"), 401);
    assert.equal(await status("shop", "/v1/inspect/carts/user:ada"), 200);
    assert.equal(await status("shop", "/v1/inspect/carts/admin"), 403);
    for (const caller of ["shop", "operator", "root"] as const) {
      const expected = caller === "root" ? 200 : 403;
      assert.equal(await status(caller, "/v1/replicas/carts/user:ada"), expected, caller);
    }
    assert.equal(await status("shop", "/v1/watch/carts?prefix=use"), 403);
    assert.equal(await status("shop", "/v1/buckets/carts/count?prefix=user:"), 200);
    assert.equal(await status("shop", "/v1/buckets/carts/count"), 403);
    for (const caller of ["shop", "reader", "writer"] as const) {
      assert.equal(await status(caller, "/v1/buckets/carts", { method: "DELETE" }), 403, caller);
    }
    assert.equal(await status("shop", "/v1/buckets/carts/settings"), 200);
    const settings = "/v1/buckets/declared/settings";
    const declare = async (caller: Caller, change: object): Promise<number> => {
      const headers = { ...authHeaders(caller).headers, "content-type": "application/json" };
      const init = { method: "PATCH", headers, body: JSON.stringify(change) };
      const response = await fetch(base + settings, init);
      await response.arrayBuffer();
      return response.status;
    };
    const declaration = { group: "main", indexes: { byN: { paths: ["n"], unique: true } } };
    assert.equal(await declare("shop", declaration), 403);
    assert.equal(await declare("root", declaration), 200);
    assert.equal(await declare("shop", declaration), 200);
    assert.equal(await declare("shop", { ...declaration, ttlMs: 1_000 }), 403);
    assert.equal(await declare("shop", { indexes: { byN: null } }), 403);
    assert.equal(await status("shop", settings, { method: "DELETE" }), 403);
    assert.equal(await status("shop", "/v1/repair", { method: "POST" }), 403);
    const forOperators = [
      "/v1/status",
      "/v1/cluster",
      "/v1/cluster",
      "/v1/events",
      "/v1/history",
      "/v1/locate/a/b",
      "/v1/layout",
      "/v1/hints",
      "/metrics",
    ];
    for (const path of forOperators) {
      assert.deepEqual([await status("shop", path), await status("root", path)], [403, 200], path);
      assert.equal(await status("monitor", path), path === "/v1/hints" ? 403 : 200, path);
    }
    assert.equal(await status("monitor", "/v1/repair", { method: "POST" }), 403);
    assert.equal(await status("monitor", ada), 403);
    for (const caller of ["monitor", "root"] as const) {
      const body = await (await fetch(`${base}/v1/status`, authHeaders(caller))).text();
      assert.equal(body.includes("sessions/secret"), caller === "root");
    }
    const view = await (await fetch(`${base}/v1/cluster`, authHeaders("monitor"))).text();
    assert.ok(!view.includes("sessions/secret"));
    for (const caller of [undefined, "monitor"] as const) {
      const grants: unknown = await (await fetch(`${base}/v1/grants`, authHeaders(caller))).json();
      assert.deepEqual(grants, { isTokenRequired: true, grants: caller ? [caller] : [] });
    }
    for (const path of [ada, "/v1/kv/carts", "/openapi.json", ...forOperators]) {
      assert.equal(await status(undefined, path), 401, path);
    }
    assert.equal(await status(undefined, ada, put), 401);
    for (const path of ["/healthz", "/readyz"]) assert.equal(await status(undefined, path), 200);
    const headers = { authorization: `Bearer ${generateToken("root")}` };
    const outsider = await fetch(`${base}${ada}`, { headers });
    assert.deepEqual([outsider.status, outsider.headers.get("www-authenticate")], [401, "Bearer"]);
  } finally {
    await gateway.close();
    await host.close();
  }
});

test("gateways: gRPC requires a token and enforces its grants", async () => {
  const gateway = await GrpcGateway.listen({ listen: "0.0.0.0:0", tokens });
  const node = await startStandaloneNode();
  const damagedKeys = ["sessions/secret"];
  gateway.serve({ ...node, status: () => ({ ...node.status(), damagedKeys }) });
  const baseUrl = `http://127.0.0.1:${gateway.address.split(":")[1]}`;
  const codeOf = async (call: (options: CallOptions) => Promise<unknown>, caller?: Caller) => {
    const failed = await call(authHeaders(caller)).then(
      () => undefined,
      (error: unknown) => ConnectError.from(error).code,
    );
    return failed;
  };
  try {
    const key = Buffer.from("user:ada");
    const rowId = { bucket: "carts", key };
    const transports = [
      createGrpcTransport({ baseUrl }),
      createConnectTransport({ baseUrl, httpVersion: "1.1" }),
    ];
    for (const transport of transports) {
      const kv = createClient(KV, transport);
      const put = (options: CallOptions): Promise<unknown> => kv.put(rowId, options);
      const read = (options: CallOptions): Promise<unknown> => kv.get(rowId, options);
      assert.equal(await codeOf(put, "writer"), undefined);
      assert.equal(await codeOf(put, "reader"), Code.PermissionDenied);
      assert.equal(await codeOf(read, "reader"), undefined);
      assert.equal(await codeOf(read, "writer"), Code.PermissionDenied);
      assert.equal(await codeOf(read), Code.Unauthenticated);
      const counters = createClient(Counters, transport);
      const count = (options: CallOptions): Promise<unknown> =>
        counters.add({ location: { ...rowId, key: Buffer.from("user:visits") } }, options);
      assert.equal(
        await codeOf(count, "writer"),
        Code.PermissionDenied,
        "the response reveals the stored value",
      );
      assert.equal(await codeOf(count, "shop"), undefined);
      const catalogue = createClient(Catalogue, transport);
      const settings = { ttlMs: 600_000n, indexes: { byN: { paths: ["n"] } } };
      const declare = (options: CallOptions): Promise<unknown> =>
        catalogue.setBucketSettings({ bucket: "carts", settings }, options);
      assert.equal(await codeOf(declare, "writer"), Code.PermissionDenied);
      assert.equal(await codeOf(declare, "root"), undefined);
      assert.equal(await codeOf(declare, "writer"), undefined);
      const reset = (options: CallOptions): Promise<unknown> =>
        catalogue.setBucketSettings({ bucket: "carts" }, options);
      assert.equal(await codeOf(reset, "writer"), Code.PermissionDenied);
      assert.equal(await codeOf(reset, "root"), undefined);
      const admin = createClient(Admin, transport);
      const getStats = (options: CallOptions): Promise<unknown> => admin.getStats({}, options);
      assert.equal(await codeOf(getStats, "shop"), Code.PermissionDenied);
      for (const caller of ["monitor", "root"] as const) {
        const { status } = await admin.getStats({}, authHeaders(caller));
        assert.deepEqual(status?.["damagedKeys"], caller === "root" ? damagedKeys : []);
      }
      const describe = (options: CallOptions): Promise<unknown> =>
        admin.describeCluster({}, options);
      assert.equal(await codeOf(describe, "shop"), Code.PermissionDenied);
      assert.equal(await codeOf(describe, "monitor"), undefined);
      const repair = (options: CallOptions): Promise<unknown> => admin.repair({}, options);
      assert.equal(await codeOf(repair, "monitor"), Code.PermissionDenied);
      assert.equal(await codeOf(() => createClient(Health, transport).check({})), undefined);
    }
  } finally {
    await gateway.close();
    await node.host.close();
  }
});

test("gateways: they serve TLS with the node's certificate and accept public addresses", async () => {
  const [port = 0, http, grpc, redis = 0] = await freePorts(4);
  const { cert, key, ca: authority } = certificates.make("node", "n0");
  const node = await RunningProcess.start([
    ...["start", "--id", "n0", "--listen", at(port), "--partitions", "16", "--tokens", tokens],
    ...["--http", `0.0.0.0:${http}`, "--grpc", `0.0.0.0:${grpc}`, "--redis", at(redis)],
    ...["--tls-cert", cert, "--tls-key", key, "--tls-ca", authority],
  ]);
  try {
    assert.match(node.log, /n0 serves http at https:/);
    const ca = readFileSync(authority);
    const request = get(`https://127.0.0.1:${http}/v1/status`, { ca, ...authHeaders("root") });
    const [response] = (await once(request, "response")) as [IncomingMessage];
    response.resume();
    assert.equal(response.statusCode, 200);
    const baseUrl = `https://127.0.0.1:${grpc}`;
    for (const transport of [
      createGrpcTransport({ baseUrl, nodeOptions: { ca } }),
      createConnectTransport({ baseUrl, httpVersion: "1.1", nodeOptions: { ca } }),
    ]) {
      const kv = createClient(KV, transport);
      await kv.put({ key: Buffer.from("a"), value: Buffer.from("1") }, authHeaders("root"));
      const { values } = await kv.get({ key: Buffer.from("a") }, authHeaders("root"));
      assert.deepEqual(values.map(String), ["49"]);
    }
    await assert.rejects(fetch(`http://127.0.0.1:${http}/readyz`));
    const client = new Redis(redis, "127.0.0.1", { tls: { ca }, password: secrets.root });
    await client.call("GRAMME.BUCKET", "default");
    assert.equal(await client.get("a").finally(() => client.disconnect()), "1");
  } finally {
    assert.equal(await node.stop(), 0);
  }
});

test("gateways: a token's rate limit and channel grants are enforced", async () => {
  const file = join(certificates.dir, "limited");
  const allowed = ["--allow", "read db0/*", "read channels/shop.*", "--rate", "5"];
  const { stdout } = await gramme(["tokens", "create", "shop", ...allowed, "--file", file]);
  await using node = await redisNode({ tokens: file });
  using redisClient = new RawRedisClient(node.port);
  await redisClient.send(`HELLO 3 AUTH shop ${stdout.trim()}`);
  assert.match(await redisClient.send("PSUBSCRIBE shop.*"), /^>3/);
  const output = await redisClient.send(...Array<string>(100).fill("GET a"));
  assert.match(output, /^(?:_\r\n){4}[^]*-OVERLOADED .*is limited to 5 requests per second/);
  assert.match(await redisClient.send(...Array<string>(30).fill("KEYS a*")), /-OVERLOADED/);
  for (const line of ["PSUBSCRIBE *", "SUBSCRIBE other", "PUBLISH shop.a x"]) {
    assert.match(await redisClient.send(line), /^-NOPERM/, line);
  }
});

test("gateways: a keyspace event reaches only the tokens that may read its key", async () => {
  const file = join(certificates.dir, "events");
  const create = async (name: string, ...grants: string[]): Promise<string> => {
    const { stdout } = await gramme([
      "tokens",
      "create",
      name,
      "--allow",
      ...grants,
      "--file",
      file,
    ]);
    return `HELLO 3 AUTH ${name} ${stdout.trim()}`;
  };
  const asReader = await create("reader", "read db0/open*", "read channels/*");
  const asOutsider = await create("outsider", "read db0/*");
  const asWriter = await create("writer", "admin", "read *", "write db0/*");
  await using node = await redisNode({ tokens: file });
  using reader = new RawRedisClient(node.port);
  using writer = new RawRedisClient(node.port);
  await reader.send(asReader, "PSUBSCRIBE *");
  assert.match(await reader.send("CONFIG SET notify-keyspace-events KEA"), /^-NOPERM/);
  let received = "";
  reader.socket.on("data", (text: string) => (received += text));
  await writer.send(asWriter);
  const writes = ["CONFIG SET notify-keyspace-events KEA", "SET secret 1", "SET open 1"];
  for (const line of writes) assert.equal(await writer.send(line), "+OK\r\n");
  await eventually("the event arrives", async () => assert.match(received, /set\r\n\$4\r\nopen/));
  assert.doesNotMatch(received, /secret/);
  // This pattern exceeds its step limit on the hidden channel.
  using outsider = new RawRedisClient(node.port);
  await outsider.send(asOutsider);
  await reader.send(`SUBSCRIBE ${"a".repeat(400)}`);
  assert.equal(await outsider.send(`PUBSUB CHANNELS a*${"?".repeat(200)}b`), "*0\r\n");
});

test("gateways: a grant matches the UTF-8 bytes of its pattern", () => {
  const grant = parseGrant("write a/é*") as Grant;
  assert.deepEqual(
    ["é1", "香"].map((key) => allows([grant], "write", toFullKey("a", key))),
    [true, false],
  );
  assert.equal(formatGrant(grant), "write a/é*");
});

test("gateways: a grant selects tuple keys by whole parts", () => {
  const text = 'read a/["é",1,{"base64":"AP8="}]';
  assert.equal(formatGrant(parseGrant(text) as Grant), text);
  const keys = [["ada"], ["ada", 1], ["adam"], "ada", ["bob", "ada"]].map((key) =>
    toFullKey("a", key),
  );
  const allowed = (grant: string, subjects: readonly string[] = keys): boolean[] =>
    subjects.map((key) => allows([parseGrant(grant) as Grant], "read", key));
  assert.deepEqual(allowed('read a/["ada"]'), [true, true, false, false, false]);
  assert.deepEqual(allowed("read a/ada*"), [false, false, false, true, false]);
  assert.deepEqual(allowed("read a/*"), [true, true, true, true, true]);
  const chunk = chunkKeyOf(toFullKey("a", "ada"), "1");
  assert.deepEqual(allowed("read a/ada*", [chunk]), [true]);
  assert.deepEqual(allowed('read a/["ada"]', [chunk, "a/", "a,/"]), [false, false, false]);
  for (const invalid of ["read a/[]", "read a/[ada]", "read a/[null]"]) {
    assert.ok("problem" in parseGrant(invalid), invalid);
  }
});

test("gateways: gRPC reads only a few bytes from an unauthenticated client", async (t) => {
  const gateway = await GrpcGateway.listen({ listen: "127.0.0.1:0", tokens });
  t.after(() => gateway.close());
  const headers = { "content-type": "application/proto", "content-encoding": "gzip" };
  const call = { method: "POST", headers, body: gzipSync(Buffer.alloc(1_000_000, "1200", "hex")) };
  const response = await fetch(`http://${gateway.address}/gramme.v1.KV/Batch`, call);
  assert.match(await response.text(), /resource_exhausted/);
});

test("gateways: gRPC reports a wrong token for large and concurrent calls", async (t) => {
  const gateway = await GrpcGateway.listen({ listen: "127.0.0.1:0", tokens });
  t.after(() => gateway.close());
  const kv = createClient(KV, createGrpcTransport({ baseUrl: `http://${gateway.address}` }));
  const headers = { authorization: "Bearer wrong" };
  const put = (): Promise<unknown> => kv.put({ value: new Uint8Array(100_000) }, { headers });
  const calls = Array.from({ length: 20 }, put);
  await Promise.all(calls.map((call) => assert.rejects(call, { code: Code.Unauthenticated })));
});
