/**
 * Durable workflows on a queue and a bucket. A worker runs the body from its start after every
 * crash, failure or wait. A step that has a stored result returns it, and does not run again.
 */
import { type Job, json, type Store, type StoreTransaction, type WorkOptions } from "gramme/client";

export type WorkflowKey = [tenant: string, id: string];
type StepKey = [...WorkflowKey, kind: "input" | "step" | "deadline" | "event", name: string];
type Write<T> = (tx: StoreTransaction) => T | Promise<T>;

/** Each step of a workflow needs its own name, and a result that is JSON or undefined. */
export interface Steps<Event> {
  /** The writes commit with the result, so they take effect once. */
  transaction<T>(name: string, write: Write<T>): Promise<T>;
  /** The effect runs at least once, always with the same ID. Its first stored result counts. */
  run<T>(name: string, effect: (id: string, signal: AbortSignal) => Promise<T>): Promise<T>;
  /** Returns the event, or null after the timeout. It waits by throwing, so do not catch that. */
  waitFor(name: string, timeoutMs: number): Promise<Event | null>;
}

export interface Workflow<Input, Event> {
  /** Starts the workflow if `tx` commits. Returns false if the key has been used before. */
  start(tx: StoreTransaction, key: WorkflowKey, input: Input): Promise<boolean>;
  /** Returns the first event of this name, null after a timeout, or undefined if not started. */
  send(key: WorkflowKey, name: string, event: Event): Promise<Event | null | undefined>;
  work(options?: WorkOptions<WorkflowKey, null>): Promise<void>;
}

class Suspended extends Error {}

export function workflow<Input, Event>(
  db: Store,
  queueName: string,
  body: (steps: Steps<Event>, input: Input, key: WorkflowKey) => Promise<void>,
): Workflow<Input, Event> {
  const queue = db.queue(queueName, json<null>()).withKeys<WorkflowKey>();
  const results = db.bucket(`${queueName}-steps`, json<unknown[]>()).withKeys<StepKey>();

  /** Returns the stored result of a key. If it has none, this stores that of `write`. */
  async function once<T>(tx: StoreTransaction, key: StepKey, write: Write<T>): Promise<T> {
    const stored = await tx.in(results).get(key);
    if (stored !== undefined) return stored[0] as T;
    const result = await write(tx);
    tx.in(results).put(key, result === undefined ? [] : [result]);
    return result;
  }

  function stepsOf({ key, signal }: Job<null, WorkflowKey>): Steps<Event> {
    const commit = <T>(kind: StepKey[2], name: string, write: Write<T>) =>
      db.transaction((tx) => once(tx, [...key, kind, name], write), { signal });
    return {
      transaction: (name, write) => commit("step", name, write),
      async run<T>(name: string, effect: (id: string, signal: AbortSignal) => Promise<T>) {
        const stored = await results.get([...key, "step", name], { signal });
        if (stored !== undefined) return stored[0] as T;
        const result = await effect(JSON.stringify([queueName, ...key, name]), signal);
        return commit("step", name, () => result);
      },
      async waitFor(name, timeoutMs) {
        const deadline = await commit("deadline", name, () => Date.now() + timeoutMs);
        const delayMs = deadline - Date.now();
        if (delayMs <= 0 || (await results.has([...key, "event", name], { signal }))) {
          // The event and the timeout have the same key, so only the first of them counts.
          return commit<Event | null>("event", name, () => null);
        }
        // An event that arrives meanwhile also enqueues this key, and the earlier time applies.
        await queue.enqueue(key, null, { delayMs, signal });
        throw new Suspended();
      },
    };
  }

  return {
    async start(tx, key, input) {
      if (await tx.in(results).has([...key, "input", ""])) return false;
      tx.in(results).put([...key, "input", ""], [input]);
      tx.in(queue).enqueue(key, null);
      return true;
    },
    send: (key, name, event) =>
      db.transaction(async (tx) => {
        if (!(await tx.in(results).has([...key, "input", ""]))) return undefined;
        return once<Event | null>(tx, [...key, "event", name], () => {
          tx.in(queue).enqueue(key, null);
          return event;
        });
      }),
    work: (options) =>
      queue.work(async (job) => {
        const [input] = (await results.get([...job.key, "input", ""])) as [Input];
        await body(stepsOf(job), input, job.key).catch((error: unknown) => {
          if (!(error instanceof Suspended)) throw error;
        });
      }, options),
  };
}
