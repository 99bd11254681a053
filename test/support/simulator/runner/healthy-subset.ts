/**
 * Isolates a healthy, connected subset of the members for an availability check. The excluded nodes
 * stay down, partitioned or paused.
 *
 *     n1 ── n2 ── n4     the subset: healed, without faults
 *     n3 (down)  n5 ─▶   excluded: not healed while the subset is probed
 *
 * `infeasibleReason` determines, independently of the core, which operations the subset cannot
 * serve. A quorum read needs enough replicas in the subset with a readable row. A write needs
 * readable replicas to mint its dot, and enough replicas and fallbacks to store it. A replica with
 * a damaged row stores nothing until a read repairs it. While a key moves, the same applies to its
 * new replicas. A refilling replica is not readable while another replica is excluded, because it
 * waits for that one. Only a majority of the layout's voters can open a bucket that a move has
 * closed. Any other failure is a liveness violation.
 */
import type { Random } from "#src/core/base/random.ts";
import { bucketOf, type Key } from "#src/core/model/keys/key.ts";
import { MOVED } from "#src/core/model/ring/changes/layout-change.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import type { ProbeGoal } from "./liveness-probe.ts";
import { isSloppy } from "../checks/traffic/quorum-sizes.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import type { WorkloadKey } from "./key-groups.ts";

/** The ways in which an excluded node is unavailable. */
const OUTAGE_KINDS = ["crash", "crash-silent", "pause", "cut", "cut-one-way"] as const;

export class HealthySubset {
  members: readonly NodeId[];
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #excluded: readonly NodeId[];
  /** The members that had a damaged row when the others became unavailable. */
  readonly #damaged: readonly NodeId[];

