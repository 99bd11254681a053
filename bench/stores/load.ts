/**
 * Applies the load generator of `gramme bench` to a compared store. Each caller sends a request for
 * a random key, waits for the response, and sends the next. A failed request ends the run, except
 * while a store is filled.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { runLoad } from "#src/cli/bench/load.ts";
import type { BenchTarget } from "#src/cli/bench/target.ts";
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
  /** If true, all callers share the client of the leader. Otherwise each has its own. */
  readonly sharesClient?: true;
  /** The number of commands in each request. The default is one. */
  readonly pipeline?: number;
}

export interface Round {
  readonly perSecond: number;
  readonly p99Ms: number;
}

const PRELOAD_CALLERS = 64;
/** Work that a store defers for this long does not slow down the round of the next store. */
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
  { operation, callers, sharesClient, pipeline }: Load,
  keys: number,
  seconds: number,
): Promise<Round> {
  const idle = sharesClient
    ? Array<Client>(callers).fill(await store.client(await store.leader()))
    : await clientsOf(store, callers);
  const randomKey = (): string => keyOf(Math.floor(Math.random() * keys));
  const send: BenchTarget["send"] = (_isPut, _key, onResponse) => {
    const client = idle.pop()!;
    const end = (failure?: string): void => {
      idle.push(client);
      onResponse(failure);
    };
    const response =
      pipeline === undefined
        ? client[operation](randomKey())
        : client.pipeline!(operation, Array.from({ length: pipeline }, randomKey));
    response.then(
      () => end(),
      (error: unknown) => end(String(error)),
    );
  };
  const run = runLoad({ send }, { operation, inFlight: callers, keys, seconds, warmUpSeconds: 0 });
  const result = await within(seconds * 1_000 + STALLED_AFTER_MS, run);
  const [failure] = Object.keys(result.failures);
  if (failure !== undefined) throw new Error(`a ${operation} failed: ${failure}`);
  await sleep(SETTLE_MS);
  return { perSecond: result.operationsPerSecond * (pipeline ?? 1), p99Ms: result.latency.p99Ms };
}

function clientsOf(store: Store, callers: number): Promise<Client[]> {
  return Promise.all(Array.from({ length: callers }, (_, caller) => store.client(caller)));
}

export function keyOf(index: number): string {
  return `key${100_000_000 + index}`;
}
