/**
 * The deterministic cluster simulator. It connects nodes, a network, disks and clients to one
 * virtual clock.
 *
 * All randomness comes from the seed and all work happens in totally ordered events, so the same
 * seed and the same calls produce the same run. Each component has its own random generator, so
 * extra draws in one do not affect the others.
 */
import { assert, AssertionFailure } from "../../core/base/assert.ts";
import { bytesEqual } from "../../core/base/bytes.ts";
import type { Instant } from "../../core/base/instant.ts";
import { Random } from "../../core/base/random.ts";
import type { SipKey } from "../../core/base/hashes/siphash.ts";
import type { StoredIdentity } from "../../core/cluster/identity/identity-file.ts";
import type { ChangeReport } from "../../core/cluster/rebalance/cluster-layout.ts";
import type { LayoutAgreement } from "../../core/cluster/rebalance/layout-agreement.ts";
import { encodeRecord } from "../../core/model/causality/record-codec.ts";
import { EMPTY_RECORD } from "../../core/model/causality/record.ts";
import {
  revertChange,
  withTarget,
  withPause,
  withBucketSettings,
} from "../../core/model/ring/changes/change-steps.ts";
import { stepTowards, type TargetLayout } from "../../core/model/ring/placement/desired-layout.ts";
import type { BucketSettingsChange } from "../../core/model/buckets/catalogue.ts";
import type { PartitionHolders } from "../../core/model/ring/changes/layout-change.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, nodeId, unusedNodeId } from "../../core/model/node-id.ts";
import type { CoreEvent } from "../../core/node/events.ts";
import type { Message } from "../../core/node/messages.ts";
import type { NodeConfig } from "../../core/protocol/config.ts";
import { HINT_PARTITIONS } from "../../core/dynamo/handoff/hint-store.ts";
import { isDeadRow, isPrunableRow, recordBytesOf } from "../../core/storage/row.ts";
import { type RowEntry, type RowRead, DAMAGED } from "../../core/storage/engine.ts";
import type { StorageKind } from "../storage/simulated-storage.ts";
import type { CommandEntry } from "./commands.ts";
import { Supervisor } from "./supervisor.ts";
import type { Phase, RunView } from "./checker.ts";
import type { ClientOperation } from "./client-operation.ts";
import { Client } from "./client.ts";
import { type OperationOptions, Clients } from "./clients.ts";
import { Connections } from "./connections.ts";
import type { FaultKind } from "./faults.ts";
import type { HistoryEntry } from "./history.ts";
import { Network, RELIABLE_NETWORK } from "./network.ts";
import { NodeHandle } from "./node-handle.ts";
import type { Observer } from "./observer.ts";
import { type EventName, Recorder } from "./recorder.ts";
import type { IndexQueryRecord } from "./index-history.ts";
import type { JournalHistory } from "./journal-history.ts";
import { type ScheduledEvent, ACTION, DELIVER, Scheduler } from "./scheduler.ts";
import {
  clusterLayout,
  type SimulationSettings,
  type SimulationOptions,
  nodeNames,
  resolveSettings,
} from "./settings.ts";
import { SimulatedHost } from "./simulated-host.ts";
import { type NodeClocks, WallClock } from "./wall-clock.ts";

/** An exception thrown by a node, which is down afterwards. */
export interface NodeException {
  /** The node that threw. */
  readonly node: NodeId;
  /** The input that the node was processing. */
  readonly input: string;
  /** The virtual time of the exception. */
  readonly at: Instant;
  /** The thrown error. */
  readonly error: Error;
}

/** How often `runUntil` checks its condition, in virtual milliseconds. */
const POLL_INTERVAL_MS = 1;

/**
 * A whole cluster in one thread. Virtual time only passes in `runFor` and `runUntil`.
 *
 * @example
 * ```ts
 * const sim = new Simulation({ seed: 7, nodes: 3 });
 * sim.runFor(100); // Let the nodes connect.
 * sim.network.partition(["n1"], ["n2", "n3"]);
 * const put = sim.client("c1").put("cart", "book", { node: "n2" }); // A handle, not a promise.
 * sim.runUntil(() => put.isDone, { within: 2_000 });
 * sim.network.heal();
 * sim.runUntil(() => sim.converged, { within: 60_000 });
 * ```
 */
