/** Lets the wall times of the nodes differ as much as their clocks do. */
import { WallTime } from "#src/core/base/wall-time.ts";
import { patchMethod, type Undo, undoAll } from "./patch.ts";

/** Makes every node use its own clock, however far that is from the agreed time. */
export function useOwnClocks(): Undo {
  return patchMethod(WallTime.prototype, "timeAt", () => (_now, clockMs) => clockMs);
}

/** For a bug that shows only while wall times differ. Within the tolerance, that is too brief. */
export function withOwnClocks(undoBug: Undo): Undo {
  return undoAll([undoBug, useOwnClocks()]);
}
