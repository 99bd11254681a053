/** The door with a node of its own behind it, by the calls that clients of each protocol make. */
import { Code, ConnectError, createClient, type Transport } from "@connectrpc/connect";
import {
  createConnectTransport,
  createGrpcTransport,
  createGrpcWebTransport,
} from "@connectrpc/connect-node";
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as dial } from "node:net";
import { after, before, mock, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { Settle } from "../../client/request/door.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { startOverlay } from "../../overlay/start-overlay.ts";
import { soloNode, type SoloNode } from "../../server/lifecycle/solo-node.ts";
import { FailureSchema, Level, Mode } from "./generated/gramme/v1/call_pb.ts";
import { Admin } from "./generated/gramme/v1/admin_pb.ts";
import { Counters, Maps, Sets, SortedSets } from "./generated/gramme/v1/collections_pb.ts";
import { Kademlia } from "./generated/gramme/v1/kademlia_pb.ts";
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
import * as early from "./generated/grpc/reflection/v1alpha/reflection_pb.ts";
import { GrpcDoor } from "./grpc-door.ts";

/** As far as both versions of it are the same. */
interface Asked {
  readonly messageRequest: Exclude<
    ServerReflectionRequest["messageRequest"],
    { case: "fileContainingExtension" }
  >;
}

const LOOPBACK = { listen: "127.0.0.1:0" };
const MESSAGE_BYTES_MAX = 100_000;
const bugs: unknown[] = [];
const text = (value: string): Uint8Array => new TextEncoder().encode(value);

let door: GrpcDoor;
let node: SoloNode;
let grpc: Transport;

before(async () => {
  const limits = { messageBytesMax: MESSAGE_BYTES_MAX };
  door = await GrpcDoor.listen(LOOPBACK, { limits, onBug: (error) => bugs.push(error) });
  grpc = createGrpcTransport({ baseUrl: `http://${door.address}` });
  const health = createClient(Health, grpc);
  assert.equal((await health.check({})).status, Status.NOT_SERVING);
  await assert.rejects(createClient(KV, grpc).get({ key: text("a") }), { code: Code.Unavailable });
  node = await soloNode({ config: {}, storage: undefined, onFact: undefined });
  door.serve(node);
  assert.equal((await health.check({ service: "gramme.v1.KV" })).status, Status.SERVING);
});

after(async () => {
  await door.close();
  await node.host.close();
  assert.deepEqual(bugs, []);
});

async function failureOf(call: Promise<unknown>): Promise<[Code, string, number, number]> {
  const error = await call.then(
    () => assert.fail("it did not fail"),
    (reason: unknown) => ConnectError.from(reason),
  );
  const [failure] = error.findDetails(FailureSchema);
  return [error.code, failure?.code ?? "", failure?.needed ?? 0, failure?.got ?? 0];
}

async function until(isSo: () => boolean): Promise<void> {
  for (const end = performance.now() + 10_000; !isSo(); await sleep(5)) {
    assert.ok(performance.now() < end, "it did not come to that");
  }
}

test("grpc: bytes in, bytes out, by each protocol", async () => {
  const baseUrl = `http://${door.address}`;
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
    assert.deepEqual([receipt?.coordinator, receipt?.needed, receipt?.held], ["solo", 1, 1]);
    assert.deepEqual((await kv.get(at)).values, [value]);
    assert.equal((await kv.delete(at)).existed, true);
    assert.equal((await kv.delete(at)).existed, false);
    assert.deepEqual((await kv.get(at)).values, []);
  }
});

test("grpc: concurrent values come together, and a context replaces them all", async () => {
  const kv = createClient(KV, grpc);
  const at = { key: text("cart"), terms: { mode: Mode.SIBLINGS } };
  await kv.put({ ...at, value: text("pen") });
  await kv.put({ ...at, value: text("book") });
  const { values, context, receipt } = await kv.get(at);
  assert.deepEqual([values, receipt?.siblings], [[text("book"), text("pen")], 2]);
  await kv.put({ ...at, value: text("both"), context });
  assert.deepEqual((await kv.get(at)).values, [text("both")]);
});

