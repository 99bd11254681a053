/** Tests the gRPC gateway with a standalone node, using a real client for each protocol. */
import { fromBinary } from "@bufbuild/protobuf";
import { Code, ConnectError, createClient, type Transport } from "@connectrpc/connect";
import {
  createConnectTransport,
  createGrpcTransport,
  createGrpcWebTransport,
} from "@connectrpc/connect-node";
import assert from "node:assert/strict";
import { once } from "node:events";
import { OutgoingMessage, ServerResponse } from "node:http";
import { connect as dialHttp2 } from "node:http2";
import { connect as dial } from "node:net";
import { after, before, mock, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { OutcomeCallback } from "../../client/request/backend.ts";
import { binaryToBytes } from "../../core/base/utf8.ts";
import { keyOf, userKeyOf } from "../../core/model/keys/key.ts";
import { type ClientRequest, clientRequest } from "../../core/protocol/requests.ts";
import { decisionKeyOf } from "../../core/protocol/transaction-rows.ts";
import {
  startStandaloneNode,
  type StandaloneNode,
} from "../../server/lifecycle/standalone-node.ts";
import { FailureSchema, Level, RequestOptionsSchema } from "./generated/gramme/v1/call_pb.ts";
import { BucketKind, Catalogue, ConflictRule } from "./generated/gramme/v1/catalogue_pb.ts";
import { Admin } from "./generated/gramme/v1/admin_pb.ts";
import {
  Collections,
  Counters,
  Lists,
  Maps,
  Sets,
  SortedSets,
} from "./generated/gramme/v1/collections_pb.ts";
import { KV } from "./generated/gramme/v1/kv_pb.ts";
import { Replica, RowState } from "./generated/gramme/v1/replica_pb.ts";
import {
  Health,
  HealthCheckResponse_ServingStatus as Status,
} from "./generated/grpc/health/v1/health_pb.ts";
import {
  ServerReflection,
  type ServerReflectionRequest,
} from "./generated/grpc/reflection/v1/reflection_pb.ts";
import * as v1alpha from "./generated/grpc/reflection/v1alpha/reflection_pb.ts";
import { GrpcGateway } from "./grpc-gateway.ts";

/** The request fields that reflection `v1` and `v1alpha` share. */
interface ReflectionRequest {
  readonly messageRequest: Exclude<
    ServerReflectionRequest["messageRequest"],
    { case: "fileContainingExtension" }
  >;
}

const LOOPBACK = { listen: "127.0.0.1:0" };
const MESSAGE_BYTES_MAX = 100_000;
const bugs: unknown[] = [];
const text = (value: string): Uint8Array => new TextEncoder().encode(value);

let gateway: GrpcGateway;
let node: StandaloneNode;
let grpc: Transport;

before(async () => {
  const limits = { messageBytesMax: MESSAGE_BYTES_MAX };
  gateway = await GrpcGateway.listen(LOOPBACK, { limits, onBug: (error) => bugs.push(error) });
  grpc = createGrpcTransport({ baseUrl: `http://${gateway.address}` });
  const health = createClient(Health, grpc);
  assert.equal((await health.check({})).status, Status.NOT_SERVING);
  await assert.rejects(createClient(KV, grpc).get({ key: text("a") }), { code: Code.Unavailable });
  node = await startStandaloneNode();
  gateway.serve(node);
  assert.equal((await health.check({ service: "gramme.v1.KV" })).status, Status.SERVING);
});

after(async () => {
  await gateway.close();
  await node.host.close();
  assert.deepEqual(bugs, []);
});

async function toFailure(call: Promise<unknown>): Promise<[Code, string, number, number]> {
  const error = await call.then(
    () => assert.fail("expected the call to fail"),
    (reason: unknown) => ConnectError.from(reason),
  );
  const [failure] = error.findDetails(FailureSchema);
  return [error.code, failure?.code ?? "", failure?.needed ?? 0, failure?.got ?? 0];
}

async function until(condition: () => boolean): Promise<void> {
  for (const end = performance.now() + 10_000; !condition(); await sleep(5)) {
    assert.ok(performance.now() < end, "timed out waiting for the condition");
  }
}

test("grpc: binary keys and values round-trip over every protocol", async () => {
  const baseUrl = `http://${gateway.address}`;
  const transports = [
    grpc,
    createGrpcWebTransport({ baseUrl, httpVersion: "1.1" }),
    createConnectTransport({ baseUrl, httpVersion: "1.1", useBinaryFormat: false }),
    createConnectTransport({ baseUrl, httpVersion: "2" }),
  ];
  for (const [index, transport] of transports.entries()) {
    const kv = createClient(KV, transport);
    const at = { bucket: "things", key: new Uint8Array([0, 255, index]) };
    const value = new Uint8Array([index, 0, 255]);
    const { receipt } = await kv.put({ ...at, value });
    assert.deepEqual([receipt?.coordinator, receipt?.needed, receipt?.stored], ["solo", 1, 1]);
    assert.deepEqual((await kv.get(at)).values, [value]);
    assert.equal((await kv.delete(at)).existed, true);
    assert.equal((await kv.delete(at)).existed, false);
    assert.deepEqual((await kv.get(at)).values, []);
  }
});

test("grpc: the bucket default has quorums, batches, and siblings with contexts", async () => {
  const kv = createClient(KV, grpc);
  const [key, one] = [text("cart"), { kind: { case: "count", value: 1 } } as const];
  await kv.put({ key, value: text("tea"), options: { w: one } });
  const first = await kv.get({ key, options: { r: one } });
  for (const value of ["pen", "book"]) {
    await kv.put({ key, value: text(value), context: first.context });
  }
  const newest = await kv.get({ key });
  assert.deepEqual([newest.values, newest.receipt?.siblings], [[text("book")], 2]);
  const { values, context } = await kv.get({ key, allSiblings: true });
  assert.deepEqual(values, [text("book"), text("pen")]);
  await kv.put({ key, value: text("both"), context });
  assert.deepEqual((await kv.get({ key, allSiblings: true })).values, [text("both")]);
  const items = [{ key, operation: { case: "put", value: text("ink") } as const }];
  await kv.batch({ items, options: { w: one } });
  assert.deepEqual((await kv.get({ key, allSiblings: true })).values, [text("ink")]);
  assert.equal((await kv.delete({ key, options: { r: one, w: one } })).existed, true);
});

test("grpc: under the rule siblings, a get and a scan return all of them", async () => {
  const [kv, catalogue] = [createClient(KV, grpc), createClient(Catalogue, grpc)];
  const [bucket, key] = ["carts", text("ada")];
  const undeclared = await catalogue.getBucketSettings({ bucket });
  assert.equal(undeclared.settings?.kind, BucketKind.LINEARIZABLE);
  const declared = { kind: BucketKind.DYNAMO, conflicts: ConflictRule.SIBLINGS, group: "main" };
  await catalogue.setBucketSettings({ bucket, settings: declared });
  const { settings } = await catalogue.setBucketSettings({ bucket, settings: { maxKeys: 9n } });
  const { kind, conflicts, group } = settings!;
  assert.deepEqual({ kind, conflicts, group }, declared);
  for (const value of ["pen", "book"]) await kv.put({ bucket, key, value: text(value) });
  assert.deepEqual((await kv.get({ bucket, key })).values, [text("book"), text("pen")]);
  for await (const { entries } of kv.scan({ bucket })) {
    assert.deepEqual(entries[0]!.siblings, [text("book"), text("pen")]);
  }
});

test("grpc: a call that needs the other kind of bucket gets the remedy", async () => {
  const kv = createClient(KV, grpc);
  const [bucket, key, options] = ["named", text("k"), { consistency: Level.ONE }];
  const { context, version: ifVersion } = await kv.get({ key });
  const checks = [{ key, condition: { case: "ifAbsent", value: true } as const }];
  const settings = { indexes: { byN: { paths: ["n"], unique: true } } };
  const refused = (remedy: RegExp) => (call: Promise<unknown>) =>
    assert.rejects(call, { code: Code.FailedPrecondition, message: remedy });
  await Promise.all([
    ...[
      kv.put({ key, ifAbsent: true }),
      kv.delete({ key, ifVersion }),
      kv.atomicBatch({ checks }),
      createClient(Catalogue, grpc).setBucketSettings({ settings }),
    ].map(refused(/KIND_MISMATCH.*bucket with another name/)),
    ...[
      kv.get({ bucket, key, options }),
      kv.put({ bucket, key, options }),
      kv.put({ bucket, key, context }),
      kv.delete({ bucket, key, context }),
    ].map(refused(/KIND_MISMATCH.*gramme bucket set named --kind dynamo/)),
  ]);
});

test("grpc: an unknown field is refused in both encodings", async () => {
  const kv = createClient(KV, grpc);
  const options = fromBinary(RequestOptionsSchema, Uint8Array.of(1 << 3, 2));
  const refusal = { code: Code.InvalidArgument, message: /has no field with the number 1/ };
  await assert.rejects(kv.put({ key: text("k"), options }), refusal);
  await assert.rejects(kv.scan({ options })[Symbol.asyncIterator]().next(), refusal);
  const response = await fetch(`http://${gateway.address}/gramme.v1.KV/Put`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ key: "aw==", options: { mode: "MODE_SIBLINGS" } }),
  });
  assert.equal(response.status, 400);
  assert.match(await response.text(), /mode.* is unknown/);
});

