/**
 * The network of the membership and overlay simulators: delays, losses, duplicates and one-way
 * cuts.
 *
 * It is much simpler than `sim/cluster/network.ts`, whose per-link generators would number a
 * million for 1,000 members. Here all links share one generator.
 *
 * The membership simulator checks a cut both on send and on delivery, so a partition also drops
 * messages in flight.
 */
import type { Random } from "../../core/base/random.ts";

export interface MemberNetworkOptions {
  /** The minimum delay. An exponentially distributed delay with mean `delayMsMean` is added. */
  readonly delayMs: number;
  readonly delayMsMean: number;
  readonly lossRate: number;
  readonly duplicateRate: number;
}

const HEALTHY_NETWORK: MemberNetworkOptions = {
  delayMs: 0.25,
  delayMsMean: 0.5,
  lossRate: 0,
  duplicateRate: 0,
};

export interface NetworkCut {
  readonly from: ReadonlySet<number>;
  readonly to: ReadonlySet<number>;
}

export class MemberNetwork {
  options: MemberNetworkOptions = HEALTHY_NETWORK;
  readonly #random: Random;
  readonly #cuts: Set<NetworkCut> = new Set();

  constructor(random: Random) {
    this.#random = random;
  }

  /** Drops all messages from `from` to `to` until `heal`. */
  cut(from: Iterable<number>, to: Iterable<number>): NetworkCut {
    const cut = { from: new Set(from), to: new Set(to) };
    this.#cuts.add(cut);
    return cut;
  }

  heal(cut: NetworkCut): void {
    this.#cuts.delete(cut);
  }

  healAll(): void {
    this.#cuts.clear();
  }

  passes(from: number, to: number): boolean {
    for (const cut of this.#cuts) if (cut.from.has(from) && cut.to.has(to)) return false;
    return true;
  }

  isConnected(one: number, other: number): boolean {
    return this.passes(one, other) && this.passes(other, one);
  }

  /** Returns the delay of each copy of a message. The list is empty if the message is lost. */
  delaysMs(): readonly number[] {
    const { lossRate, duplicateRate } = this.options;
    if (lossRate > 0 && this.#random.chance(lossRate)) return [];
    if (duplicateRate > 0 && this.#random.chance(duplicateRate)) {
      return [this.#delayMs(), this.#delayMs()];
    }
    return [this.#delayMs()];
  }

  #delayMs(): number {
    return this.options.delayMs + this.#random.exponential(this.options.delayMsMean);
  }
}
