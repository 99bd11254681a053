/** A bug that a checker must find. */
import type { RunOptions } from "../runner/swarm.ts";
import type { Undo } from "./patch.ts";

export interface PlantedBug {
  readonly description: string;
  /** The id of the checker that must find it; others may as well. */
  readonly checker: string;
  readonly apply: () => Undo;
  /** A bug that shows only now and then: what makes of a drawn run one in which it shows often. */
  readonly trouble?: (drawn: RunOptions) => RunOptions;
}