test("grpc: a failure has the right status and a detail with needed and got", async () => {
  const kv = createClient(KV, grpc);
  const key = text("one");
  const all = { kind: { case: "count", value: 2 } } as const;
  const many = kv.put({ key, options: { w: all } });
  assert.deepEqual(await toFailure(many), [Code.InvalidArgument, "INVALID_REQUEST", 2, 1]);
  const invalidOption = kv.get({ key, options: { w: all } });
  assert.deepEqual(await toFailure(invalidOption), [
    Code.InvalidArgument,
    "INVALID_ARGUMENT",
    0,
    0,
  ]);
  const forged = kv.put({ key, context: text("I have seen it all") });
  assert.deepEqual((await toFailure(forged)).slice(0, 2), [
    Code.InvalidArgument,
    "CONTEXT_INVALID",
  ]);

  const { version: ifVersion } = await kv.put({ bucket: "seats", key, ifAbsent: true });
  const taken = kv.put({ bucket: "seats", key, ifAbsent: true });
  assert.deepEqual((await toFailure(taken)).slice(0, 2), [Code.Aborted, "CONFLICT"]);
  await kv.put({ bucket: "seats", key, value: text("Ada"), ifVersion });

  await createClient(Sets, grpc).add({ location: { key: text("set") }, members: ["a"] });
  const wrong = createClient(Counters, grpc).add({ location: { key: text("set") } });
  assert.deepEqual((await toFailure(wrong)).slice(0, 2), [Code.FailedPrecondition, "WRONG_TYPE"]);
});

