/**
 * Decides which owners to recover from when most have lost their acceptor state and an operator has
 * run `gramme cas-recovery force`.
 *
 *     a: intact   b: lost, no keys   c: lost, no keys     a has all the remaining state
 *     a: intact   b: lost, no keys   c: down              wait, because c may have more
 *     a: intact   b: lost, no keys   c: lost, some keys   wait: c's state may be newer or older
 *
 * State that an owner still has is never discarded. An owner that is gone for good must confirm
 * that itself, by being restarted with an empty disk.
 *
 * The command applies to the partitions that are lost at that moment, until they are recovered or
 * the node stops.
 */
import type { ListRegistersResponse } from "./messages.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { CasRecoveryReport, CasRecoveryWait } from "./admin.ts";

export type ListResponses = ReadonlyMap<NodeId, ListRegistersResponse>;

/** The owners of a recovering partition and their listings so far. */
interface PartitionResponses {
  readonly owners: readonly NodeId[];
  readonly responses: ListResponses;
}

export class SurvivingCopies {
  readonly #self: NodeId;
  readonly #isUp: (peer: NodeId) => boolean;
  /** For each forced partition, whether this node has started to recover from the survivors. */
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

  /** Forgets a partition that is recovered or no longer needs to be. */
  clear(partition: number): void {
    this.#forced.delete(partition);
    this.#responses.delete(partition);
  }

  /** Called when enough intact owners have responded for a normal recovery. */
  onQuorum(partition: number): void {
    this.#responses.delete(partition);
  }

  /**
   * Called when there are too few intact owners. Returns those owners if the partition was forced
   * and no other owner has any state. Returns undefined if recovery must wait.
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
    // The keys that this node has stored since it started all came from the intact owners.
    const isStarted = (owner: NodeId): boolean =>
      owner === this.#self && hasStarted && intact.length > 0;
    const others = owners.filter((owner) => !intact.includes(owner) && !isStarted(owner));
    if (others.some((owner) => this.#waitReason(owner, responses) !== "no-state")) return undefined;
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
        // Report this node itself only if its own partial state blocks a forced recovery.
        if (node === this.#self && reason !== "partial-state") continue;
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

  /** Classifies an owner that is not intact. */
  #waitReason(owner: NodeId, responses: ListResponses): CasRecoveryWait["reason"] {
    const last = responses.get(owner);
    if (last === undefined || !this.#isUp(owner)) return "down";
    return last.page === 0 && last.keys.length === 0 ? "no-state" : "partial-state";
  }
}
