/** The port of a door: how it is opened, and how it is closed in a bounded time. */
import type { Server } from "node:net";
import type { Address } from "../../net/tcp/address.ts";

/** With the port that listening found. Rejects with the system's error. */
export async function listenAt(server: Server, { host, port }: Address): Promise<Address> {
  await new Promise<void>((resolve, reject) => {
    server.once("error", reject);
    server.listen(port, host, resolve);
  });
  // Running out of file descriptors is reported here; the next connection may find one again.
  server.removeAllListeners("error").on("error", () => {});
  const bound = server.address();
  return { host, port: typeof bound === "object" && bound !== null ? bound.port : port };
}

/** Lets nobody in any more. `cutOff` ends the connections that are still there after so long. */
export async function closeWithin(
  server: Server,
  drainMs: number,
  forceClose: () => void,
): Promise<void> {
  const timer = setTimeout(forceClose, drainMs);
  await new Promise((resolve) => server.close(resolve));
  clearTimeout(timer);
}