export class Simulation implements RunView {
  /** The options with all defaults applied. */
  readonly settings: SimulationSettings;
  /** The network, which you can partition, hold and heal. */
  readonly network: Network;
  /** All nodes, up or down, in creation order. */
  readonly nodes: readonly NodeId[];
  /** The key that seals and opens client contexts. */
  readonly secret: SipKey;
  /** The exceptions that nodes have thrown. */
  readonly exceptions: NodeException[] = [];
  /** The current phase of the run. `runSeed` advances it. */
  phase: Phase = "safety";
  readonly #sentTimes: WeakMap<Message, number> = new WeakMap();
  readonly #scheduler = new Scheduler();
  readonly #recorder = new Recorder(this.#scheduler);
  readonly #supervisor: Supervisor;
  readonly #connections: Connections;
  readonly #hosts: readonly SimulatedHost[];
  readonly #handles: readonly NodeHandle[];
  readonly #clients: Clients;
  readonly #layouts: LayoutHistory;
  #isBuilt = false;

  constructor(options: SimulationOptions) {
    this.settings = resolveSettings(options);
    const random = new Random(this.settings.seed);
    const successors = this.settings.returning.map((name) => unusedNodeId(name, [nodeId(name)]));
    this.nodes = [...nodeNames(this.settings.nodes), ...successors];
    const members = this.nodes.slice(0, this.settings.members);
    this.#layouts = new LayoutHistory(clusterLayout(this.settings, members));
    this.secret = randomSecret(random.fork("secret"));
    this.network = this.#createNetwork(random.fork("network"));
    this.#supervisor = new Supervisor({
      scheduler: this.#scheduler,
      network: this.network,
      hosts: () => this.#hosts,
      node: ({ id }) => this.node(id),
      disconnectMs: this.settings.connections.disconnectMs,
      onSuperseded: () => this.countFault("superseded"),
    });
    this.#hosts = this.nodes.map((id, index) => this.#createHost(index, random.fork(`node ${id}`)));
    this.#connections = this.#createConnections();
    this.#clients = new Clients({
      scheduler: this.#scheduler,
      recorder: this.#recorder,
      random: random.fork("clients"),
      hosts: this.#hosts,
      config: this.config,
      layout: () => this.layout,
      regionOf: (node) => this.regionOf(node),
      secret: this.secret,
    });
    this.#handles = this.#hosts.map((host) => this.#createHandle(host));
    for (const host of this.#hosts) host.boot("first");
    this.#isBuilt = true;
    this.#connections.refresh();
  }

  /** Creates a client. `defaults` apply to all of its operations. */
  client(name: string, defaults: OperationOptions = {}): Client {
    return new Client(this.#clients, name, defaults);
  }

  /** Returns the handle of a node such as `n1`. Throws if there is no such node. */
  node(name: string): NodeHandle {
    const handle = this.#handles[this.nodes.indexOf(name as NodeId)];
    assert(handle !== undefined, "there is no node {}", name);
    return handle;
  }

  /** Runs the cluster for `ms` virtual milliseconds. */
  runFor(ms: number): void {
    this.#runTo(this.now + ms);
  }

  /**
   * Runs until the condition holds and returns true, or returns false after `within` virtual ms.
   */
  runUntil(condition: () => boolean, { within }: { readonly within: number }): boolean {
    const end = this.now + within;
    while (!condition()) {
      if (this.now >= end) return false;
      this.#runTo(Math.min(end, this.now + POLL_INTERVAL_MS));
    }
    return true;
  }

  /** Runs `action` between two events after `ms` virtual milliseconds. */
  after(ms: number, action: () => void): void {
    this.#scheduler.schedule(ms, action);
  }

  /**
   * Turns off random network and disk faults. Partitions, clogs, pauses and crashes stay in effect.
   */
  disableFaults(): void {
    this.network.options = RELIABLE_NETWORK;
    for (const { storage } of this.#hosts) storage.faults.disableFaults();
  }

  /** Registers an observer. */
  observe(observer: Observer): void {
    this.#recorder.observe(observer);
  }

  /** Counts a fault that the caller composes from other calls. */
  countFault(kind: FaultKind): void {
    this.#recorder.fault(kind);
  }

  /** Counts an occurrence that is not emitted by a node. */
  countEvent(name: EventName): void {
    this.#recorder.count(name);
  }

  /**
   * Makes node `at` propose a layout with these members. `done` receives the result of the vote,
   * and the data moves afterwards.
   */
  changeMembers(
    members: readonly string[],
    at: string,
    done: (agreement: LayoutAgreement) => void,
  ): void {
    const names = this.nodes.filter((node) => members.includes(node));
    this.#host(at as NodeId).change(planMembers(this.settings, names, false), done);
  }

  /** Like `changeMembers`, but declares the leaving members lost. */
  abandonMembers(
    members: readonly string[],
    at: string,
    done: (agreement: LayoutAgreement) => void,
  ): void {
    const names = this.nodes.filter((node) => members.includes(node));
    this.#host(at as NodeId).change(planMembers(this.settings, names, true), done);
  }

  /** Makes node `at` plan and propose a target, as `gramme layout apply` does. */
  applyTarget(target: TargetLayout, lost: readonly NodeId[], at: string): void {
    const plan: LayoutPlan = (layout) => {
      const next = stepTowards(layout, target, lost);
      return "problem" in next || next === layout ? undefined : next;
    };
    this.#host(at as NodeId).change(plan, () => {});
  }

  /** Makes node `at` propose the layout that `plan` derives from its own. */
  propose(plan: LayoutPlan, at: string, done: (agreement: LayoutAgreement) => void): void {
    this.#host(at as NodeId).change(plan, done);
  }

  /** Makes node `at` propose to revert the layout change in progress. */
  revertChange(at: string, done: (agreement: LayoutAgreement) => void): void {
    this.#host(at as NodeId).change(planRevert, done);
  }

  /** Makes node `at` propose to pause or resume the layout change in progress. */
  pauseChange(
    isPaused: boolean,
    at: string,
    done: (agreement: LayoutAgreement) => void = () => {},
  ): void {
    this.#host(at as NodeId).change(planPause(isPaused), done);
  }

  /** Makes node `at` propose a change to a bucket's settings. `null` removes a setting. */
  changeBucket(
    bucket: string,
    change: BucketSettingsChange,
    at: string,
    done: (agreement: LayoutAgreement) => void = () => {},
  ): void {
    this.#host(at as NodeId).change(planBucket(bucket, change), done);
  }

  /** Makes node `at` propose a declaration, which does nothing if the node refuses it. */
  declareBucket(bucket: string, settings: BucketSettingsChange, at: string): void {
    const plan: LayoutPlan = (layout) => {
      const next = withBucketSettings(layout, bucket, settings, true);
      return "problem" in next || next === layout ? undefined : next;
    };
    this.#host(at as NodeId).change(plan, () => {});
  }

  /**
   * Like `changeBucket` for the setting `group`, but does nothing if the node refuses it. With
   * `keepsGroup`, it changes only the setting `sharded`, which shards the bucket's whole group.
   */
  moveBucket(bucket: string, sharded: boolean, at: string, keepsGroup = false): void {
    const change = keepsGroup ? { sharded } : { group: !sharded && bucket, sharded: false };
    const plan: LayoutPlan = (layout) => {
      const next = withBucketSettings(layout, bucket, change);
      return "problem" in next ? undefined : next;
    };
    this.#host(at as NodeId).change(plan, () => {});
  }

  /** Records a command that has ended, and passes it to the observers. */
  reportCommand(entry: CommandEntry): void {
    this.commandHistory.push(entry);
    this.#recorder.command(entry);
  }

  /** Passes a finished query of a secondary index to the observers. */
  reportIndexQuery(query: IndexQueryRecord): void {
    this.#recorder.indexQuery(query);
  }

  /** The latest layout that any node has adopted. */
  get layout(): Layout {
    return this.#layouts.latest;
  }

  /** The nodes that are currently members of the cluster. */
  get members(): readonly NodeId[] {
    return this.nodes.filter((node) => this.layout.node(node) !== undefined);
  }

  /** Returns the replicas of the key and any other nodes that store its writes during a move. */
  holders(key: Key): PartitionHolders {
    return this.#layouts.holders(key);
  }

  /** Describes, per node, the conditions that a layout change is waiting for. */
  get layoutBlockers(): string {
    return describeWaits(this.#hosts);
  }

  /** True if no change is in progress and every member has the latest layout and no stale rows. */
  get isRebalanced(): boolean {
    const { epoch, change, catalogue } = this.layout;
    if (change !== undefined || catalogue.moves.size > 0) return false;
    return this.members.every((node) => {
      if (this.#host(node).layout.epoch !== epoch) return false;
      const keys = this.contents(node).map(({ key }) => key);
      // A bucket move can leave a second row of a key behind.
      return (
        new Set(keys).size === keys.length &&
        keys.every((key) => this.holders(key).all.includes(node))
      );
    });
  }

  /** The virtual time in milliseconds. */
  get now(): Instant {
    return this.#scheduler.now;
  }

  /** The configuration that all nodes share. */
  get config(): NodeConfig {
    return this.settings.config;
  }

  /** The elements that blocked workers have received from each list. */
  readonly receivedElements: Map<Key, string[]> = new Map();

  /** The commands on groups of keys, in the order of their ends. */
  readonly commandHistory: CommandEntry[] = [];

  /** What the readers of the journals have received. */
  readonly journalHistory: JournalHistory = { feeds: [], archives: [] };

  /** Mutations of counters, which are not included in `history` either. */
  get commandRequests(): readonly HistoryEntry[] {
    return this.#recorder.commandRequests;
  }

  /** Client operations in invocation order. */
  get history(): readonly HistoryEntry[] {
    return this.#recorder.history;
  }

  /** Every key that a client has used, in order of first use. */
  get keys(): readonly Key[] {
    return this.#clients.keys;
  }

  /** The number of scheduler events executed so far. */
  get events(): number {
    return this.#scheduler.executed;
  }

  /** A hash of all events so far. Identical runs have the same hash. */
  get traceHash(): string {
    return this.#recorder.trace.hash;
  }

  /** Event counts by kind and detail, such as `epoch-allocated/boot-floor`. */
  get eventDetails(): ReadonlyMap<EventName, number> {
    return this.#recorder.eventDetails;
  }

  /** The number of injected faults by kind. */
  get faults(): ReadonlyMap<FaultKind, number> {
    return this.#recorder.faults;
  }

  /** The operations that a node has not replied to yet. */
  get pendingOperations(): readonly ClientOperation[] {
    return this.#clients.pending;
  }

  /** True if every node is running. */
  get areAllUp(): boolean {
    return this.#hosts.every(({ isUp }) => isUp);
  }

  /** Returns the region of a node, even if it is not a member, or "" without regions. */
  regionOf(node: NodeId): string {
    return this.settings.regions[this.nodes.indexOf(node)] ?? "";
  }

  /** Returns true if the node is running, even if it is paused. */
  isUp(node: NodeId): boolean {
    return this.#host(node).isUp;
  }

  /** Returns true if the node has a restored disk and its restore check is still pending. */
  isCheckingRestore(node: NodeId): boolean {
    return this.#host(node).isWaitingToStart;
  }

  /** Returns the number of open requests on the node, or 0 if it is down. */
  openRequests(node: NodeId): number {
    return this.#host(node).openRequests;
  }

  /** Returns how many of the open requests are steps of transactions across partitions. */
  openSteps(node: NodeId): number {
    return this.#host(node).openSteps;
  }

  /** Returns the number of open requests that have no response yet. */
  requestsInFlight(node: NodeId): number {
    return this.#host(node).requestsInFlight;
  }

  /** Returns the replicas of the key in preference order. */
  replicas(key: Key): readonly NodeId[] {
    return this.layout.ownersOf(key);
  }

  /** Returns all readable data rows of a node, even if it is down. */
  contents(node: NodeId): readonly RowEntry[] {
    return this.node(node).rows;
  }

  /** Whether the node is still refilling the key's partition. */
  isRefilling(node: NodeId, key: Key): boolean {
    return this.#host(node).isRefilling(this.layout.partitioner.of(key));
  }

  /** Returns the row as the node's next read would see it. */
  row(node: NodeId, key: Key): RowRead {
    // A node uses the old rows of a bucket until it has adopted the switch of its move.
    const host = this.#host(node);
    const { partitioner } = host.isUp ? host.layout : this.layout;
    return host.storage.visible(partitioner.of(key), key);
  }

  /** Returns the row that remains if the node crashes now and loses all uncompleted writes. */
  durableRow(node: NodeId, key: Key): RowRead {
    return this.#host(node).storage.durable(this.layout.partitioner.of(key), key);
  }

  /** Like `row`, for a row of any partition, including those for acceptor state. */
  storedRow(node: NodeId, partition: number, key: Key): RowRead {
    return this.#host(node).storage.visible(partition, key);
  }

  /** Like `durableRow`, for a row of any partition. */
  durableStoredRow(node: NodeId, partition: number, key: Key): RowRead {
    return this.#host(node).storage.durable(partition, key);
  }

  /** Returns the layout that the node uses, or the first layout if it is down. */
  layoutOf(node: NodeId): Layout {
    return this.#host(node).layout;
  }

  /** Returns the node's hint row for the key. */
  hint(node: NodeId, key: Key): RowRead {
    const partition = HINT_PARTITIONS + this.layout.partitioner.of(key);
    return this.#host(node).storage.visible(partition, key);
  }

  /** Returns the hint row that would survive a crash. */
  durableHint(node: NodeId, key: Key): RowRead {
    const partition = HINT_PARTITIONS + this.layout.partitioner.of(key);
    return this.#host(node).storage.durable(partition, key);
  }

  /** Returns the wall time by which the node judges expiry. */
  wallMs(node: NodeId): number {
    return this.node(node).wallMs;
  }

  /** Returns the latest wall time that the node has seen since it booted. */
  latestWallMs(node: NodeId): number {
    return this.node(node).latestWallMs;
  }

  /** Returns the node's confirmed time, and a bound on its machine's clock. */
  clocks(node: NodeId): NodeClocks {
    return this.node(node).clocks;
  }

  /** The rows that garbage collection has yet to remove. */
  get tombstones(): readonly NodeKey[] {
    return this.#tombstones((wallMs) => wallMs);
  }

  /**
   * Like `tombstones`, without the values that expired less than `EXPIRY_MARGIN_MS` before the last
   * whole second, because engines list due rows by the second.
   */
  get collectableTombstones(): readonly NodeKey[] {
    return this.#tombstones((wallMs) => Math.floor((wallMs - EXPIRY_MARGIN_MS) / 1_000) * 1_000);
  }

  #tombstones(cutoffOf: (wallMs: number) => number): readonly NodeKey[] {
    const wallMs = Math.min(...this.nodes.map((node) => this.wallMs(node)));
    const members = this.members.map((node) => this.node(node));
    const cutoffMs = Math.max(0, cutoffOf(wallMs));
    return members.flatMap((node) =>
      node.rows
        .filter(({ row }) => isDeadRow(row, cutoffMs))
        .map(({ key }) => ({ node: node.id, key })),
    );
  }

  /** The live rows whose version vectors garbage collection has yet to prune. */
  get prunableRows(): readonly NodeKey[] {
    const { deadEntriesMin } = this.settings.tombstoneGc;
    return this.members.flatMap((node) =>
      this.contents(node)
        .filter(({ row }) => isPrunableRow(row, deadEntriesMin))
        .map(({ key }) => ({ node, key })),
    );
  }

  /** All hints that members currently store. */
  get hints(): readonly NodeKey[] {
    return this.members.flatMap((node) => this.node(node).hints.map((key) => ({ node, key })));
  }

  /** The kind of storage that the nodes use. */
  get storage(): StorageKind {
    return this.settings.storage;
  }

  /** Returns the node's durable identity, or undefined on model storage. */
  storedIdentity(node: NodeId): StoredIdentity | undefined {
    return this.#host(node).storage.storedIdentity;
  }

  /** Returns the number of events of this kind so far. */
  eventCount(kind: CoreEvent["kind"]): number {
    let total = 0;
    for (const [detail, count] of this.eventDetails) {
      if (detail === kind || detail.startsWith(`${kind}/`)) total += count;
    }
    return total;
  }

  /** The total number of faults of all kinds. */
  get faultsInjected(): number {
    return this.#recorder.faultsInjected;
  }

  /** Returns the number of faults of this kind so far. */
  faultCount(kind: FaultKind): number {
    return this.faults.get(kind) ?? 0;
  }

  /** True if all replicas of every key hold the same record, byte for byte. */
  get converged(): boolean {
    return this.keys.every((key) => this.isConverged(key));
  }

  /** Returns true if all replicas of the key hold the same record. */
  isConverged(key: Key): boolean {
    const [first, ...others] = this.replicas(key).map((owner) => this.row(owner, key));
    return others.every((row) => sameRecord(first, row));
  }

  #runTo(end: Instant): void {
    for (;;) {
      const event = this.#scheduler.next(end);
      if (event === undefined) return;
      this.#dispatch(event);
    }
  }

  #dispatch(event: ScheduledEvent): void {
    const { kind, source, target, message } = event;
    const { trace } = this.#recorder;
    trace.event(event.step, kind, source, target);
    if (kind === ACTION) return event.action!();
    if (kind === DELIVER) {
      trace.message(message!);
      if (!this.network.admits(source, target, message!)) return;
    }
    this.#hosts[target]!.onEvent(event);
  }

  #onBug(host: SimulatedHost, input: string, thrown: unknown): void {
    const error = thrown instanceof Error ? thrown : new AssertionFailure(String(thrown));
    this.node(host.id).onDown({ silent: false });
    this.exceptions.push({ node: host.id, input, at: this.now, error });
    if (this.settings.onBug === "throw") throw error;
  }

  #host(node: NodeId): SimulatedHost {
    const host = this.#hosts[this.nodes.indexOf(node)];
    assert(host !== undefined, "there is no node {}", node);
    return host;
  }

  #createNetwork(random: Random): Network {
    return new Network({
      scheduler: this.#scheduler,
      random,
      nodes: this.nodes,
      options: this.settings.network,
      distanceMs: (source, target) => {
        const { regions, regionDelayMs } = this.settings;
        return regions[source] === regions[target] ? 0 : regionDelayMs;
      },
      onFault: (kind) => this.#recorder.fault(kind),
      onChange: () => this.#connections.refresh(),
    });
  }

  #createConnections(): Connections {
    const hosts = this.#hosts;
    const endpoints = {
      count: hosts.length,
      isUp: (node: number) => hosts[node]!.isUp,
      helloOf: (node: number) => hosts[node]!.hello,
      receive: (source: number, target: number, message: Message) =>
        hosts[target]!.receive(source, message),
    };
    return new Connections(this.#scheduler, this.network, {
      endpoints,
      options: this.settings.connections,
    });
  }

  #createHost(index: number, random: Random): SimulatedHost {
    const { config, tombstoneGc, rebalance, storage, disk, log } = this.settings;
    const { leaseBlock, wire, wall, turnMsMax } = this.settings;
    const drawn = random.fork("wall");
    const host: SimulatedHost = new SimulatedHost({
      index,
      nodes: this.nodes,
      scheduler: this.#scheduler,
      recorder: this.#recorder,
      random,
      config,
      tombstoneGc,
      collections: this.settings.collections,
      rebalance,
      layout: this.#layouts.first,
      region: this.settings.regions[index],
      secret: this.secret,
      storage,
      disk,
      log,
      leaseBlock,
      wire,
      turnMsMax,
      sentTimes: this.#sentTimes,
      wall: new WallClock({
        offsetMs: drawn.between(-wall.offsetMsMax, wall.offsetMsMax),
        driftPpm: drawn.between(-wall.driftPpmMax, wall.driftPpmMax),
      }),
      delegate: {
        send: (target, message) => this.network.send(index, target, message),
        reply: (request, outcome) => this.#clients.onReply(host, request, outcome),
        onLayout: (layout) => this.#layouts.add(layout),
        onUp: () => {
          if (this.#isBuilt) this.#connections.refresh();
        },
        poll: (epoch, done) => this.#supervisor.poll(host, epoch, done),
        requestJoin: (request) => this.#supervisor.requestJoin(request),
        offerStandby: (offer) => {
          for (const voter of offer.to) this.#host(voter).onStandby(offer);
        },
        onOperatorNeeded: () => {
          this.countEvent("restore-check/emptied");
          this.#supervisor.onOperatorNeeded(host);
        },
        onRejected: (peer, generation) => this.#supervisor.onRejected(this.#host(peer), generation),
        onFailed: () => this.#supervisor.onFailed(host),
        onBug: (input, error) => this.#onBug(host, input, error),
      },
    });
    return host;
  }

  #createHandle(host: SimulatedHost): NodeHandle {
    return new NodeHandle({
      host,
      connections: this.#connections,
      clients: this.#clients,
      recorder: this.#recorder,
      partitionCount: this.#layouts.first.partitionCount,
      partitionOf: (key) => this.layout.partitioner.of(key),
    });
  }
}

