/**
 * Simulates a Kademlia overlay of up to about 10,000 nodes with churn, in virtual time.
 *
 * Processes reach each other by address. A request for a specific node is lost if a different node
 * now has that address. A reply returns to the boot that has sent the request.
 *
 * A bucket here is a k-bucket of the routing table, not a set of keys.
 */
import type { Instant } from "../../core/base/instant.ts";
import { Random } from "../../core/base/random.ts";
import { compareDistance } from "../../core/kademlia/distance.ts";
import type { OverlayDestination } from "../../core/kademlia/env.ts";
import type { Contact, KademliaReply, KademliaRequest } from "../../core/kademlia/messages.ts";
import { DEFAULT_OVERLAY, type OverlayConfig } from "../../core/kademlia/overlay-config.ts";
import {
  overlayIdOfNode,
  type OverlayId,
  OVERLAY_ID_BITS,
} from "../../core/kademlia/overlay-id.ts";
import { Overlay } from "../../core/kademlia/overlay.ts";
import { nodeId } from "../../core/model/node-id.ts";
import { EventLoop, WakeTimer } from "./event-loop.ts";
import { MemberNetwork, type MemberNetworkOptions } from "./member-network.ts";

export interface OverlayMessage<Body = KademliaRequest | KademliaReply> {
  /** The request id, which the reply echoes. */
  readonly id: number;
  readonly sender: Contact;
  readonly body: Body;
}

export interface OverlayClusterOptions {
  readonly seed: number | string;
  readonly count: number;
  /** The number of additional processes that only send requests. */
  readonly clients?: number;
  readonly config?: Partial<OverlayConfig>;
  readonly network?: Partial<MemberNetworkOptions>;
  /** If true, a message to a dead process reports it as unreachable, like a refused connection. */
  readonly refusesConnections?: boolean;
  /** Transforms each outgoing message, for example to forge it. It must keep its kind. */
  readonly intercept?: (from: OverlayProcess, message: OverlayMessage) => OverlayMessage;
}

/** A wide-area network with a mean one-way latency of 30 ms. */
const WAN_NETWORK: MemberNetworkOptions = {
  delayMs: 10,
  delayMsMean: 20,
  lossRate: 0,
  duplicateRate: 0,
};
const WAN_TIMEOUTS = { rpcTimeoutMs: 500, lookupTimeoutMs: 10_000 };
const SEEDS = 3;

export class OverlayCluster extends EventLoop {
  readonly config: OverlayConfig;
  readonly network: MemberNetwork;
  readonly processes: readonly OverlayProcess[];
  readonly random: Random;
  /** `to` is undefined if no process has the destination address. */
  onMessage: (by: OverlayProcess, message: OverlayMessage, to?: OverlayProcess) => void = () => {};
  onDeliver: (to: OverlayProcess, message: OverlayMessage) => void = () => {};
  readonly #options: OverlayClusterOptions;
  readonly #byAddress: Map<string, OverlayProcess> = new Map();

  constructor(options: OverlayClusterOptions) {
    super();
    this.#options = options;
    this.config = { ...DEFAULT_OVERLAY, ...WAN_TIMEOUTS, ...options.config };
    this.random = new Random(options.seed);
    this.network = new MemberNetwork(this.random.fork("network"));
    this.network.options = { ...WAN_NETWORK, ...options.network };
    const { count, clients = 0 } = options;
    this.processes = Array.from(
      { length: count + clients },
      (_, index) => new OverlayProcess(this, index, index >= count),
    );
    for (const process of this.processes) this.#byAddress.set(process.contact.address, process);
  }

  /** Starts all processes at once, with the routing tables of a long-running overlay. */
  startWarm({ isRestart = false }: { readonly isRestart?: boolean } = {}): void {
    for (const process of this.processes) {
      this.#boot(process, [], isRestart);
      process.upSince = Number.NEGATIVE_INFINITY;
    }
    const contacts = this.processes.filter(({ isClient }) => !isClient);
    const tables = new WarmTables(
      contacts.map(({ contact }) => contact),
      this.random.fork("tables"),
    );
    for (const process of this.processes) {
      for (const known of tables.of(process.contact.id, this.config.bucketSize)) {
        process.overlay.table.admit(this.now, known);
      }
      this.#start(process);
    }
  }

  /** Boots a process that knows only a few seed addresses, preferably of nodes that are up. */
  join(process: OverlayProcess): void {
    this.#boot(process, this.#pickSeeds(), false);
    this.#start(process);
  }

  /** Like `join`, but the process keeps its node id. */
  restart(process: OverlayProcess): void {
    this.#boot(process, this.#pickSeeds(), true);
    this.#start(process);
  }

  #start(process: OverlayProcess): void {
    if (!process.isClient) this.run(process, (overlay, now) => overlay.start(now));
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

  #boot(process: OverlayProcess, seeds: readonly string[], isRestart: boolean): void {
    process.boot(this.now, isRestart, (self) => {
      const random = this.random.fork(`${self.node} boot ${process.bootCount}`);
      const send = (to: OverlayDestination, id: number, body: KademliaRequest): void => {
        this.#request(process, to, { id, sender: self, body });
      };
      return new Overlay({ self, seeds: () => seeds, config: this.config, random, send });
    });
  }

  #request(
    from: OverlayProcess,
    to: OverlayDestination,
    request: OverlayMessage<KademliaRequest>,
  ): void {
    const target = this.#byAddress.get(to.address);
    const { bootCount } = from;
    const isSameBoot = (): boolean => from.isUp && from.bootCount === bootCount;
    this.#send(from, target, request, (message) => {
      const { id, sender, body } = message;
      if (!target!.isUp || (to.node !== undefined && to.node !== target!.contact.node)) {
        if (this.#options.refusesConnections !== true || !isSameBoot()) return;
        return this.run(from, (overlay, now) => overlay.onUnreachable(now, id));
      }
      this.onDeliver(target!, message);
      this.run(target!, (overlay, now) => {
        const reply = overlay.respond(now, from.isClient ? undefined : sender, body);
        this.#send(target!, from, { id, sender: target!.contact, body: reply }, (response) => {
          if (!isSameBoot()) return;
          this.onDeliver(from, response);
          this.run(from, (caller, at) => caller.onReply(at, id, response.sender, response.body));
        });
      });
    });
  }

  #send<Message extends OverlayMessage>(
    from: OverlayProcess,
    to: OverlayProcess | undefined,
    original: Message,
    deliver: (message: Message) => void,
  ): void {
    const message = (this.#options.intercept?.(from, original) ?? original) as Message;
    this.onMessage(from, message, to);
    if (to === undefined || !this.network.passes(from.index, to.index)) return;
    for (const delayMs of this.network.delaysMs()) this.after(delayMs, () => deliver(message));
  }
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
 * with the same address but a new name.
 */

export class OverlayProcess {
  readonly index: number;
  readonly isClient: boolean;
  readonly timer: WakeTimer;
  bootCount = 0;
  isUp = false;
  upSince: Instant = 0;
  /** The contact of the current or last boot. */
  contact: Contact;
  #overlay: Overlay | undefined = undefined;

  constructor(cluster: OverlayCluster, index: number, isClient: boolean) {
    this.index = index;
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
    if (!isRestart) this.contact = this.#contactOf(this.bootCount);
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
