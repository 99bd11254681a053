/**
 * Many members in one virtual time: an event loop of its own, light enough for a thousand of them.
 *
 * Members are n0, n1, …; each has an address, and all are in the ring unless they are given seeds
 * only. Nothing but membership runs here, so that what is measured is membership. Everybody reaches
 * everybody by name, unless names are all that is known: then addresses must be found out.
 */
import type { Instant } from "../../../core/base/instant.ts";
import { Random } from "../../../core/base/random.ts";
import type { MembershipEvent } from "../../../core/cluster/membership/events.ts";
import type { MemberAddress } from "../../../core/cluster/membership/members.ts";
import {
  type MembershipConfig,
  LAN_MEMBERSHIP,
} from "../../../core/cluster/membership/membership-config.ts";
import {
  type MembershipMessage,
  type MemberState,
  type PushPullMessage,
  membershipMessageBytes,
  sync,
} from "../../../core/cluster/membership/messages.ts";
import { type NodeId, nodeId } from "../../../core/model/ring/node-id.ts";
import { EventLoop } from "../event-loop.ts";
import { MemberNetwork } from "./member-network.ts";
import { MemberProcess, type MemberBootParams } from "./member-process.ts";

export interface MemberClusterOptions {
  readonly seed: number | string;
  readonly count: number;
  readonly config?: Partial<MembershipConfig>;
  /** Members know these by index as seeds, and no ring. */
  readonly seeds?: readonly number[];
  /** Members know the names of the ring, and each the addresses of these by index as its seeds. */
  readonly seedsOf?: (index: number) => readonly number[];
  /** What arrives, instead of what was sent: a codec, say. */
  readonly intercept?: (message: MembershipMessage) => MembershipMessage;
}

export interface ObservedEvent {
  readonly at: Instant;
  readonly by: number;
  readonly event: MembershipEvent;
}

export interface MembershipTraffic {
  messages: number;
  bytes: number;
  /** Of a message that is not a sync. */
  packetBytesMax: number;
  syncBytesMax: number;
}

export class MemberCluster extends EventLoop {
  readonly network: MemberNetwork;
  readonly processes: readonly MemberProcess[];
  readonly traffic: MembershipTraffic = {
    messages: 0,
    bytes: 0,
    packetBytesMax: 0,
    syncBytesMax: 0,
  };
  /** Sees every fact at once; the cluster keeps none. */
  onEvent: (observed: ObservedEvent) => void = () => {};
  /** As in force for all members; may change under them. */
  readonly config: { -readonly [Field in keyof MembershipConfig]: MembershipConfig[Field] };
  readonly #options: MemberClusterOptions;
  readonly #members: readonly MemberAddress[];
  readonly #indexOf: ReadonlyMap<NodeId, number>;
  readonly #removed: Set<NodeId> = new Set();
  readonly #delayedUntil: Instant[];
  /** The first sync of each, which begins with what it says of itself. */
  readonly #knownAddresses: KnownAddresses = new KnownAddresses();
  readonly #firstSyncs: Map<number, PushPullMessage> = new Map();