function sameRecord(left: RowRead, right: RowRead): boolean {
  if (left === DAMAGED || right === DAMAGED) return false;
  return bytesEqual(recordBytesOrEmpty(left), recordBytesOrEmpty(right));
}

const EMPTY_RECORD_BYTES = encodeRecord(EMPTY_RECORD);

/** A missing row is equivalent to a row with an empty record. */
function recordBytesOrEmpty(row: Uint8Array | undefined): Uint8Array {
  return row === undefined ? EMPTY_RECORD_BYTES : recordBytesOf(row);
}

function randomSecret(random: Random): SipKey {
  return { k0Hi: random.next(), k0Lo: random.next(), k1Hi: random.next(), k1Lo: random.next() };
}

/** Identifies a row on a node. */
interface NodeKey {
  readonly node: NodeId;
  readonly key: Key;
}

/** The documented time between the expiry of a value and its collection. */
const EXPIRY_MARGIN_MS = 1_000;

/**
 * The layouts that nodes have adopted. Two different layouts with the same epoch would invalidate
 * every other check, so this class asserts against that instead of leaving it to a checker.
 */

class LayoutHistory {
  readonly first: Layout;
  /** Keyed by epoch. */
  readonly #fingerprints: Map<number, string> = new Map();
  #latest: Layout;