test("grpc: an oversized message is rejected", async () => {
  const kv = createClient(KV, grpc);
  const value = new Uint8Array(MESSAGE_BYTES_MAX);
  const key = text("long");
  assert.deepEqual((await toFailure(kv.put({ key, value })))[0], Code.ResourceExhausted);
  const items = [{ key, operation: { case: "put", value } as const }];
  assert.deepEqual((await toFailure(kv.batch({ items })))[0], Code.ResourceExhausted);
  assert.deepEqual((await kv.get({ key })).values, []);
});

test("grpc: deadlines reach the store, and a cancelled call ends at once", async (t) => {
  const { host } = node;
  const started = t.mock.method(globalThis, "setTimeout").mock;
  const cleared = t.mock.method(globalThis, "clearTimeout").mock;
  const submitted: number[] = [];
  const cancelled: number[] = [];
  const submit = mock.method(host, "submit", (request: ClientRequest) => {
    return submitted.push(request.timeoutMs);
  });
  const cancel = mock.method(host, "cancel", (id: number) => void cancelled.push(id));
  try {
    const kv = createClient(KV, grpc);
    const leaving = new AbortController();
    const calls = [
      kv.get({ key: text("a") }, { timeoutMs: 60_000, signal: leaving.signal }),
      kv.batch(
        { items: [{ key: text("a"), operation: { case: "delete", value: {} } }] },
        { timeoutMs: 60_000, signal: leaving.signal },
      ),
    ];
    await until(() => submitted.length === 2);
    for (const timeoutMs of submitted) {
      assert.ok(timeoutMs > 0 && timeoutMs <= 60_000, `${timeoutMs}`);
    }
    leaving.abort();
    for (const call of calls) assert.equal((await toFailure(call))[0], Code.Canceled);
    await until(() => cancelled.length === 2);
    const deadlines = started.calls.filter(
      ({ arguments: [, ms = 0] }) => ms > 50_000 && ms <= 60_000,
    );
    assert.ok(deadlines.length > 0);
    for (const { result } of deadlines) {
      await until(() => cleared.calls.some(({ arguments: [timer] }) => timer === result));
    }
  } finally {
    submit.mock.restore();
    cancel.mock.restore();
  }
});

