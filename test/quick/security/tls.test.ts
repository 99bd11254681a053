/**
 * Tests TLS for peers and clients: which connections are accepted, and which errors each side
 * reports.
 */
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { type AddressInfo, connect as connectTcp, type Socket } from "node:net";
import { join } from "node:path";
import { after, test } from "node:test";
import { connect as connectTls, createServer } from "node:tls";
import { connect, open, text } from "gramme";
import { nodeId } from "#src/core/model/node-id.ts";
import { clientHandshake, type HandshakeMessage } from "#src/core/wire/handshake.ts";
import { decodeRejection } from "#src/core/wire/rejection.ts";
import { type Address, parseAddress } from "#src/net/tcp/address.ts";
import { dialNode } from "#src/net/tcp/dialer.ts";
import { Tick } from "#src/net/tcp/tick.ts";
import { WriterPool } from "#src/net/tcp/writer-pool.ts";
import { Credentials, type TlsFiles } from "#src/net/tls/credentials.ts";
import { TlsSecurity } from "#src/net/tls/tls-security.ts";
import type { NodeSettings } from "#src/server/config/node-settings.ts";
import type { TlsSettings } from "#src/server/config/tls-settings.ts";
import { type RunningNode, startNode } from "#src/server/lifecycle/start-node.ts";
import type { NodeEvent } from "#src/server/runtime/events.ts";
import { formatHandshakeFailure } from "#src/server/transport/peer.ts";
import { Certificates, type Files } from "../../support/certificates.ts";
import { FakeNode } from "../../support/fake-node.ts";
import { QUICK_LIMITS, until, waitForPeers } from "../../support/clusters/local-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";

const ours = new Certificates();
const app = ours.make("client", "app");
const nodeFiles: Record<string, Files> = {
  n1: ours.make("node", "n1"),
  n2: ours.make("node", "n2"),
};
const PATIENT = { connectTimeoutMs: 20_000 };

after(() => ours.remove());

interface ObservedNode {
  readonly node: RunningNode;
  readonly events: readonly NodeEvent[];
}

async function started(settings: NodeSettings): Promise<ObservedNode> {
  const events: NodeEvent[] = [];
  const node = await startNode(
    { limits: { ...QUICK_LIMITS, handshakeTimeoutMs: 5_000 }, ...settings },
    { onEvent: (event) => events.push(event) },
  );
  return { node, events };
}

/** Starts n1 and n2. n1 dials n2. */
async function pair(
  tls: readonly (TlsSettings | undefined)[],
): Promise<readonly [ObservedNode, ObservedNode]> {
  const [one = 0, two = 0] = await freePorts(2);
  const peers = [
    { id: "n1", address: at(one) },
    { id: "n2", address: at(two) },
  ];
  const [first, second] = tls;
  return [
    await started({ id: "n1", listen: at(one), peers, ...(first && { tls: first }) }),
    await started({ id: "n2", listen: at(two), peers, ...(second && { tls: second }) }),
  ];
}

test("tls: nodes and clients with certificates from the same CA can connect", async () => {
  const [one, two] = await pair([nodeFiles["n1"], nodeFiles["n2"]]);
  assert.equal(await waitForPeers(one.node, 5_000), true);
  const store = await connect([one.node.address], { tls: app, ...PATIENT });
  await store.bucket("default", text).put("key", "value", { w: "all" });
  await store.close();
  const other = await open({ cluster: [two.node.address], tls: nodeFiles["n1"]! });
  assert.equal(await other.bucket("default", text).get("key"), "value");
  await other.close();
  await Promise.all([one.node.stop(), two.node.stop()]);
});

test("tls: a node with optional TLS connects to both TLS and plaintext peers", async () => {
  const optional = [1, 2].map((id) => ({ ...nodeFiles[`n${id}`]!, optional: true }));
  const steps = [
    [undefined, optional[1]],
    [optional[0], undefined],
    [optional[0], nodeFiles["n2"]],
    [nodeFiles["n1"], optional[1]],
  ];
  for (const [index, step] of steps.entries()) {
    const [one, two] = await pair(step);
    assert.equal(await waitForPeers(one.node, 5_000), true, `step ${index}`);
    await Promise.all([one.node.stop(), two.node.stop()]);
  }
});

