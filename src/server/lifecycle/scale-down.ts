/**
 * Decides the next step toward the replica count of a StatefulSet. The decision depends only on the
 * current state, so any member can take it at any time. New pods add themselves (`join.ts`).
 *
 * The surplus members, which are those at or above the count, leave the target, also during a
 * change. A removal finishes even if the count has risen again.
 *
 * No step declares a member lost. If most replicas of a partition are gone, the removal waits.
 */
import { stepTowards, targetLayoutOf } from "../../core/model/ring/placement/desired-layout.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, nodeName } from "../../core/model/node-id.ts";
import { ownReplicas } from "../../core/model/ring/regions.ts";
import { podOrdinal } from "../config/process-settings.ts";

export interface ScaleDownStep {
  /** The members to remove. Undefined if the count is too low to act on. */
  readonly surplus: readonly NodeId[] | undefined;
  /** The layout to propose, if any. */
  readonly next?: Layout;
  /** The state, for the log. Empty if there is nothing to do. */
  readonly message: string;
  /** Set if the state needs an operator. */
  readonly level?: "warn";
}

export function planScaleDown(
  layout: Layout,
  statefulset: string,
  count: number,
  isUp: (member: NodeId) => boolean,
): ScaleDownStep {
  const target = targetLayoutOf(layout);
  const members = layout.nodes.map(({ id }) => id);
  const surplus = members.filter((id) => (podOrdinal(statefulset, nodeName(id)) ?? -1) >= count);
  const nodes = target.nodes.filter(({ id }) => !surplus.includes(id));
  const state = `StatefulSet ${statefulset} is scaled to ${count}`;
  if (surplus.length === 0) return { surplus, message: "" };
  const region = layout.regionOf(surplus[0]!);
  const replicas = ownReplicas(target, region) ?? target.replicas;
  if (Math.min(count, nodes.filter(({ id }) => layout.regionOf(id) === region).length) < replicas) {
    const problem = `which leaves too few members for ${replicas} replicas of each key`;
    return {
      surplus: undefined,
      level: "warn",
      message: `${state}, ${problem}; no member is removed`,
    };
  }
  const removing = `${state}: removing ${formatNames(surplus)}`;
  if (nodes.length < target.nodes.length) {
    // Forcing accepts crowded zones. The pods stop in any case, and their data must move first.
    const next = stepTowards(layout, { ...target, nodes, isForced: true }, []);
    if ("problem" in next) {
      return { surplus: undefined, level: "warn", message: `${state}, but ${next.problem}` };
    }
    return { surplus, next, message: removing };
  }
  if (layout.change?.isPaused === true) {
    return { surplus, level: "warn", message: `${removing} after gramme layout resume` };
  }
  const down = surplus.filter((id) => !isUp(id));
  if (down.length === 0) return { surplus, message: removing };
  const remedy =
    "if gramme layout shows that the change waits for them, scale up until it finishes";
  const message = `${removing}, without a handover from ${formatNames(down)}; ${remedy}`;
  return { surplus, message };
}

function formatNames(ids: readonly NodeId[]): string {
  return [...new Set(ids.map(nodeName))].join(", ");
}
