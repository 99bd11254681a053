/**
 * Joins an existing cluster by polling its members until their layout includes this node.
 *
 *     n3 ─ layout? ─▶ n0     epoch 7 (n0 n1 n2): n3 waits and prints the command that adds it,
 *                            or, with `autoJoin`, requests the change itself
 *     n3 ─ layout? ─▶ n0     epoch 8 (n0 n1 n2 n3): n3 starts as an empty member
 *
 * Until then the node is not a peer, so it connects as a client. A node that was removed from the
 * cluster joins in the same way, and its name gets a new member id (see `node-id.ts`). It needs no
 * `autoJoin` if the cluster replaced it by itself. A node that waits for the command is a standby,
 * unless an operator has removed it.
 */
import { type TargetLayout, targetLayoutOf } from "../../model/ring/placement/desired-layout.ts";
import { Layout, type LayoutNode } from "../../model/ring/layout.ts";
import { type NodeId, memberName, nodeOf, processIndexOf } from "../../model/node-id.ts";
import type { NodeSpec } from "../../model/ring/node-layout.ts";
import { regionNames } from "../../model/ring/regions.ts";
import { Bootstrap, type BootstrapSettings } from "./bootstrap.ts";
import { latestOf, type PollResult } from "./poll.ts";

export interface JoinSettings {
  readonly clusterId: string;
  /** This member under its name, which may differ from its id in the layout. */
  readonly member: NodeSpec;
  /** The member as an operator writes it in a command. */
  readonly memberText: string;
  readonly autoJoin: boolean;
  /**
   * Returns the reason why the node must not add itself to the cluster now, if there is one.
   * Without this function, a node that an operator has removed does not add itself with its data.
   */
  readonly joinBlocker: (() => string | undefined) | undefined;
  readonly bootstrap: BootstrapSettings | undefined;
}

export type JoinStep =
  /** Ask a member to propose this change, and call `Startup.onJoinRequested`. */
  | {
      readonly kind: "request-join";
      readonly through: NodeId;
      readonly baseEpoch: number;
      readonly target: TargetLayout;
    }
  /** Offer this node to these members, and call `Startup.onOffered`. */
  | {
      readonly kind: "offer-standby";
      readonly to: readonly NodeId[];
      readonly node: NodeSpec;
      readonly reason: string;
    }
  /** Open the disk as this member, and call `Startup.onMember`. */
  | { readonly kind: "become-member"; readonly layout: Layout; readonly member: LayoutNode }
  /** Stop, because every seed belongs to another cluster. */
  | { readonly kind: "wrong-cluster"; readonly problem: string };

/** The member that the data directory belongs to, and the latest layout known to this node. */
export interface StoredMember {
  readonly id: NodeId;
  readonly layout: Layout | undefined;
  /** False for an empty or in-memory node, whose `id` is only its name. */
  readonly hasDirectory: boolean;
}

/** Whether the cluster has removed a member with this name, so that the node cannot be initial. */
export function isReturning({ id, layout }: StoredMember): boolean {
  return id !== memberName(id) || layout?.removed.includes(id) === true;
}

/** Whether a running node that finds its removal in this layout starts again as a new member. */
export function joinsAgain(layout: Layout, id: NodeId): boolean {
  if (layout.node(id) !== undefined) return false;
  return (layout.replacedNode(id) ?? layout.nodeNamed(memberName(id))) !== undefined;
}

export class Join {
  readonly phase = "join";
  readonly bootstrap: Bootstrap | undefined;
  /** The members to poll besides the seeds, which may be the nodes that have died. */
  contacts: readonly LayoutNode[];
  readonly #settings: JoinSettings;
  readonly #stored: StoredMember;

  constructor(settings: JoinSettings, stored: StoredMember) {
    const { bootstrap, member } = settings;
    const mayBootstrap = processIndexOf(member.id) === 0 && !isReturning(stored);
    this.bootstrap = mayBootstrap && bootstrap ? new Bootstrap(bootstrap, member) : undefined;
    this.#settings = settings;
    this.#stored = stored;
    this.contacts =
      stored.layout && joinsAgain(stored.layout, stored.id) ? stored.layout.nodes : [];
  }

