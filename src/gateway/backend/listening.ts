/** Opens a gateway's listening socket, and closes it within a time limit. */
import type { Server } from "node:net";
import type { Address } from "../../net/tcp/address.ts";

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
