/**
 * Shares the event loop between long commands, such as scripts, and other work. Together they
 * get one slice of time in each turn, and those that exceed it continue in later turns, in the
 * order of their arrival.
 */
const SLICE_MS = 25;
const LONG_SLICE_MS = 100;

let endsAt: number | undefined;
let isLong = false;
const waiting: (() => void)[] = [];

/** The first call in a turn starts its slice. */
export function isSliceOver(now: number = performance.now()): boolean {
  if (endsAt === undefined) {
    endsAt = now + SLICE_MS;
    setImmediate(() => void startSlice());
  }
  return now > endsAt;
}

/** Extends the slice of this turn, for work that is likely to be repeated if it pauses. */
export function extendSlice(): void {
  if (isLong) return;
  isSliceOver();
  isLong = true;
  endsAt! += LONG_SLICE_MS - SLICE_MS;
}

/** Call this only if the slice is over, and await its result directly. */
export function nextSlice(): Promise<void> {
  return new Promise((resolve) => waiting.push(resolve));
}

async function startSlice(): Promise<void> {
  endsAt = undefined;
  isLong = false;
  while (waiting.length > 0 && !isSliceOver()) {
    waiting.shift()!();
    // The script runs before this continues.
    await Promise.resolve();
  }
}
