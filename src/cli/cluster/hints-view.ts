/**
 * The hints stored across a cluster, collected by querying all nodes in parallel with a timeout.
 *
 *     n0 stores 1200 for n2 ┐
 *     n1 stores  800 for n2 ├─▶ 2000 keys for n2
 *     n2 does not respond   ┘   its hints for other nodes are unknown
 */
import { type NodeReply, queryAllNodes } from "../../client/remote/query-all-nodes.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type {
  HintCommand,
  HintReport,
  TargetHints,
  HintState,
} from "../../core/dynamo/handoff/admin.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, nodeName, nodeOf } from "../../core/model/node-id.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { printStderr } from "../shared/output.ts";

/** One target in the `--json` output. */
interface TargetDocument {
  readonly target: string;
  readonly keys: number;
  readonly bytes: number;
  readonly state: HintState;
  /** Null if the target is reachable. */
  readonly downMs: number | null;
  readonly rowsPerSecond: number;
}

/** One node in the `--json` output. */
interface NodeHintsDocument {
  readonly id: string;
  readonly address: string;
  readonly state: "up" | "down";
  /** The reason why the node counts as down. Empty if it is up. */
  readonly reason: string;
  /** False if the node is down or is still counting, so that it may have more hints. */
  readonly isCounted: boolean;
  readonly keys: number;
  readonly bytes: number;
  readonly targets: readonly TargetDocument[];
}

interface HintTargets {
  readonly layout: Layout;
  readonly backlogs: readonly { readonly target: NodeId }[];
}

/** The hints that one node stores for one target. */
export interface HintBacklog extends TargetHints {
  readonly holder: NodeId;
}

export class HintsView {
  readonly layout: Layout;
  readonly nodes: readonly NodeHintsDocument[];
  readonly backlogs: readonly HintBacklog[];

  private constructor(layout: Layout, replies: readonly NodeReply<HintReport>[]) {
    this.layout = layout;
    this.nodes = replies.map(toDocument);
    this.backlogs = replies.flatMap(({ node, report }) =>
      (report?.targets ?? []).map((hints) => ({ ...hints, holder: node.id })),
    );
  }

  /** Sends the command to every node in the layout and collects the responses. */
  static async fetch(
    client: RemoteClient,
    { kind, ...params }: HintCommand,
    timeoutMs: number,
  ): Promise<HintsView> {
    const layout = client.layout();
    const replies = await queryAllNodes(layout.nodes, (id) =>
      client.admin(id, `hints.${kind}`, params, timeoutMs),
    );
    return new HintsView(layout, replies);
  }

  get isCounted(): boolean {
    return this.nodes.every(({ state, isCounted }) => state === "down" || isCounted);
  }

  /** Returns the nodes whose hints are unknown, excluding the target itself. */
  unreachable(target: NodeId | undefined): readonly NodeHintsDocument[] {
    return this.nodes.filter(({ id, state }) => state === "down" && nodeOf(id) !== target);
  }

  forTarget(target: NodeId | undefined): readonly HintBacklog[] {
    if (target === undefined) return this.backlogs;
    return this.backlogs.filter((each) => each.target === target || nodeOf(each.target) === target);
  }

  /** Returns the backlogs that can drain now: the target is reachable or no longer a member. */
  deliverable(target: NodeId | undefined): readonly HintBacklog[] {
    const isMember = (node: NodeId): boolean => this.layout.node(node) !== undefined;
    const backlogs = this.forTarget(target);
    return backlogs.filter((each) => each.downMs === undefined || !isMember(each.target));
  }

  /** Counts the hints that are gone since an earlier view. Those of an unreachable node are not. */
  removedSince(earlier: HintsView, target: NodeId | undefined): number {
    let removed = 0;
    for (const backlog of earlier.forTarget(target)) {
      if (this.nodes.find(({ id }) => id === backlog.holder)?.state !== "up") continue;
      const now = this.backlogs.find(
        (each) => each.target === backlog.target && each.holder === backlog.holder,
      );
      removed += Math.max(0, backlog.keys - (now?.keys ?? 0));
    }
    return removed;
  }

  get document(): object {
    const { clusterId, epoch } = this.layout;
    return { clusterId, epoch, ...totalsOf(this.backlogs), nodes: this.nodes };
  }

  warnUnreachable(target?: NodeId): void {
    for (const { id, reason } of this.unreachable(target)) {
      printStderr(`${id} is unreachable, so the hints stored on ${id} are not shown: ${reason}`);
    }
    if (!this.isCounted) printStderr("a node has just started and is still counting its hints");
  }
}

export function totalsOf(backlogs: readonly TargetHints[]): {
  readonly keys: number;
  readonly bytes: number;
} {
  return {
    keys: backlogs.reduce((sum, { keys }) => sum + keys, 0),
    bytes: backlogs.reduce((sum, { bytes }) => sum + bytes, 0),
  };
}

/** Hints may remain for a removed member whose name is in use again, so an exact id comes first. */
function findTarget({ layout, backlogs }: HintTargets, name: string): NodeId | undefined {
  return backlogs.find(({ target }) => target === name)?.target ?? layout.nodeNamed(name)?.id;
}

/** Returns the name of a target, or its id if `--target` would not select it by that name. */
export function formatTarget(view: HintTargets, target: NodeId): string {
  const name = nodeName(target);
  return findTarget(view, name) === nodeOf(target) ? name : target;
}

/** Validates `--target`, which must be a member or a node that still has hints stored for it. */
export function resolveTarget(view: HintsView, name: string): NodeId {
  const { layout } = view;
  const id = findTarget(view, name);
  if (id !== undefined) return id;
  const members = [...layout.processCounts.keys()].map(nodeName).join(" ");
  throw new CommandError(
    EXIT.usage,
    `--target: cluster ${layout.clusterId} has no node or hint target ${JSON.stringify(name)}`,
    `the members are ${members}`,
  );
}

function toDocument({ node, report, reason }: NodeReply<HintReport>): NodeHintsDocument {
  const { isCounted = false, targets = [] } = report ?? {};
  return {
    id: node.id,
    address: node.address,
    state: report === undefined ? "down" : "up",
    reason,
    isCounted,
    ...totalsOf(targets),
    targets: targets.map((hints) => ({ ...hints, downMs: hints.downMs ?? null })),
  };
}
