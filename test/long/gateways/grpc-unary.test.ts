/**
 * Sends the same unary calls down the direct path and through Connect, and expects the same
 * results. A query in the path selects Connect, which ignores it.
 */
import { create, fromBinary, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { Code } from "@connectrpc/connect";
import { Client, compressionAlgorithms, credentials, Metadata } from "@grpc/grpc-js";
import type { ChannelOptions, ServiceError } from "@grpc/grpc-js";
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, constants, Http2ServerResponse, type OutgoingHttpHeaders } from "node:http2";
import { connect as dial } from "node:net";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { gzipSync } from "node:zlib";
import * as kv from "#src/gateway/grpc/generated/gramme/v1/kv_pb.ts";
import { GrpcGateway } from "#src/gateway/grpc/grpc-gateway.ts";
import { SERVICES } from "#src/gateway/grpc/services.ts";
import { type Grant, parseGrant } from "#src/net/auth/grant.ts";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { generateToken, hashToken } from "#src/net/auth/token.ts";
import { temporaryDirectory } from "#src/server/disk/temporary-directory.fixture.ts";
import { startStandaloneNode } from "#src/server/lifecycle/standalone-node.ts";
import { eventually } from "../../support/eventually.ts";

interface Call {
  readonly path?: string;
  readonly headers?: OutgoingHttpHeaders;
  /** Each piece is sent in its own DATA frames. */
  readonly body?: readonly Uint8Array[];
  /** The client does not end its request. */
  readonly isOpen?: true;
}

const ROUTES = ["", "?connect"] as const;
const [GET, PUT] = ["/gramme.v1.KV/Get", "/gramme.v1.KV/Put"];
const MESSAGE_BYTES_MAX = 3_000_000;
const LARGE = Buffer.alloc(2_000_000, "large");
const TOKENS = { root: ["read *", "write *", "admin"], reader: ["read *"], slow: ["read *"] };
const SECRETS = new Map(Object.keys(TOKENS).map((name) => [name, generateToken(name)]));
const STATUS_FIELD = /^grpc-(?:status|message|retry)/;
const named = (fields: object) => Object.fromEntries(Object.entries(fields));
const bearer = (name: string) => ({ authorization: `Bearer ${SECRETS.get(name)}` });

function framed(message: Uint8Array | readonly number[], flags = 0, length = message.length) {
  const frame = Buffer.from([flags, 0, 0, 0, 0, ...message]);
  frame.writeUInt32BE(length, 1);
  return frame;
}

function getOf(key: string, rest?: MessageInitShape<typeof kv.GetRequestSchema>): Uint8Array {
  const request = create(kv.GetRequestSchema, rest);
  return toBinary(kv.GetRequestSchema, { ...request, key: Buffer.from(key) });
}

function putOf(key: string, value: Uint8Array): Uint8Array {
  const request = create(kv.PutRequestSchema, { key: Buffer.from(key), value });
  return toBinary(kv.PutRequestSchema, request);
}

const SMALL = framed(getOf("small"));

