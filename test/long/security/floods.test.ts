/** Counts the work that a node does for floods of requests, with and without credentials. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { IncomingMessage } from "node:http";
import { connect as connectHttp2 } from "node:http2";
import { connect } from "node:net";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { connect as connectNative } from "#src/client/index.ts";
import { CommandFailure } from "#src/core/commands/command-failure.ts";
import { Node } from "#src/core/node/node.ts";
import { GrpcGateway } from "#src/gateway/grpc/grpc-gateway.ts";
import { HttpGateway } from "#src/gateway/http/http-gateway.ts";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { generateToken, hashToken } from "#src/net/auth/token.ts";
import { temporaryDirectory } from "#src/server/disk/temporary-directory.fixture.ts";
import { startStandaloneNode } from "#src/server/lifecycle/standalone-node.ts";
import type { ClientRequest } from "#src/core/protocol/requests.ts";
import { TokenAccess } from "#src/net/auth/token-access.ts";
import { Host } from "#src/server/runtime/host.ts";
import { RawRedisClient, redisNode } from "../../support/redis/raw-redis-client.ts";

const LOOPBACK = { listen: "127.0.0.1:0" };
const PATIENT = { timeoutMs: 60_000 };
const [HEAVY, LIGHT] = [generateToken("heavy"), generateToken("light")];

function writeTokenFile(t: TestContext): string {
  const path = join(temporaryDirectory(t), "tokens");
  const grants = (["read", "write"] as const).map((permission) => ({ permission, prefix: "" }));
  writeTokens(path, [
    { name: "heavy", hash: hashToken(HEAVY), grants, expiresMs: undefined },
    { name: "light", hash: hashToken(LIGHT), grants, expiresMs: undefined },
  ]);
  return path;
}

/**
 * Makes each request that reaches the host take 2 ms by the clock. Returns the tokens of the
 * requests of each turn of the event loop. The clock keeps its lead, because it must not go back.
 */
function slowDownRequests(t: TestContext): (string | undefined)[][] {
  const now = performance.now.bind(performance);
  let addedMs = 0;
  performance.now = () => now() + addedMs;
  const turns: (string | undefined)[][] = [];
  let turn: (string | undefined)[] | undefined;
  const onRequest = (token: string | undefined): void => {
    addedMs += 2;
    if (turn === undefined) {
      turns.push((turn = []));
      setImmediate(() => (turn = undefined));
    }
    turn.push(token);
  };
  for (const name of ["submit", "handleRequest"] as const) {
    const original = Reflect.get(Host.prototype, name);
    t.mock.method(Host.prototype, name, function (this: Host, ...args: unknown[]) {
      onRequest((args[2] as { token?: string } | undefined)?.token);
      return Reflect.apply(original, this, args) as unknown;
    });
  }
  // A run of Redis commands is one request, but each of its commands is checked.
  const check = Reflect.get(TokenAccess.prototype, "checkRequest");
  t.mock.method(
    TokenAccess.prototype,
    "checkRequest",
    function (this: TokenAccess, request: ClientRequest) {
      onRequest(this.tokenName);
      return check.call(this, request);
    },
  );
  return turns;
}

/** A turn can hold the end of one slice and the next. Gets check the slice only now and then. */
function assertShortTurns(turns: readonly (readonly unknown[])[], total: number): void {
  assert.ok(turns.flat().length >= total);
  const longest = Math.max(...turns.map(({ length }) => length));
  assert.ok(longest <= 48, `${longest} requests have started in one turn`);
}

/** Returns all that the server sends until it closes the connection. */
async function exchange(address: string, text: string): Promise<string> {
  const socket = connect(Number(address.split(":")[1]), "127.0.0.1").on("error", () => {});
  let received = "";
  socket.on("data", (chunk) => (received += chunk.toString("latin1"))).write(text);
  await new Promise((resolve) => socket.on("close", resolve));
  return received;
}

test("floods: a Redis connection without credentials gets a few attempts and bytes", async (t) => {
  await using node = await redisNode({ tokens: writeTokenFile(t) });
  for (const [line, answered] of [
    ["AUTH x", 16],
    ["HELLO 3 AUTH default x", 16],
    ["NOSUCH", 16],
    ["RESET", 16],
    [`SET key ${"x".repeat(3_000)}`, 3],
  ] as const) {
    const flood = `${line}\r\n`.repeat(60_000 / (line.length + 2));
    const replies = (await exchange(node.server.address, `${flood}QUIT\r\n`)).split("\r\n");
    assert.equal(replies.length - 2, answered, line);
    assert.match(replies.at(-2)!, /^-NOAUTH .* too much/);
  }
});

test("floods: a successful login renews the attempts of a Redis connection", async (t) => {
  await using node = await redisNode({ tokens: writeTokenFile(t) });
  using client = new RawRedisClient(node.port);
  const reuse = ["RESET", "HELLO 3", "CLIENT SETINFO LIB-NAME a", "PING", `AUTH ${LIGHT}`];
  const replies = await client.send(...Array.from({ length: 200 }, () => reuse).flat());
  assert.equal(replies.match(/^\+OK/gm)?.length, 200);
});

test("floods: an error reply captures no stack trace", () => {
  assert.doesNotMatch(new CommandFailure("ERR syntax error").stack!, /\n/);
  assert.match(new Error("other").stack!, /\n/);
});

