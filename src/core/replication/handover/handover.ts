/**
 * Keeps two nodes that can reach each other from coordinating a partition at the same time. See
 * docs/internals/replication.md#handover.
 *
 *     next coordinator                 every other replica
 *           │── handover-claim ───────────▶│  starts no further request, and finishes the open ones
 *           │◀─────────── handover-grant ──│
 *
 * A grant is valid until its receiver grants the role back, so a stable coordinator sends nothing.
 * This is the mutual exclusion of Carvalho and Roucairol, except that a peer that is down or silent
 * is left out. Routing decides which node claims a role, but safety does not depend on it.
 */
import { Deadline, type DeadlineTarget, type DeadlineWheel } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { NodeConfig } from "../../protocol/config.ts";
import {
  type LocalRoles,
  roleOf,
  ROLES_PER_PARTITION,
  type RoleWaiter,
} from "../../protocol/coordinator-role.ts";
import type { Effects } from "../../protocol/effects.ts";
import type { Subsystem } from "../../protocol/subsystem.ts";
import type { HandoverEnvelope, HandoverMessage } from "./messages.ts";

const RESEND_MS = { min: 25, max: 1_000 };
/** The interval of a poll or resend is this fraction of the time waited so far. */
const BACKOFF_RATIO = 1 / 8;
/** The time that the other replicas get to connect to a node, after its first peer has. */
export const CONNECT_MS = 3_000;
const ID_START_MAX: number = 2 ** 48;

export interface HandoverDeps {
  readonly self: NodeId;
  readonly config: Pick<NodeConfig, "requestTimeoutMs">;
  readonly effects: Pick<Effects<HandoverEnvelope>, "send">;
  readonly deadlines: DeadlineWheel;
  readonly random: Random;
  readonly layout: () => Layout;
  readonly latencyMs: (peer: NodeId) => number;
  /** Returns the roles with requests that must end before this peer may coordinate. */
  readonly busyRoles: (peer: NodeId) => ReadonlySet<number>;
}

interface Role {
  /** The peers whose grant this node lacks, each with the first claim that it may still answer. */
  readonly missing: Map<NodeId, number>;
  readonly waiters: Set<RoleWaiter>;
  grantedAt: Instant;
  term: number;
}

/** A claim that this node has not granted yet. */
interface ReceivedClaim {
  id: number;
  readonly at: Instant;
  /** Whether this node has stopped starting requests because of it. */
  isAccepted: boolean;
}

/** The peers whose grant this node has replaced with that of a later coordinator. */
interface Predecessors {
  /** These may not know that yet. */
  readonly uninformed: Set<NodeId>;
  /** The last one, until the new coordinator uses the role. */
  last: NodeId | undefined;
}

class Peer {
  isUp = true;
  /** The time of the first claim that was sent after the peer's last message. */
  silentSince: Instant | undefined = undefined;
  resendAt: Instant = Infinity;
  /** The roles that this node is claiming from the peer. */
  readonly claimed: Set<number> = new Set();
  readonly received: Map<number, ReceivedClaim> = new Map();
}

export class Handover implements Subsystem, LocalRoles, DeadlineTarget {
  readonly #deps: HandoverDeps;
  readonly #roles: Map<number, Role> = new Map();
  /** See `LocalRoles.coordinatorOf`. Every proposal reads this. */
  readonly #coordinators: (NodeId | undefined)[];
  /** The peers that have been connected since this node started. */
  readonly #peers: Map<NodeId, Peer> = new Map();
  readonly #successors: Map<number, { readonly peer: NodeId; readonly at: Instant }> = new Map();
  readonly #predecessors: Map<number, Predecessors> = new Map();
  readonly #deadline: Deadline = new Deadline(this);
  /** A peer that has yet to connect may be the current coordinator. It is silent since then. */
  #firstContactAt: Instant = -Infinity;
  #nextId: number;

  constructor(deps: HandoverDeps) {
    this.#deps = deps;
    this.#coordinators = Array.from({ length: deps.layout().partitionCount * ROLES_PER_PARTITION });
    this.#nextId = deps.random.integer(ID_START_MAX);
  }

