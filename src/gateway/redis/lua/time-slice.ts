/**
 * Shares the event loop between long commands, such as scripts, and other work. Together they
 * get one slice of time in each turn, and those that exceed it continue in later turns, in the
 * order of their arrival.
 */
const SLICE_MS = 25;

let endsAt: number | undefined;
const waiting: (() => void)[] = [];

/** The first call in a turn starts its slice. */
export function isSliceOver(now: number = performance.now()): boolean {
  if (endsAt === undefined) {
    endsAt = now + SLICE_MS;
    setImmediate(() => void startSlice());
  }
  return now > endsAt;
}

/** Call this only if the slice is over, and await its result directly. */
export function nextSlice(): Promise<void> {
  return new Promise((resolve) => waiting.push(resolve));
}

async function startSlice(): Promise<void> {
  endsAt = undefined;
  while (waiting.length > 0 && !isSliceOver()) {
    waiting.shift()!();
    // The script runs before this continues.
    await Promise.resolve();
  }
}