test("grpc: a stream ends quietly if its client disconnects during a write", async (t) => {
  const started = t.mock.method(globalThis, "setTimeout").mock;
  const cleared = t.mock.method(globalThis, "clearTimeout").mock;
  t.mock.method(ServerResponse.prototype, "write", function (this: ServerResponse, ...args: []) {
    this.socket?.destroy();
    return Reflect.apply(Reflect.get(OutgoingMessage.prototype, "write"), this, args) as boolean;
  });
  const web = createGrpcWebTransport({ baseUrl: `http://${gateway.address}`, httpVersion: "1.1" });
  const statuses = createClient(Health, web).watch({}, { headers: { "grpc-timeout": "60S" } });
  await assert.rejects(statuses[Symbol.asyncIterator]().next());
  const deadline = started.calls.find(({ arguments: [, ms] }) => ms === 60_000);
  assert.ok(deadline !== undefined);
  await until(() => cleared.calls.some(({ arguments: [timer] }) => timer === deadline.result));
  assert.deepEqual(bugs, []);
});

test("grpc: a disconnect in the middle of a request is not reported as a bug", async (t) => {
  const started = t.mock.method(globalThis, "setTimeout").mock;
  const cleared = t.mock.method(globalThis, "clearTimeout").mock;
  const session = dialHttp2(`http://${gateway.address}`);
  const headers = { ":method": "POST", "content-type": "application/grpc", "grpc-timeout": "60S" };
  const stream = session.request({ ...headers, ":path": "/gramme.v1.KV/Scan" });
  stream.on("error", () => {}).write(new Uint8Array([0, 0, 0, 0, 9]));
  const deadline = () => started.calls.find(({ arguments: [, ms] }) => ms === 60_000)?.result;
  await until(() => deadline() !== undefined);
  session.destroy();
  await until(() => cleared.calls.some(({ arguments: [timer] }) => timer === deadline()));
  assert.deepEqual(bugs, []);
});

test("grpc: a request with an invalid host is rejected", async (t) => {
  const [host, port] = gateway.address.split(":");
  const socket = dial(Number(port), host);
  const session = dialHttp2(`http://${gateway.address}`);
  const signal = AbortSignal.timeout(10_000);
  t.after(() => [socket, session].forEach((each) => each.destroy()));
  socket.write("POST /gramme.v1.KV/Get HTTP/1.0\r\nHost: 127.0.0.1:99999\r\n\r\n");
  const [response] = (await once(socket, "data", { signal })) as [Buffer];
  assert.match(response.toString(), /^HTTP\/1.1 400 /);
  const stream = session.request({ ":path": "/gramme.v1.KV/Scan", ":authority": "a:99999" });
  const [headers] = (await once(stream, "response", { signal })) as [Record<string, unknown>];
  assert.equal(headers[":status"], 400);
});

test("grpc: a deadline that no timer can hold does not expire at once", async (t) => {
  const started = t.mock.method(globalThis, "setTimeout").mock;
  const session = dialHttp2(`http://${gateway.address}`);
  t.after(() => session.destroy());
  for (const headers of [
    { "content-type": "application/grpc", "grpc-timeout": "99999999H" },
    { "content-type": "application/connect+proto", "connect-timeout-ms": "9999999999" },
  ]) {
    const path = "/grpc.health.v1.Health/Watch";
    const stream = session.request({ ...headers, ":method": "POST", ":path": path });
    await once(stream.end(new Uint8Array(5)), "data");
    stream.close();
  }
  const overflows = started.calls
    .map(({ arguments: [, ms = 0] }) => ms)
    .filter((ms) => ms >= 2 ** 31);
  assert.deepEqual(overflows, []);
});

