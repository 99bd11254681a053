/**
 * The hints of a whole cluster, as its nodes tell them when all of them are asked at once, for a
 * bounded time.
 *
 *     n0 keeps 1200 for n2 ┐
 *     n1 keeps  800 for n2 ├─▶ 2000 keys for n2
 *     n2 does not answer   ┘   what it keeps for others, nobody can say
 */
import { type NodeReply, queryAllNodes } from "../../client/remote/query-all-nodes.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type {
  HintCommand,
  HintReport,
  TargetHints,
  HintState,
} from "../../core/replication/handoff/admin.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, checkNodeId } from "../../core/model/ring/node-id.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { printStderr } from "../shared/output.ts";

/** What `--json` tells of one target. */
interface TargetDocument {
  readonly target: string;
  readonly keys: number;
  readonly bytes: number;
  readonly state: HintState;
  /** Null when it can be reached. */
  readonly downMs: number | null;
  readonly rowsPerSecond: number;
}

/** What `--json` tells of one node. */
interface NodeHintsDocument {
  readonly id: string;
  readonly address: string;
  readonly state: "up" | "down";
  /** Why it counts as down; empty for a node that is up. */
  readonly reason: string;
  /** False while it may keep more than it says, and for a node that is down. */
  readonly isCounted: boolean;
  readonly keys: number;
  readonly bytes: number;
  readonly targets: readonly TargetDocument[];
}

/** What one node keeps for one target. */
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

  /** Gives the order to every node of the layout, and gathers what they say. */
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

  /** Nodes of which nobody knows what they keep, but for the one that is asked about. */
  unreachable(target: NodeId | undefined): readonly NodeHintsDocument[] {
    return this.nodes.filter(({ id, state }) => state === "down" && id !== target);
  }

  forTarget(target: NodeId | undefined): readonly HintBacklog[] {
    if (target === undefined) return this.backlogs;
    return this.backlogs.filter((backlog) => backlog.target === target);
  }

  /** Those for whom something is kept that somebody can be told now. */
  deliverable(target: NodeId | undefined): readonly HintBacklog[] {
    const isMember = (node: NodeId): boolean => this.layout.node(node) !== undefined;
    const backlogs = this.forTarget(target);
    return backlogs.filter((each) => each.downMs === undefined || !isMember(each.target));
  }

  get document(): object {
    const { clusterId, epoch } = this.layout;
    return { clusterId, epoch, ...totalsOf(this.backlogs), nodes: this.nodes };
  }

  warnUnreachable(target?: NodeId): void {
    for (const { id, reason } of this.unreachable(target)) {
      printStderr(`${id} is unreachable, so its hints are not counted: ${reason}`);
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

/** The target of a flag: a member of the cluster, or a node for which something is still kept. */
export function resolveTarget(view: HintsView, name: string): NodeId {
  const { layout, backlogs } = view;
  const id = name as NodeId;
  const isKnown = layout.node(id) !== undefined || backlogs.some(({ target }) => target === id);
  if (checkNodeId(name) === undefined && isKnown) return id;
  const members = layout.nodes.map((node) => node.id).join(" ");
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
