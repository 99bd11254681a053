/**
 * A task is a command, or a part of one, that takes several store requests. It is written like an
 * async function, with `yield*` in place of `await`, but it is suspended only if it has to wait.
 *
 * On a connection, a task waits for each request. In a transaction, every request is answered at
 * once, so the same task completes synchronously and creates no promise.
 *
 * Declare the generator of a frequent command at the top level. V8 creates a prototype for each
 * instance of a nested one, which slows down all code that runs tasks.
 */
import { mapConcurrent } from "../../../client/request/map-concurrent.ts";
import { isSliceOver, nextSlice } from "../../../net/time-slice.ts";

/** Yields the promises for which it must wait. They never reject. */
export type Task<Result> = Generator<Promise<void>, Result, void>;

export function isTask<Result>(value: unknown): value is Task<Result> {
  return (value as Partial<Task<Result>> | null)?.next !== undefined;
}

/** Returns a promise only if the task has to wait. */
export function runTask<Result>(task: Task<Result>): Result | Promise<Result> {
  const first = task.next();
  return first.done === true ? first.value : resume(task, first.value);
}

async function resume<Result>(task: Task<Result>, first: Promise<void>): Promise<Result> {
  for (let waiting = first; ;) {
    await waiting;
    const next = task.next();
    if (next.done === true) return next.value;
    waiting = next.value;
  }
}

/** Lets other work run if the time slice is over. A long command calls it between its steps. */
export function* pause(): Task<void> {
  if (isSliceOver()) yield nextSlice();
}

/** The equivalent of `await` in a task. */
export function* waitFor<Result>(result: Result | Promise<Result>): Task<Result> {
  if (!(result instanceof Promise)) return result;
  let settled: { value: Result } | { error: unknown } | undefined;
  yield result.then(
    (value: Result) => void (settled = { value }),
    (error: unknown) => void (settled = { error }),
  );
  if ("error" in settled!) throw settled.error;
  return settled!.value;
}

/** Runs a task for each item. Once one has to wait, it runs concurrently with the rest. */
export function* mapTasks<Item, Result>(
  items: readonly Item[],
  start: (item: Item) => Task<Result>,
): Task<Result[]> {
  const results: Result[] = [];
  for (const item of items) {
    const result = runTask(start(item));
    if (result instanceof Promise) {
      const rest = mapConcurrent(items.slice(results.length), async (each, at) => {
        return at === 0 ? result : runTask(start(each));
      });
      return [...results, ...(yield* waitFor(rest))];
    }
    results.push(result);
  }
  return results;
}
