/**
 * Measures the resident memory of three in-memory nodes, each of which stores every key. The keys
 * have 11 bytes and are first written with values of 100 bytes. They are then overwritten in random
 * order, with values of the same size and with values of varying size.
 */
import { once } from "node:events";
import { connect as connectSocket } from "node:net";
import { connect } from "#src/client/index.ts";
import { type Nodes, redisPortsOf, startNodes } from "./nodes.ts";
import { columns } from "./record.ts";

export interface MemoryResult {
  readonly phase: string;
  readonly keys: number;
  /** The resident memory of each node. The first one serves the client. */
  readonly residentBytes: readonly number[];
  /** The growth of each node since it was idle and empty, divided by the number of keys. */
  readonly bytesPerKey: readonly number[];
}

type Entry = readonly [key: number, valueBytes: number];

const VALUE_BYTES = 100;
const PIPELINED = 500;
const TIMEOUT_MS = 20_000;
const OK = "+OK\r\n";

export async function benchMemory(keys: number): Promise<readonly MemoryResult[]> {
  const below = (end: number): number => Math.floor(Math.random() * end);
  const phases: Readonly<Record<string, (index: number) => Entry>> = {
    inserted: (index) => [index, VALUE_BYTES],
    "overwritten, same size": () => [below(keys), VALUE_BYTES],
    "overwritten, 50 to 150 B": () => [below(keys), VALUE_BYTES / 2 + below(VALUE_BYTES + 1)],
  };
  // The long timeout lets the measurement finish on a busy machine.
  const args = ["--redis", "127.0.0.1:0", "--set", `request.timeoutMs=${TIMEOUT_MS}`];
  const nodes = await startNodes(undefined, args);
  try {
    const [port] = redisPortsOf(nodes);
    const empty = await residentBytesOf(nodes);
    const results: MemoryResult[] = [];
    for (const [phase, entryOf] of Object.entries(phases)) {
      await write(port!, keys, entryOf);
      const residentBytes = await residentBytesOf(nodes);
      const bytesPerKey = residentBytes.map((bytes, i) => Math.round((bytes - empty[i]!) / keys));
      results.push({ phase, keys, residentBytes, bytesPerKey });
    }
    return results;
  } finally {
    await nodes.stop();
  }
}

export function formatMemory(results: readonly MemoryResult[]): string {
  const rows = results.map(({ phase, keys, residentBytes, bytesPerKey }) => [
    phase,
    `${keys}`,
    residentBytes.map((bytes) => Math.round(bytes / 2 ** 20)).join(" / "),
    bytesPerKey.join(" / "),
  ]);
  return columns([["phase", "keys", "resident MiB", "growth per key, B"], ...rows]);
}

async function residentBytesOf({ addresses }: Nodes): Promise<readonly number[]> {
  await using store = await connect(addresses);
  return (await store.status()).map(({ residentBytes }) => residentBytes);
}

async function write(
  port: number,
  count: number,
  entryOf: (index: number) => Entry,
): Promise<void> {
  const socket = connectSocket(port, "127.0.0.1").setEncoding("latin1");
  let replies = "";
  socket.on("data", (text: string) => (replies += text));
  try {
    for (let first = 0; first < count; first += PIPELINED) {
      const length = Math.min(PIPELINED, count - first);
      const expected = OK.repeat(length);
      replies = "";
      socket.write(Array.from({ length }, (_, i) => setCommand(entryOf(first + i))).join(""));
      do {
        await once(socket, "data", { signal: AbortSignal.timeout(2 * TIMEOUT_MS) });
        if (!expected.startsWith(replies)) {
          throw new Error(`SET failed: ${replies.replaceAll(OK, "")}`);
        }
      } while (replies !== expected);
    }
  } finally {
    socket.destroy();
  }
}

function setCommand([key, valueBytes]: Entry): string {
  const words = ["SET", `k${String(key).padStart(10, "0")}`, "v".repeat(valueBytes)];
  return `*3\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join("")}`;
}