  /** Returns the next step, or else the reason for polling again. */
  onPoll(result: PollResult): JoinStep | string {
    const { members, waiting, failures, problem } = result;
    const { clusterId, member: own } = this.#settings;
    const isSilent = members.length + waiting.length === 0 && failures.length > 0;
    if (isSilent && failures.every(({ code }) => code === "WRONG_CLUSTER")) {
      return { kind: "wrong-cluster", problem };
    }
    const latest = latestOf(members);
    const layout =
      latest?.layout ??
      this.bootstrap?.decide(result) ??
      `cannot fetch the layout from any member: ${problem || "the cluster has not started yet"}`;
    const isUsable = typeof layout !== "string" && !predates(layout, this.#stored);
    const member = isUsable ? layout.nodeNamed(own.id) : undefined;
    if (isUsable && member !== undefined) {
      if (latest !== undefined) this.bootstrap?.markStarting();
      return { kind: "become-member", layout, member };
    }
    // Process 0 acts for its node. The other processes only wait for the result.
    if (processIndexOf(own.id) !== 0) return "";
    if (typeof layout === "string") return layout;
    if (isUsable) return this.#request(layout, latest!.id, result);
    return (
      "the members that responded have an older layout than this node; if cluster " +
      `${clusterId} was created again, empty the data directory`
    );
  }

  #standBy(layout: Layout, { members }: PollResult): JoinStep | string {
    const { clusterId, member: node, memberText } = this.#settings;
    const reason =
      `${node.id} is not a member of cluster ${clusterId} yet; run: gramme layout apply ` +
      `--add ${memberText}`;
    if (layout.removed.includes(node.id)) return reason;
    this.contacts = layout.nodes.filter(({ id }) => layout.voters.flat().includes(id));
    const responded = members.filter((each) => each.layout !== undefined).map(({ id }) => id);
    const to = this.contacts.map(({ id }) => id).filter((id) => responded.includes(id));
    return { kind: "offer-standby", to, node, reason };
  }

  #request(layout: Layout, through: NodeId, result: PollResult): JoinStep | string {
    const { clusterId, memberText, autoJoin, joinBlocker } = this.#settings;
    const stored = this.#stored;
    const replaced = layout.replacedNode(stored.id);
    // A restart policy must not undo an operator's removal. Only a command or a replica count may.
    const wasRemoved = stored.hasDirectory && layout.removed.includes(stored.id);
    if (replaced === undefined && (!autoJoin || (wasRemoved && joinBlocker === undefined))) {
      return this.#standBy(layout, result);
    }
    const member = withFormerPlace(this.#settings.member, replaced);
    const blocker = joinBlocker?.();
    if (blocker !== undefined) return blocker;
    const target = targetLayoutOf(layout);
    // A new region changes every quorum, and may be a typo, so only an operator can add one.
    if (!target.nodes.some(({ region }) => region === member.region)) {
      const regions = regionNames(target.nodes).join(", ") || "none";
      return (
        `${member.id} has the region ${member.region ?? "none"}, but cluster ${clusterId} has ` +
        `${regions}; correct --region, or add all nodes of a new region at once with: gramme ` +
        `layout apply --add ${memberText},…`
      );
    }
    const nodes = [...target.nodes, { ...member, id: layout.idForName(member.id) }];
    // Forcing is safe: adding a node reduces neither the replicas of a key nor their zone spread.
    const forced = { ...target, nodes, isForced: true };
    return { kind: "request-join", through, baseEpoch: layout.epoch, target: forced };
  }
}

/** A layout change may have given the node a place that its own settings do not name. */
function withFormerPlace(own: NodeSpec, former: LayoutNode | undefined): NodeSpec {
  if (former === undefined) return own;
  const weight = own.weight === 1 ? former.weight : own.weight;
  return { ...own, weight, zone: own.zone || former.zone, region: own.region ?? former.region };
}

/** Such a layout may still list an earlier member with this node's name. */
function predates(layout: Layout, stored: StoredMember): boolean {
  if (!isReturning(stored) || layout.removed.includes(stored.id)) return false;
  return (
    layout.node(stored.id) === undefined || stored.layout?.removed.includes(stored.id) === true
  );
}

/**
 * Returns the layout with which a joining node creates its host. The node owns no partitions in it,
 * so it adopts the real layout in the normal way, by persisting it first. A layout of epoch 1 has
 * no predecessor and is returned unchanged.
 */
export function placeholderLayout(joined: Layout, self: NodeId): Layout {
  const { clusterId, strategy, partitionCount, epoch } = joined;
  if (epoch === 1) return joined;
  const other = joined.nodes.find(({ id }) => id !== self && processIndexOf(id) === 0);
  const nodes = [
    other ?? { id: `not-${nodeOf(self)}`.slice(0, 64) as NodeId, address: "", weight: 1, zone: "" },
  ];
  const head = { epoch: 1, clusterId, strategy, replicas: 1, partitionCount, nodes };
  return new Layout({ ...head, ownerIndexes: new Uint16Array(partitionCount) });
}
