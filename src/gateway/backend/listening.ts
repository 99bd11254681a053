/** Opens a gateway's listening socket, adds TLS to it, and closes it within a time limit. */
import type { Server, Socket } from "node:net";
import { TLSSocket } from "node:tls";
import { assert } from "../../core/base/assert.ts";
import { type Address, formatAddress, parseAddress } from "../../net/tcp/address.ts";
import type { SecureAcceptor } from "../../net/tcp/security.ts";
import { type AcceptorOptions, TlsAcceptor } from "../../net/tls/tls-acceptor.ts";
import type { RunningNode } from "../../server/lifecycle/start-node.ts";
import type { GatewayConfig } from "./gateway-settings.ts";

/** Returns the bound address, with the actual port. Rejects with the system error. */
export async function listenAt(server: Server, { host, port }: Address): Promise<Address> {
  await new Promise<void>((resolve, reject) => {
    server.once("error", reject);
    server.listen(port, host, resolve);
  });
  // File descriptor exhaustion is reported here. Ignore it, since a later accept may succeed.
  server.removeAllListeners("error").on("error", () => {});
  const bound = server.address();
  return { host, port: typeof bound === "object" && bound !== null ? bound.port : port };
}

/**
 * Puts TLS in front of the server's `connection` listeners, so call it after adding them.
 * They then receive decrypted sockets, and also plain ones while TLS is optional. Returns undefined
 * for a gateway without a certificate.
 */
export function acceptTls(
  server: Server,
  { credentials, isTlsOptional }: GatewayConfig,
  options: AcceptorOptions,
): SecureAcceptor | undefined {
  if (credentials === undefined) return undefined;
  const listeners = server.listeners("connection");
  const onSocket = (socket: Socket): void => {
    if (!isTlsOptional && !(socket instanceof TLSSocket)) return void socket.destroy();
    for (const listener of listeners) Reflect.apply(listener, server, [socket]);
  };
  const acceptor = new TlsAcceptor(
    credentials,
    { onSocket, onFailure: () => {} },
    // A pool may open plain connections long before it uses them. A TLS client starts at once.
    { ...options, allowsSilence: isTlsOptional },
  );
  server.removeAllListeners("connection").on("connection", (socket) => acceptor.accept(socket));
  return acceptor;
}

/** Adds a listener to the node's status. A wildcard address is replaced by the node's host. */
export function announceListener(node: RunningNode, name: string, address: string): void {
  const bound = parseAddress(address);
  assert("host" in bound, "a listener has a valid address, got {}", address);
  const own = parseAddress(node.address);
  const isWildcard = bound.host === "0.0.0.0" || bound.host === "::";
  const host = isWildcard && "host" in own ? own.host : bound.host;
  node.listeners.set(name, formatAddress({ host, port: bound.port }));
}

/** Stops accepting connections. Calls `forceClose` if any are still open after `drainMs`. */
export async function closeWithin(
  server: Server,
  drainMs: number,
  forceClose: () => void,
): Promise<void> {
  const timer = setTimeout(forceClose, drainMs);
  await new Promise((resolve) => server.close(resolve));
  clearTimeout(timer);
}
