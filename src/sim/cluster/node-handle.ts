/**
 * The verbs of one node, as a test's author would say them. Each fault is counted.
 *
 *     sim.node("n2").crash()
 *     sim.node("n2").restart("lost")
 */
import { assert } from "../../core/base/assert.ts";
import { ACCEPTOR_PARTITION_BASE } from "../../core/consensus/cas/acceptor-store.ts";
import { HINT_PARTITIONS } from "../../core/replication/handoff/hint-store.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { DAMAGED, type RowEntry } from "../../core/storage/engine.ts";
import type { CasRecoveryCommand, CasRecoveryReport } from "../../core/consensus/cas/admin.ts";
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

export class NodeHandle {
  readonly id: NodeId;
  readonly #deps: NodeHandleDeps;

  constructor(deps: NodeHandleDeps) {
    this.id = deps.host.id;
    this.#deps = deps;
  }

  get isUp(): boolean {
    return this.#deps.host.isUp;
  }

  /** Nothing of it runs, and nothing is about to: it can be restarted. */
  get isDown(): boolean {
    return this.#deps.host.isDown;
  }

  get hasAcceptorState(): boolean {
    return this.#deps.host.hasAcceptorState;
  }

  /** As an operator asks it about votes that it has lost; of one that is down nothing is known. */
  casRecovery(command: CasRecoveryCommand): CasRecoveryReport | undefined {
    return this.#deps.host.casRecovery(command);
  }

  /** The latest wall time that it was told in this life. */
  get wallMs(): number {
    return this.#deps.host.wallMs;
  }

  get isPaused(): boolean {
    return this.#deps.host.isPaused;
  }

  get rows(): readonly RowEntry[] {
    return [...this.#deps.host.storage.rows()];
  }

  /** Keys of which it keeps something for other nodes; of one that is down nothing is known. */
  get hints(): readonly Key[] {
    return this.#rowsFromPartition(HINT_PARTITIONS).map(({ key }) => key);
  }

  /** What it holds of registers, as far as that can be read. */
  get acceptorRows(): readonly RowEntry[] {
    return this.#rowsFromPartition(ACCEPTOR_PARTITION_BASE);
  }

  /**
   * Kill -9, or the end of its machine: of what is not durable yet, any prefix survives. Silent:
   * the peers are not told either. One that is starting can be hit as well.
   */
  crash({ silent = false, crashScope = "process" }: CrashOptions = {}): void {
    assert(!this.isDown, "{} is down: it cannot crash", this.id);
    this.#deps.recorder.fault(silent ? "crash-silent" : "crash", this.id);
    if (crashScope === "machine") this.#deps.recorder.fault("power-loss", this.id);
    this.#deps.host.crash(crashScope);
    this.onDown({ silent });
  }

  /** A stop in order; one that cannot be proven clean is restarted as `kept`. */
  stop(): void {
    this.#assertUp("stop");
    this.#deps.recorder.fault("stop", this.id);
    this.#deps.host.stop();
    this.onDown({ silent: false });
  }

  /** By default with everything that survived the stop. */
  restart(boot: BootMode = "default"): void {
    assert(this.isDown, "{} is up and cannot be restarted", this.id);
    this.#deps.host.boot(boot);
  }

  /** SIGSTOP: nothing is lost, everything waits. */
  pause(): void {
    this.#assertUp("pause");
    this.#deps.recorder.fault("pause", this.id);
    this.#deps.host.pause();
  }

  resume(): void {
    this.#deps.host.resume();
  }

  /** Every input takes `factor` times as long, and the next ones wait; 1 ends it. */
  slow(factor: number): void {
    if (factor > 1) this.#deps.recorder.fault("slow", this.id);
    this.#deps.host.slow(factor);
  }

  /** Every sync takes at least so long, until `quickDisk`. */
  slowDisk(syncMs: number): void {
    this.#deps.recorder.fault("disk-slow", this.id);
    this.#faults.slow(syncMs);
  }

  resetDiskSpeed(): void {
    this.#faults.resetSpeed();
  }

  /** From now on what needs room is answered "full" and not stored, until `freeDisk`. */
  fillDisk(): void {
    this.#deps.recorder.fault("disk-full", this.id);
    this.#faults.fill();
  }

  freeDisk(): void {
    this.#faults.free();
  }

  /**
   * The row of this key cannot be read any more, or some place of a disk that is real enough. False
   * when no row was hit for certain.
   */
  damage(key: Key): boolean {
    const damaged = this.#faults.damage(this.#storagePartitionOf(key), key);
    if (damaged) this.#deps.recorder.fault("row-damaged", this.id, key);
    return damaged;
  }

  isDamaged(key: Key): boolean {
    return this.#deps.host.storage.visible(this.#storagePartitionOf(key), key) === DAMAGED;
  }

  /** Only for a disk that is real enough; the disk itself says when it did harm. */
  injectCorruption(corruption: Corruption): boolean {
    return this.#faults.injectCorruption(corruption);
  }

  /** A copy of the disk as it is, for a restart as `restored` or `copied`. */
  backUp(): void {
    this.#faults.backUp();
  }

  /** Somebody sets this machine's wall clock. */
  jumpClock(ms: number): void {
    this.#deps.recorder.fault("clock-jump", this.id);
    this.#deps.host.wall.jump(ms);
  }

  /** The host is down already: tell those who depend on it. */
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

  /** A key is used in one way: its row is that of a record, or that of a register. */
  #storagePartitionOf(key: Key): number {
    const partition = this.#deps.partitionOf(key);
    const acceptorRows = ACCEPTOR_PARTITION_BASE + partition;
    return this.#deps.host.storage.visible(acceptorRows, key) === undefined
      ? partition
      : acceptorRows;
  }

  get #faults(): StorageFaults {
    return this.#deps.host.storage.faults;
  }

  #assertUp(action: string): void {
    assert(this.isUp, "{} is down: it cannot {}", this.id, action);
  }
}
