/**
 * Preloaded into a node with `node --import`. Delays every asynchronous file sync by the time that
 * the parent sends over IPC, such as `{ syncMs: 200 }`; 0 removes the delay.
 *
 * A real slow disk would need a dedicated block device, and the effect on the node is the same: the
 * callback runs later. Writes are not delayed.
 */
import * as fs from "node:fs";
import { createRequire, syncBuiltinESMExports } from "node:module";

type Sync = typeof fs.fdatasync;

// The CommonJS exports object is mutable, unlike the ES module namespace.
const changeable = createRequire(import.meta.url)("node:fs") as {
  -readonly [K in keyof typeof fs]: (typeof fs)[K];
};

let syncMs = 0;

process.on("message", (message) => {
  syncMs = (message as { readonly syncMs: number }).syncMs;
});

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