async function alone(tls: Partial<TlsSettings> | undefined): Promise<ObservedNode> {
  const all = { ...nodeFiles["n1"]!, ...tls };
  return started({ id: "n1", listen: "127.0.0.1:0", ...(tls && { tls: all }) });
}

test("tls: a missing or untrusted certificate is rejected, and both sides report it", async () => {
  const { node, events } = await alone({});
  const outsiders = new Certificates();
  const theirs = { ...outsiders.make("client", "app"), ca: ours.ca };
  const rejected = [
    [{ ca: ours.ca }, /NO_CERTIFICATE.*none was presented/],
    [theirs, /NO_CERTIFICATE.*signed by an unknown authority/],
    [{ ...app, ca: outsiders.ca }, /its certificate is signed by an unknown authority/],
    [undefined, /NOT_SECURE: this node requires TLS/],
  ] as const;
  for (const [tls, expectedError] of rejected) {
    await assert.rejects(
      connect([node.address], { ...PATIENT, ...(tls && { tls }) }),
      expectedError,
    );
  }
  const reasons = events.flatMap((event) =>
    event.kind === "connection-rejected" ? [event.code] : [],
  );
  assert.deepEqual(reasons, ["NO_CERTIFICATE", "NO_CERTIFICATE", "NOT_SECURE"]);
  await node.stop();
  outsiders.remove();
});

test("tls: an idle connection is closed on timeout and on shutdown", async () => {
  const { node } = await started({
    id: "n1",
    listen: "127.0.0.1:0",
    tls: nodeFiles["n1"]!,
    limits: QUICK_LIMITS,
  });
  const { port } = parseAddress(node.address) as Address;
  const silent = async (): Promise<Socket> => {
    const socket = connectTcp({ host: "127.0.0.1", port });
    await once(socket, "connect");
    return socket.resume();
  };
  await once(await silent(), "close");
  const last = once(await silent(), "close");
  await node.stop();
  await last;
});

test("tls: session resumption does not bypass the certificate check", async () => {
  const { node } = await alone({});
  const { port } = parseAddress(node.address) as Address;
  const ca = readFileSync(ours.ca);
  const sessions: Buffer[] = [];
  for (const _ of ["new", "resumed"]) {
    const [known] = sessions;
    const trust = { ca, checkServerIdentity: () => undefined, ...(known && { session: known }) };
    const socket = connectTls({ host: "127.0.0.1", port, ...trust });
    socket.on("session", (session: Buffer) => sessions.push(session));
    const [output] = (await once(socket, "data")) as [Buffer];
    assert.match(output.toString("latin1"), /NO_CERTIFICATE/);
    socket.destroy();
  }
  await node.stop();
});

test("tls: both sides report a TLS client on a plaintext port", async () => {
  const { node, events } = await alone(undefined);
  await assert.rejects(
    connect([node.address], { tls: app, ...PATIENT }),
    /the other side does not use TLS/,
  );
  const isTlsMismatch = (event: NodeEvent): boolean =>
    event.kind === "handshake-failed" && /the other side uses TLS/.test(event.reason);
  await until("the node reports the failed handshake", () => events.some(isTlsMismatch));
  await node.stop();
});

test("tls: clients: any accepts clients without a certificate, but not nodes", async () => {
  const { node } = await alone({ clients: "any" });
  const store = await connect([node.address], { tls: { ca: ours.ca }, ...PATIENT });
  await store.bucket("default", text).put("key", "value");
  await store.close();
  const rejection = await handshakeAs(node, { ca: ours.ca }, "n2");
  assert.match(rejection, /WRONG_CERTIFICATE: n2 needs a certificate for gramme:gramme\/node\/n2/);
  await node.stop();
});

test("tls: a node that claims another id is rejected, and an event is emitted", async () => {
  const { node, events } = await alone({});
  for (const files of [ours.make("node", "n3"), app]) {
    assert.match(
      await handshakeAs(node, files, "n2"),
      /WRONG_CERTIFICATE.*presented one for gramme:/,
    );
  }
  const codes = events.flatMap((event) =>
    event.kind === "connection-rejected" ? [event.code] : [],
  );
  assert.deepEqual(codes, ["WRONG_CERTIFICATE", "WRONG_CERTIFICATE"]);
  await node.stop();
});

