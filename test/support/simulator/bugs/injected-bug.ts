/** The definition of an injected bug, which a checker must find. */
import type { NemesisOptions } from "../runner/nemesis.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { Undo } from "./patch.ts";

/**
 * Isolates one node after another so that they fall behind. Several bugs need this to show often.
 */

export const ISOLATION: NonNullable<NemesisOptions["partitions"]> = {
  intervalMsMean: 1_000,
  durationMsMax: 3_000,
  kinds: ["isolate"],
  oneWayRate: 0,
};

export interface InjectedBug {
  readonly description: string;
  /** The id of the checker that must find the bug. Other checkers may find it too. */
  readonly checker: string;
  readonly apply: () => Undo;
  /** Adjusts the drawn options so that a rare bug shows often. */
  readonly provoke?: (base: RunOptions) => RunOptions;
}
