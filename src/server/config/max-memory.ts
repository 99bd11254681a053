/** The default of the setting `maxMemory`. */
import { totalmem } from "node:os";
import { MIB } from "./value-schemas.ts";

export const MAX_MEMORY_MIN: number = 16 * MIB;

/**
 * Returns half of the cgroup limit or of the physical memory, divided among `nodes` nodes. The
 * other half is for the page cache, and for the application that embeds a node.
 */
export function defaultMaxMemory(nodes = 1): number {
  // Without a cgroup limit, the result is undefined, 0 or a huge number, depending on the platform.
  const available = Math.min(process.constrainedMemory() || Infinity, totalmem());
  return Math.max(MAX_MEMORY_MIN, Math.floor(available / 2 / nodes / MIB) * MIB);
}