test("grpc: frames that follow the close of a connection do not abort the process", async (t) => {
  const full = await GrpcGateway.listen(LOOPBACK, { limits: { connectionsMax: 0 } });
  t.after(() => full.close());
  const [DATA, HEADERS, SETTINGS, GOAWAY] = [0, 1, 4, 7];
  const frame = (type: number, flags: number, stream: number, body: number[]): number[] => {
    return [0, 0, body.length, type, flags, 0, 0, 0, stream, ...body];
  };
  // The headers are a POST to http://a/ in HPACK.
  const call = (stream: number): number[] => [
    ...frame(HEADERS, 4, stream, [0x83, 0x86, 0x84, 0x01, 1, 0x61]),
    ...frame(DATA, 1, stream, [0, 0, 0, 0, 0]),
  ];
  for (const between of [[], frame(GOAWAY, 0, 0, [0, 0, 0, 0, 0, 0, 0, 2])]) {
    const [host, port] = full.address.split(":");
    const socket = dial(Number(port), host).on("error", () => {});
    socket.write("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    await once(socket, "data");
    socket.write(
      Uint8Array.from([...frame(SETTINGS, 0, 0, []), ...call(1), ...between, ...call(3)]),
    );
    await new Promise((resolve) => socket.once("close", resolve));
  }
});

test("grpc: a batch returns a result for each item", async () => {
  const kv = createClient(KV, grpc);
  const { results } = await kv.batch({
    items: [
      { key: text("a"), operation: { case: "put", value: text("1") } },
      { key: text("b"), operation: { case: "delete", value: {} } },
      { key: text("c"), operation: { case: "put", value: text("3") }, context: text("forged") },
    ],
  });
  const summaries = results.map(({ result }) => result);
  assert.deepEqual(
    summaries.map((result) => result.case),
    ["put", "delete", "failure"],
  );
  assert.equal(summaries[2]?.case === "failure" && summaries[2].value.code, "CONTEXT_INVALID");
});

test("grpc: an atomic batch succeeds or fails as a whole", async () => {
  const kv = createClient(KV, grpc);
  const [bucket, first] = ["default", { kind: { case: "text", value: "ada" } } as const];
  const put = { tuple: [first], operation: { case: "put", value: text("tea") } as const };
  const other = { tuple: [first, first], operation: { case: "delete", value: {} } as const };
  const forged = kv.atomicBatch({ bucket, items: [put, { ...other, context: text("forged") }] });
  assert.equal((await toFailure(forged))[0], Code.InvalidArgument);
  assert.equal((await kv.get({ bucket, tuple: [first] })).values.length, 0);
  const { results } = await kv.atomicBatch({ bucket, items: [put, other] });
  assert.deepEqual(
    results.map(({ result }) => result.case),
    ["put", "delete"],
  );
  assert.equal((await kv.get({ bucket, tuple: [first] })).values.length, 1);
});

test("grpc: each item and check of an atomic batch can name its bucket", async () => {
  const kv = createClient(KV, grpc);
  const member = { key: text("ada"), operation: { case: "put", value: text("1") } as const };
  const email = { ...member, bucket: "emails", key: text("a@x") };
  const condition = { case: "ifAbsent", value: true } as const;
  const checks = [{ bucket: "emails", key: email.key, condition }];
  const signUp = { bucket: "members", items: [member, email], checks };
  await kv.atomicBatch(signUp);
  assert.equal((await toFailure(kv.atomicBatch(signUp)))[0], Code.Aborted);
  assert.equal((await kv.get({ bucket: "members", key: member.key })).values.length, 1);
  assert.equal((await kv.get({ bucket: "members", key: email.key })).values.length, 0);
  assert.equal((await toFailure(kv.batch({ items: [email] })))[0], Code.InvalidArgument);
});

test("grpc: an atomic batch commits only while its checks of keys and ranges hold", async () => {
  const kv = createClient(KV, grpc);
  const [bucket, first] = ["checked", { kind: { case: "text", value: "ada" } } as const];
  const { version } = await kv.put({ bucket, tuple: [first], value: text("open") });
  assert.equal((await kv.get({ bucket, tuple: [first] })).version, version);
  for await (const { entries } of kv.range({ bucket, prefix: [first], versions: true })) {
    assert.deepEqual(
      entries.map((entry) => entry.version),
      [version],
    );
  }
  const range = {
    condition: { case: "ifRange" as const, value: { prefix: [first], versions: [version] } },
  };
  const absent = { key: text("ada"), condition: { case: "ifAbsent", value: true } as const };
  const same = { tuple: [first], condition: { case: "ifVersion", value: version } as const };
  const items = [
    { tuple: [first, first], operation: { case: "put", value: text("x") } as const },
    { key: text("ada"), operation: { case: "add", value: 2 } as const },
  ];
  const { results } = await kv.atomicBatch({ bucket, items, checks: [range, absent, same] });
  assert.deepEqual(
    results.map(({ result }) => result.case),
    ["put", "add"],
  );
  for (const check of [range, absent]) {
    assert.equal(
      (await toFailure(kv.atomicBatch({ bucket, items, checks: [check] })))[0],
      Code.Aborted,
    );
  }
  const put = { bucket, tuple: [first], value: text("shipped"), ifVersion: version };
  await kv.put(put);
  assert.equal((await toFailure(kv.put(put)))[0], Code.Aborted);
  assert.equal((await toFailure(kv.delete(put)))[0], Code.Aborted);
  assert.equal((await toFailure(kv.put({ ...put, ifVersion: "" })))[0], Code.InvalidArgument);
});

test("grpc: following page tokens lists every key once and ends, for any limit", async () => {
  const kv = createClient(KV, grpc);
  const keys = ["a", "b", "c", "d"];
  for (const key of keys) await kv.put({ bucket: "paged", key: text(key), value: text(key) });
  for (const [bucket, expected] of [
    ["paged", keys],
    ["unused", []],
  ] as const) {
    for (const limit of [0, 1, 2, 4, 5]) {
      const seen: string[] = [];
      const tokens: string[] = [];
      while (tokens.at(-1) !== "") {
        for await (const page of kv.scan({ bucket, limit, pageToken: tokens.at(-1) ?? "" })) {
          assert.ok(!tokens.includes(page.nextPageToken), "every page makes progress");
          tokens.push(page.nextPageToken);
          seen.push(...page.entries.map(({ key }) => Buffer.from(key).toString()));
        }
      }
      assert.deepEqual(seen.toSorted(), expected);
    }
  }
});

test("grpc: a scan streams pages and resumes from a cursor", async () => {
  const kv = createClient(KV, grpc);
  const keys = Array.from({ length: 300 }, (_, index) => `k${index}`).toSorted();
  const items = keys.map((key) => {
    return { key: text(key), operation: { case: "put", value: text(`of ${key}`) } as const };
  });
  const settings = { kind: BucketKind.DYNAMO };
  await createClient(Catalogue, grpc).setBucketSettings({ bucket: "scan", settings });
  await kv.batch({ bucket: "scan", items });
  const seen: string[] = [];
  let pageToken = "";
  do {
    for await (const page of kv.scan({ bucket: "scan", pageToken, limit: 290 })) {
      pageToken = page.nextPageToken;
      for (const { key, value } of page.entries) {
        seen.push(Buffer.from(key).toString());
        assert.equal(Buffer.from(value).toString(), `of ${seen.at(-1)}`);
      }
    }
  } while (pageToken !== "");
  assert.deepEqual(seen.toSorted(), keys);
  const r = { kind: { case: "level", value: Level.ONE } } as const;
  const some: string[] = [];
  const names = { bucket: "scan", keysOnly: true, prefix: text("k29") };
  for await (const { entries } of kv.scan({ ...names, options: { r } })) {
    for (const { key } of entries) some.push(Buffer.from(key).toString());
  }
  assert.equal(some.length, 11);
  for (const wrong of [{ ...names, options: { w: r } }, { pageToken: "somewhere" }]) {
    const scan = kv.scan(wrong)[Symbol.asyncIterator]();
    const [status, code] = await toFailure(scan.next());
    assert.deepEqual([status, code], [Code.InvalidArgument, "INVALID_ARGUMENT"]);
  }
});

test("grpc: counters, sets, maps and sorted sets can be updated and read", async () => {
  const counters = createClient(Counters, grpc);
  const visits = { location: { key: text("visits") } };
  assert.equal((await counters.add(visits)).value, 1);
  assert.equal((await counters.add({ ...visits, amount: -3 })).value, -2);
  assert.equal((await counters.get(visits)).value, -2);
  const sets = createClient(Sets, grpc);
  const online = { location: { key: text("online") } };
  assert.equal((await sets.add({ ...online, members: ["ada", "bob"] })).added, 2);
  assert.equal((await sets.remove({ ...online, members: ["bob", "eve"] })).removed, 1);
  assert.deepEqual((await sets.get(online)).members, ["ada"]);
  const maps = createClient(Maps, grpc);
  const user = { location: { key: text("user") } };
  await maps.set({ ...user, field: "name", value: text("Ada") });
  assert.equal((await maps.add({ ...user, field: "visits", amount: 2 })).value, 2);
  assert.deepEqual((await maps.get(user)).fields, { name: text("Ada"), visits: text("2") });
  const points = createClient(SortedSets, grpc);
  const board = { location: { key: text("points") } };
  await points.set({ ...board, member: "ada", score: 3 });
  await points.add({ ...board, member: "bob", amount: 5 });
  const { members } = await points.get({ ...board, reverse: true, limit: 1 });
  assert.deepEqual(
    members.map(({ member, score }) => [member, score]),
    [["bob", 5]],
  );
  const reader = createClient(Collections, grpc);
  const bob = await reader.find({ ...board, name: text("bob") });
  assert.deepEqual([bob.member?.score, bob.rank, bob.size], [5, 1, 2]);

  const lists = createClient(Lists, grpc);
  const jobs = { location: { key: text("jobs") } };
  await lists.push({ ...jobs, values: ["b", "c", "d", "e"].map(text) });
  assert.equal((await lists.push({ ...jobs, values: [text("a")], front: true })).size, 5);
  assert.deepEqual((await lists.pop({ ...jobs, front: true })).value, text("a"));
  await lists.trim({ ...jobs, start: 0, end: -1 });
  const { nextPageToken: pageToken } = await reader.read({ ...jobs, limit: 2 });
  const last = await reader.read({ ...jobs, pageToken });
  assert.deepEqual(
    [last.type, last.size, last.members.map(({ value }) => value), last.nextPageToken],
    ["list", 3, [text("d")], ""],
  );
});

test("grpc: Replica returns local rows, and Admin reports status and plans layouts", async () => {
  const replica = createClient(Replica, grpc);
  const kv = createClient(KV, grpc);
  const at = { bucket: "raw", key: text("a") };
  assert.equal((await replica.get(at)).state, RowState.ABSENT);
  await kv.put({ ...at, value: text("1") });
  const row = await replica.get(at);
  assert.deepEqual([row.state, row.replicas, row.dots.length], [RowState.PRESENT, ["solo"], 1]);
  await kv.delete(at);
  assert.equal((await replica.get(at)).dots.length, 0);
  assert.deepEqual((await replica.getHints({})).targets, []);

  const admin = createClient(Admin, grpc);
  assert.equal((await admin.getHealth({})).isReady, true);
  assert.equal((await admin.getStats({})).status?.["id"], "solo");
  const { level, problems, cluster } = await admin.describeCluster({});
  assert.deepEqual([level, problems, cluster?.["servedBy"]], ["healthy", [], "solo"]);
  const { epoch, members } = await admin.getCluster({});
  const present = members.map(({ id }) => ({ id }));
  const desired = { members: [...present, { id: "n2", address: "127.0.0.1:7999" }] };
  const plan = await admin.planLayout({ desired });
  assert.deepEqual([plan.epoch, plan.isNoop, plan.members.length], [epoch, false, 2]);
  assert.equal((await admin.planLayout({ desired: { members: present } })).isNoop, true);
  const late = admin.applyLayout({ desired, epoch: epoch + 1 });
  assert.deepEqual((await toFailure(late)).slice(0, 2), [Code.Aborted, "CONFLICT"]);
  for (const call of [admin.pauseLayout, admin.resumeLayout, admin.revertLayout]) {
    assert.equal((await toFailure(call({})))[1], "INVALID_REQUEST", "no change is in progress");
  }
});

test("grpc: Replica imports and exports records", async () => {
  const [kv, replica] = [createClient(KV, grpc), createClient(Replica, grpc)];
  const settings = { kind: BucketKind.DYNAMO };
  await createClient(Catalogue, grpc).setBucketSettings({ bucket: "raw", settings });
  const location = { bucket: "raw", key: text("{raw}a") };
  await kv.put({ ...location, value: text("1") });
  const { partition, record } = await replica.get(location);
  const row = { ...location, key: text("{raw}b"), record };
  await replica.put({ row });
  assert.deepEqual((await kv.get(row)).values.map(String), ["49"]);
  const records: string[] = [];
  for await (const { rows } of replica.transfer({ partition })) {
    for (const each of rows) if (each.bucket === "raw") records.push(each.record.join());
  }
  assert.deepEqual(records, [record.join(), record.join()]);
  const invalid = { code: Code.InvalidArgument };
  await assert.rejects(replica.put({ row: { ...row, record: text("?") } }), invalid);
  await assert.rejects(replica.getTree({ partition: 1e6 }), invalid);
});

test("grpc: Replica shows no intent or decision of a transaction across partitions", async () => {
  const [{ host }, replica] = [node, createClient(Replica, grpc)];
  const fields = { operation: "put", value: text("1"), ttlMs: 0, context: text("") } as const;
  const items = ["a", "b"].map((name) => ({ ...fields, key: keyOf("parts", name) }));
  const { key } = items[0]!;
  const request = clientRequest({ operation: "batch", key, body: { checks: [], items } });
  await new Promise((done) => host.submit(request, done));
  const { partitioner } = host.layout();
  const partition = partitioner.of(key);
  const decisionKey = decisionKeyOf(partitioner, partition, 0);
  assert.notEqual(host.row(decisionKey), undefined);
  const location = { bucket: "_transactions", key: binaryToBytes(userKeyOf(decisionKey)) };
  assert.equal((await replica.get(location)).state, RowState.ABSENT);
  const buckets: string[] = [];
  for await (const { rows } of replica.transfer({ partition })) {
    buckets.push(...rows.map(({ bucket }) => bucket));
  }
  assert.ok(buckets.includes("parts") && !buckets.includes("_transactions"));
});

test("grpc: HTTP/1.1 is detected, and foreign hosts and invalid bytes are rejected", async () => {
  const [host, port] = gateway.address.split(":");
  const submitted = await fetch(`http://${gateway.address}/gramme.v1.KV/Get`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ key: "AA==" }),
  });
  assert.deepEqual(
    [submitted.status, Object.keys((await submitted.json()) as object)],
    [200, ["context", "receipt", "version"]],
  );
  // A DNS rebinding attempt.
  const socket = dial(Number(port), host);
  socket.write(
    "POST /gramme.v1.KV/Get HTTP/1.1\r\nhost: evil.example\r\ncontent-length: 0\r\n\r\n",
  );
  const [response] = (await once(socket, "data")) as [Buffer];
  assert.match(response.toString(), /^HTTP\/1.1 421 /);
  socket.destroy();
  for (const noise of ["P", "PRI * HTTP/3.0\r\n\r\n", "\u0016\u0003\u0001"]) {
    const untrusted = dial(Number(port), host);
    untrusted.on("error", () => {});
    untrusted.end(noise);
    untrusted.resume();
    await once(untrusted, "close");
  }
});

