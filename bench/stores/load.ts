/**
 * The load generator for all compared stores. Each caller sends a request for a random key, waits
 * for the response, and sends the next. A failed request ends the run, except while a store is
 * filled.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { cpuMicroseconds } from "./processes.ts";
import {
  type Client,
  eventually,
  NODE_COUNT,
  type Operation,
  type Store,
  within,
} from "./store.ts";

export interface Load {
  readonly operation: Operation;
  readonly callers: number;
  /** The number of commands in each request. Without it, requests are not pipelined. */
  readonly pipeline?: number;
}

export interface Round {
  readonly perSecond: number;
  readonly p99Ms: number;
  /** CPU time per operation. */
  readonly serverMicroseconds: number;
  readonly clientMicroseconds: number;
}

const PRELOAD_CALLERS = 64;
/** Work that a store defers for this long counts toward its round, not toward the next store's. */
const SETTLE_MS = 200;
export const STALLED_AFTER_MS = 60_000;

export async function preload(store: Store, keys: number): Promise<void> {
  for (let caller = 0; caller < NODE_COUNT; caller++) {
    await eventually(async () => (await store.client(caller)).put(keyOf(0)));
  }
  let next = 0;
  const fill = async (client: Client): Promise<void> => {
    while (next < keys) {
      const key = keyOf(next++);
      await eventually(() => client.put(key));
    }
  };
  await Promise.all((await clientsOf(store, PRELOAD_CALLERS)).map(fill));
}

export async function runRound(
  store: Store,
  { operation, callers, pipeline }: Load,
  keys: number,
  seconds: number,
): Promise<Round> {
  const clients = await clientsOf(store, callers);
  const randomKey = (): string => keyOf(Math.floor(Math.random() * keys));
  const latencies: number[] = [];
  const serverBefore = cpuMicroseconds(store.pids);
  const clientBefore = process.cpuUsage();
  const startedAt = performance.now();
  const endAt = startedAt + seconds * 1_000;
  const drive = async (client: Client): Promise<void> => {
    for (let sentAt = performance.now(); sentAt < endAt;) {
      if (pipeline === undefined) await client[operation](randomKey());
      else await client.pipeline!(operation, Array.from({ length: pipeline }, randomKey));
      const now = performance.now();
      latencies.push(now - sentAt);
      sentAt = now;
    }
  };
  await within(seconds * 1_000 + STALLED_AFTER_MS, Promise.all(clients.map(drive)));
  const elapsedMs = performance.now() - startedAt;
  const { user, system } = process.cpuUsage(clientBefore);
  await sleep(SETTLE_MS);
  const count = latencies.length * (pipeline ?? 1);
  return {
    perSecond: (count * 1_000) / elapsedMs,
    p99Ms: Float64Array.from(latencies).sort()[Math.floor(latencies.length * 0.99)]!,
    serverMicroseconds: (cpuMicroseconds(store.pids) - serverBefore) / count,
    clientMicroseconds: (user + system) / count,
  };
}

function clientsOf(store: Store, callers: number): Promise<Client[]> {
  return Promise.all(Array.from({ length: callers }, (_, caller) => store.client(caller)));
}

export function keyOf(index: number): string {
  return `key${100_000_000 + index}`;
}
