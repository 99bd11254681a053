/**
 * What is left of registers that most of their owners have lost, when an operator gives up the
 * rest.
 *
 *     a: whole   b: lost, nothing left   c: lost, nothing left    a knows all that there is
 *     a: whole   b: lost, nothing left   c: away                  c may know more: it is waited for
 *     a: whole   b: lost, nothing left   c: lost, has some        what c has may be newer, or older
 *
 * So nothing goes that an owner still has. Whoever is gone for good has to say so itself: it is
 * started again, with an empty disk.
 *
 * The word of an operator holds for the partitions that are lost when it is given, until they are
 * learned or the node ends.
 */
import type { RegistersTold } from "./messages.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { VoteReport, VoteWait } from "./admin.ts";

export type Told = ReadonlyMap<NodeId, RegistersTold>;

/** A partition that this node learns, and what its owners have told so far. */
interface Heard {
  readonly owners: readonly NodeId[];
  readonly told: Told;
}

export class Remains {
  readonly #self: NodeId;
  readonly #isUp: (peer: NodeId) => boolean;
  /** Of partitions that are given up: whether this node has begun to learn what is left. */
  readonly #givenUp: Map<number, boolean> = new Map();
  readonly #heard: Map<number, Heard> = new Map();

  constructor(self: NodeId, isUp: (peer: NodeId) => boolean) {
    this.#self = self;
    this.#isUp = isUp;
  }

  giveUp(partitions: Iterable<number>): void {
    for (const partition of partitions) {
      if (!this.#givenUp.has(partition)) this.#givenUp.set(partition, false);
    }
  }

  /** It is learned, or not to be learned any more. */
  forget(partition: number): void {
    this.#givenUp.delete(partition);
    this.#heard.delete(partition);
  }

  /** So many have told what they have that nothing can be missing. */
  onEnough(partition: number): void {
    this.#heard.delete(partition);
  }

  /**
   * Of these there are not enough. All who still have their votes, when the partition is given up
   * and nobody else has any; nothing when it has to wait.
   */
  keepers(
    partition: number,
    owners: readonly NodeId[],
    told: Told,
  ): ReadonlySet<NodeId> | undefined {
    this.#heard.set(partition, { owners, told });
    const hasBegun = this.#givenUp.get(partition);
    if (hasBegun === undefined) return undefined;
    const whole = owners.filter((owner) => told.get(owner)?.isWhole === true);
    // What it has learned since it began is only what those have told.
    const isBegun = (owner: NodeId): boolean =>
      owner === this.#self && hasBegun && whole.length > 0;
    const others = owners.filter((owner) => !whole.includes(owner) && !isBegun(owner));
    if (others.some((owner) => this.#reasonOf(owner, told) !== "none")) return undefined;
    this.#givenUp.set(partition, true);
    return new Set(whole);
  }

  report(lost: ReadonlySet<number>): Omit<VoteReport, "hasLost"> {
    const waits = new Map<string, VoteWait>();
    for (const partition of lost) {
      const { owners, told } = this.#heard.get(partition) ?? { owners: [], told: new Map() };
      for (const node of owners) {
        if (told.get(node)?.isWhole === true) continue;
        const reason = this.#reasonOf(node, told);
        // Of itself it is only worth a word that it cannot give up a part.
        if (node === this.#self && reason !== "some") continue;
        const name = `${node} ${reason}`;
        const partitions = (waits.get(name)?.partitions ?? 0) + 1;
        waits.set(name, { node, reason, partitions });
      }
    }
    const names = [...waits.keys()].toSorted();
    return {
      partitions: lost.size,
      givenUp: [...this.#givenUp.keys()].filter((partition) => lost.has(partition)).length,
      waits: names.map((name) => waits.get(name)!),
    };
  }

  /** Of an owner that is not whole. */
  #reasonOf(owner: NodeId, told: Told): VoteWait["reason"] {
    const last = told.get(owner);
    if (last === undefined || !this.#isUp(owner)) return "away";
    return last.page === 0 && last.keys.length === 0 ? "none" : "some";
  }
}
