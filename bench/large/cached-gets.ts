/**
 * Reads one key at a fixed rate, so that a long pause counts for all requests that it delays, and
 * reports their latencies. It runs in a thread, so that the load generator does not delay it.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { parentPort, workerData } from "node:worker_threads";
import { RespClient } from "../stores/resp-client.ts";

const { port, key, seconds } = workerData as { port: number; key: string; seconds: number };
const client = new RespClient(port);
await client.get(key);
const latencies: Promise<number>[] = [];
for (const endAt = performance.now() + seconds * 1_000; performance.now() < endAt;) {
  const sentAt = performance.now();
  latencies.push(client.get(key).then(() => performance.now() - sentAt));
  await sleep(5);
}
parentPort!.postMessage(await Promise.all(latencies));
client.close();
