/**
 * Models the identity that survives a node's process: its actor, generation and epoch lease.
 *
 *     unclean        killed, or stopped after a rejected write: epochs resume at the end of the
 *                    lease, above the new boot floor
 *     clean          stopped gracefully: epochs continue
 *     lost           the rows are gone undetected: epochs continue
 *     new-identity   everything is gone: a new actor, with epochs from 1
 *     restored       the rows are from an older copy: a new actor, because the copy does not record
 *     copied         how far the old one got. A boot in a new location detects the copy itself.
 *
 * `lost` is the worst case that a node can survive undetected. No boot floor helps, so only the
 * contexts from clients and peers keep it from reusing a dot.
 */
import type { Random } from "../../core/base/random.ts";
import type { ActorId } from "../../core/model/causality/actor.ts";
import { EpochLease } from "../../core/model/causality/epoch-lease.ts";

/**
 * The state in which a node finds its disk on a restart.
 *
 * - `unclean`: the node was killed, or stopped after its disk rejected a row.
 * - `clean`: the node stopped gracefully.
 * - `lost`: the rows are gone, but the identity remains.
 * - `new-identity`: the disk is empty.
 * - `restored`: the operator restored an older copy of the disk and declared it.
 * - `copied`: an older copy is in a different location, and the operator did not declare it.
 */
export type RestartKind = "unclean" | "clean" | "lost" | "new-identity" | "restored" | "copied";

/**
 * A lease (a reserved range of actor epochs) that exposes its next epoch, which a graceful stop
 * records. Epochs up to its boot floor are never used again (see `EpochLease`).
 */
class CountingLease extends EpochLease {
  next: number;

  constructor(lease: { readonly next: number; readonly end: number; readonly bootFloor: number }) {
    super(lease);
    this.next = lease.next;
  }

  override take(): number | undefined {
    const epoch = super.take();
    if (epoch !== undefined) this.next = epoch + 1;
    return epoch;
  }
}

export class ModelIdentity {
  actor: ActorId;
  generation = 0;
  readonly #random: Random;
  readonly #block: number;
  #lease: CountingLease;

  /** `block` epochs are leased at a time. */
  constructor(random: Random, block: number) {
    this.#random = random;
    this.#block = block;
    this.actor = randomActor(random);
    this.#lease = new CountingLease({ next: 1, end: 1 + block, bootFloor: 0 });
  }

  get lease(): EpochLease {
    return this.#lease;
  }

  /** Updates the identity before every boot except the first. */
  onRestart(kind: RestartKind): void {
    const { next, end, bootFloor } = this.#lease;
    switch (kind) {
      case "unclean":
        this.#lease = new CountingLease({ next: end, end: end + this.#block, bootFloor: end - 1 });
        return;
      case "clean":
      case "lost":
        this.#lease = new CountingLease({ next, end, bootFloor });
        return;
      case "new-identity":
      case "restored":
      case "copied":
        this.actor = randomActor(this.#random);
        this.#lease = new CountingLease({ next: 1, end: 1 + this.#block, bootFloor: 0 });
    }
  }

  /** True once half of the block is used and the next one should be leased. */
  get isLeaseLow(): boolean {
    return this.#lease.end - this.#lease.next <= this.#block / 2;
  }

  extendLease(): void {
    this.#lease.extend(this.#lease.end + this.#block);
  }
}

function randomActor(random: Random): ActorId {
  return { high: random.next() | 0, low: random.next() | 0 };
}
