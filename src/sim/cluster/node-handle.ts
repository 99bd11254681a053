/**
 * Controls one simulated node and injects faults into it. Each fault is counted.
 *
 *     sim.node("n2").crash()
 *     sim.node("n2").restart("lost")
 */
import type { IndexQuery, IndexResult } from "../../core/protocol/index-query.ts";
import type { TombstoneGcReport } from "../../core/repair/tombstone-gc/tombstone-gc.ts";
import type { RefillReport } from "../../core/cluster/rebalance/transfers/refill.ts";
import { assert } from "../../core/base/assert.ts";
import { HINT_PARTITIONS } from "../../core/dynamo/handoff/hint-store.ts";
import type { WatchAction } from "../../core/replica/key-watch/key-watches.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { RegionLag } from "../../core/node/reports/region-lag.ts";
import type { NodeConfig } from "../../core/protocol/config.ts";
import type { LocalValue, Outcome } from "../../core/protocol/outcomes.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { DAMAGED, type RowEntry } from "../../core/storage/engine.ts";
import type { LogRecoveryCommand, LogRecoveryReport } from "../../core/commit-log/admin.ts";
import type { Clients } from "./clients.ts";
import type { Connections } from "./connections.ts";
import type {
  BootMode,
  CrashScope,
  Corruption,
  StorageFaults,
} from "../storage/simulated-storage.ts";
import type { Recorder } from "./recorder.ts";
import type { SimulatedHost } from "./simulated-host.ts";
import type { StartupFlags } from "./startup-driver.ts";
import type { JournalQuery, JournalResult } from "../../core/journal/reads.ts";
import type { CoreCondition } from "../../core/node/condition.ts";
import type { NodeClocks } from "./wall-clock.ts";

export interface NodeHandleDeps {
  readonly host: SimulatedHost;
  readonly connections: Connections;
  readonly clients: Clients;
  readonly recorder: Recorder;
  readonly partitionCount: number;
  partitionOf(key: Key): number;
}

export interface CrashOptions {
  readonly silent?: boolean;
  readonly crashScope?: CrashScope;
}

/** Controls one simulated node. Get one with `Simulation.node`. */
export class NodeHandle {
  /** The id of the node. */
  readonly id: NodeId;
  readonly #deps: NodeHandleDeps;

  constructor(deps: NodeHandleDeps) {
    this.id = deps.host.id;
    this.#deps = deps;
  }

  /** True if the node is running, even if it is paused. */
  get isUp(): boolean {
    return this.#deps.host.isUp;
  }

  /** True if the node is neither running nor starting, so it can be restarted. */
  get isDown(): boolean {
    return this.#deps.host.isDown;
  }

  /** The node's layout, or the first layout if the node is down. */
  get layout(): Layout {
    return this.#deps.host.layout;
  }

  /** Passes on a request from a client's connection. `reply` may run inside the node. */
  request(request: ClientRequest, reply: (outcome: Outcome) => void): void {
    this.#deps.clients.serve(this.#deps.host, request, reply);
  }

  /** Reads a journal at once. Returns undefined if the node is down or paused. */
  readJournal(query: JournalQuery): JournalResult | undefined {
    return this.#deps.host.readJournal(query);
  }

  /** Runs a get as an embedded store does first. Returns undefined if it needs a request. */
  readLocal(key: Key): LocalValue {
    return this.#deps.host.readLocal({ partition: this.#deps.partitionOf(key), key });
  }

  /** Reads a secondary index at once. Returns undefined if the node is down or paused. */
  readIndex(query: IndexQuery): IndexResult | undefined {
    return this.#deps.host.readIndex(query);
  }

  /** Reads the node and its rows at once. The node must be running. */
  get inspect(): SimulatedHost["inspect"] {
    return (read) => this.#deps.host.inspect(read);
  }

  /** The status of tombstone GC, or undefined if the node is not running. */
  get tombstoneGc(): TombstoneGcReport | undefined {
    return this.#deps.host.tombstoneGc;
  }

  /** The replication lag to each other region. Empty if the node is not running. */
  get regionLag(): readonly RegionLag[] {
    return this.#deps.host.regionLag;
  }

  /** How much the node slows down client writes, from 0 to 2. */
  get writeStall(): number {
    return this.#deps.host.writeStall;
  }

