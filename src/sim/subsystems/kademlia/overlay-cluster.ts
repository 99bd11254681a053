/**
 * Simulates a Kademlia overlay of up to about 10,000 nodes with churn, in virtual time.
 *
 * Processes reach each other by address. A message for a specific node is lost if a different node
 * now has that address. Clients have no address; they are reachable by name while they are up, as
 * if over the connection that they opened.
 *
 * A bucket here is a k-bucket of the routing table, not a set of keys.
 */
import type { Instant } from "../../../core/base/instant.ts";
import { Random } from "../../../core/base/random.ts";
import { compareDistance } from "../../../core/kademlia/distance.ts";
import type { KademliaEvent } from "../../../core/kademlia/events.ts";
import {
  type Contact,
  type KademliaMessage,
  kademliaMessageBytes,
} from "../../../core/kademlia/messages.ts";
import { type OverlayConfig, CLUSTER_OVERLAY } from "../../../core/kademlia/overlay-config.ts";
import {
  overlayIdOfNode,
  type OverlayId,
  OVERLAY_ID_BITS,
} from "../../../core/kademlia/overlay-id.ts";
import type { OverlayOutcome } from "../../../core/kademlia/overlay-outcomes.ts";
import { Overlay } from "../../../core/kademlia/overlay.ts";
import type { OverlayDestination } from "../../../core/kademlia/env.ts";
import type { RecordDisk } from "../../../core/kademlia/record-store.ts";
import { nodeId } from "../../../core/model/ring/node-id.ts";
import { EventLoop, WakeTimer } from "../event-loop.ts";
import { MemberNetwork, type MemberNetworkOptions } from "../membership/member-network.ts";

export interface OverlayClusterOptions {
  readonly seed: number | string;
  readonly count: number;
  /** The number of additional processes that only send requests. */
  readonly clients?: number;
  readonly config?: Partial<OverlayConfig>;
  readonly network?: Partial<MemberNetworkOptions>;
  /** If true, a message to a dead process reports it as unreachable, like a refused connection. */
  readonly refusesConnections?: boolean;
  /** If set, nodes have disks, and each write takes this long on average. */
  readonly diskMsMean?: number | undefined;
  /** Transforms each outgoing message, for example to forge it or pass it through a codec. */
  readonly intercept?: (from: OverlayProcess, message: KademliaMessage) => KademliaMessage;
}

/** A wide-area network with a mean one-way latency of 30 ms. */
const WAN_NETWORK: MemberNetworkOptions = {
  delayMs: 10,
  delayMsMean: 20,
  lossRate: 0,
  duplicateRate: 0,
};
const SEEDS = 3;

export class OverlayCluster extends EventLoop {
  readonly config: OverlayConfig;
  readonly network: MemberNetwork;
  readonly processes: readonly OverlayProcess[];
  readonly traffic: { messages: number; bytes: number } = { messages: 0, bytes: 0 };
  readonly random: Random;
  onEvent: (by: OverlayProcess, event: KademliaEvent) => void = () => {};
  /** `to` is undefined if no process has the destination address. */
  onMessage: (by: OverlayProcess, message: KademliaMessage, to?: OverlayProcess) => void = () => {};
  onDeliver: (to: OverlayProcess, message: KademliaMessage) => void = () => {};
  /** Requests without a response yet. */
  readonly #pending: Map<number, (outcome: OverlayOutcome) => void> = new Map();
  readonly #options: OverlayClusterOptions;
  readonly #byAddress: Map<string, OverlayProcess> = new Map();
  readonly #byNode: Map<string, OverlayProcess> = new Map();
  #requests = 0;

  constructor(options: OverlayClusterOptions) {
    super();
    this.#options = options;
    this.config = { ...CLUSTER_OVERLAY, ...options.config };
    this.random = new Random(options.seed);
    this.network = new MemberNetwork(this.random.fork("network"));
    this.network.options = { ...WAN_NETWORK, ...options.network };
    const { count, clients = 0 } = options;
    this.processes = Array.from(
      { length: count + clients },
      (_, index) =>
        new OverlayProcess(this, index, index >= count, options.diskMsMean !== undefined),
    );
    for (const process of this.processes) this.#byAddress.set(process.contact.address, process);
  }

  get pendingRequests(): number {
    return this.#pending.size;
  }

  /** Starts all processes at once, with the routing tables of a long-running overlay. */
  startWarm(): void {
    for (const process of this.processes) {
      this.#bootProcess(process, [], false);
      process.upSince = Number.NEGATIVE_INFINITY;
    }
    const contacts = this.processes.filter(({ isClient }) => !isClient);
    const tables = new WarmTables(
      contacts.map(({ contact }) => contact),
      this.random.fork("tables"),
    );
    for (const process of this.processes) {
      const known = tables.of(process.contact.id, this.config.bucketSize);
      this.run(process, (overlay, now) => overlay.start(now, known));
    }
  }

