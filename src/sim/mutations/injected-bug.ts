/** A bug that a checker must find. */
import type { NemesisOptions } from "../runner/nemesis.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { Undo } from "./patch.ts";

/**
 * One node after another is cut off from all the others and falls behind: the trouble that planted
 * bugs of different kinds need to show often.
 */

export const ISOLATION: NonNullable<NemesisOptions["partitions"]> = {
  intervalMsMean: 1_000,
  durationMsMax: 3_000,
  kinds: ["isolate"],
  oneWayRate: 0,
};

export interface InjectedBug {
  readonly description: string;
  /** The id of the checker that must find it; others may as well. */
  readonly checker: string;
  readonly apply: () => Undo;
  /** A bug that shows only now and then: what makes of a drawn run one in which it shows often. */
  readonly provoke?: (base: RunOptions) => RunOptions;
}