  /** What the node can do right now, or undefined while it is down. */
  get condition(): CoreCondition | undefined {
    return this.#deps.host.condition;
  }

  /** Returns the field `readsAlone` of the condition, given the damaged rows of the peers. */
  readsAlone(damaged: CoreCondition["damaged"]): readonly number[] {
    return this.#deps.host.readsAlone(damaged);
  }

  /** Undefined while the node is down. */
  get refillReport(): RefillReport | undefined {
    return this.#deps.host.refillReport;
  }

  /** True if the node is up and has all of its acceptor state for commit logs and layouts. */
  get hasAcceptorState(): boolean {
    return this.#deps.host.hasAcceptorState;
  }

  /** The epoch of the node's layout, or that of the first layout if the node is down. */
  get layoutEpoch(): number {
    return this.#deps.host.layout.epoch;
  }

  /** True if the node is up, and either votes on layouts or is not a voter. */
  get hasLayoutVote(): boolean {
    return this.#deps.host.hasLayoutVote;
  }

  /** Runs a `commit-log-recovery` command. Returns undefined if the node is down. */
  logRecovery(command: LogRecoveryCommand): LogRecoveryReport | undefined {
    return this.#deps.host.logRecovery(command);
  }

  /** Makes the node try to lead the partition's commit log, whatever the routing of requests is. */
  takeBallot(partition: number): void {
    this.#deps.host.takeBallot(partition);
  }

  /** The latest wall time that the node has seen since it booted. */
  get wallMs(): number {
    return this.#deps.host.wallMs;
  }

  /** True if the node runs, but serves no requests until it knows the layout. */
  get awaitsLayout(): boolean {
    return this.#deps.host.awaitsLayout;
  }

  get awaitsTime(): boolean {
    return this.#deps.host.awaitsTime;
  }

  get latestWallMs(): number {
    return this.#deps.host.latestWallMs;
  }

  get clocks(): NodeClocks {
    return this.#deps.host.clocks;
  }

  /** The wall time that a request to the node would get now. It may have jumped back. */
  get clockMs(): number {
    return this.#deps.host.clockMs;
  }

  /** Starts or ends a watch, which emits `watched-key-changed` after each write of the key. */
  watchKey(key: Key, action: WatchAction): void {
    this.#deps.host.watchKey(key, action);
  }

  /** True between `pause` and `resume`. */
  get isPaused(): boolean {
    return this.#deps.host.isPaused;
  }

