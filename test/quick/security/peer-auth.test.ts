/** Attacks on the authentication steps of the handshake, by a peer without the secret. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { LAYOUT_REQUEST } from "#src/core/cluster/rebalance/messages.ts";
import { encodeAuth } from "#src/core/wire/auth-codec.ts";
import { FRAME_KIND, FrameReader } from "#src/core/wire/frame.ts";
import { encodeHandshake } from "#src/core/wire/handshake.ts";
import { encodeMessage } from "#src/core/wire/message-codec.ts";
import { decodeRejection, encodeRejection, OLDER_BOOT } from "#src/core/wire/rejection.ts";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { temporaryDirectory } from "#src/server/disk/temporary-directory.fixture.ts";
import { type RunningNode, startNode } from "#src/server/lifecycle/start-node.ts";
import { LAYOUT_QUERY, OneShotRequest } from "#src/server/transport/one-shot-request.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";
import { CLIENT, encodeFrame, NODE, RawConnection } from "../../support/raw-connection.ts";

const SECRET = "a secret that is long enough for a cluster";
const CHALLENGE = { kind: "challenge", nonce: new Uint8Array(32), needsToken: false } as const;
/** A node that has other members would admit this unknown peer, because its layout is newer. */
const INTRUDER = { ...NODE, layoutEpoch: 99 };

async function start(t: TestContext, secret?: string): Promise<RunningNode> {
  const tokens = join(temporaryDirectory(t), "tokens");
  writeTokens(tokens, []);
  const [listen] = (await freePorts(1)).map(at);
  const settings = { id: "n0", listen: listen!, partitions: 16, tokens };
  const peers = [{ id: "n1", address: "127.0.0.1:2" }];
  const node = await startNode({ ...settings, ...(secret && { secret, peers }) });
  t.after(() => node.stop());
  return node;
}

/** Sends the bytes, checks that the node serves nothing, and returns its rejection code. */
async function attack(node: RunningNode, ...parts: Uint8Array[]): Promise<string | undefined> {
  const raw = new RawConnection(node.address);
  raw.write(Buffer.concat([...parts, encodeFrame((w) => encodeMessage(w, LAYOUT_REQUEST))]));
  await eventually("the close", async () => assert.ok(raw.isClosed));
  const harmless: number[] = [FRAME_KIND.challenge, FRAME_KIND.handshake, FRAME_KIND.rejection];
  for (const { kind } of raw.frames) assert.ok(harmless.includes(kind), `received kind ${kind}`);
  assert.ok(node.status().peers.every(({ id }) => id !== INTRUDER.nodeId));
  const body = raw.frames.find(({ kind }) => kind === FRAME_KIND.rejection)?.body;
  return body && decodeRejection(body, 0, body.length)?.code;
}

/** Makes `node` dial a server that passes each connection to `serve`. */
async function dial(node: RunningNode, serve: (socket: Socket) => void): Promise<object> {
  const server = createServer(serve).listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = { host: "127.0.0.1", port: (server.address() as AddressInfo).port };
  const options = { socketEnv: node.socketEnv, clusterId: "gramme", timeoutMs: 10_000 };
  const result = await new OneShotRequest(LAYOUT_QUERY, address, options).result;
  server.close();
  return result;
}

test("peer auth: no role is served without a proof, and no proof is revealed", async (t) => {
  const node = await start(t, SECRET);
  const challenge = encodeFrame((w) => encodeAuth(w, CHALLENGE));
  const guess = encodeFrame((w) => encodeAuth(w, { kind: "proof", mac: new Uint8Array(32) }));
  const accepted = encodeFrame((w) => encodeAuth(w, { kind: "token-accepted" }));
  for (const remote of [INTRUDER, { ...INTRUDER, role: "probe" } as const, CLIENT]) {
    const hello = encodeFrame((w) => encodeHandshake(w, remote));
    assert.equal(await attack(node, hello), remote === CLIENT ? undefined : "WRONG_SECRET");
    assert.equal(await attack(node, challenge, hello, guess), "WRONG_SECRET");
    await attack(node, challenge, hello);
    await attack(node, challenge, hello, hello);
    await attack(node, challenge, hello, accepted);
    await attack(node, guess, hello);
    await attack(node, accepted);
  }
});

test("peer auth: a single node with tokens and no secret accepts no peer", async (t) => {
  const hello = encodeFrame((w) => encodeHandshake(w, INTRUDER));
  assert.equal(await attack(await start(t), hello), "WRONG_SECRET");
});

test("peer auth: an unauthenticated peer cannot report a later boot", async (t) => {
  const node = await start(t, SECRET);
  node.host.onEvent(({ kind }) => assert.notEqual(kind, "connection-rejected"));
  const rejection = { code: OLDER_BOOT, message: "", knownGeneration: 2 ** 52 };
  await attack(
    node,
    encodeFrame((w) => encodeRejection(w, rejection)),
  );
});

test("peer auth: a recorded proof cannot be replayed", async (t) => {
  const node = await start(t, SECRET);
  const recorded: Uint8Array[] = [];
  const result = await dial(node, (socket) => {
    const upstream = new RawConnection(node.address).socket;
    socket.on("error", () => {}).on("data", (chunk: Uint8Array) => recorded.push(chunk));
    socket.pipe(upstream).pipe(socket);
  });
  assert.ok("response" in result);
  assert.equal(await attack(node, ...recorded), "WRONG_SECRET");
});

test("peer auth: a proof cannot be reflected to the dialer", async (t) => {
  const result = await dial(await start(t, SECRET), (socket) => {
    const reader = new FrameReader();
    socket
      .on("error", () => {})
      .on("data", (chunk: Uint8Array) => {
        reader.push(chunk, (kind, bytes, from, end) => {
          if (kind === FRAME_KIND.handshake) {
            socket.write(encodeFrame((w) => encodeHandshake(w, NODE)));
          } else if (kind !== FRAME_KIND.rejection) socket.write(bytes.slice(from - 5, end));
          return true;
        });
      });
  });
  assert.ok("code" in result && result.code === "WRONG_SECRET");
});