async function start(t: TestContext) {
  const tokens = join(temporaryDirectory(t), "tokens");
  const entries = Object.entries(TOKENS).map(([name, lines]) => ({
    name,
    hash: hashToken(SECRETS.get(name)!),
    grants: lines.map((line) => parseGrant(line) as Grant),
    expiresMs: undefined,
    ...(name === "slow" && { rate: 1 }),
  }));
  writeTokens(tokens, entries);
  const bugs: unknown[] = [];
  const limits = { messageBytesMax: MESSAGE_BYTES_MAX };
  const onBug = (error: unknown): void => void bugs.push(error);
  const gateway = await GrpcGateway.listen({ listen: "127.0.0.1:0", tokens }, { limits, onBug });
  const node = await startStandaloneNode();
  gateway.serve(node);
  const session = connect(`http://${gateway.address}`);
  t.after(async () => {
    session.destroy();
    await gateway.close();
    await node.host.close();
    assert.deepEqual(bugs, []);
  });
  const open = ({ path = GET, headers, body = [SMALL], isOpen }: Call, route = "") => {
    const usual = { ":method": "POST", "content-type": "application/grpc", ...bearer("root") };
    const stream = session.request({ ...usual, ":path": path + route, ...headers });
    const write = ([piece, ...rest]: readonly Uint8Array[]): void => {
      if (piece !== undefined) stream.write(piece, () => write(rest));
      else if (!isOpen) stream.end();
    };
    write(body);
    return stream.on("error", () => {});
  };
  /** Returns all that a client can observe, except for the date and the frame of the status. */
  const send = async (call: Call, route = "") => {
    const stream = open(call, route);
    const chunks: Buffer[] = [];
    let [head, trailers]: Record<string, unknown>[] = [];
    stream.on("response", (fields) => (head = { ...named(fields), date: typeof fields.date }));
    stream.on("trailers", (fields) => (trailers = named(fields)));
    stream.on("data", (chunk: Buffer) => chunks.push(chunk));
    await new Promise((resolve) => stream.on("close", resolve));
    if (head?.["grpc-status"] !== undefined) {
      const isOfStatus = ([name]: [string, unknown]): boolean => STATUS_FIELD.test(name);
      const fields = Object.entries(head);
      trailers = Object.fromEntries(fields.filter(isOfStatus));
      head = Object.fromEntries(fields.filter((field) => !isOfStatus(field)));
    }
    const status = trailers && Number(trailers["grpc-status"]);
    return { head, trailers, status, body: Buffer.concat(chunks), reset: stream.rstCode };
  };
  await send({ path: PUT, body: [framed(putOf("small", Buffer.from("1")))] });
  await send({ path: PUT, body: [framed(putOf("large", LARGE))] });
  // Only Connect uses this class.
  const connectCalls = t.mock.method(Http2ServerResponse.prototype, "writeHead").mock;
  /** Resolves when no call holds any of the buffer budget. */
  const released = () =>
    eventually("the buffers are released", async () => {
      assert.equal(node.host.memory.buffers.usedBytes, 0);
    });
  return { gateway, host: node.host, bugs, open, send, connectCalls, released };
}

const timeout = (value: string): Call => ({ headers: { "grpc-timeout": value } });
const accepting = (key: string, names: string): Call => ({
  headers: { "grpc-accept-encoding": names },
  body: [framed(getOf(key))],
});
const OK = 0;
const DIRECT_CALLS: Readonly<Record<string, readonly [status: number, Call]>> = {
  "a get": [OK, {}],
  "a large response": [OK, { body: [framed(getOf("large"))] }],
  "a request in single bytes": [OK, { body: [...SMALL].map((byte) => Uint8Array.of(byte)) }],
  "another content type": [OK, { headers: { "content-type": "application/GRPC+proto" } }],
  "the encoding identity": [OK, { headers: { "grpc-encoding": "identity" } }],
  "a small response that may be compressed": [OK, accepting("small", "identity,deflate,gzip")],
  "a response in gzip": [OK, accepting("large", "deflate, gzip,br")],
  "a response in brotli": [OK, accepting("large", "br,gzip")],
  "no common compression": [OK, accepting("large", "zstd")],
  "a deadline": [OK, timeout("60S")],
  "a deadline in microseconds": [OK, timeout("59999999u")],
  "a deadline that no timer can hold": [OK, timeout("99999999H")],
  "a deadline of zero": [Code.Canceled, timeout("0m")],
  "an invalid traceparent": [OK, { headers: { traceparent: "?" } }],
  "a missing grant": [Code.PermissionDenied, { path: PUT, headers: bearer("reader") }],
  "a missing admin grant, before an unknown field": [
    Code.PermissionDenied,
    { path: "/gramme.v1.Admin/Repair", headers: bearer("reader"), body: [framed([0x78, 1])] },
  ],
  "an error with details": [Code.InvalidArgument, { body: [framed(getOf("a", { bucket: "ü%" }))] }],
  "an unknown field": [Code.InvalidArgument, { body: [framed([...getOf("small"), 0x78, 1])] }],
  "an unknown field for Health": [
    OK,
    { path: "/grpc.health.v1.Health/Check", body: [framed([0x78, 1])] },
  ],
  "an unknown service for Health": [
    Code.NotFound,
    { path: "/grpc.health.v1.Health/Check", body: [framed([0x0a, 1, 0x61])] },
  ],
  "no message": [Code.Unimplemented, { body: [] }],
  "two messages": [Code.Unimplemented, { body: [SMALL, SMALL] }],
  "two messages in one frame": [Code.Unimplemented, { body: [Buffer.concat([SMALL, SMALL])] }],
  "two messages and no end": [Code.Unimplemented, { body: [SMALL, SMALL], isOpen: true }],
  "an empty second message": [Code.Unimplemented, { body: [SMALL, framed([])] }],
  "an invalid second message": [Code.Internal, { body: [SMALL, framed([0xff])] }],
  "a truncated prefix": [Code.Internal, { body: [SMALL.subarray(0, 3)] }],
  "only a prefix": [Code.Unimplemented, { body: [SMALL.subarray(0, 5)] }],
  "a truncated message": [Code.Internal, { body: [SMALL.subarray(0, -1)] }],
  "a byte after the message": [Code.Internal, { body: [SMALL, Uint8Array.of(0)] }],
  "a prefix after the message": [OK, { body: [SMALL, SMALL.subarray(0, 5)] }],
  "an invalid message": [Code.Internal, { body: [framed([0x12, 9, 1])] }],
  "an invalid message and no end": [Code.Internal, { body: [framed([0xff])], isOpen: true }],
  "compression without an encoding": [Code.Internal, { body: [framed(getOf("small"), 1)] }],
  "unknown flags": [OK, { body: [framed(getOf("small"), 0x82)] }],
  "a length at the limit": [Code.Internal, { body: [framed([1], 0, MESSAGE_BYTES_MAX)] }],
  "a length above the limit": [
    Code.ResourceExhausted,
    { body: [framed([], 0, MESSAGE_BYTES_MAX + 1), LARGE, LARGE], isOpen: true },
  ],
  "the largest length": [Code.ResourceExhausted, { body: [framed([], 0, 2 ** 32 - 1)] }],
};

