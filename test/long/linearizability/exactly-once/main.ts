/** Entry point of `npm run test:exactly-once`. See docs/internals/chaos-testing.md. */
import { randomInt } from "node:crypto";
import { parseArgs } from "node:util";
import { among, integer, NODES_MIN } from "../flags.ts";
import {
  CLIENT_KINDS,
  DEFAULT_CLIENTS,
  DEFAULT_FAULTS,
  NODE_FAULTS,
  runFaults,
} from "./run-faults.ts";

const FAULT_MS = { min: 200, max: 4_000, long: 30_000 };
/** It has no common factor with the number of kinds, so each kind gets a long fault. */
const LONG_FAULT_EVERY = 17;
/** In nine faults of ten, the longest call must take less than this. */
const LONGEST_CALL_MS = 400;
/** No fault may make a call that is not for a key longer by more than this. */
const DELAY_MS_MAX = 2_000;

const { values } = parseArgs({
  options: {
    nodes: { type: "string", default: "3,5" },
    faults: { type: "string", default: "100" },
    calls: { type: "string", default: "1000000" },
    concurrency: { type: "string", default: "8" },
    kinds: { type: "string", default: DEFAULT_FAULTS.join() },
    clients: { type: "string", default: DEFAULT_CLIENTS.join() },
    control: { type: "boolean", default: false },
  },
});
const sizes = values.nodes.split(",").map((size) => integer("--nodes", size, NODES_MIN));
const count = integer("--faults", values.faults, 1);
const callsPerFault = Math.ceil(integer("--calls", values.calls, 0) / count);
const concurrency = integer("--concurrency", values.concurrency, 1);
const kinds = among("--kinds", values.kinds, Object.keys(NODE_FAULTS));
const clients = among("--clients", values.clients, CLIENT_KINDS);

for (const nodes of sizes) {
  const { baseline, faults, failed, wrong } = await runFaults({
    nodes,
    faults: Array.from({ length: count }, (_, index) => ({
      kind: kinds[index % kinds.length]!,
      ms:
        (index + 1) % LONG_FAULT_EVERY === 0
          ? FAULT_MS.long
          : randomInt(FAULT_MS.min, FAULT_MS.max),
    })),
    callsPerFault,
    concurrency,
    clients,
    isControl: values.control,
    print: console.log,
  });
  const calls = faults.reduce((sum, fault) => sum + fault.calls, 0);
  const longest = Float64Array.from(faults, ({ longestMs }) => Math.round(longestMs)).sort();
  const [median, p90, max] = [0.5, 0.9, 1].map(
    (rank) => longest[Math.ceil(rank * longest.length) - 1],
  );
  const slowest = [...baseline.slowestMs].map(([kind, without]) => {
    const ms = Math.max(...faults.map(({ slowestMs }) => slowestMs.get(kind) ?? 0));
    return { kind, without, ms };
  });
  const isPrompt = slowest.every(({ ms, without }) => ms <= without + DELAY_MS_MAX);
  const isClean = failed.length + wrong.length === 0 && p90! < LONGEST_CALL_MS && isPrompt;
  console.log(
    `${isClean ? "ok" : "FAILED"}: ${nodes} nodes, ${faults.length} faults, ${calls} calls, ` +
      `${failed.length} failed, ${wrong.length} wrong\n  the longest call of a fault: median ` +
      `${median} ms, p90 ${p90} ms (must be under ${LONGEST_CALL_MS}), maximum ${max} ms`,
  );
  for (const { kind, without, ms } of slowest) {
    console.log(`  the slowest ${kind}: ${without} ms without a fault, ${ms} ms with one`);
  }
  if (!isClean) process.exitCode = 1;
}