  holds(role: number, isLocal: boolean): boolean {
    const { missing } = this.#role(role);
    if (missing.size === 0 || !isLocal) return missing.size === 0;
    for (const node of missing.keys()) if (this.#isNear(node)) return false;
    return true;
  }

  claim(now: Instant, role: number, waiter: RoleWaiter): Instant {
    const { missing, waiters } = this.#role(role);
    let silentSince = -Infinity;
    waiters.add(waiter);
    for (const node of missing.keys()) {
      const peer = this.#peers.get(node);
      if (peer === undefined && !this.#isRecent(now, this.#firstContactAt)) missing.delete(node);
      const isNews = this.#coordinators[role] !== this.#deps.self && waiter.asks(node);
      if (!isNews && !waiter.needs(node)) continue;
      if (peer !== undefined && !peer.claimed.has(role)) this.#sendClaim(now, node, [role]);
      if (!waiter.needs(node)) continue;
      silentSince = Math.max(silentSince, peer ? (peer.silentSince ?? now) : this.#firstContactAt);
    }
    return silentSince;
  }

  stopWaiting(role: number, waiter: RoleWaiter): void {
    this.#role(role).waiters.delete(waiter);
  }

  coordinatorOf(role: number): NodeId | undefined {
    return this.#coordinators[role];
  }

  isGrantedBy(role: number, node: NodeId): boolean {
    return this.#peers.get(node)?.isUp === true && !this.#role(role).missing.has(node);
  }

  isClaimedBy(role: number, node: NodeId): boolean {
    return this.#peers.get(node)?.received.has(role) === true;
  }

  onTakenOver(role: number): void {
    this.#setCoordinator(role, this.#deps.self);
    this.onRequest(role, this.#deps.self);
  }

  onRequest(role: number, node: NodeId): void {
    const earlier = this.#predecessors.get(role);
    if (earlier === undefined || earlier.last === node) return;
    if (node === this.#coordinators[role]) earlier.last = undefined;
    else if (earlier.uninformed.delete(node)) {
      const payload = { kind: "handover-revoke", id: 0, roles: [role] } as const;
      this.#deps.effects.send(node, { kind: "handover", payload });
    }
    if (earlier.uninformed.size === 0) this.#predecessors.delete(role);
  }

  isUnusedSince(role: number, node: NodeId): boolean {
    return this.#predecessors.get(role)?.last === node;
  }

  hasNoGrantSince(role: number, at: Instant): boolean {
    const { self } = this.#deps;
    return this.#role(role).grantedAt <= at && (this.#coordinators[role] ?? self) === self;
  }

  onDeposed(role: number, node: NodeId): void {
    const state = this.#role(role);
    if (state.missing.has(node)) return;
    if (this.#coordinators[role] === this.#deps.self) this.#coordinators[role] = undefined;
    state.term++;
    this.#require(state, [node]);
  }

  termOf(role: number): number {
    return this.#role(role).term;
  }

  isConnecting(now: Instant, role: number, isLocal: boolean): boolean {
    if (now >= this.#firstContactAt + CONNECT_MS) return false;
    for (const node of this.#role(role).missing.keys()) {
      if (!this.#peers.has(node) && (!isLocal || this.#isNear(node))) return true;
    }
    return false;
  }

  successorOf(now: Instant, role: number): NodeId | undefined {
    const successor = this.#successors.get(role);
    if (successor === undefined || !this.#isRecent(now, successor.at)) return undefined;
    return this.#role(role).missing.has(successor.peer) ? successor.peer : undefined;
  }

  isNew(now: Instant, role: number): boolean {
    return this.#isRecent(now, this.#role(role).grantedAt);
  }

  receive(now: Instant, from: NodeId, { kind, id, roles: named }: HandoverMessage): void {
    const peer = this.#peers.get(from);
    if (peer?.isUp !== true) return;
    const count = this.#deps.layout().partitionCount * ROLES_PER_PARTITION;
    const roles = named.filter((role) => role < count);
    if (kind === "handover-grant") return this.#onGrant(now, from, id, roles);
    if (kind === "handover-revoke") return roles.forEach((role) => this.onDeposed(role, from));
    for (const role of roles) {
      const earlier = peer.received.get(role);
      if (earlier === undefined) peer.received.set(role, { id, at: now, isAccepted: false });
      else earlier.id = Math.max(earlier.id, id);
    }
    this.#grant(now, from, new Map([[id, []]]));
  }

  /** The peer may have coordinated without a grant, so its earlier grants no longer count. */
  onPeerUp(now: Instant, node: NodeId): void {
    const layout = this.#deps.layout();
    if (this.#firstContactAt === -Infinity) {
      this.#firstContactAt = now;
      // The requests of an isolated node have left out all peers.
      for (const [role, state] of this.#roles) {
        this.#require(state, layout.holders(partitionOf(role)).all);
      }
    }
    const isFirstConnection = !this.#peers.has(node);
    this.#peers.set(node, new Peer());
    for (const [role, state] of this.#roles) {
      if (state.missing.has(node) || layout.isHolder(node, partitionOf(role))) {
        state.missing.set(node, this.#nextId);
        state.term++;
      }
    }
    const nodes = isFirstConnection ? [...this.#peers.keys()] : [node];
    this.#claimPreferred(now, nodes, () => true);
    this.#notify(now, [...this.#roles.keys()]);
  }

  onPeerLost(now: Instant, node: NodeId): void {
    this.#peers.set(node, Object.assign(new Peer(), { isUp: false }));
    const roles = [...this.#roles].filter(([, { missing }]) => missing.delete(node));
    this.#notify(
      now,
      roles.map(([role]) => role),
    );
  }

  /** A former owner may still have open requests, so a new one needs its grant too. */
  onLayout(now: Instant, layout: Layout, before: Layout): void {
    const { self } = this.#deps;
    const isChanged = (partition: number): boolean => {
      return layout.epochOf(partition) !== before.epochOf(partition);
    };
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      if (!isChanged(partition) || !layout.isHolder(self, partition)) continue;
      const nodes = [...before.holders(partition).all, ...layout.holders(partition).all];
      // A node that stays needs the grant of each new holder, which otherwise would not know the
      // coordinator and would refuse its proposals. That fails writes once another replica is down.
      const needed = before.isHolder(self, partition)
        ? nodes.filter((node) => !before.isHolder(node, partition))
        : nodes;
      for (const role of rolesOf(partition)) this.#require(this.#role(role, before), needed);
    }
    this.#claimPreferred(now, [...this.#peers.keys()], isChanged);
  }

  onDeadline(now: Instant): void {
    for (const [node, peer] of this.#peers) {
      if (peer.received.size > 0) this.#grant(now, node, new Map());
      if (now < peer.resendAt) continue;
      const wanted = [...peer.claimed].filter((role) => this.#isAwaited(role, node));
      peer.claimed.clear();
      peer.resendAt = Infinity;
      // An empty claim finds out when a silent peer responds again.
      if (wanted.length > 0 || peer.silentSince !== undefined) this.#sendClaim(now, node, wanted);
    }
    for (const { resendAt } of this.#peers.values()) this.#wakeBy(resendAt);
  }

  #onGrant(now: Instant, from: NodeId, id: number, roles: readonly number[]): void {
    const peer = this.#peers.get(from)!;
    if (id >= this.#nextId) return;
    peer.silentSince = undefined;
    for (const role of roles) {
      const state = this.#role(role);
      if (id < (state.missing.get(from) ?? Infinity)) continue;
      state.missing.delete(from);
      state.grantedAt = now;
      peer.claimed.delete(role);
      if (state.missing.size === 0) this.onTakenOver(role);
    }
    this.#notify(now, roles);
    if (peer.claimed.size === 0) peer.resendAt = Infinity;
    const isIdle = ({ resendAt, received }: Peer): boolean => {
      return resendAt === Infinity && received.size === 0;
    };
    if ([...this.#peers.values()].every(isIdle)) this.#deps.deadlines.cancel(this.#deadline);
  }

  /**
   * Grants the peer's claims as far as possible. If two nodes wait for a role, the one with the
   * lower ID goes first. A request that outlasts the default timeout does not block the others.
   */
  #grant(now: Instant, node: NodeId, grants: Map<number, number[]>): void {
    const { self, effects, busyRoles } = this.#deps;
    const { received, claimed } = this.#peers.get(node)!;
    const busy = busyRoles(node);
    for (const [role, claim] of received) {
      const { missing } = this.#role(role);
      const isOverdue = !this.#isRecent(now, claim.at);
      if (!claim.isAccepted && (isOverdue || node < self || !this.#isAwaited(role, node))) {
        claim.isAccepted = true;
        missing.set(node, Infinity);
        this.#successors.set(role, { peer: node, at: now });
      }
      if (!claim.isAccepted || (busy.has(role) && !isOverdue)) {
        this.#wakeBy(now + Math.max(1, (now - claim.at) * BACKOFF_RATIO));
        continue;
      }
      missing.set(node, this.#nextId);
      // The other holders will take the peer for the coordinator, until this node claims again.
      this.#require(this.#role(role), this.#deps.layout().holders(partitionOf(role)).all);
      this.#role(role).term++;
      this.#setCoordinator(role, node);
      received.delete(role);
      claimed.delete(role);
      if (!grants.get(claim.id)?.push(role)) grants.set(claim.id, [role]);
    }
    for (const [id, roles] of grants) {
      effects.send(node, { kind: "handover", payload: { kind: "handover-grant", id, roles } });
    }
    const wanted = [...grants.values()].flat().filter((role) => this.#isAwaited(role, node));
    if (wanted.length > 0) this.#sendClaim(now, node, wanted);
  }

  #setCoordinator(role: number, node: NodeId): void {
    const before = this.#coordinators[role];
    if (before === node) return;
    this.#coordinators[role] = node;
    const last = before === this.#deps.self ? undefined : before;
    const uninformed = this.#predecessors.get(role)?.uninformed ?? new Set();
    uninformed.delete(node);
    if (last !== undefined) uninformed.add(last);
    this.#predecessors.set(role, { uninformed, last });
  }

  /** The preferred coordinator claims its roles early, so that its first request need not wait. */
  #claimPreferred(
    now: Instant,
    nodes: readonly NodeId[],
    isIncluded: (partition: number) => boolean,
  ): void {
    const { self } = this.#deps;
    const layout = this.#deps.layout();
    const claims = new Map(nodes.map((node): [NodeId, number[]] => [node, []]));
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      if (!isIncluded(partition)) continue;
      if (layout.localOwners(partition, layout.regionOf(self))[0] !== self) continue;
      const isFirst = layout.owners(partition)[0] === self;
      for (const role of rolesOf(partition)) {
        if (this.isConnecting(now, role, true)) continue;
        for (const node of this.#role(role).missing.keys()) {
          if (this.#peers.get(node)?.claimed.has(role) === true) continue;
          if (isFirst || this.#isNear(node)) claims.get(node)?.push(role);
        }
      }
    }
    for (const [node, roles] of claims) if (roles.length > 0) this.#sendClaim(now, node, roles);
  }

  /** A role that this node is about to grant is claimed again only afterwards. */
  #sendClaim(now: Instant, node: NodeId, wanted: readonly number[]): void {
    const peer = this.#peers.get(node)!;
    for (const role of wanted) peer.claimed.add(role);
    const roles = wanted.filter((role) => peer.received.get(role)?.isAccepted !== true);
    const payload = { kind: "handover-claim", id: this.#nextId++, roles } as const;
    this.#deps.effects.send(node, { kind: "handover", payload });
    peer.silentSince ??= now;
    const delayMs =
      Math.max(RESEND_MS.min, this.#deps.latencyMs(node)) +
      (now - peer.silentSince) * BACKOFF_RATIO;
    peer.resendAt = Math.min(peer.resendAt, now + Math.min(delayMs, RESEND_MS.max));
    this.#wakeBy(peer.resendAt);
  }

  #notify(now: Instant, roles: readonly number[]): void {
    for (const role of roles) {
      const { waiters } = this.#role(role);
      for (const waiter of Array.from(waiters)) if (waiters.has(waiter)) waiter.onGrant(now);
    }
  }

  #isAwaited(role: number, node: NodeId): boolean {
    for (const waiter of this.#role(role).waiters) if (waiter.needs(node)) return true;
    return false;
  }

  #role(role: number, layout?: Layout): Role {
    let state = this.#roles.get(role);
    if (state === undefined) {
      state = {
        missing: new Map(),
        waiters: new Set(),
        grantedAt: -Infinity,
        term: 0,
      };
      this.#roles.set(role, state);
      this.#require(state, (layout ?? this.#deps.layout()).holders(partitionOf(role)).all);
    }
    return state;
  }

  #require({ missing }: Role, nodes: readonly NodeId[]): void {
    for (const node of nodes) {
      if (node === this.#deps.self || this.#peers.get(node)?.isUp === false) continue;
      if (!missing.has(node)) missing.set(node, this.#nextId);
    }
  }

  #isNear(node: NodeId): boolean {
    const layout = this.#deps.layout();
    return layout.regionOf(node) === layout.regionOf(this.#deps.self);
  }

  #isRecent(now: Instant, at: Instant): boolean {
    return now < at + this.#deps.config.requestTimeoutMs;
  }

  #wakeBy(at: Instant): void {
    if (at < (this.#deadline.isSet ? this.#deadline.dueMs : Infinity)) {
      this.#deps.deadlines.set(this.#deadline, at);
    }
  }
}

function partitionOf(role: number): number {
  return Math.floor(role / ROLES_PER_PARTITION);
}

function rolesOf(partition: number): readonly number[] {
  return [roleOf(partition, false), roleOf(partition, true)];
}