test("grpc unary: both paths respond alike to good and bad calls", async (t) => {
  const { send, connectCalls, released } = await start(t);
  for (const [name, [status, call]] of Object.entries(DIRECT_CALLS)) {
    connectCalls.resetCalls();
    const direct = await send(call);
    assert.deepEqual([name, direct.status, connectCalls.callCount()], [name, status, 0]);
    assert.deepEqual({ name, ...direct }, { name, ...(await send(call, ROUTES[1])) });
    assert.equal(connectCalls.callCount(), 1, name);
  }
  await released();
});

test("grpc unary: each unary method takes the direct path, with the same status", async (t) => {
  const { send, connectCalls } = await start(t);
  for (const { parent, name, methodKind } of SERVICES.flatMap(({ methods }) => methods)) {
    if (methodKind !== "unary") continue;
    const call = { path: `/${parent.typeName}/${name}`, body: [framed([])] };
    connectCalls.resetCalls();
    const [direct, other] = [await send(call), await send(call, ROUTES[1])];
    assert.deepEqual([name, direct.trailers, connectCalls.callCount()], [name, other.trailers, 1]);
  }
});

test("grpc unary: headers that the direct path does not handle select Connect", async (t) => {
  const { send, connectCalls } = await start(t);
  const zipped = [framed(gzipSync(getOf("small")), 1)];
  const json = [framed(Buffer.from('{"key":"AA=="}'))];
  const calls: readonly (readonly [http: number, grpc: number | undefined, Call])[] = [
    [200, OK, { headers: { "grpc-encoding": "gzip" }, body: zipped }],
    [200, Code.Unimplemented, { headers: { "grpc-encoding": "zstd" } }],
    [200, OK, { headers: { "content-type": "application/grpc+json" }, body: json }],
    [200, undefined, { headers: { "content-type": "application/grpc-web" } }],
    ...["", "1", "-1S", "1s", "123456789m"].map((value) => {
      return [200, Code.InvalidArgument, timeout(value)] as const;
    }),
    [405, undefined, { headers: { ":method": "PUT" } }],
    [400, undefined, { headers: { ":authority": "a:99999" } }],
    [404, undefined, { path: "/gramme.v1.KV/Nothing" }],
  ];
  for (const [http, grpc, call] of calls) {
    connectCalls.resetCalls();
    const { head, status } = await send(call);
    assert.deepEqual([call, head?.[":status"], status], [call, http, grpc]);
    assert.equal(connectCalls.callCount(), 1);
  }
});