test("tls: a client rejects a node that presents another node's certificate", async () => {
  const security = new TlsSecurity(new Credentials(ours.make("node", "n3")), {});
  const fake = await FakeNode.start(() => undefined, "n1", security);
  const expectedError = /WRONG_CERTIFICATE: n1 needs .* presented one for gramme:gramme\/node\/n3/;
  await assert.rejects(connect([fake.address], { tls: app, ...PATIENT }), expectedError);
  assert.deepEqual(fake.received, []);
  await fake.stop();
});

test("tls: a client certificate is not valid for a server", async () => {
  const server = createServer({ cert: readFileSync(app.cert), key: readFileSync(app.key) });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  await assert.rejects(connect([at(port)], { tls: app, ...PATIENT }), /is not valid for a server/);
  server.close();
});

test("tls: a renewed certificate is used for new connections", async () => {
  const tls = ours.make("node", "n1", "renewed");
  const { node, events } = await alone(tls);
  const shown = async (): Promise<string> => {
    const { port } = parseAddress(node.address) as Address;
    const files = { ca: readFileSync(ours.ca), checkServerIdentity: () => undefined };
    const socket = connectTls({ host: "127.0.0.1", port, ...files });
    await once(socket, "secureConnect");
    const { serialNumber } = socket.getPeerX509Certificate()!;
    socket.destroy();
    return serialNumber;
  };
  const first = await shown();
  assert.equal(await shown(), first);
  writeFileSync(tls.key, "half a key");
  assert.equal(await shown(), first);
  ours.make("node", "n1", "renewed");
  assert.notEqual(await shown(), first);
  const { validTo } = new X509Certificate(readFileSync(tls.cert));
  assert.equal(node.status().certificateExpiresAt, new Date(validTo).toISOString());
  const kinds = events.map(({ kind }) => kind).filter((kind) => kind.startsWith("reload"));
  assert.deepEqual(kinds, ["reload-failed", "reloaded"]);
  await node.stop();
});

test("tls: both CAs are trusted during a CA rotation", async () => {
  const others = new Certificates();
  const ca = join(others.dir, "both.crt");
  writeFileSync(ca, readFileSync(ours.ca, "utf8") + readFileSync(others.ca, "utf8"));
  const { node } = await alone({ ca });
  for (const files of [app, others.make("client", "app")]) {
    const store = await connect([node.address], { tls: { ...files, ca }, ...PATIENT });
    await store.close();
  }
  await node.stop();
  others.remove();
});

test("tls: invalid or mismatched files are rejected at startup with the setting's name", async () => {
  const wrong = [
    [{ cert: "/nowhere" }, /^tls\.cert: the file cannot be read: ENOENT/],
    [{ key: app.key }, /^tls\.key: the key does not belong to /],
    [{ ca: app.key }, /^tls\.ca: not a valid certificate/],
    [
      app,
      /^tls\.cert: the certificate is for gramme:gramme\/client\/app, but this node is gramme:gramme\/node\/n1/,
    ],
  ] as const;
  for (const [tls, expectedError] of wrong) {
    await assert.rejects(alone(tls), (error: Error) => expectedError.test(error.message));
  }
});

/** Sends a handshake as node `id` and returns the result. */
async function handshakeAs(node: RunningNode, files: TlsFiles, id: string): Promise<string> {
  const security = new TlsSecurity(new Credentials(files), {});
  const socketEnv = { tick: new Tick(), pool: new WriterPool(), security };
  const layout = node.layout();
  const handshake: HandshakeMessage = {
    ...clientHandshake(layout.clusterId),
    role: "node",
    nodeId: nodeId(id),
    generation: 1,
    layoutEpoch: layout.epoch,
    layoutFingerprint: layout.fingerprint(),
    address: "127.0.0.1:1",
  };
  return new Promise((resolve) => {
    const onRejection = (kind: number, bytes: Uint8Array, start: number, end: number): boolean => {
      const rejection = decodeRejection(bytes, start, end);
      resolve(`${rejection?.code}: ${rejection?.message}`);
      frames.destroy("done");
      return kind < 0;
    };
    const handler = { onFrame: onRejection, onWritten: () => {}, onClose: resolve };
    const frames = dialNode(
      socketEnv,
      parseAddress(node.address) as Address,
      {
        localHandshake: () => handshake,
        onHandshakeComplete: () => {
          frames.handler = handler;
        },
        onFailed: (_frames, failure) => resolve(formatHandshakeFailure(failure)),
      },
      2_000,
    );
  });
}
