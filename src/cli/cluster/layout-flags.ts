/** What `gramme layout` is told, whatever the order. */
import type { ClusterFlags } from "../shared/flags.ts";
import type { GoalFlags } from "./layout-goal.ts";

export interface LayoutFlags extends ClusterFlags, GoalFlags {
  readonly epoch?: number;
  readonly wait: boolean;
}
