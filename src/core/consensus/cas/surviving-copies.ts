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
import type { ListRegistersResponse } from "./messages.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { CasRecoveryReport, CasRecoveryWait } from "./admin.ts";

export type ListResponses = ReadonlyMap<NodeId, ListRegistersResponse>;

/** A partition that this node learns, and what its owners have told so far. */
interface PartitionResponses {
  readonly owners: readonly NodeId[];
  readonly responses: ListResponses;
}

export class SurvivingCopies {
  readonly #self: NodeId;
  readonly #isUp: (peer: NodeId) => boolean;
  /** Of partitions that are given up: whether this node has begun to learn what is left. */
  readonly #forced: Map<number, boolean> = new Map();
  readonly #responses: Map<number, PartitionResponses> = new Map();

  constructor(self: NodeId, isUp: (peer: NodeId) => boolean) {
    this.#self = self;
    this.#isUp = isUp;
  }

  force(partitions: Iterable<number>): void {
    for (const partition of partitions) {
      if (!this.#forced.has(partition)) this.#forced.set(partition, false);
    }
  }

  /** It is learned, or not to be learned any more. */
  clear(partition: number): void {
    this.#forced.delete(partition);
    this.#responses.delete(partition);
  }

  /** So many have told what they have that nothing can be missing. */
  onQuorum(partition: number): void {
    this.#responses.delete(partition);
  }

  /**
   * Of these there are not enough. All who still have their votes, when the partition is given up
   * and nobody else has any; nothing when it has to wait.
   */
  survivors(
    partition: number,
    owners: readonly NodeId[],
    responses: ListResponses,
  ): ReadonlySet<NodeId> | undefined {
    this.#responses.set(partition, { owners, responses });
    const hasStarted = this.#forced.get(partition);
    if (hasStarted === undefined) return undefined;
    const intact = owners.filter((owner) => responses.get(owner)?.isIntact === true);
    // What it has learned since it began is only what those have told.
    const isStarted = (owner: NodeId): boolean =>
      owner === this.#self && hasStarted && intact.length > 0;
    const others = owners.filter((owner) => !intact.includes(owner) && !isStarted(owner));
    if (others.some((owner) => this.#waitReason(owner, responses) !== "none")) return undefined;
    this.#forced.set(partition, true);
    return new Set(intact);
  }

  report(lost: ReadonlySet<number>): Omit<CasRecoveryReport, "isRecovering"> {
    const waits = new Map<string, CasRecoveryWait>();
    for (const partition of lost) {
      const { owners, responses } = this.#responses.get(partition) ?? {
        owners: [],
        responses: new Map(),
      };
      for (const node of owners) {
        if (responses.get(node)?.isIntact === true) continue;
        const reason = this.#waitReason(node, responses);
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
      forced: [...this.#forced.keys()].filter((partition) => lost.has(partition)).length,
      waits: names.map((name) => waits.get(name)!),
    };
  }

  /** Of an owner that is not whole. */
  #waitReason(owner: NodeId, responses: ListResponses): CasRecoveryWait["reason"] {
    const last = responses.get(owner);
    if (last === undefined || !this.#isUp(owner)) return "away";
    return last.page === 0 && last.keys.length === 0 ? "none" : "some";
  }
}
