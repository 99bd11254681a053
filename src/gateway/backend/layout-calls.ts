/**
 * The layout of the cluster, seen and changed by way of this node: the same plan and the same
 * agreement as with `gramme layout`.
 */
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { LayoutAnswer, LayoutOrder } from "../../core/cluster/rebalance/admin.ts";
import type { Layout, LayoutNode } from "../../core/model/ring/layout.ts";
import { type PlanReport, planReport } from "../../core/model/ring/plan-report.ts";
import {
  goalOf,
  isReached,
  type LayoutGoal as Goal,
  planChange,
} from "../../core/model/ring/planned-change.ts";
import type { ServedNode } from "./backstage.ts";
import { LayoutDesk } from "../../server/admin/layout-desk.ts";
import { checkedMember } from "../../server/config/member-settings.ts";
import { SettingsError } from "../../server/config/settings-error.ts";

/** What the cluster shall be. A number that is 0, like one that is not said, stays as it is. */
export interface LayoutGoal {
  readonly members: readonly GoalMember[];
  readonly replicas?: number;
  readonly isForced?: boolean;
}

interface GoalMember {
  readonly id: string;
  readonly address?: string;
  readonly weight?: number;
  readonly zone?: string | undefined;
}

interface Plan {
  readonly epoch: number;
  readonly isSo: boolean;
  readonly members: Pick<
    PlanReport["nodes"][number],
    "id" | "before" | "after" | "comes" | "goes"
  >[];
  readonly moved: number;
  readonly movedMin: number;
  readonly risks: string[];
}

export const STEERINGS = ["back", "pause", "resume"] as const;

/** From this epoch on it is so, or on its way there. */
interface Agreed {
  readonly epoch: number;
}

export function planLayout(node: ServedNode, wish: LayoutGoal | undefined): Plan {
  const layout = node.layout();
  const { epoch } = layout;
  const goal = goalIn(layout, wish);
  const isSo = isReached(layout, goal);
  const planned = isSo ? layout : planChange(layout, goal);
  if ("problem" in planned) throw refused(planned.problem);
  const report = planReport(layout, planned, () => undefined);
  const { nodes, moved, movedMin, risks } = report;
  const members = nodes.map(({ id, before, after, comes, goes }) => {
    return { id, before, after, comes, goes };
  });
  return { epoch, isSo, members, moved, movedMin, risks: [...risks] };
}

export function applyLayout(
  node: ServedNode,
  wish: LayoutGoal | undefined,
  baseEpoch: number,
): Promise<Agreed> {
  return ordered(node, { kind: "change", baseEpoch, goal: goalIn(node.layout(), wish) });
}

export function steerLayout(
  node: ServedNode,
  kind: (typeof STEERINGS)[number] | undefined,
): Promise<Agreed> {
  if (kind === undefined) throw refused("the call does not say where to steer");
  return ordered(node, { kind });
}

async function ordered(node: ServedNode, order: LayoutOrder): Promise<Agreed> {
  const answer = await new Promise<LayoutAnswer>((resolve) => {
    new LayoutDesk(node.host).obey(order, resolve);
  });
  if (answer.kind === "agreed") return { epoch: answer.epoch };
  throw failureIn(answer);
}

function failureIn(answer: Exclude<LayoutAnswer, { kind: "agreed" }>): GrammeError {
  const look = "The layout shows whether it was; the same order can be given again";
  switch (answer.kind) {
    case "refused":
      return refused(answer.problem);
    case "outdated": {
      const problem = `the layout is at epoch ${answer.epoch} by now: nothing was changed`;
      return new GrammeError("CONFLICT", problem, { hint: "Look at the plan again" });
    }
    case "unavailable": {
      const { needed, got } = answer;
      const problem = `${needed} voters have to agree, and ${got} can be reached`;
      return new GrammeError("QUORUM_NOT_MET", problem, { needed, got, retryable: true });
    }
    default:
      return new GrammeError("OUTCOME_UNKNOWN", "it may have been agreed on", { hint: look });
  }
}

/** What is not said of a member stays as it is. */
function goalIn(layout: Layout, wish: LayoutGoal | undefined): Goal {
  if (wish === undefined || wish.members.length === 0) {
    throw refused("a goal names all members that the cluster shall have");
  }
  const before = goalOf(layout);
  const known = new Map<string, LayoutNode>(before.nodes.map((node) => [node.id, node]));
  try {
    const nodes = wish.members.map((member, index) => {
      return memberIn(`members[${index}].`, member, known.get(member.id));
    });
    return {
      ...before,
      nodes,
      replicas: wish.replicas || before.replicas,
      isForced: wish.isForced ?? false,
    };
  } catch (error) {
    if (!(error instanceof SettingsError)) throw error;
    throw new GrammeError("INVALID_ARGUMENT", error.message, { hint: error.hint });
  }
}

/** Where a member is, it says itself; only of who comes it has to be said. */
function memberIn(path: string, told: GoalMember, known: LayoutNode | undefined): LayoutNode {
  const { id, weight, zone = known?.zone ?? "" } = told;
  const wish = { id, weight: weight || (known?.weight ?? 1), zone };
  if (known !== undefined) return { ...checkedMember(path, wish), address: known.address };
  return checkedMember(path, { ...wish, address: told.address ?? "" });
}

function refused(problem: string): GrammeError {
  return new GrammeError("INVALID_REQUEST", problem);
}