  constructor(options: MemberClusterOptions) {
    super();
    const random = new Random(options.seed);
    this.#options = options;
    this.config = { ...LAN_MEMBERSHIP, ...options.config };
    this.network = new MemberNetwork(random.fork("network"));
    this.#members = Array.from({ length: options.count }, (_, index) => ({
      id: nodeId(`n${index}`),
      address: `10.0.${index >> 8}.${index & 255}:7400`,
    }));
    this.#delayedUntil = this.#members.map(() => 0);
    this.#indexOf = new Map(this.#members.map(({ id }, index) => [id, index]));
    this.processes = this.#members.map(
      ({ id, address }, index) =>
        new MemberProcess({
          index,
          id,
          address,
          random: random.fork(`member ${index}`),
          effects: {
            send: (to, message) => this.#send(index, to, message),
            contact: (to, member) => this.#contact(index, to, member),
            emit: (event) => this.onEvent({ at: this.now, by: index, event }),
          },
          loop: this,
        }),
    );
  }

  id(index: number): NodeId {
    return this.#members[index]!.id;
  }

  indexOf(id: NodeId): number {
    return this.#indexOf.get(id)!;
  }

  /** Everybody, in the first milliseconds. */
  startAll(): void {
    for (const process of this.processes) {
      this.after(process.index % 10, () => this.boot(process.index));
    }
    this.runFor(10);
  }

  /**
   * A cluster in which everybody has heard of everybody: each is handed what all say of themselves,
   * and none passes it on. To get there by gossip takes a thousand members a million rumours.
   */
  startWarm(): void {
    const { packetBytesMax, retransmitMult } = this.config;
    Object.assign(this.config, { packetBytesMax: 10_000_000, retransmitMult: 0 });
    this.startAll();
    const updates = this.processes.map(({ index }) => this.#firstSyncs.get(index)!.updates[0]!);
    for (const process of this.processes) {
      const other = (process.index + 1) % this.processes.length;
      const fullSync = sync(this.#firstSyncs.get(other)!.sender, false, updates);
      process.receive(this.now, this.id(other), fullSync);
    }
    this.runUntil(() => this.#isWarm(), 10_000);
    Object.assign(this.config, { packetBytesMax, retransmitMult });
    Object.assign(this.traffic, { messages: 0, bytes: 0, packetBytesMax: 0, syncBytesMax: 0 });
  }

  /** A new boot, one generation up unless another one is asked for. */
  boot(index: number, generation?: number): void {
    const process = this.processes[index]!;
    const boot = this.#bootOf(index);
    this.#knownAddresses.clear(process);
    process.boot(this.now, { ...boot, generation: generation ?? process.generation + 1 });
  }

  /** A new boot somewhere else. */
  move(index: number): void {
    const process = this.processes[index]!;
    process.address = `10.1.${process.generation}.${index}:7400`;
    this.boot(index);
  }

  crash(index: number): void {
    this.processes[index]!.crash(this.now);
  }

  stall(index: number, ms: number): void {
    this.processes[index]!.stall(this.now, ms);
  }

  /** What it sends and receives waits so long; its timers go on. */
  delayMessages(index: number, ms: number): void {
    this.#delayedUntil[index] = this.now + ms;
  }

  leave(index: number): void {
    const process = this.processes[index]!;
    process.hasLeft = true;
    process.run(this.now, (now) => process.membership.leave(now));
  }

  /** Every member's layout says so, now. */
  remove(index: number): void {
    this.#removed.add(this.id(index));
    const { members, removed } = this.#bootOf(index);
    for (const process of this.processes) {
      process.run(this.now, (now) => process.membership.onLayout(now, members, removed));
    }
  }

  /** Looks at every tenth of a second; true when it came true in time. */
  runUntil(condition: () => boolean, withinMs: number): boolean {
    const until = this.now + withinMs;
    while (!condition()) {
      if (this.now >= until) return false;
      this.runFor(100);
    }
    return true;
  }

  /** What one holds of another; undefined when it never heard of it. */
  stateOf(observer: number, subject: number): MemberState | undefined {
    return this.processes[observer]!.membership.view(this.id(subject))?.state;
  }

  /** True when everybody who is up holds this of the subject. */
  allSee(subject: number, state: MemberState): boolean {
    return this.processes.every(
      ({ isUp, hasLeft, index }) =>
        !isUp || hasLeft || index === subject || this.stateOf(index, subject) === state,
    );
  }

  #isWarm(): boolean {
    return this.processes.every(({ membership }) => {
      if (membership.pendingUpdates > 0) return false;
      return this.#members.every(({ id }) => (membership.view(id)?.generation ?? 0) > 0);
    });
  }

  #bootOf(booting: number): Omit<MemberBootParams, "generation"> {
    const { seeds, seedsOf } = this.#options;
    const removed = [...this.#removed];
    const ring =
      seedsOf === undefined ? this.#members : this.#members.map(({ id }) => ({ id, address: "" }));
    const seedIndexes = seedsOf?.(booting) ?? seeds ?? [];
    return {
      config: this.config,
      clusterId: "simulated",
      members: seeds === undefined ? ring.filter(({ id }) => !this.#removed.has(id)) : [],
      removed,
      seeds: seedIndexes.map((index) => this.#members[index]!.address),
    };
  }

  #send(from: number, to: NodeId, message: MembershipMessage): void {
    const target = this.#indexOf.get(to);
    if (target === undefined) return;
    this.#count(message);
    if (message.kind === "sync" && !this.#firstSyncs.has(from)) {
      this.#firstSyncs.set(from, message);
    }
    if (!this.network.passes(from, target) || !this.#areConnected(from, target)) return;
    const delivered = this.#options.intercept?.(message) ?? message;
    const extraDelayMs = Math.max(this.#delayedUntil[from]! - this.now, 0);
    for (const delayMs of this.network.delaysMs()) {
      this.after(extraDelayMs + delayMs, () => this.#deliver(from, target, delivered));
    }
  }

  #deliver(from: number, target: number, message: MembershipMessage): void {
    if (!this.network.passes(from, target)) return;
    const extraDelayMs = this.#delayedUntil[target]! - this.now;
    if (extraDelayMs > 0) {
      return this.after(extraDelayMs, () => this.#deliver(from, target, message));
    }
    this.processes[target]!.receive(this.now, this.id(from), message);
  }

  #areConnected(from: number, target: number): boolean {
    if (this.#options.seedsOf === undefined) return true;
    return this.#knownAddresses.areConnected(this.processes[from]!, this.processes[target]!);
  }

  #contact(from: number, address: string, member: NodeId | undefined): void {
    const one = this.processes[from]!;
    if (member !== undefined) {
      // Else everybody is connected with everybody.
      if (this.#options.seedsOf === undefined) return;
      this.#knownAddresses.learn(one, this.processes[this.indexOf(member)]!, address);
    }
    const other = this.processes.find((process) => process.address === address);
    if (other === undefined || other === one) return;
    this.after(1, () => {
      if (!one.isUp || !other.isUp || other.address !== address) return;
      if (this.network.isConnected(one.index, other.index)) this.#connect(one, other);
    });
  }

  /** Both greet, and know then where the other is. */
  #connect(one: MemberProcess, other: MemberProcess): void {
    for (const [receiver, { id, generation, address }] of [
      [one, other],
      [other, one],
    ] as const) {
      receiver.run(this.now, (now) => {
        receiver.membership.onAddress(id, generation, address);
        if (this.#areConnected(one.index, other.index)) {
          receiver.membership.onConnected(now, id, generation);
        }
      });
    }
  }

  #count(message: MembershipMessage): void {
    const { traffic } = this;
    const bytes = membershipMessageBytes(message);
    traffic.messages++;
    traffic.bytes += bytes;
    if (message.kind === "sync") traffic.syncBytesMax = Math.max(traffic.syncBytesMax, bytes);
    else traffic.packetBytesMax = Math.max(traffic.packetBytesMax, bytes);
  }
}

/**
 * Who can be dialled, in a cluster whose members know each other's names and not their addresses.
 *
 * Of two the smaller id dials. So they are connected when it knows where the other is now; what it
 * knew in an earlier boot it has forgotten.
 */

class KnownAddresses {
  readonly #known: Map<MemberProcess, Map<MemberProcess, string>> = new Map();

  learn(process: MemberProcess, other: MemberProcess, address: string): void {
    const known = this.#known.get(process) ?? new Map<MemberProcess, string>();
    this.#known.set(process, known.set(other, address));
  }

  clear(process: MemberProcess): void {
    this.#known.delete(process);
  }

  areConnected(one: MemberProcess, other: MemberProcess): boolean {
    const [dialer, target] = one.id < other.id ? [one, other] : [other, one];
    return this.#known.get(dialer)?.get(target) === target.address;
  }
}
