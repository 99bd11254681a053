/**
 * Finds the calls that the callback of a transaction or an update makes directly to a store. Such a
 * read would not be checked, and such a write would take effect in every run of the callback.
 */
import type { AsyncLocalStorage } from "node:async_hooks";
import { GrammeError } from "./gramme-error.ts";

interface RunningCallback {
  hasEnded: boolean;
  readonly onRefused: (error: GrammeError) => void;
}

interface Tracking {
  /** The first callback creates it, because `gramme/sim` must load without Node.js modules. */
  current?: AsyncLocalStorage<RunningCallback | undefined>;
  runningCount: number;
  /** Set while the callback of an update is on the stack. */
  update?: { refusal?: GrammeError } | undefined;
}

/** All copies of the package share this, because a callback can use a bucket from any of them. */
const TRACKING = Symbol.for("gramme.running-callback");
const tracking = ((globalThis as { [TRACKING]?: Tracking })[TRACKING] ??= { runningCount: 0 });

/** Runs a callback, and refuses the calls that it starts until it has ended. */
export async function runCallback<Result>(
  callback: () => Result | PromiseLike<Result>,
  onRefused: RunningCallback["onRefused"],
): Promise<Result> {
  const running = { hasEnded: false, onRefused };
  tracking.current ??= new (process.getBuiltinModule("node:async_hooks").AsyncLocalStorage)();
  const { current } = tracking;
  tracking.runningCount++;
  try {
    return await current.run(running, callback);
  } finally {
    running.hasEnded = true;
    tracking.runningCount--;
  }
}

/** The callback of an update is synchronous, so it needs no tracking of promises. */
export function runUpdateCallback<Result>(callback: () => Result): Result {
  const update: Tracking["update"] = (tracking.update = {});
  try {
    const result = callback();
    if (update.refusal !== undefined) throw update.refusal;
    return result;
  } finally {
    tracking.update = undefined;
  }
}

/** Runs code whose calls are allowed, although a callback may have started it. */
export function outsideCallback<Result>(run: () => Result): Result {
  return isInTransaction() ? tracking.current!.run(undefined, run) : run();
}

export function isInCallback(): boolean {
  return tracking.update !== undefined || isInTransaction();
}

function isInTransaction(): boolean {
  return tracking.runningCount > 0 && tracking.current!.getStore()?.hasEnded === false;
}

/** Throws inside a callback. Its transaction then fails, even if the callback catches the error. */
export function refuseInCallback(bucket: string): void {
  if (tracking.update !== undefined) {
    const problem = `the callback of an update used bucket ${bucket}, but may run more than once`;
    const remedy = "Make that call after the update, or make both changes in a transaction";
    throw (tracking.update.refusal = new GrammeError("INVALID_ARGUMENT", problem, { remedy }));
  }
  if (!isInTransaction()) return;
  const problem = `the callback of a transaction used bucket ${bucket} without tx`;
  const remedy =
    "Use tx.in(bucket) or tx.in(index). For a call that is not part of the transaction, and may " +
    "run more than once, use tx.outside(() => …)";
  const error = new GrammeError("INVALID_ARGUMENT", problem, { remedy });
  tracking.current!.getStore()!.onRefused(error);
  throw error;
}