  /** Boots a process that knows only a few seed addresses, preferably of nodes that are up. */
  join(process: OverlayProcess): void {
    this.#bootProcess(process, this.#pickSeeds(), false);
    this.run(process, (overlay, now) => overlay.start(now));
  }

  /** Like `join`, but the process keeps its node id and its disk. */
  restart(process: OverlayProcess): void {
    this.#bootProcess(process, this.#pickSeeds(), true);
    this.run(process, (overlay, now) => {
      for (const [keyId, { bytes, expiresAt }] of process.disk ?? []) {
        overlay.records.restore(now, { keyId, bytes, remainingMs: expiresAt - now });
      }
      overlay.start(now);
    });
  }

  #pickSeeds(): readonly string[] {
    const seeds: string[] = [];
    for (let tries = 0; tries < SEEDS * 8 && seeds.length < SEEDS; tries++) {
      const { isUp, isClient, contact } = this.random.pick(this.processes);
      if (isUp && !isClient && !seeds.includes(contact.address)) seeds.push(contact.address);
    }
    for (const { contact } of seeds.length > 0 ? [] : this.processes.slice(0, SEEDS)) {
      seeds.push(contact.address);
    }
    return seeds;
  }

  crash(process: OverlayProcess): void {
    process.isUp = false;
    this.#byNode.delete(process.contact.node);
  }

  leave(process: OverlayProcess): void {
    this.run(process, (overlay, now) => overlay.leave(now));
    this.crash(process);
  }

  /**
   * Submits a request to a process. `onOutcome` is called once, unless the process crashes first.
   */
  request(
    process: OverlayProcess,
    call: (overlay: Overlay, now: Instant, request: number) => void,
    onOutcome: (outcome: OverlayOutcome) => void,
  ): void {
    const request = ++this.#requests;
    this.#pending.set(request, onOutcome);
    this.run(process, (overlay, now) => call(overlay, now, request));
  }

  run(process: OverlayProcess, input: (overlay: Overlay, now: Instant) => void): void {
    if (!process.isUp) return;
    input(process.overlay, this.now);
    process.timer.wakeBy(process.overlay.nextDeadline);
  }

  /** Returns the nodes that are truly closest to the target among those that are up. */
  closest(target: OverlayId, count: number): OverlayProcess[] {
    const found: OverlayProcess[] = [];
    for (const process of this.processes) {
      if (!process.isUp || process.isClient) continue;
      let at = found.length;
      const { id } = process.contact;
      while (at > 0 && compareDistance(target, id, found[at - 1]!.contact.id) < 0) at--;
      if (at === count) continue;
      found.splice(at, 0, process);
      if (found.length > count) found.pop();
    }
    return found;
  }

  #bootProcess(process: OverlayProcess, seeds: readonly string[], isRestart: boolean): void {
    process.boot(this.now, isRestart, (contact) => {
      const label = isRestart ? `${contact.node} boot ${process.bootCount}` : contact.node;
      const random = this.random.fork(label);
      return new Overlay({
        node: contact.node,
        address: contact.address,
        seeds,
        disk: this.#diskOf(process, random),
        config: this.config,
        random,
        identity: { high: random.next() | 0, low: random.next() | 0 },
        epochs: countFromOne(),
        effects: {
          send: (to, message) => this.#send(process, to, message),
          reply: (request, outcome) => this.#onReply(request, outcome),
          emit: (event) => this.onEvent(process, event),
        },
      });
    });
    this.#byNode.set(process.contact.node, process);
  }

  /** Writes take effect in order and after a delay. A crash loses those that are still pending. */
  #diskOf(process: OverlayProcess, random: Random): RecordDisk | undefined {
    const { disk, bootCount } = process;
    if (disk === undefined) return undefined;
    const queue: (() => void)[] = [];
    const enqueue = (write: () => void): void => {
      queue.push(write);
      this.after(random.exponential(this.#options.diskMsMean!), () => {
        if (process.isUp && process.bootCount === bootCount) queue.shift()!();
      });
    };
    return {
      save: ({ keyId, bytes, remainingMs }, token) => {
        const expiresAt = this.now + remainingMs;
        enqueue(() => {
          const result = process.isDiskFull ? "full" : "durable";
          if (result === "durable") disk.set(keyId, { bytes, expiresAt });
          this.run(process, (overlay, now) => overlay.completed(now, token, result));
        });
      },
      remove: (keyId) => enqueue(() => disk.delete(keyId)),
    };
  }

  #onReply(request: number, outcome: OverlayOutcome): void {
    const onOutcome = this.#pending.get(request);
    this.#pending.delete(request);
    onOutcome!(outcome);
  }

  #send(from: OverlayProcess, to: OverlayDestination, original: KademliaMessage): void {
    const message = this.#options.intercept?.(from, original) ?? original;
    this.traffic.messages++;
    this.traffic.bytes += kademliaMessageBytes(message);
    const target = this.#resolve(to);
    this.onMessage(from, message, target);
    if (target === undefined || !this.network.passes(from.index, target.index)) return;
    const { contact, bootCount } = from;
    for (const delayMs of this.network.delaysMs()) {
      this.after(delayMs, () => {
        if (target.isUp) return this.#deliver(contact, target, to, message);
        if (this.#options.refusesConnections !== true || from.bootCount !== bootCount) return;
        this.run(from, (overlay, now) => overlay.onUnreachable(now, to.address));
      });
    }
  }

  #deliver(
    from: Contact,
    target: OverlayProcess,
    to: OverlayDestination,
    message: KademliaMessage,
  ): void {
    if (to.node !== undefined && to.node !== target.contact.node) return;
    this.onDeliver(target, message);
    this.run(target, (overlay, now) => overlay.receive(now, from.node, message));
  }

  #resolve({ node, address }: OverlayDestination): OverlayProcess | undefined {
    return address === "" ? this.#byNode.get(node ?? "") : this.#byAddress.get(address);
  }
}