test("floods: HTTP ports parse few of the requests that are pipelined without a token", async (t) => {
  const settings = { ...LOOPBACK, tokens: writeTokenFile(t) };
  // The parser calls this method once for each request.
  const messages = IncomingMessage.prototype as unknown as { _addHeaderLines(): void };
  const parsed = t.mock.method(messages, "_addHeaderLines");
  for (const gateway of [await HttpGateway.listen(settings), await GrpcGateway.listen(settings)]) {
    t.after(() => gateway.close());
    parsed.mock.resetCalls();
    await exchange(gateway.address, "GET /v1/status HTTP/1.1\r\nHost: a\r\n\r\n".repeat(1_500));
    const count = parsed.mock.callCount();
    assert.ok(count > 0 && count <= 20, `${count} requests were parsed`);
  }
});

test("floods: a gRPC connection without credentials gets a few attempts", async (t) => {
  const gateway = await GrpcGateway.listen({ ...LOOPBACK, tokens: writeTokenFile(t) });
  const session = connectHttp2(`http://${gateway.address}`);
  t.after(() => session.destroy());
  t.after(() => gateway.close());
  const call = async (path: string): Promise<unknown> => {
    const headers = { ":method": "POST", ":path": path, "content-type": "application/grpc" };
    const stream = session.request(headers).end(Buffer.alloc(5)).resume();
    const [[response]] = await Promise.all([once(stream, "response"), once(stream, "close")]);
    return (response as Record<string, string>)["grpc-status"];
  };
  for (let probes = 0; probes < 40; probes++) await call("/grpc.health.v1.Health/Check");
  let attempts = 0;
  for (; !session.closed && attempts < 100; attempts++) {
    assert.equal(await call("/gramme.v1.KV/Get"), "16");
  }
  assert.equal(attempts, 32);
});

test("floods: a gRPC connection gets its full number of streams with a token", async (t) => {
  const gateway = await GrpcGateway.listen({ ...LOOPBACK, tokens: writeTokenFile(t) });
  const session = connectHttp2(`http://${gateway.address}`);
  t.after(() => session.destroy());
  t.after(() => gateway.close());
  await once(session, "remoteSettings");
  assert.equal(session.remoteSettings.maxConcurrentStreams, 100);
  session.request({ ":path": "/", authorization: `Bearer ${LIGHT}` }).resume();
  await once(session, "remoteSettings");
  assert.equal(session.remoteSettings.maxConcurrentStreams, 256);
});

test("floods: Redis pipelines start within the slice, and another token passes them", async (t) => {
  await using node = await redisNode({ tokens: writeTokenFile(t) });
  const clients = Array.from({ length: 21 }, () => new RawRedisClient(node.port));
  t.after(() => clients.forEach(({ socket }) => socket.destroy()));
  await Promise.all(clients.map((client, at) => client.send(`AUTH ${at === 0 ? LIGHT : HEAVY}`)));
  const turns = slowDownRequests(t);
  const gets = Array.from({ length: 50 }, (_, at) => `GET key${at}`);
  const heavy = clients.slice(1).map((client) => client.send(...gets));
  await Promise.all([...heavy, clients[0]!.send("GET key")]);
  assertShortTurns(turns, 1_000);
  assert.ok(turns.flat().indexOf("light") < 100);
});

test("floods: the requests of a native client start within the slice", async (t) => {
  await using node = await redisNode();
  await using db = await connectNative([node.address]);
  const turns = slowDownRequests(t);
  await Promise.all(Array.from({ length: 200 }, (_, at) => db.put(`key${at}`, at, PATIENT)));
  assertShortTurns(turns, 200);
});

test("floods: the requests of many HTTP connections start within the slice", async (t) => {
  const node = await startStandaloneNode();
  const gateway = await HttpGateway.listen(LOOPBACK);
  t.after(() => gateway.close().then(() => node.host.close()));
  gateway.serve(node);
  const port = Number(gateway.address.split(":")[1]);
  const sockets = Array.from({ length: 100 }, () => connect(port, "127.0.0.1"));
  t.after(() => sockets.forEach((socket) => socket.destroy()));
  const put = "PUT /v1/kv/default/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nx";
  const putOnAll = (): Promise<unknown> => {
    for (const socket of sockets) socket.write(put);
    return Promise.all(sockets.map((socket) => once(socket, "data")));
  };
  // Node.js may accept only one connection in each turn.
  await putOnAll();
  const turns = slowDownRequests(t);
  await putOnAll();
  assertShortTurns(turns, 100);
});

test("floods: a node runs a limited number of reads of whole pages at once", async (t) => {
  await using node = await redisNode();
  await using db = await connectNative([node.address]);
  const counts = [0];
  const request = Reflect.get(Node.prototype, "request");
  t.mock.method(Node.prototype, "request", function (this: Node, now: number, batch: never[]) {
    counts.push(counts.pop()! + batch.length);
    setImmediate(() => counts.push(0));
    request.call(this, now, batch);
  });
  // The clock stands still, so that the time slice is not the limit.
  const now = performance.now();
  t.mock.method(performance, "now", () => now);
  await Promise.all(Array.from({ length: 1_000 }, () => db.memberSet("missing").members()));
  // The reads that complete at once make room for as many again at the end of the tick.
  assert.ok(Math.max(...counts) <= 512, `${Math.max(...counts)} reads have started in one turn`);
});