test("grpc unary: both paths give the store the same client, trace and deadline", async (t) => {
  const { host, send } = await start(t);
  const submit = t.mock.method(host, "submit").mock;
  t.mock.method(Date, "now", Number.bind(undefined, Date.now()));
  const traceparent = `00-${"1".repeat(32)}-${"2".repeat(16)}-01`;
  for (const route of ROUTES) {
    await send({ headers: { traceparent, "grpc-timeout": "1234567u" } }, route);
  }
  const [direct, other] = submit.calls.map((call) => JSON.stringify(call.arguments));
  assert.equal(direct, other);
  for (const part of [traceparent, '"timeoutMs":1234', '"token":"root"', '"address":"127.']) {
    assert.ok(direct!.includes(part), `${direct} lacks ${part}`);
  }
});

test("grpc unary: both paths enforce a token's rate, and hide an unexpected error", async (t) => {
  const { host, send, bugs } = await start(t);
  for (const route of ROUTES) {
    let trailers: Record<string, unknown> | undefined;
    do ({ trailers } = await send({ headers: bearer("slow") }, route));
    while (trailers!["grpc-status"] === "0");
    assert.equal(trailers!["grpc-status"], `${Code.ResourceExhausted}`);
    assert.ok(Number(trailers!["grpc-retry-pushback-ms"]) > 0);
  }
  t.mock.method(host, "layout", () => assert.fail("a secret"), { times: 2 });
  const [direct, other] = [await send({}), await send({}, ROUTES[1])];
  assert.deepEqual(direct, other);
  assert.equal(direct.trailers!["grpc-message"], "internal%20error");
  assert.equal(bugs.splice(0).length, 2);
});

test("grpc unary: a deadline or any reset cancels the store's request", async (t) => {
  const { host, open, send, released } = await start(t);
  const submit = t.mock.method(host, "submit", () => 1).mock;
  const cancel = t.mock.method(host, "cancel", () => {}).mock;
  const { NGHTTP2_CANCEL, NGHTTP2_NO_ERROR, NGHTTP2_INTERNAL_ERROR } = constants;
  let count = 0;
  for (const route of ROUTES) {
    for (const code of [NGHTTP2_CANCEL, NGHTTP2_NO_ERROR, NGHTTP2_INTERNAL_ERROR]) {
      const stream = open({}, route);
      count++;
      await eventually("the request", async () => assert.equal(submit.callCount(), count));
      stream.close(code);
      await eventually("its cancellation", async () => assert.equal(cancel.callCount(), count));
    }
  }
  assert.deepEqual(await send(timeout("50m")), await send(timeout("50m"), ROUTES[1]));
  assert.equal(cancel.callCount(), submit.callCount());
  await released();
});

test("grpc unary: requests and unread responses count toward the buffer budget", async (t) => {
  const { host, open, released } = await start(t);
  const calls: Call[] = [
    { body: [framed(LARGE, 0, MESSAGE_BYTES_MAX)], isOpen: true },
    { body: [framed(getOf("large"))] },
  ];
  for (const call of calls) {
    const stream = open(call);
    await eventually("the bytes are counted", async () => {
      assert.ok(host.memory.buffers.usedBytes > LARGE.length);
    });
    stream.close(constants.NGHTTP2_CANCEL);
    await released();
  }
});