test("grpc: reflection v1 and v1alpha return the schemas", async () => {
  for (const service of [ServerReflection, v1alpha.ServerReflection]) {
    const submitted = async function* (): AsyncGenerator<ReflectionRequest> {
      yield { messageRequest: { case: "listServices", value: "" } };
      yield { messageRequest: { case: "fileContainingSymbol", value: "gramme.v1.KV.Scan" } };
      yield { messageRequest: { case: "fileByFilename", value: "gramme/v2/kv.proto" } };
    };
    const summaries: unknown[] = [];
    const responses = createClient(service, grpc).serverReflectionInfo(submitted());
    for await (const { messageResponse } of responses) {
      const { case: kind, value } = messageResponse;
      if (kind === "listServicesResponse") summaries.push(value.service[0]?.name);
      if (kind === "fileDescriptorResponse") summaries.push(value.fileDescriptorProto.length);
      if (kind === "errorResponse") summaries.push(value.errorCode);
    }
    assert.deepEqual(summaries, ["gramme.v1.KV", 2, Code.NotFound]);
  }
});

test("grpc: shutdown completes calls in flight and rejects new connections", async () => {
  const ownGateway = await GrpcGateway.listen(LOOPBACK);
  ownGateway.serve(node);
  const baseUrl = `http://${ownGateway.address}`;
  const settles: OutcomeCallback[] = [];
  const submit = mock.method(
    node.host,
    "submit",
    (_request: ClientRequest, settle: OutcomeCallback) => {
      return settles.push(settle);
    },
  );
  const transports = [
    createGrpcTransport({ baseUrl }),
    createConnectTransport({ baseUrl, httpVersion: "1.1" }),
  ];
  const calls = transports.map((transport) => createClient(KV, transport).get({ key: text("a") }));
  const watching = createClient(Health, transports[0]!).watch({})[Symbol.asyncIterator]();
  assert.deepEqual((await watching.next()).value?.status, Status.SERVING);
  await until(() => settles.length === 2);
  submit.mock.restore();
  const closed = ownGateway.close();
  assert.deepEqual((await watching.next()).value?.status, Status.NOT_SERVING);
  assert.equal((await watching.next()).done, true);
  await assert.rejects(fetch(baseUrl));
  const context = new Uint8Array();
  const receipt = { coordinator: node.host.id, epoch: 1, needed: 1, answered: 1, stored: 1 };
  for (const settle of settles) {
    settle({ kind: "not-found", context, receipt: { ...receipt, hinted: 0, siblings: 0 } });
  }
  for (const call of calls) assert.deepEqual((await call).values, []);
  await closed;
});

// This test is the last one, because it changes the members of the shared cluster.
test("grpc: RevertLayout reverts only the change with the given ID", async () => {
  const admin = createClient(Admin, grpc);
  const { epoch, members } = await admin.getCluster({});
  const present = members.map(({ id }) => ({ id }));
  const desired = { members: [...present, { id: "n2", address: "127.0.0.1:7999" }] };
  await admin.applyLayout({ desired, epoch });
  let change;
  while (change === undefined) ({ change } = await admin.getCluster({}));
  const other = admin.revertLayout({ changeId: (change.id + 1) >>> 0 });
  await assert.rejects(other, /has been reverted or replaced/);
  await admin.revertLayout({ changeId: change.id });
});
