/** The interface between the load generator and each of the compared stores. */
import { setTimeout as sleep } from "node:timers/promises";

export type Operation = "put" | "get";

/** Three running nodes of one store. */
export interface Store<C extends Client = Client> {
  /** The processes whose CPU time and memory are measured. */
  readonly pids: readonly number[];
  /** Returns a caller's client. If any node takes writes, it uses node `caller % NODE_COUNT`. */
  client(caller: number): Promise<C>;
  /** Returns the index of the leader or, if there is none, of any node. */
  leader(): Promise<number>;
  /** Starts the processes that replace a failed leader, if the nodes cannot do that themselves. */
  enableFailover?(): Promise<void>;
  stop(): Promise<void>;
}

/** Every put stores `VALUE`. A get rejects unless it returns a value of that length. */
export interface Client {
  put(key: string): Promise<unknown>;
  get(key: string): Promise<unknown>;
  /** Sends one command per key without waiting in between. Only the Redis protocol has this. */
  pipeline?(operation: Operation, keys: readonly string[]): Promise<unknown>;
}

export const NODE_COUNT = 3;
export const VALUE: string = "v".repeat(100);
const RETRY_MS_MIN = 100;
const RETRY_MS_MAX = 1_000;
const GIVE_UP_MS = 60_000;

/** Repeats `attempt` until it succeeds, for example while a cluster elects its leader. */
export async function eventually<T>(attempt: () => Promise<T>): Promise<T> {
  const giveUpAt = performance.now() + GIVE_UP_MS;
  for (let waitMs = RETRY_MS_MIN; ; waitMs = Math.min(2 * waitMs, RETRY_MS_MAX)) {
    try {
      return await within(3_000, attempt());
    } catch (error) {
      if (performance.now() > giveUpAt) throw error;
      await sleep(waitMs);
    }
  }
}

export function within<T>(ms: number, promise: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error(`no response within ${ms} ms`)), ms);
    void promise.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}