test("grpc: each failure has its status, and a detail with both numbers", async () => {
  const kv = createClient(KV, grpc);
  const key = text("one");
  const all = { owners: { case: "count", value: 2 } } as const;
  const many = kv.put({ key, terms: { w: all } });
  assert.deepEqual(await failureOf(many), [Code.InvalidArgument, "INVALID_REQUEST", 2, 1]);
  const senseless = kv.get({ key, terms: { w: all } });
  assert.deepEqual(await failureOf(senseless), [Code.InvalidArgument, "INVALID_ARGUMENT", 0, 0]);
  const forged = kv.put({ key, context: text("I have seen it all") });
  assert.deepEqual((await failureOf(forged)).slice(0, 2), [
    Code.InvalidArgument,
    "CONTEXT_INVALID",
  ]);

  const terms = { mode: Mode.CAS };
  const { context } = await kv.put({ bucket: "seats", key, ifAbsent: true, terms });
  const taken = kv.put({ bucket: "seats", key, ifAbsent: true, terms });
  assert.deepEqual((await failureOf(taken)).slice(0, 2), [Code.Aborted, "CONFLICT"]);
  await kv.put({ bucket: "seats", key, value: text("Ada"), context, terms });

  await createClient(Sets, grpc).add({ place: { key: text("set") }, members: ["a"] });
  const wrong = createClient(Counters, grpc).add({ place: { key: text("set") } });
  assert.deepEqual((await failureOf(wrong)).slice(0, 2), [Code.FailedPrecondition, "WRONG_TYPE"]);
});

test("grpc: a message that is too long is refused by either way", async () => {
  const kv = createClient(KV, grpc);
  const value = new Uint8Array(MESSAGE_BYTES_MAX);
  const key = text("long");
  assert.deepEqual((await failureOf(kv.put({ key, value })))[0], Code.ResourceExhausted);
  const items = [{ key, change: { case: "put", value } as const }];
  assert.deepEqual((await failureOf(kv.batch({ items })))[0], Code.ResourceExhausted);
  assert.deepEqual((await kv.get({ key })).values, []);
});

test("grpc: a deadline and a client that leaves reach the store", async () => {
  const { host } = node;
  const asked: number[] = [];
  const cancelled: number[] = [];
  const submit = mock.method(host, "submit", (request: ClientRequest) => {
    return asked.push(request.timeoutMs);
  });
  const cancel = mock.method(host, "cancel", (id: number) => void cancelled.push(id));
  try {
    const kv = createClient(KV, grpc);
    const leaving = new AbortController();
    const calls = [
      kv.get({ key: text("a") }, { timeoutMs: 60_000, signal: leaving.signal }),
      kv.batch(
        { items: [{ key: text("a"), change: { case: "delete", value: {} } }] },
        { timeoutMs: 60_000, signal: leaving.signal },
      ),
    ];
    await until(() => asked.length === 2);
    for (const timeoutMs of asked) assert.ok(timeoutMs > 0 && timeoutMs <= 60_000, `${timeoutMs}`);
    leaving.abort();
    for (const call of calls) assert.equal((await failureOf(call))[0], Code.Canceled);
    await until(() => cancelled.length === 2);
  } finally {
    submit.mock.restore();
    cancel.mock.restore();
  }
});

test("grpc: a batch says of each item how it went", async () => {
  const kv = createClient(KV, grpc);
  const { results } = await kv.batch({
    bucket: "batch",
    items: [
      { key: text("a"), change: { case: "put", value: text("1") } },
      { key: text("b"), change: { case: "delete", value: {} } },
      { key: text("c"), change: { case: "put", value: text("3") }, context: text("forged") },
    ],
  });
  const told = results.map(({ result }) => result);
  assert.deepEqual(
    told.map((result) => result.case),
    ["put", "delete", "failure"],
  );
  assert.equal(told[2]?.case === "failure" && told[2].value.code, "CONTEXT_INVALID");
});

test("grpc: a scan comes in messages, and goes on from any of them", async () => {
  const kv = createClient(KV, grpc);
  const keys = Array.from({ length: 300 }, (_, index) => `k${index}`).toSorted();
  const items = keys.map((key) => {
    return { key: text(key), change: { case: "put", value: text(`of ${key}`) } as const };
  });
  await kv.batch({ bucket: "scan", items });
  const seen: string[] = [];
  let cursor = "";
  do {
    for await (const page of kv.scan({ bucket: "scan", cursor, limit: 290 })) {
      ({ cursor } = page);
      for (const { key, value } of page.entries) {
        seen.push(Buffer.from(key).toString());
        assert.equal(Buffer.from(value).toString(), `of ${seen.at(-1)}`);
      }
    }
  } while (cursor !== "");
  assert.deepEqual(seen.toSorted(), keys);
  const r = { owners: { case: "level", value: Level.ONE } } as const;
  const some: string[] = [];
  const names = { bucket: "scan", keysOnly: true, prefix: text("k29") };
  for await (const { entries } of kv.scan({ ...names, terms: { r } })) {
    for (const { key } of entries) some.push(Buffer.from(key).toString());
  }
  assert.equal(some.length, 11);
  for (const wrong of [{ ...names, terms: { w: r } }, { cursor: "somewhere" }]) {
    const scan = kv.scan(wrong)[Symbol.asyncIterator]();
    const [status, code] = await failureOf(scan.next());
    assert.deepEqual([status, code], [Code.InvalidArgument, "INVALID_ARGUMENT"]);
  }
});

