/**
 * Preloaded into a node with `node --import`. Applies the `ProcessFaults` that the parent sends
 * over IPC. Without IPC, each line of stdin has them as JSON, and is echoed once they apply.
 *
 * A real slow disk would need a dedicated block device, and the effect on the node is the same: the
 * callback runs later. The kernel has one wall clock for all processes, so a clock jump changes
 * `Date.now`, from which a node reads that clock.
 */
import * as fs from "node:fs";
import { createRequire, syncBuiltinESMExports } from "node:module";
import { createInterface } from "node:readline";

export interface ProcessFaults {
  /** The delay of every asynchronous sync and append. Most appends include their sync. */
  readonly syncMs?: number;
  /** The time by which the wall clock is ahead. */
  readonly clockOffsetMs?: number;
}

// The CommonJS exports object is mutable, unlike the ES module namespace.
const changeable = createRequire(import.meta.url)("node:fs") as {
  -readonly [K in keyof typeof fs]: (typeof fs)[K];
};

let syncMs = 0;
let clockOffsetMs = 0;

function setFaults(faults: ProcessFaults): void {
  syncMs = faults.syncMs ?? syncMs;
  clockOffsetMs = faults.clockOffsetMs ?? clockOffsetMs;
}

if (process.send !== undefined) {
  process.on("message", (message) => setFaults(message as ProcessFaults));
} else {
  createInterface(process.stdin).on("line", (line) => {
    setFaults(JSON.parse(line) as ProcessFaults);
    process.stdout.write(`${line}\n`);
  });
  process.stdin.unref();
}

const trueNow = Date.now.bind(Date);
Date.now = () => trueNow() + clockOffsetMs;

/** The proxy keeps the properties of the function, which `promisify` needs. */
function slowed<Call extends (...args: never[]) => void>(call: Call): Call {
  return new Proxy(call, {
    apply(target, _, args: never[]) {
      if (syncMs === 0) target(...args);
      else setTimeout(() => target(...args), syncMs);
    },
  });
}

changeable.fdatasync = slowed(fs.fdatasync);
changeable.fsync = slowed(fs.fsync);
changeable.writev = slowed(fs.writev);
syncBuiltinESMExports();
