/**
 * Closes the durable embedded nodes when their process runs out of work, so that a program without
 * `close()` still syncs its data and records a clean shutdown.
 *
 * The application's own `beforeExit` listeners may still use the store. A node therefore closes
 * only if it has had no request since the previous `beforeExit`.
 */
import type { Host } from "../runtime/host.ts";

/** The number of requests of each node at the last `beforeExit`. */
const nodes = new Map<Host, number | undefined>();

export function closeAtExit(host: Host): void {
  if (nodes.size === 0) process.on("beforeExit", closeUnused);
  nodes.set(host, undefined);
  host.onStopped = () => {
    nodes.delete(host);
    if (nodes.size === 0) process.off("beforeExit", closeUnused);
  };
}

function closeUnused(): void {
  for (const [host, before] of nodes) {
    const { reads, writes } = host.requests.status();
    if (reads + writes === before) {
      void host.close();
    } else {
      nodes.set(host, reads + writes);
      // Any work causes another `beforeExit`.
      setImmediate(() => {});
    }
  }
}
