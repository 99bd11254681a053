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
import { MOVED } from "../../core/model/ring/change.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { DAMAGED } from "../../core/storage/engine.ts";
import type { Aim } from "./attempt.ts";
import { ownersMeant } from "../checks/levels.ts";
import type { Simulation } from "../cluster/simulation.ts";
import type { Place } from "./workload.ts";

/** What becomes of a node outside. */
const FATES = ["crash", "crash-silent", "pause", "cut", "cut-one-way"] as const;

export class Core {
  members: readonly NodeId[];
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #outside: readonly NodeId[];

  /** `outside`: how many nodes it has to do without. */
  constructor(sim: Simulation, random: Random, outside: number) {
    const nodes = [...sim.members];
    random.shuffle(nodes);
    this.#sim = sim;
    this.#random = random;
    this.#outside = nodes.slice(0, outside);
    this.members = nodes.slice(outside);
  }

  /** From a cluster in which every fault has ended. */
  separate(): void {
    for (const id of this.#outside) this.#takeOut(id);
  }

  reunite(): void {
    const sim = this.#sim;
    sim.network.heal();
    for (const id of this.#outside) {
      const node = sim.node(id);
      if (node.isDown) node.restart();
      node.resume();
    }
  }

  /** Who has to ask those outside before it may speak cannot be part of it. */
  leaveOutUnsettled(): void {
    this.members = this.members.filter((id) => !this.#sim.isUnsettled(id));
  }

  get areUp(): boolean {
    return this.members.every((id) => this.#sim.isUp(id));
  }

  /** What to try of a key: as much as can be had. Undefined when that is nothing. */
  aimAt(place: Place, writes: boolean): Aim | undefined {
    if (this.unattainable(place, "read") === undefined) {
      const mayWrite = writes && this.unattainable(place, "write") === undefined;
      return mayWrite ? "read and write" : "read";
    }
    // Without a read, a put leaves what it did not see beside it, and there may be too much of it.
    const isBlind = place.mode === "overwrite" || place.mode === "lww";
    return isBlind && this.unattainable(place, "write") === undefined ? "write" : undefined;
  }

  /** Too few owners, copies or nodes are left for it: the sentence that proves it. */
  unattainable(place: Place, aim: Aim): string | undefined {
    const { owners, coOwners } = this.#sim.holders(place.id);
    if (place.mode === "cas") {
      return this.#withoutMajority(owners) ?? this.#withoutMajority(coOwners);
    }
    const problem = this.#unattainableBy(owners, place, aim);
    if (problem !== undefined || aim === "read" || coOwners.length === 0) return problem;
    return (
      this.#unattainableBy(coOwners, place, "write") ?? this.#withoutStandIns(owners, coOwners)
    );
  }

  /**
   * While a partition moves, each row has its own stand-ins, but for owners that are in both. Who
   * is an owner in one of them holds the write itself, and keeps it for nobody.
   */
  #withoutStandIns(owners: readonly NodeId[], coOwners: readonly NodeId[]): string | undefined {
    const away = (row: readonly NodeId[]): readonly NodeId[] =>
      row.filter((owner) => !this.members.includes(owner));
    const missing = (row: readonly NodeId[]): number =>
      Math.max(0, Math.floor(row.length / 2) + 1 - (row.length - away(row).length));
    const [one, other] = [missing(owners), missing(coOwners)];
    const shared = away(owners).filter((owner) => coOwners.includes(owner)).length;
    const needed = one + other - Math.min(one, other, shared);
    const there = this.#standIns([...owners, ...coOwners]).length;
    return there >= needed ? undefined : `${there} of ${needed} are left to stand in`;
  }

  #withoutMajority(voters: readonly NodeId[]): string | undefined {
    const there = voters.filter((voter) => this.members.includes(voter)).length;
    if (there > voters.length >> 1 || voters.length === 0) return undefined;
    return `${there} of ${voters.length} who vote are left`;
  }

  #unattainableBy(owners: readonly NodeId[], { id }: Place, aim: Aim): string | undefined {
    const { config } = this.#sim;
    const quorum = Math.floor(owners.length / 2) + 1;
    const there = owners.filter((owner) => this.members.includes(owner));
    const readable = there.filter((owner) => this.#sim.row(owner, id) !== DAMAGED).length;
    const read = Math.max(quorum, ownersMeant("default", config.pr, owners.length));
    if (aim !== "write" && readable < read) return `${readable} of ${read} copies are left`;
    if (aim === "read") return undefined;
    const proper = Math.min(quorum, ownersMeant("default", config.pw, owners.length));
    // It is not handed on by an owner that would have to read its own row first.
    const isWhole = readable === there.length;
    if (readable < proper || !isWhole) return `${readable} of ${there.length} owners can read it`;
    const able = there.length + this.#standIns(owners).length;
    return able >= quorum ? undefined : `${able} of ${quorum} nodes are left`;
  }

  /** Who leaves when all has moved keeps nothing more for others: it may be gone any moment. */
  #standIns(holders: readonly NodeId[]): readonly NodeId[] {
    const { change } = this.#sim.layout;
    const hasMoved = change?.stages.every((stage) => stage === MOVED) === true;
    const leaving = hasMoved ? change.leaving : [];
    const staying = this.#sim.members.filter((id) => !leaving.includes(id));
    return this.members.filter((id) => !holders.includes(id) && staying.includes(id));
  }

  #takeOut(id: NodeId): void {
    const sim = this.#sim;
    const node = sim.node(id);
    const fate = this.#random.pick(FATES);
    const cutsFrom = this.#random.chance(0.5);
    if (fate === "cut") sim.network.partition([id]);
    else if (fate === "cut-one-way") {
      const others = sim.nodes.filter((other) => other !== id);
      const [left, right] = cutsFrom ? [[id], others] : [others, [id]];
      sim.network.partition(left, right, { direction: "one-way" });
    } else if (fate === "pause" && node.isUp) node.pause();
    else if (!node.isDown) node.crash({ silent: fate === "crash-silent" });
  }
}
