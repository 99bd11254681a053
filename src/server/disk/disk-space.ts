/** Measures the file system that holds a path. */
import { statfsSync } from "node:fs";
import type { DiskSpace } from "../../core/node/reports/status.ts";

/** Returns undefined if the file system does not report its size. */
export function measureDiskSpace(path: string): DiskSpace | undefined {
  try {
    const { bavail, bfree, bsize, blocks } = statfsSync(path);
    if (blocks === 0) return undefined;
    // Root may also use the reserved blocks.
    const freeBlocks = process.getuid?.() === 0 ? bfree : bavail;
    return { sizeBytes: blocks * bsize, freeBytes: freeBlocks * bsize };
  } catch {
    return undefined;
  }
}