test("grpc unary: a request that is reset instead of ended does not run", async (t) => {
  const { gateway, host, released } = await start(t);
  const submit = t.mock.method(host, "submit").mock;
  const [DATA, HEADERS, RST_STREAM, SETTINGS] = [0, 1, 3, 4];
  const frame = (type: number, flags: number, stream: number, body: Iterable<number>) =>
    Buffer.from([0, 0, [...body].length, type, flags, 0, 0, 0, stream, ...body]);
  const literal = (text: string): number[] => [text.length, ...Buffer.from(text)];
  const pseudo = { ":method": "POST", ":scheme": "http", ":authority": "a", ":path": GET };
  const fields = { ...pseudo, "content-type": "application/grpc", ...bearer("root") };
  const block = Object.entries(fields).flatMap((field) => [0, ...field.flatMap(literal)]);
  const call = (stream: number, flags: number): Buffer =>
    Buffer.concat([frame(HEADERS, 4, stream, block), frame(DATA, flags, stream, SMALL)]);
  const socket = dial(Number(gateway.address.split(":")[1]), "127.0.0.1").resume();
  socket.write("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
  socket.write(frame(SETTINGS, 0, 0, []));
  for (const [at, code] of [constants.NGHTTP2_NO_ERROR, constants.NGHTTP2_CANCEL].entries()) {
    await released();
    socket.write(call(2 * at + 1, 0));
    await eventually("the call", async () => assert.ok(host.memory.buffers.usedBytes > 0));
    socket.write(frame(RST_STREAM, 0, 2 * at + 1, [0, 0, 0, code]));
  }
  await released();
  assert.equal(submit.callCount(), 0);
  socket.write(call(5, 1));
  await eventually("an ended request runs", async () => assert.equal(submit.callCount(), 1));
  await once(socket.destroy(), "close");
});

test("grpc unary: grpc-js gets values and errors, with and without compression", async (t) => {
  const { gateway, connectCalls } = await start(t);
  const gzip = { "grpc.default_compression_algorithm": compressionAlgorithms.gzip };
  for (const options of [{}, gzip] as ChannelOptions[]) {
    const client = new Client(gateway.address, credentials.createInsecure(), options);
    const call = (path: string, request: Uint8Array, token = "root"): Promise<Buffer> =>
      new Promise((resolve, reject) => {
        const metadata = Metadata.fromHttp2Headers(bearer(token));
        const same = (bytes: Buffer): Buffer => bytes;
        const deadline = { deadline: Date.now() + 60_000 };
        client.makeUnaryRequest(
          path,
          same,
          same,
          Buffer.from(request),
          metadata,
          deadline,
          (error, response) => {
            if (error === null) resolve(response!);
            else reject(error);
          },
        );
      });
    try {
      await call(PUT, putOf("copy", LARGE));
      const { values } = fromBinary(kv.GetResponseSchema, await call(GET, getOf("copy")));
      assert.ok(LARGE.equals(values[0]!));
      await assert.rejects(call(PUT, putOf("a", LARGE), "reader"), (error: ServiceError) => {
        assert.equal(error.code, Code.PermissionDenied);
        assert.match(error.metadata.get("grpc-status-details-bin").join(), /gramme\.v1\.Failure/);
        return true;
      });
      const tooLarge = putOf("a", Buffer.alloc(MESSAGE_BYTES_MAX));
      await assert.rejects(call(PUT, tooLarge), { code: Code.ResourceExhausted });
      await assert.rejects(call(GET, getOf("a"), "nobody"), { code: Code.Unauthenticated });
      assert.equal(connectCalls.callCount(), options === gzip ? 4 : 0);
    } finally {
      client.close();
    }
  }
});

test("grpc unary: grpc-js retries a call as its policy says", async (t) => {
  const { gateway } = await start(t);
  const retryPolicy = {
    maxAttempts: 5,
    initialBackoff: "0.01s",
    maxBackoff: "0.01s",
    backoffMultiplier: 1,
    retryableStatusCodes: ["RESOURCE_EXHAUSTED"],
  };
  const methodConfig = [{ name: [{ service: "gramme.v1.KV" }], retryPolicy }];
  const options = { "grpc.service_config": JSON.stringify({ methodConfig }) };
  const client = new Client(gateway.address, credentials.createInsecure(), options);
  t.after(() => client.close());
  const same = (bytes: Buffer): Buffer => bytes;
  // The token allows one call a second, so only a retry after the stated pause can succeed.
  for (let call = 0; call < 3; call++) {
    const error = await new Promise((resolve) => {
      const metadata = Metadata.fromHttp2Headers(bearer("slow"));
      client.makeUnaryRequest(GET, same, same, Buffer.from(getOf("small")), metadata, resolve);
    });
    assert.equal(error, null);
  }
});