test("grpc: counters, sets, maps and sorted sets", async () => {
  const counters = createClient(Counters, grpc);
  const visits = { place: { key: text("visits") } };
  assert.equal((await counters.add(visits)).value, 1);
  assert.equal((await counters.add({ ...visits, amount: -3 })).value, -2);
  assert.equal((await counters.get(visits)).value, -2);
  const sets = createClient(Sets, grpc);
  const online = { place: { key: text("online") } };
  assert.equal((await sets.add({ ...online, members: ["ada", "bob"] })).added, 2);
  assert.equal((await sets.remove({ ...online, members: ["bob", "eve"] })).removed, 1);
  assert.deepEqual((await sets.get(online)).members, ["ada"]);
  const maps = createClient(Maps, grpc);
  const user = { place: { key: text("user") } };
  await maps.set({ ...user, field: "name", value: text("Ada") });
  assert.equal((await maps.add({ ...user, field: "visits", amount: 2 })).value, 2);
  assert.deepEqual((await maps.get(user)).fields, { name: text("Ada"), visits: text("2") });
  const points = createClient(SortedSets, grpc);
  const board = { place: { key: text("points") } };
  await points.set({ ...board, member: "ada", score: 3 });
  await points.add({ ...board, member: "bob", amount: 5 });
  const { members } = await points.get({ ...board, reverse: true, limit: 1 });
  assert.deepEqual(
    members.map(({ member, score }) => [member, score]),
    [["bob", 5]],
  );
});

test("grpc: one replica shows what it holds, and an operator what the node is", async () => {
  const replica = createClient(Replica, grpc);
  const kv = createClient(KV, grpc);
  const at = { bucket: "raw", key: text("a") };
  assert.equal((await replica.get(at)).state, RowState.ABSENT);
  await kv.put({ ...at, value: text("1") });
  const row = await replica.get(at);
  assert.deepEqual([row.state, row.owners, row.dots.length], [RowState.PRESENT, ["solo"], 1]);
  await kv.delete(at);
  assert.equal((await replica.get(at)).dots.length, 0);
  assert.deepEqual((await replica.getHints({})).targets, []);

  const admin = createClient(Admin, grpc);
  assert.equal((await admin.getHealth({})).isReady, true);
  assert.equal((await admin.getStats({})).status?.["id"], "solo");
  const { epoch, members } = await admin.getCluster({});
  const present = members.map(({ id }) => ({ id }));
  const goal = { members: [...present, { id: "n2", address: "127.0.0.1:7999" }] };
  const plan = await admin.planLayout({ goal });
  assert.deepEqual([plan.epoch, plan.isSo, plan.members.length], [epoch, false, 2]);
  assert.equal((await admin.planLayout({ goal: { members: present } })).isSo, true);
  const late = admin.applyLayout({ goal, epoch: epoch + 1 });
  assert.deepEqual((await failureOf(late)).slice(0, 2), [Code.Aborted, "CONFLICT"]);
});

test("grpc: a watch tells of what is written after its first message", async () => {
  const kv = createClient(KV, grpc);
  const stop = new AbortController();
  const place = { bucket: "watched", key: text("a") };
  const events = kv.watch({ bucket: "watched" }, { signal: stop.signal })[Symbol.asyncIterator]();
  const next = async (): Promise<unknown> => {
    const told = await events.next();
    return told.done === true ? [] : [told.value.key.length, told.value.value?.length];
  };
  assert.deepEqual(await next(), [0, undefined]);
  await kv.put({ ...place, value: text("") });
  assert.deepEqual(await next(), [1, 0]);
  await kv.delete(place);
  assert.deepEqual(await next(), [1, undefined]);
  stop.abort();
});

