/**
 * Closes the durable embedded nodes when their process runs out of work, so that a program without
 * `close()` still syncs its data and records a clean shutdown.
 *
 * The application's own `beforeExit` listeners may still use the store. A node therefore closes
 * only if it has had no request since the previous `beforeExit`.
 */
import { inodeOf } from "../disk/directory/ensure-directory.ts";
import type { Host } from "../runtime/host.ts";

interface OpenNode {
  readonly directory: string;
  readonly inode: bigint | undefined;
  /** The number of requests at the last `beforeExit`. */
  requests?: number;
}

const nodes = new Map<Host, OpenNode>();

export function closeAtExit(host: Host, directory: string): void {
  if (nodes.size === 0) process.on("beforeExit", closeUnused);
  nodes.set(host, { directory, inode: inodeOf(directory) });
  host.onStopped = () => {
    nodes.delete(host);
    if (nodes.size === 0) process.off("beforeExit", closeUnused);
  };
}

function closeUnused(): void {
  for (const [host, node] of nodes) {
    // A program that has deleted its directory has nothing left to sync.
    if (inodeOf(node.directory) !== node.inode) continue;
    const { reads, writes } = host.requests.status();
    if (reads + writes === node.requests) {
      void host.close();
    } else {
      node.requests = reads + writes;
      // Any work causes another `beforeExit`.
      setImmediate(() => {});
    }
  }
}