  /** All readable data rows, even if the node is down. */
  get rows(): readonly RowEntry[] {
    return [...this.#deps.host.storage.rows()];
  }

  /** The keys for which the node stores hints. Empty if the node is down. */
  get hints(): readonly Key[] {
    return this.#rowsFromPartition(HINT_PARTITIONS).map(({ key }) => key);
  }

  /**
   * Kills the process or, with `crashScope: "machine"`, cuts its power. Any prefix of the writes
   * that are not durable may survive. With `silent`, peers are not notified. A node can also crash
   * while it is starting.
   */
  crash({ silent = false, crashScope = "process" }: CrashOptions = {}): void {
    assert(!this.isDown, "cannot crash {}: it is down", this.id);
    this.#deps.recorder.fault(silent ? "crash-silent" : "crash", this.id);
    if (crashScope === "machine") this.#deps.recorder.fault("power-loss", this.id);
    this.#deps.host.crash(crashScope);
    this.onDown({ silent });
  }

  /**
   * Stops the node gracefully. The next restart is `unclean` if the stop cannot be proven clean.
   */
  stop(): void {
    this.#assertUp("stop");
    this.#deps.recorder.fault("stop", this.id);
    this.#deps.host.stop();
    this.onDown({ silent: false });
  }

  /** Begins a shutdown, as SIGTERM does. Call `stop` once the node has no open requests. */
  leave(): void {
    this.#assertUp("leave");
    this.#deps.host.leave();
  }

  /** Starts a node that is down. By default it keeps all data that survived the stop. */
  restart(boot: BootMode = "default"): void {
    assert(this.isDown, "cannot restart {}: it is not down", this.id);
    this.#deps.host.boot(this.#deps.host.isVolatile ? "new-identity" : boot);
  }

  /** Starts a node that is down without a data directory. Each later restart loses its data. */
  restartInMemory(): void {
    this.#deps.host.isVolatile = true;
    this.restart();
  }

  /** Changes reloadable settings, now and for later boots. */
  reconfigure(changes: Partial<NodeConfig>): void {
    this.#deps.host.reconfigure(changes);
  }

  /** Sets the flags of the node's later boots. */
  setFlags(flags: StartupFlags): void {
    this.#deps.host.flags = flags;
  }

  /** Restarts the node with `--trust-restored-data`, so that its refill skips damaged rows. */
  acceptLosses(): void {
    this.stop();
    this.#deps.host.trustsRestoredData = true;
    this.restart();
  }

  /** Pauses the process like SIGSTOP. Inputs are queued, not lost. */
  pause(): void {
    this.#assertUp("pause");
    this.#deps.recorder.fault("pause", this.id);
    this.#deps.host.pause();
  }

  /** Resumes a paused node, which then processes its queued inputs. */
  resume(): void {
    this.#deps.host.resume();
  }

  /** Makes each input take `factor` times as long, queueing later ones. Pass 1 for normal speed. */
  slow(factor: number): void {
    if (factor > 1) this.#deps.recorder.fault("slow", this.id);
    this.#deps.host.slow(factor);
  }

  /** Makes every sync take at least `syncMs`, until `resetDiskSpeed`. */
  slowDisk(syncMs: number): void {
    this.#deps.recorder.fault("disk-slow", this.id);
    this.#faults.slow(syncMs);
  }

  /** Makes an idle node time a write. With `done`, any node does so, and then calls it. */
  probeDisk(done?: () => void): void {
    this.#deps.host.probeDisk(done);
  }

  /** Undoes `slowDisk`. */
  resetDiskSpeed(): void {
    this.#faults.resetSpeed();
  }

  /** Makes the disk reject writes that need space, until `freeDisk`. */
  fillDisk(): void {
    this.#deps.recorder.fault("disk-full", this.id);
    this.#faults.fill();
  }

  /** Undoes `fillDisk`. */
  freeDisk(): void {
    this.#faults.free();
  }

  /**
   * Makes the row of this key unreadable or, on log storage, corrupts a random sector. Returns true
   * only if the row is known to be damaged.
   */
  damage(key: Key): boolean {
    const damaged = this.#faults.damage(this.#deps.partitionOf(key), key);
    if (damaged) this.#deps.recorder.fault("row-damaged", this.id, key);
    return damaged;
  }

  /** Removes the unreadable row of this key, as `gramme repair --discard-damaged` does. */
  discardDamaged(key: Key): void {
    this.#deps.host.discardDamaged(this.#deps.partitionOf(key), key);
  }

  /** Returns true if the row of this key is known to be unreadable. */
  isDamaged(key: Key): boolean {
    return this.#deps.host.storage.visible(this.#deps.partitionOf(key), key) === DAMAGED;
  }

  /**
   * Injects disk corruption. It requires log storage, and the fault is counted when it takes
   * effect.
   */
  injectCorruption(corruption: Corruption): boolean {
    return this.#faults.injectCorruption(corruption);
  }

  /** Saves a copy of the disk for a later `restored` or `copied` restart. */
  backUp(): void {
    this.#faults.backUp();
  }

  /** Moves the node's wall clock by `ms`, which may be negative. */
  jumpClock(ms: number): void {
    this.#deps.recorder.fault("clock-jump", this.id);
    this.#deps.host.wall.jump(ms);
  }

  /** Notifies connections and clients that the host has gone down. */
  onDown({ silent }: { readonly silent: boolean }): void {
    this.#deps.connections.onStopped(this.#deps.host.index, { silent });
    this.#deps.clients.onStopped(this.#deps.host);
  }

  #rowsFromPartition(first: number): readonly RowEntry[] {
    const { host, partitionCount } = this.#deps;
    if (!host.isUp) return [];
    const rows: RowEntry[] = [];
    for (let partition = 0; partition < partitionCount; partition++) {
      rows.push(...host.storage.scan(first + partition, undefined, Infinity).entries);
    }
    return rows;
  }

  get #faults(): StorageFaults {
    return this.#deps.host.storage.faults;
  }

  #assertUp(action: string): void {
    assert(this.isUp, "{} is down and cannot {}", this.id, action);
  }
}