test("grpc: records leave a replica and enter it", async () => {
  const [kv, replica] = [createClient(KV, grpc), createClient(Replica, grpc)];
  const place = { bucket: "raw", key: text("{raw}a") };
  await kv.put({ ...place, value: text("1") });
  const { partition, record } = await replica.get(place);
  const row = { ...place, key: text("{raw}b"), record };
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

test("grpc: strangers are told from the first bytes, and what they send does no harm", async () => {
  const [host, port] = door.address.split(":");
  const asked = await fetch(`http://${door.address}/gramme.v1.KV/Get`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ key: "AA==" }),
  });
  assert.deepEqual(
    [asked.status, Object.keys((await asked.json()) as object)],
    [200, ["context", "receipt"]],
  );
  // A page whose name leads here.
  const socket = dial(Number(port), host);
  socket.write(
    "POST /gramme.v1.KV/Get HTTP/1.1\r\nhost: evil.example\r\ncontent-length: 0\r\n\r\n",
  );
  const [answer] = (await once(socket, "data")) as [Buffer];
  assert.match(answer.toString(), /^HTTP\/1.1 421 /);
  socket.destroy();
  for (const noise of ["P", "PRI * HTTP/3.0\r\n\r\n", "\u0016\u0003\u0001"]) {
    const stranger = dial(Number(port), host);
    stranger.on("error", () => {});
    stranger.end(noise);
    stranger.resume();
    await once(stranger, "close");
  }
});

test("grpc: tools without schemas are told them, by both names of reflection", async () => {
  for (const service of [ServerReflection, early.ServerReflection]) {
    const asked = async function* (): AsyncGenerator<Asked> {
      yield { messageRequest: { case: "listServices", value: "" } };
      yield { messageRequest: { case: "fileContainingSymbol", value: "gramme.v1.KV.Scan" } };
      yield { messageRequest: { case: "fileByFilename", value: "gramme/v2/kv.proto" } };
    };
    const told: unknown[] = [];
    const answers = createClient(service, grpc).serverReflectionInfo(asked());
    for await (const { messageResponse } of answers) {
      const { case: kind, value } = messageResponse;
      if (kind === "listServicesResponse") told.push(value.service[0]?.name);
      if (kind === "fileDescriptorResponse") told.push(value.fileDescriptorProto.length);
      if (kind === "errorResponse") told.push(value.errorCode);
    }
    assert.deepEqual(told, ["gramme.v1.KV", 2, Code.NotFound]);
  }
});

test("grpc: a node of an overlay finds and stores, and has no cluster", async () => {
  const near = await startOverlay({ listen: "127.0.0.1:0", config: { ownersCount: 2 } });
  const { address } = near.status();
  const far = await startOverlay({
    seeds: [address],
    listen: "127.0.0.1:0",
    config: { ownersCount: 2 },
  });
  const aside = await GrpcDoor.listen(LOOPBACK);
  try {
    aside.serveOverlay(far);
    const transport = createGrpcTransport({ baseUrl: `http://${aside.address}` });
    const overlay = createClient(Kademlia, transport);
    const key = text("greeting");
    const { responder, closest } = await overlay.findNode({ key });
    assert.equal(responder?.node, far.status().id);
    assert.deepEqual(
      closest.map((contact) => contact.address),
      [address],
    );
    await overlay.store({ key, value: text("hello") });
    assert.deepEqual((await overlay.findValue({ key })).values, [text("hello")]);
    assert.deepEqual((await createClient(KV, transport).get({ key })).values, [text("hello")]);
    const cluster = createClient(Admin, transport).getCluster({});
    assert.equal((await failureOf(cluster))[0], Code.Unimplemented);
  } finally {
    await aside.close();
    await Promise.all([near.close(), far.close()]);
  }
});

test("grpc: a door that closes answers what is due, and nobody else", async () => {
  const aside = await GrpcDoor.listen(LOOPBACK);
  aside.serve(node);
  const baseUrl = `http://${aside.address}`;
  const settles: Settle[] = [];
  const submit = mock.method(node.host, "submit", (_request: ClientRequest, settle: Settle) => {
    return settles.push(settle);
  });
  const transports = [
    createGrpcTransport({ baseUrl }),
    createConnectTransport({ baseUrl, httpVersion: "1.1" }),
  ];
  const calls = transports.map((transport) => createClient(KV, transport).get({ key: text("a") }));
  const watching = createClient(Health, transports[0]!).watch({})[Symbol.asyncIterator]();
  assert.deepEqual((await watching.next()).value?.status, Status.SERVING);
  await until(() => settles.length === 2);
  submit.mock.restore();
  const closed = aside.close();
  assert.deepEqual((await watching.next()).value?.status, Status.NOT_SERVING);
  assert.equal((await watching.next()).done, true);
  await assert.rejects(fetch(baseUrl));
  const context = new Uint8Array();
  const receipt = { coordinator: node.host.id, epoch: 1, needed: 1, answered: 1, held: 1 };
  for (const settle of settles) {
    settle({ kind: "not-found", context, receipt: { ...receipt, hinted: 0, siblings: 0 } });
  }
  for (const call of calls) assert.deepEqual((await call).values, []);
  await closed;
});
