/**
 * Work whose size a client chooses, written as a generator so that it can be spread over several
 * turns of the event loop. The generator yields the cost of what it has just done, in rows. The
 * core has no clock, so that count stands in for the time.
 */
export type Steps<Result> = Generator<number, Result, undefined>;

/** The cost of reading or changing one part of a collection. A chunk has up to eight. */
export const PART_COST: number = 1 / 4;

export function isSteps<Result>(value: Result | Steps<Result>): value is Steps<Result> {
  return (
    typeof value === "object" &&
    (value as Partial<Steps<Result>> | null)?.[Symbol.toStringTag as never] === "Generator"
  );
}

/** Runs the work until it has ended, or has cost at least `rowsMax`. */
export function advance<Result>(
  steps: Steps<Result>,
  rowsMax: number,
): IteratorResult<number, Result> {
  for (let rows = 0; ;) {
    const step = steps.next();
    if (step.done === true || (rows += step.value) >= rowsMax) return step;
  }
}

/** Runs the work without a pause. */
export function complete<Result>(steps: Steps<Result>): Result {
  return advance(steps, Infinity).value as Result;
}
