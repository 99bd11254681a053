/**
 * Simulates the membership protocol alone, for up to about 1,000 members, in virtual time.
 *
 * Members are named n0, n1 and so on. Each has an address, and all are in the ring unless only
 * `seeds` are configured. No other subsystem runs, so measurements cover only membership. Members
 * reach each other by name, except with `seedsOf`, where they must discover addresses first.
 *
 * A sync is a message that exchanges the full membership state, not a disk sync.
 */
import type { Instant } from "#src/core/base/instant.ts";
import { Random } from "#src/core/base/random.ts";
import type { MembershipEvent } from "#src/core/cluster/membership/events.ts";
import type { MemberAddress } from "#src/core/cluster/membership/members.ts";
import {
  type MembershipConfig,
  LAN_MEMBERSHIP,
} from "#src/core/cluster/membership/membership-config.ts";
import {
  type MembershipMessage,
  type MemberState,
  type PushPullMessage,
  membershipMessageBytes,
  sync,
} from "#src/core/cluster/membership/messages.ts";
import { type NodeId, nodeId } from "#src/core/model/node-id.ts";
import { EventLoop } from "#src/sim/subsystems/event-loop.ts";
import { MemberNetwork } from "#src/sim/subsystems/member-network.ts";
import { MemberProcess, type MemberBootParams } from "./member-process.ts";

export interface MemberClusterOptions {
  readonly seed: number | string;
  readonly count: number;
  readonly config?: Partial<MembershipConfig>;
  /** The indexes of the seed members. If set, members start without a ring. */
  readonly seeds?: readonly number[];
  /**
   * Returns a member's seed indexes. If set, members know the ring's names but only seed addresses.
   */
  readonly seedsOf?: (index: number) => readonly number[];
  /** Transforms each message before delivery, for example to pass it through a codec. */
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
  /** The size of the largest message other than a sync. */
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
  /** Receives every event immediately. The cluster does not store events. */
  onEvent: (observed: ObservedEvent) => void = () => {};
  /** The configuration that all members share. It may be changed while they run. */
  readonly config: { -readonly [Field in keyof MembershipConfig]: MembershipConfig[Field] };
  readonly #options: MemberClusterOptions;
  readonly #members: readonly MemberAddress[];
  readonly #indexOf: ReadonlyMap<NodeId, number>;
  readonly #removed: Set<NodeId> = new Set();
  readonly #delayedUntil: Instant[];
  /** The addresses that each member has learned. */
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

  /** Boots all members within the first 10 ms. */
  startAll(): void {
    for (const process of this.processes) {
      this.after(process.index % 10, () => this.boot(process.index));
    }
    this.runFor(10);
  }

  /**
   * Starts a converged cluster by handing each member the state of all others, without
   * retransmission. Converging by gossip would take 1,000 members a million updates.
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

  /** Boots a member, by default with its next generation. */
  boot(index: number, generation?: number): void {
    const process = this.processes[index]!;
    const boot = this.#bootOf(index);
    this.#knownAddresses.clear(process);
    process.boot(this.now, { ...boot, generation: generation ?? process.generation + 1 });
  }

  /** Boots a member at a new address. */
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

  /** Delays the member's incoming and outgoing messages for `ms`. Its timers keep running. */
  delayMessages(index: number, ms: number): void {
    this.#delayedUntil[index] = this.now + ms;
  }

  leave(index: number): void {
    const process = this.processes[index]!;
    process.hasLeft = true;
    process.run(this.now, (now) => process.membership.leave(now, process.membership.members()));
  }

  /** Removes a member from the layout of all members at once. */
  remove(index: number): void {
    this.#removed.add(this.id(index));
    const { members, removed } = this.#bootOf(index);
    for (const process of this.processes) {
      process.run(this.now, (now) => process.membership.onLayout(now, { nodes: members, removed }));
    }
  }

  /** Checks the condition every 100 ms. Returns true if it holds within the limit. */
  runUntil(condition: () => boolean, withinMs: number): boolean {
    const until = this.now + withinMs;
    while (!condition()) {
      if (this.now >= until) return false;
      this.runFor(100);
    }
    return true;
  }

  /** Returns the state of `subject` as seen by `observer`, or undefined if it is unknown. */
  stateOf(observer: number, subject: number): MemberState | undefined {
    return this.processes[observer]!.membership.view(this.id(subject))?.state;
  }

  /** Returns true if every other running member sees the subject in this state. */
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
      // Without `seedsOf`, all members are already connected.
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

  /** Simulates the handshake, in which each side learns the other's address. */
  #connect(one: MemberProcess, other: MemberProcess): void {
    for (const [receiver, { id, generation, address }] of [
      [one, other],
      [other, one],
    ] as const) {
      receiver.run(this.now, (now) => {
        receiver.membership.onAddress(now, id, generation, address);
        if (this.#areConnected(one.index, other.index)) {
          receiver.membership.onConnected(now, id, { generation });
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
 * Tracks connectivity in a cluster whose members know each other's names but not their addresses.
 *
 * The member with the smaller id dials, so a pair is connected when that member knows the other's
 * current address. A reboot clears the known addresses.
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