  /** `excluded` is the number of members to make unavailable. */
  constructor(sim: Simulation, random: Random, excluded: number) {
    const nodes = [...sim.members];
    random.shuffle(nodes);
    this.#sim = sim;
    this.#random = random;
    this.#excluded = nodes.slice(0, excluded);
    this.members = nodes.slice(excluded);
    this.#damaged = this.members.filter((id) =>
      sim.keys.some((key) => sim.node(id).isDamaged(key)),
    );
  }

  /** Makes the excluded nodes unavailable. All other faults must have ended. */
  isolate(): void {
    for (const id of this.#excluded) this.#exclude(id);
  }

  heal(): void {
    const sim = this.#sim;
    sim.network.heal();
    for (const id of this.#excluded) {
      const node = sim.node(id);
      if (node.isDown) node.restart();
      node.resume();
    }
  }

  /**
   * Removes nodes with a pending restore check, which may need the excluded nodes to finish. A new
   * disk needs them too, to learn the layout, unless most nodes are left. So do nodes that have
   * started with clocks that disagree.
   */
  excludeRestoring(): void {
    this.members = this.members.filter((id) => !this.#sim.isCheckingRestore(id));
    if (this.members.some((id) => this.#sim.node(id).awaitsTime)) this.members = [];
    const { length } = this.members;
    if (length > 1 && 2 * length > this.#sim.layout.nodes.length) return;
    this.members = this.members.filter((id) => !this.#sim.node(id).awaitsLayout);
  }

  get areUp(): boolean {
    return this.members.every((id) => this.#sim.isUp(id));
  }

  /** Returns the most demanding feasible probe for a key, or undefined if there is none. */
  goalFor(target: WorkloadKey, writes: boolean): ProbeGoal | undefined {
    if (this.infeasibleReason(target, "read") === undefined) {
      const mayWrite = writes && this.infeasibleReason(target, "write") === undefined;
      return mayWrite ? "read-write" : "read";
    }
    // Under the rule `siblings`, a put without a read adds a sibling and may exceed their limit.
    const isBlind = target.bucket === "strict" || target.bucket === "default";
    return isBlind && this.infeasibleReason(target, "write") === undefined ? "write" : undefined;
  }

  /** Returns the reason why the subset cannot achieve the goal, or undefined if it can. */
  infeasibleReason(target: WorkloadKey, goal: ProbeGoal): string | undefined {
    if (this.#staysFenced(target.id)) return "too few voters are left to end the move";
    const { owners, coOwners } = this.#sim.holders(target.id);
    if (target.bucket === "linearizable") {
      return this.#majorityShortage(owners, target) ?? this.#majorityShortage(coOwners, target);
    }
    const problem = this.#infeasibleReasonFor(owners, target, goal);
    if (problem !== undefined || goal === "read" || coOwners.length === 0) return problem;
    return (
      this.#infeasibleReasonFor(coOwners, target, "write") ??
      this.#fallbackShortage(owners, coOwners)
    );
  }

  /**
   * guarantees.md does not cover "Planned operations with unresponsive nodes".
   * `bucket-moves.test.ts` asserts that such a bucket refuses writes, and that it opens again.
   */
  #staysFenced(key: Key): boolean {
    const sim = this.#sim;
    const { catalogue, voters } = sim.layout;
    const isRefused = catalogue.isFenced(bucketOf(key));
    const canVote = (id: NodeId): boolean =>
      this.members.includes(id) && sim.node(id).hasLayoutVote;
    return isRefused && voters.some((set) => 2 * set.filter(canVote).length <= set.length);
  }

  /**
   * While a partition moves, each replica set needs its own fallbacks, except for replicas that are
   * in both sets. A replica in either set stores the write itself and cannot be a fallback.
   */
  #fallbackShortage(owners: readonly NodeId[], coOwners: readonly NodeId[]): string | undefined {
    const unavailable = (row: readonly NodeId[]): readonly NodeId[] =>
      row.filter((replica) => !this.members.includes(replica));
    const missing = (row: readonly NodeId[]): number =>
      Math.max(0, Math.floor(row.length / 2) + 1 - (row.length - unavailable(row).length));
    const [one, other] = [missing(owners), missing(coOwners)];
    const shared = unavailable(owners).filter((replica) => coOwners.includes(replica)).length;
    const needed = one + other - Math.min(one, other, shared);
    const available = this.#fallbacks([...owners, ...coOwners]).length;
    return available >= needed ? undefined : `${available} of ${needed} fallbacks are left`;
  }

  /** A damaged row cannot be read, and its repair from a single copy costs the node its vote. */
  #majorityShortage(voters: readonly NodeId[], { id }: WorkloadKey): string | undefined {
    const sim = this.#sim;
    const isIntact = (voter: NodeId): boolean =>
      !this.#damaged.includes(voter) ||
      (sim.row(voter, id) !== DAMAGED && sim.node(voter).hasAcceptorState);
    const present = voters.filter((voter) => this.members.includes(voter));
    const available = (present.length < voters.length ? present.filter(isIntact) : present).length;
    if (available > voters.length >> 1 || voters.length === 0) return undefined;
    return `${available} of ${voters.length} voters are left`;
  }

  #infeasibleReasonFor(
    owners: readonly NodeId[],
    { id, bucket }: WorkloadKey,
    goal: ProbeGoal,
  ): string | undefined {
    const quorum = Math.floor(owners.length / 2) + 1;
    const available = owners.filter((replica) => this.members.includes(replica));
    const readable = available.filter((replica) => this.#sim.row(replica, id) !== DAMAGED).length;
    const waiting =
      available.length < owners.length
        ? available.filter((replica) => {
            return this.#sim.isRefilling(replica, id) && this.#sim.row(replica, id) !== DAMAGED;
          })
        : [];
    const copies = readable - waiting.length;
    if (goal !== "write" && copies < quorum) return `${copies} of ${quorum} copies are left`;
    if (goal === "read") return undefined;
    const primaries = isSloppy(this.#sim, id, bucket) ? 1 : quorum;
    // A replica that has to read its own row first does not forward the write.
    const areAllReadable = readable === available.length;
    if (readable < primaries || !areAllReadable) {
      return `${readable} of ${available.length} replicas can read the row`;
    }
    // A strict overwrite must replace a value that a refilling replica has lost, and that may be
    // only on an excluded one. guarantees.md does not promise "Dynamo reads and strict writes while
    // one replica has lost its data and another is down". `writes-during-refill.test.ts` asserts
    // what such a write returns, and when it succeeds again.
    if (copies < quorum && primaries > 1) return `${copies} of ${quorum} copies are left`;
    const writable = available.length + this.#fallbacks(owners).length;
    return writable >= quorum ? undefined : `${writable} of ${quorum} nodes are left`;
  }

  /**
   * Returns the nodes of the subset that can store hints. Once all partitions have moved, a leaving
   * node accepts none, since it may stop at any time.
   */
  #fallbacks(holders: readonly NodeId[]): readonly NodeId[] {
    const { change } = this.#sim.layout;
    const hasMoved = change?.stages.every((stage) => stage === MOVED) === true;
    const leaving = hasMoved ? change.leaving : [];
    const staying = this.#sim.members.filter((id) => !leaving.includes(id));
    const { layout } = this.#sim;
    // A fallback replaces only a replica of its own region.
    const regions = holders
      .filter((id, at) => !this.members.includes(id) && holders.indexOf(id) === at)
      .map((id) => layout.regionOf(id));
    return this.members.filter((id) => {
      if (holders.includes(id) || !staying.includes(id)) return false;
      const at = regions.indexOf(layout.regionOf(id));
      return layout.regions.length === 0 || (at >= 0 && regions.splice(at, 1).length > 0);
    });
  }

  #exclude(id: NodeId): void {
    const sim = this.#sim;
    const node = sim.node(id);
    const outage = this.#random.pick(OUTAGE_KINDS);
    const cutsOutbound = this.#random.chance(0.5);
    if (outage === "cut") sim.network.partition([id]);
    else if (outage === "cut-one-way") {
      const others = sim.nodes.filter((other) => other !== id);
      const [left, right] = cutsOutbound ? [[id], others] : [others, [id]];
      sim.network.partition(left, right, { direction: "one-way" });
    } else if (outage === "pause" && node.isUp) node.pause();
    else if (!node.isDown) node.crash({ silent: outage === "crash-silent" });
  }
}
