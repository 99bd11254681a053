/** The simulated system that a playground session drives: a cluster or a Kademlia overlay. */
import type { PlaygroundAction } from "./actions.ts";
import type { Activity } from "./activity.ts";
import type { WorldSnapshot } from "./snapshot.ts";

export interface World {
  readonly nodes: readonly string[];
  readonly activity: Activity;
  readonly traceHash: string;
  runFor(ms: number): void;
  /** Throws a `PlaygroundError`, without any effect, if the action is not possible. */
  apply(action: PlaygroundAction): void;
  snapshot(): WorldSnapshot;
}
