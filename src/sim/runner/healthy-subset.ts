/**
 * Those who are left when the others do not come back: a core of nodes that are well and can talk,
 * while everybody outside stays as it is, down, cut off or asleep.
 *
 *     n1 ── n2 ── n4     the core: healed, at its best
 *     n3 (down)  n5 ─▶   outside: nothing of it is mended while the core is tried
 *
 * What the core can do at all, `unattainable` says, apart from what the product says of itself: a
 * read at quorum takes so many owners in the core that can read their row; a write takes owners
 * that can, to mint its dot, and so many of those and of the nodes that own nothing of the key, to
 * hold it. An owner that cannot read its row holds nothing until a read has mended it. While the
 * key moves, the same goes for those who own it next. Whatever fails without such a reason is a
 * failure of the cluster.
 */
import type { Random } from "../../core/base/random.ts";
import { MOVED } from "../../core/model/ring/layout-change.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { DAMAGED } from "../../core/storage/engine.ts";
import type { ProbeGoal } from "./liveness-probe.ts";
import { resolveLevel } from "../checks/quorum-sizes.ts";
import type { Simulation } from "../cluster/simulation.ts";
import type { WorkloadKey } from "./workload.ts";

/** What becomes of a node outside. */
const OUTAGE_KINDS = ["crash", "crash-silent", "pause", "cut", "cut-one-way"] as const;

export class HealthySubset {
  members: readonly NodeId[];
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #excluded: readonly NodeId[];

  /** `outside`: how many nodes it has to do without. */
  constructor(sim: Simulation, random: Random, excluded: number) {
    const nodes = [...sim.members];
    random.shuffle(nodes);
    this.#sim = sim;
    this.#random = random;
    this.#excluded = nodes.slice(0, excluded);
    this.members = nodes.slice(excluded);
  }

  /** From a cluster in which every fault has ended. */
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

  /** Who has to ask those outside before it may speak cannot be part of it. */
  excludeRestoring(): void {
    this.members = this.members.filter((id) => !this.#sim.isCheckingRestore(id));
  }

  get areUp(): boolean {
    return this.members.every((id) => this.#sim.isUp(id));
  }

  /** What to try of a key: as much as can be had. Undefined when that is nothing. */
  goalFor(target: WorkloadKey, writes: boolean): ProbeGoal | undefined {
    if (this.infeasibleReason(target, "read") === undefined) {
      const mayWrite = writes && this.infeasibleReason(target, "write") === undefined;
      return mayWrite ? "read-write" : "read";
    }
    // Without a read, a put leaves what it did not see beside it, and there may be too much of it.
    const isBlind = target.mode === "overwrite" || target.mode === "lww";
    return isBlind && this.infeasibleReason(target, "write") === undefined ? "write" : undefined;
  }

  /** Too few owners, copies or nodes are left for it: the sentence that proves it. */
  infeasibleReason(target: WorkloadKey, goal: ProbeGoal): string | undefined {
    const { owners, coOwners } = this.#sim.holders(target.id);
    if (target.mode === "cas") {
      return this.#majorityShortage(owners) ?? this.#majorityShortage(coOwners);
    }
    const problem = this.#infeasibleReasonFor(owners, target, goal);
    if (problem !== undefined || goal === "read" || coOwners.length === 0) return problem;
    return (
      this.#infeasibleReasonFor(coOwners, target, "write") ??
      this.#fallbackShortage(owners, coOwners)
    );
  }

  /**
   * While a partition moves, each row has its own stand-ins, but for owners that are in both. Who
   * is an owner in one of them holds the write itself, and keeps it for nobody.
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
    return available >= needed ? undefined : `${available} of ${needed} are left to stand in`;
  }

  #majorityShortage(voters: readonly NodeId[]): string | undefined {
    const available = voters.filter((voter) => this.members.includes(voter)).length;
    if (available > voters.length >> 1 || voters.length === 0) return undefined;
    return `${available} of ${voters.length} who vote are left`;
  }

  #infeasibleReasonFor(
    owners: readonly NodeId[],
    { id }: WorkloadKey,
    goal: ProbeGoal,
  ): string | undefined {
    const { config } = this.#sim;
    const quorum = Math.floor(owners.length / 2) + 1;
    const available = owners.filter((replica) => this.members.includes(replica));
    const readable = available.filter((replica) => this.#sim.row(replica, id) !== DAMAGED).length;
    const read = Math.max(quorum, resolveLevel("default", config.pr, owners.length));
    if (goal !== "write" && readable < read) return `${readable} of ${read} copies are left`;
    if (goal === "read") return undefined;
    const primaries = Math.min(quorum, resolveLevel("default", config.pw, owners.length));
    // It is not handed on by an owner that would have to read its own row first.
    const areAllReadable = readable === available.length;
    if (readable < primaries || !areAllReadable) {
      return `${readable} of ${available.length} owners can read it`;
    }
    const writable = available.length + this.#fallbacks(owners).length;
    return writable >= quorum ? undefined : `${writable} of ${quorum} nodes are left`;
  }

  /** Who leaves when all has moved keeps nothing more for others: it may be gone any moment. */
  #fallbacks(holders: readonly NodeId[]): readonly NodeId[] {
    const { change } = this.#sim.layout;
    const hasMoved = change?.stages.every((stage) => stage === MOVED) === true;
    const leaving = hasMoved ? change.leaving : [];
    const staying = this.#sim.members.filter((id) => !leaving.includes(id));
    return this.members.filter((id) => !holders.includes(id) && staying.includes(id));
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