  constructor(first: Layout) {
    this.first = first;
    this.#latest = first;
    this.add(first);
  }

  /** The latest layout that any node has adopted. */
  get latest(): Layout {
    return this.#latest;
  }

  add(layout: Layout): void {
    const fingerprint = layout.fingerprint();
    const known = this.#fingerprints.get(layout.epoch) ?? fingerprint;
    assert(known === fingerprint, "two different layouts have epoch {}", layout.epoch);
    this.#fingerprints.set(layout.epoch, fingerprint);
    if (layout.epoch > this.#latest.epoch) this.#latest = layout;
  }

  holders(key: Key): PartitionHolders {
    return this.#latest.holders(this.#latest.partitioner.of(key));
  }
}

type LayoutPlan = (layout: Layout) => Layout | undefined;

/** Plans a change to these members. With `isLoss`, it declares all others lost. */
function planMembers(
  settings: SimulationSettings,
  members: readonly NodeId[],
  isLoss: boolean,
): LayoutPlan {
  return (layout) => {
    const others = layout.nodes.map(({ id }) => id).filter((id) => !members.includes(id));
    const next = withTarget(layout, clusterLayout(settings, members, layout), isLoss ? others : []);
    return "problem" in next ? undefined : next;
  };
}

function planBucket(bucket: string, change: BucketSettingsChange): LayoutPlan {
  return (layout) => {
    const next = withBucketSettings(layout, bucket, change);
    assert(!("problem" in next), "problem" in next ? next.problem : "");
    return next;
  };
}

/** Plans to revert the change in progress, if there is one. */
function planRevert(layout: Layout): Layout | undefined {
  const next = layout.change && revertChange(layout);
  return next && "problem" in next ? undefined : next;
}

/** Plans to pause or resume the change in progress, if there is one. */
function planPause(isPaused: boolean): LayoutPlan {
  return (layout) => {
    const { change } = layout;
    if (change === undefined || change.isPaused === isPaused) return undefined;
    return withPause(layout, isPaused);
  };
}

/** Describes, per node, the conditions that a layout change is waiting for. */
function describeWaits(
  hosts: readonly { readonly id: NodeId; readonly layoutReport: ChangeReport | undefined }[],
): string {
  const reports = hosts.map(({ id, layoutReport }) => {
    const { epoch, waits = [], transfers = [] } = layoutReport ?? { epoch: 0 };
    const parts = waits.map(({ node, reason, partitions }) => `${node} ${reason} ${partitions}`);
    for (const { partition, waitsFor } of transfers) parts.push(`${partition} from ${waitsFor}`);
    return `${id} at ${epoch}: ${parts.join(", ") || "-"}`;
  });
  return reports.join("; ");
}
