import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createConnection, createServer, Socket } from "node:net";
import { text } from "node:stream/consumers";
import { after, test } from "node:test";
import { connect } from "node:tls";
import { Certificates } from "../../support/certificates.ts";
import { Credentials } from "#src/net/tls/credentials.ts";
import { TlsAcceptor } from "#src/net/tls/tls-acceptor.ts";

const certificates = new Certificates();
const credentials = new Credentials(certificates.make("node", "n0"));
after(() => certificates.remove());

function createAcceptor(onSocket: (socket: Socket) => void, options = {}): TlsAcceptor {
  return new TlsAcceptor(
    credentials,
    { onSocket, onFailure: () => {} },
    { timeoutMs: 60_000, ...options },
  );
}

function socketTo(localAddress: string): Socket {
  return Object.defineProperties(new Socket(), {
    remoteAddress: { value: "10.0.0.9" },
    remotePort: { value: 40_000 },
    localAddress: { value: localAddress },
    localPort: { value: 7_000 },
  });
}

test("TLS acceptor: tracks connections from one remote port separately", async () => {
  const acceptor = createAcceptor(() => {});
  const replaced = socketTo("10.0.0.1");
  acceptor.accept(replaced);
  replaced.destroy();
  const sockets = [socketTo("10.0.0.1"), socketTo("10.0.0.2")];
  for (const socket of sockets) acceptor.accept(socket);
  await once(replaced, "close");
  acceptor.close();
  assert.ok(sockets.every((socket) => socket.destroyed));
});

test("TLS acceptor: a completed handshake is no longer pending", async (t) => {
  const acceptor = createAcceptor((socket) => server.emit("secured", socket));
  const server = createServer((socket) => acceptor.accept(socket)).listen(0, "127.0.0.1");
  t.after(() => server.close());
  const accepted = once(server, "connection");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const client = connect({ host: "127.0.0.1", port, secureContext: credentials.current.context });
  client.on("error", () => {});
  const [secured] = (await once(server, "secured")) as [Socket];
  const [plain] = (await accepted) as [Socket];
  acceptor.close();
  const wasDestroyed = plain.destroyed;
  secured.destroy();
  client.destroy();
  assert.equal(wasDestroyed, false);
});

test("TLS acceptor: closes a connection whose handshake stalls", async (t) => {
  const acceptor = createAcceptor(() => {}, { timeoutMs: 50 });
  const server = createServer((socket) => acceptor.accept(socket)).listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  const client = createConnection((server.address() as AddressInfo).port, "127.0.0.1");
  client.on("error", () => {}).write(Uint8Array.of(0x16, 3, 1));
  await new Promise((resolve) => client.resume().once("close", resolve));
});

test("TLS acceptor: can serve a silent connection as plaintext", async (t) => {
  const greet = (socket: Socket): void => void socket.end("hello");
  const acceptor = createAcceptor(greet, { timeoutMs: 50, allowsSilence: true });
  const server = createServer((socket) => acceptor.accept(socket)).listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  const client = createConnection((server.address() as AddressInfo).port, "127.0.0.1");
  assert.equal(await text(client), "hello");
});
