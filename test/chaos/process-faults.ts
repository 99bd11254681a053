/**
 * Preloaded into a node with `node --import`. Applies the `ProcessFaults` that the parent sends
 * over IPC.
 *
 * A real slow disk would need a dedicated block device, and the effect on the node is the same: the
 * callback runs later. Writes are not delayed. The kernel has one wall clock for all processes, so
 * a clock jump changes `Date.now`, from which a node reads that clock.
 */
import * as fs from "node:fs";
import { createRequire, syncBuiltinESMExports } from "node:module";

export interface ProcessFaults {
  /** The delay of every asynchronous file sync. */
  readonly syncMs?: number;
  /** The time by which the wall clock is ahead. */
  readonly clockOffsetMs?: number;
}

type Sync = typeof fs.fdatasync;

// The CommonJS exports object is mutable, unlike the ES module namespace.
const changeable = createRequire(import.meta.url)("node:fs") as {
  -readonly [K in keyof typeof fs]: (typeof fs)[K];
};

let syncMs = 0;
let clockOffsetMs = 0;

process.on("message", (message) => {
  const faults = message as ProcessFaults;
  syncMs = faults.syncMs ?? syncMs;
  clockOffsetMs = faults.clockOffsetMs ?? clockOffsetMs;
});

const trueNow = Date.now.bind(Date);
Date.now = () => trueNow() + clockOffsetMs;

function slowed(sync: Sync): Sync {
  const slow = (descriptor: number, callback: fs.NoParamCallback): void => {
    if (syncMs === 0) return sync(descriptor, callback);
    setTimeout(() => sync(descriptor, callback), syncMs);
  };
  return Object.assign(slow, { __promisify__: sync.__promisify__ });
}

changeable.fdatasync = slowed(fs.fdatasync);
changeable.fsync = slowed(fs.fsync);
syncBuiltinESMExports();