function countFromOne(): { take(): number } {
  let last = 0;
  return { take: () => ++last };
}

/**
 * Builds the routing tables of a long-running overlay: up to k random contacts per bucket.
 *
 *     sorted ids    0001  0010  0110  0111  1010  1100
 *                               self
 *     bucket 0      └─────────────────────┘ ●     ●        the half without self
 *     bucket 1      ●     ●     └─────────┘                the quarter without self
 *     bucket 2                              …
 *
 * Reaching this state by joining would take 10,000 nodes millions of queries.
 */

class WarmTables {
  readonly #sorted: readonly Contact[];
  readonly #random: Random;

  constructor(contacts: readonly Contact[], random: Random) {
    this.#sorted = contacts.toSorted((left, right) => (left.id < right.id ? -1 : 1));
    this.#random = random;
  }

  of(self: OverlayId, bucketSize: number): Contact[] {
    const known: Contact[] = [];
    let from = 0;
    let end = this.#sorted.length;
    for (let bit = 0; bit < OVERLAY_ID_BITS && end - from > 1; bit++) {
      const middle = this.#firstWithBit(bit, from, end);
      const isHigh = bitOf(self, bit) === 1;
      const [otherFrom, otherEnd] = isHigh ? [from, middle] : [middle, end];
      this.#pick(known, otherFrom, otherEnd, bucketSize);
      if (isHigh) from = middle;
      else end = middle;
    }
    return known;
  }

  #firstWithBit(bit: number, from: number, end: number): number {
    let low = from;
    let high = end;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (bitOf(this.#sorted[middle]!.id, bit) === 1) high = middle;
      else low = middle + 1;
    }
    return low;
  }

  #pick(known: Contact[], from: number, end: number, count: number): void {
    if (end - from <= count) {
      known.push(...this.#sorted.slice(from, end));
      return;
    }
    const picked = new Set<number>();
    while (picked.size < count) picked.add(this.#random.between(from, end - 1));
    for (const index of picked) known.push(this.#sorted[index]!);
  }
}

function bitOf(id: OverlayId, bit: number): number {
  return (id.charCodeAt(bit >> 3) >> (7 - (bit & 7))) & 1;
}

/**
 * A simulated process that runs only an overlay. Except after `restart`, each boot is a new node,
 * with the same address but a new name and no records.
 */

export class OverlayProcess {
  readonly index: number;
  readonly isClient: boolean;
  readonly timer: WakeTimer;
  /** The durable records. Undefined for a process without a disk. */
  readonly disk: Map<OverlayId, { bytes: Uint8Array; expiresAt: Instant }> | undefined;
  isDiskFull = false;
  bootCount = 0;
  isUp = false;
  upSince: Instant = 0;
  /** The contact of the current or last boot. */
  contact: Contact;
  #overlay: Overlay | undefined = undefined;

  constructor(cluster: OverlayCluster, index: number, isClient: boolean, hasDisk: boolean) {
    this.index = index;
    this.disk = hasDisk ? new Map() : undefined;
    this.isClient = isClient;
    this.timer = new WakeTimer(cluster, () =>
      cluster.run(this, (overlay, now) => overlay.advance(now)),
    );
    this.contact = this.#contactOf(0);
  }

  get overlay(): Overlay {
    return this.#overlay!;
  }

  boot(now: Instant, isRestart: boolean, create: (contact: Contact) => Overlay): void {
    this.bootCount++;
    if (!isRestart) {
      this.contact = this.#contactOf(this.bootCount);
      this.disk?.clear();
    }
    this.isUp = true;
    this.upSince = now;
    this.timer.cancel();
    this.#overlay = create(this.contact);
  }

  #contactOf(bootCount: number): Contact {
    const node = nodeId(`n${this.index}-${bootCount}`);
    const subnet = `${(this.index >> 8) & 255}.${this.index & 255}`;
    return { id: overlayIdOfNode(node), node, address: this.isClient ? "" : `10.${subnet}.1:7400` };
  }
}
