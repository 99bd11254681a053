/**
 * The simulated network: one link per direction between each pair of nodes, with its faults.
 *
 *     send ──lost?──▶ delay, spike ──▶ due ──cut?──▶ lost
 *        └─ duplicated? a second copy    └─ clogged or held? waits for `release`
 *        └─ late? another copy seconds later, possibly to a later boot of the receiver
 *
 * Messages can be reordered unless `inOrder` is set, which models a single connection. A cut is
 * checked both on send and on delivery, so a partition also drops messages in flight. Partitions
 * can overlap: a link works again once every partition that cut it is healed.
 */
import { assert } from "../../core/base/assert.ts";
import type { Instant } from "../../core/base/instant.ts";
import type { Random } from "../../core/base/random.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { Message } from "../../core/node/messages.ts";
import type { FaultKind } from "./faults.ts";
import type { Scheduler } from "./scheduler.ts";

/** The latency and fault rates of the network. Times are in virtual milliseconds. */
export interface NetworkOptions {
  /** The minimum delay. An exponentially distributed delay with mean `delayMsMean` is added. */
  readonly delayMs: number;
  /** The mean of the random delay that is added to `delayMs`. */
  readonly delayMsMean: number;
  /** The probability of an extra delay of up to `spikeMsMax`. */
  readonly spikeRate: number;
  /** The maximum extra delay of a latency spike. */
  readonly spikeMsMax: number;
  /** The probability that a message is lost. */
  readonly lossRate: number;
  /** The probability that a message is delivered twice. */
  readonly duplicateRate: number;
  /** The probability that a message is delivered again after `lateMsMin` to `lateMsMax`. */
  readonly lateRate: number;
  /** The minimum delay of a late copy. */
  readonly lateMsMin: number;
  /** The maximum delay of a late copy. */
  readonly lateMsMax: number;
  /** Whether each link preserves the order of its messages, except for late copies. */
  readonly inOrder: boolean;
}

export const RELIABLE_NETWORK: NetworkOptions = {
  delayMs: 0.25,
  delayMsMean: 0.25,
  spikeRate: 0,
  spikeMsMax: 0,
  lossRate: 0,
  duplicateRate: 0,
  lateRate: 0,
  lateMsMin: 0,
  lateMsMax: 0,
  inOrder: false,
};

/** Whether a partition cuts both directions or only left to right. */
export type Direction = "both" | "one-way";

interface Link {
  /**
   * Each link has its own generator, so traffic on one link does not affect the draws of another.
   */
  readonly random: Random;
  /** The number of partitions that cut the link. `holds` counts the holds that block it. */
  cuts: number;
  holds: number;
  /** Messages that became due while the link was held, in order. */
  readonly waiting: Message[];
  lastDueAt: Instant;
}

/** An active network partition. */
export interface Partition {
  /** True once the partition has ended. */
  readonly isHealed: boolean;
  /** Ends this partition. Calling it again has no effect. */
  heal(): void;
}

export interface NetworkDeps {
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly nodes: readonly NodeId[];
  readonly options: NetworkOptions;
  /** Returns the delay between two node indexes that is added to that of `options`. */
  distanceMs?(source: number, target: number): number;
  onFault(kind: FaultKind): void;
  /** Called when links are cut or healed. */
  onChange(): void;
}

/** The network of a simulation, available as `Simulation.network`. */
export class Network {
  /** The current latency and fault rates. They can be replaced during a run. */
  options: NetworkOptions;
  readonly #deps: NetworkDeps;
  readonly #scheduler: Scheduler;
  readonly #links: readonly Link[];
  readonly #partitions = new Set<Partition>();

  constructor(deps: NetworkDeps) {
    this.#deps = deps;
    this.#scheduler = deps.scheduler;
    this.options = deps.options;
    const count = deps.nodes.length * deps.nodes.length;
    this.#links = Array.from({ length: count }, (_, index) => ({
      random: deps.random.fork(`link ${index}`),
      cuts: 0,
      holds: 0,
      waiting: [],
      lastDueAt: 0,
    }));
  }

  /** Sends a message between two nodes, which are given by index. */
  send(source: number, target: number, message: Message): void {
    const link = this.#link(source, target);
    if (link.cuts > 0) return;
    const { lossRate, duplicateRate, lateRate } = this.options;
    const { random } = link;
    if (lossRate > 0 && random.chance(lossRate)) {
      this.#deps.onFault("message-lost");
    } else {
      this.#scheduleDelivery(link, source, target, message);
    }
    // A forwarded request is the only message that is not idempotent. A real connection delivers it
    // once and nodes never resend it, so it is not duplicated here.
    if (message.kind === "forward-request") return;
    if (duplicateRate > 0 && random.chance(duplicateRate)) {
      this.#deps.onFault("message-duplicated");
      this.#scheduleDelivery(link, source, target, message);
    }
    if (lateRate > 0 && random.chance(lateRate)) {
      this.#deps.onFault("message-late");
      const { lateMsMin, lateMsMax } = this.options;
      const lateMs = lateMsMin + random.fraction() * (lateMsMax - lateMsMin);
      this.#scheduler.deliver(lateMs, source, target, message);
    }
  }

  /**
   * Called when a message is due. Returns false if the link is cut (drops it) or held (queues it).
   */
  admits(source: number, target: number, message: Message): boolean {
    const link = this.#link(source, target);
    if (link.cuts > 0) return false;
    if (link.holds === 0) return true;
    link.waiting.push(message);
    return false;
  }

  /** Returns true if neither direction between the two node indexes is cut. */
  isConnected(one: number, other: number): boolean {
    return this.#link(one, other).cuts === 0 && this.#link(other, one).cuts === 0;
  }

  /**
   * Cuts the links from `left` to `right` (default: all other nodes), and the reverse links unless
   * `direction` is `one-way`.
   */
  partition(
    left: readonly string[],
    right: readonly string[] = this.#deps.nodes.filter((id) => !left.includes(id)),
    { direction = "both" }: { readonly direction?: Direction } = {},
  ): Partition {
    const cut: Link[] = [];
    for (const from of left) {
      for (const to of right) {
        if (from === to) continue;
        cut.push(this.#linkOf(from, to));
        if (direction === "both") cut.push(this.#linkOf(to, from));
      }
    }
    for (const link of cut) link.cuts++;
    const partition = {
      isHealed: false,
      heal: (): void => {
        if (partition.isHealed) return;
        partition.isHealed = true;
        for (const link of cut) link.cuts--;
        this.#partitions.delete(partition);
        this.#deps.onChange();
      },
    };
    this.#partitions.add(partition);
    this.#deps.onChange();
    return partition;
  }

  /** Heals every partition and releases all held links. */
  heal(): void {
    for (const partition of [...this.#partitions]) partition.heal();
    const { nodes } = this.#deps;
    for (const from of nodes) {
      for (const to of nodes) if (from !== to) this.#releaseLink(from, to, true);
    }
  }

  /** Holds back messages in this direction, including those in flight, until `release`. */
  hold(from: string, to: string): void {
    this.#linkOf(from, to).holds++;
  }

  /** Returns the messages waiting on a held link, in the order in which they became due. */
  held(from: string, to: string): readonly Message[] {
    return this.#linkOf(from, to).waiting;
  }

  /**
   * Undoes one `hold`. After the last one, the waiting messages arrive immediately and in order.
   */
  release(from: string, to: string): void {
    assert(this.#linkOf(from, to).holds > 0, "the link from {} to {} is not held", from, to);
    this.#releaseLink(from, to, false);
  }

  /** Holds the link for `forMs` virtual milliseconds. */
  clog(from: string, to: string, forMs: number): void {
    const link = this.#linkOf(from, to);
    link.holds++;
    this.#scheduler.schedule(forMs, () => {
      if (link.holds > 0) this.#releaseLink(from, to, false);
    });
  }

  #releaseLink(from: string, to: string, all: boolean): void {
    const link = this.#linkOf(from, to);
    link.holds = all ? 0 : link.holds - 1;
    if (link.holds > 0) return;
    const [source, target] = [this.#index(from), this.#index(to)];
    for (const message of link.waiting) this.#scheduler.deliver(0, source, target, message);
    link.waiting.length = 0;
  }

  #scheduleDelivery(link: Link, source: number, target: number, message: Message): void {
    const { delayMs, delayMsMean, spikeRate, spikeMsMax, inOrder } = this.options;
    const { random } = link;
    let wait = delayMs + random.exponential(delayMsMean);
    wait += this.#deps.distanceMs?.(source, target) ?? 0;
    if (spikeRate > 0 && random.chance(spikeRate)) {
      this.#deps.onFault("message-delayed");
      wait += random.fraction() * spikeMsMax;
    }
    if (inOrder) {
      const { now } = this.#scheduler;
      link.lastDueAt = Math.max(link.lastDueAt, now + wait);
      wait = link.lastDueAt - now;
    }
    this.#scheduler.deliver(wait, source, target, message);
  }

  #link(source: number, target: number): Link {
    return this.#links[source * this.#deps.nodes.length + target]!;
  }

  #linkOf(from: string, to: string): Link {
    return this.#link(this.#index(from), this.#index(to));
  }

  #index(name: string): number {
    const index = this.#deps.nodes.indexOf(name as NodeId);
    assert(index >= 0, "there is no node {}", name);
    return index;
  }
}
