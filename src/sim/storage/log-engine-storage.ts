/**
 * The production storage stack (log engine and identity files) on a simulated disk.
 *
 *     open    recover the log ─▶ decide the boot ─▶ make the identity durable
 *     run     write to the engine; flush and renew the lease after each input; do periodic work
 *     close   close the engine ─▶ mark the identity as clean ─▶ end the process
 *
 * The disk survives the process and the machine. Every step takes virtual time, and a crash can
 * occur at any point, including during open and close. A failure of the engine or the identity
 * files stops the process.
 *
 * Checkers read from a ledger of written and completed rows, not from the engine, because their
 * reads would otherwise discover broken sectors before the node does.
 */
import { assert } from "../../core/base/assert.ts";
import type { Instant } from "../../core/base/instant.ts";
import type { Random } from "../../core/base/random.ts";
import {
  type BootDecision,
  type BootReason,
  decideBoot,
} from "../../core/cluster/identity/boot.ts";
import {
  IDENTITY_FILES,
  IdentityFile,
  type StoredIdentity,
} from "../../core/cluster/identity/identity-file.ts";
import type { NodeIdentity } from "../../core/cluster/identity/identity.ts";
import { LeaseRenewer } from "../../core/cluster/identity/lease-renewer.ts";
import type { ActorId } from "../../core/model/causality/actor.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { CoreEvent } from "../../core/node/events.ts";
import { HINT_PARTITIONS } from "../../core/dynamo/handoff/hint-store.ts";
import type { EpochLease } from "../../core/model/causality/epoch-lease.ts";
import {
  GC_EPOCH_PARTITION,
  type DueRow,
  type LeafSlice,
  type RowAddress,
  type RowRange,
  type DiskWriteResult,
  type EngineStats,
  type RangeRow,
  type RowEntry,
  type RowRead,
  type RowWrite,
  type ScanPosition,
  type ScanSlice,
  DAMAGED,
} from "../../core/storage/engine.ts";
import type { MerkleTree } from "../../core/storage/merkle-tree.ts";
import { SIMULATED_CACHE_BYTES } from "./simulated-engine.ts";
import { LogEngine } from "../../core/storage/log-engine/log-engine.ts";
import type { LogEngineOptions, LogEngineSizes } from "../../core/storage/log-engine/options.ts";
import {
  type RecoveryFindings,
  type RecoveredSegments,
  recoverSegments,
} from "../../core/storage/log-engine/recovery.ts";
import type { DiskCopy } from "./disk/disk-directory.ts";
import type { DiskEnv } from "./disk/disk-queues.ts";
import type { SimulatedDiskLatency } from "./disk/disk-latency.ts";
import { SimulatedDisk } from "./disk/simulated-disk.ts";
import type { RestartKind } from "./model-identity.ts";
import { LogEngineFaults } from "./log-engine-faults.ts";
import type { BootMode, CrashScope, SimulatedStorage, StorageEvents } from "./simulated-storage.ts";
import { ProcessDisk } from "./process-disk.ts";
import { RowLedger } from "./row-ledger.ts";
import type { LogEngineEventName } from "./simulated-storage.ts";

/** The process that hosts the storage. */
export interface LogEngineProcess extends StorageEvents {
  /** Runs the callback as an input of the process, or never if the process dies first. */
  input(run: () => void): void;
  later(delayMs: number, action: () => void): void;
  wallMs(): number;
  /** Called when the identity for this boot is durable. */
  booted(identity: NodeIdentity): void;
  /** Counts a boot result or an engine event. */
  count(name: LogEngineEventName): void;
}

export interface LogEngineStorageDeps {
  readonly clusterId: string;
  readonly nodeId: string;
  readonly random: Random;
  readonly latency: SimulatedDiskLatency;
  readonly sizes: LogEngineSizes;
  /** See `DiskOptions.readMsMean`. */
  readonly readMsMean: number;
  readonly deadEntriesMin: number;
  /**
   * The number of actor epochs available between two extensions of the epoch lease (see
   * `EpochLease`).
   */
  readonly leaseBlock: number;
  readonly env: DiskEnv;
  readonly process: LogEngineProcess;
}

/** The state of one boot after the log is recovered. */
interface OpenState {
  readonly engine: LogEngine;
  readonly renewer: LeaseRenewer;
  readonly lease: EpochLease;
}

interface Completed {
  readonly number: number;
  readonly answer: DiskWriteResult;
}

const WORK_BYTES = 4096;
const WORK_BUSY_MS = 5;
const WORK_IDLE_MS = 50;
/**
 * The delay between calls of `work` on a full disk. The engine rechecks for space only after many
 * calls, so a short delay makes that take a second instead of a minute.
 */
const WORK_FULL_MS = 4;
const LEASE_RETRY_MS = 100;

export class LogEngineStorage implements SimulatedStorage {
  readonly faults: LogEngineFaults;
  generation = 0;
  readonly #deps: LogEngineStorageDeps;
  readonly #process: LogEngineProcess;
  readonly #disk: SimulatedDisk;
  readonly #ledger = new RowLedger();
  /** The ledger for hint rows. */
  readonly #hints = new RowLedger();
  readonly #gcEpoch = new RowLedger();
  readonly #ledgers: readonly RowLedger[] = [this.#ledger, this.#hints, this.#gcEpoch];
  #state: "closed" | "opening" | "open" | "closing" = "closed";
  /** The boot to start when the current close finishes. */
  #pendingBoot: BootMode | undefined = undefined;
  /** The mode of an unfinished boot. If that boot crashes, the next one inherits the mode. */
  #requestedBoot: BootMode = "default";
  /** The operator's restored flag, which is passed to every start until one completes. */
  #isRestored = false;
  #current: OpenState | undefined = undefined;
  /** Incremented whenever the process ends. */
  #bootId = 0;
  #boots = 0;
  /** Identifies the directory. A copied disk gets a new location. */
  #location = 1;
  #knownGeneration: number | undefined = undefined;
  #hasDroppedDirtyBytes = false;
  #problem: string | undefined = undefined;
  #tokens: Map<number, number> = new Map();
  #lastNumber = 0;
  #completed: Completed[] = [];
  /** The damaged rows that the engine has reported, and that the node has not taken yet. */
  #damaged: RowAddress[] = [];
  #isDraining = false;
  #leaseEnd = 0;
  #leaseLeft = Infinity;
  #leaseRetryAt = 0;
  #wasFull = false;

  constructor(deps: LogEngineStorageDeps) {
    this.#deps = deps;
    this.#process = deps.process;
    this.#disk = new SimulatedDisk(deps.random.fork("log disk"), deps.latency, this.#env());
    this.faults = new LogEngineFaults(this.#disk, deps.latency, deps.random.fork("harm"));
  }

  get isStarting(): boolean {
    return this.#state === "opening" || this.#pendingBoot !== undefined;
  }

  open(boot: BootMode): void {
    if (this.#state === "closing") {
      this.#pendingBoot = boot;
      return;
    }
    assert(this.#state === "closed", "cannot open storage that is {}", this.#state);
    this.#state = "opening";
    if (boot !== "default") this.#prepareDisk(boot);
    this.#requestedBoot = boot === "default" ? this.#requestedBoot : boot;
    const number = ++this.#boots;
    const random = this.#deps.random.fork(`log boot ${number}`);
    const disk = new ProcessDisk(this.#disk, (run) => this.#input(run), {
      msMean: this.#deps.readMsMean,
      random: random.fork("reads"),
      later: (ms, action) => this.#process.later(Math.min(ms, this.faults.readMsMax), action),
    });
    const options: LogEngineOptions = {
      ...this.#deps.sizes,
      rowCacheBytes: SIMULATED_CACHE_BYTES,
      deadEntriesMin: this.#deps.deadEntriesMin,
      sync: "always",
      hashSecret: { high: random.next() | 0, low: random.next() | 0 },
      newStoreId: Uint8Array.from({ length: 8 }, () => random.integer(256)),
    };
    const freshActor = { high: random.next() | 0, low: random.next() | 0 };
    const file = new IdentityFile(disk);
    recoverSegments(disk, options, (log) => {
      if ("problem" in log) return this.#fail(log.problem);
      this.#countFindings(log.findings);
      const decision = this.#decide(file.stored, freshActor, log);
      if ("problem" in decision) return this.#fail(decision.problem);
      file.write(decision.identity, (answer) => {
        if (answer !== "done") {
          return this.#fail(answer === "full" ? "the disk is full" : answer.problem);
        }
        this.#startEngine({ disk, options, log, file, decision });
      });
    });
    this.endInput();
  }

  get(partition: number, key: Key): RowRead {
    const row = this.#current!.engine.get(partition, key);
    const ledger = this.#ledgerOf(partition);
    const wasDamaged = ledger.visible(key) === DAMAGED;
    if (row !== DAMAGED && wasDamaged) ledger.recover(key, row);
    if (row === DAMAGED && !wasDamaged) {
      ledger.damage(partition, key);
      this.#process.lost(key);
    }
    if (ledger === this.#ledger) this.#process.read(key, row);
    return row;
  }

  write(writes: readonly RowWrite[], token: number): boolean {
    const { engine } = this.#current!;
    const number = ++this.#lastNumber;
    this.#tokens.set(number, token);
    const isStored = engine.write(writes, number);
    if (engine.isFull) engine.flush();
    if (isStored) this.#addToLedgers(writes, number);
    return isStored;
  }

  beginCombined(lastBytesMax: number): boolean {
    return this.#current!.engine.beginCombined(lastBytesMax);
  }

  endCombined(last: readonly RowWrite[], token: number): void {
    const number = ++this.#lastNumber;
    this.#tokens.set(number, token);
    this.#current!.engine.endCombined(last, number);
    this.#addToLedgers(last, number);
  }

  #addToLedgers(writes: readonly RowWrite[], number: number): void {
    for (const each of this.#ledgers) {
      each.write(
        writes.filter(({ partition }) => this.#ledgerOf(partition) === each),
        number,
      );
    }
  }

  scan(
    partition: number,
    from: ScanPosition | undefined,
    limit: number,
    keyspace?: string,
  ): ScanSlice {
    return this.#current!.engine.scan(partition, from, limit, keyspace);
  }

  range(
    partition: number,
    from: string,
    to: string,
    isReverse: boolean,
    limit: number,
  ): readonly RangeRow[] {
    // Each row goes through `get`, which reports the read to the checkers.
    return this.#current!.engine.range(partition, from, to, isReverse, limit).map(
      ({ key, row }) => ({ key, row: this.get(partition, key) ?? row }),
    );
  }

  get isFull(): boolean {
    return this.#current!.engine.isFull;
  }

  takeDamaged(): readonly RowAddress[] {
    return [...this.#damaged.splice(0), ...this.#current!.engine.takeDamaged()];
  }

  get hasLostKeys(): boolean {
    return this.#current!.engine.hasLostKeys;
  }

  get isSlow(): boolean {
    return this.#current!.engine.isSlow;
  }

  loadRow(partition: number, key: Key, token: number | undefined): boolean {
    return this.#current!.engine.loadRow(partition, key, token);
  }

  loadScan(partition: number, from: string, limit: number, token: number): boolean {
    return this.#current!.engine.loadScan(partition, from, limit, token);
  }

  loadRange(range: RowRange, token: number | undefined): boolean {
    return this.#current!.engine.loadRange(range, token);
  }

  tree(partition: number): MerkleTree {
    const { engine } = this.#current!;
    // A scan, a compaction or the scrub finds damaged rows without a call of `get`. The tree leaves
    // those rows out, so the ledger must learn of them before a checker compares the two.
    for (const row of engine.takeDamaged()) {
      this.get(row.partition, row.key);
      this.#damaged.push(row);
    }
    return engine.tree(partition);
  }

  hasDamagedRows(partition: number, bucket?: string): boolean {
    return this.#current!.engine.hasDamagedRows(partition, bucket);
  }

  scanLeaves(
    partition: number,
    leaves: readonly number[],
    from: ScanPosition | undefined,
    limit: number,
  ): LeafSlice {
    return this.#current!.engine.scanLeaves(partition, leaves, from, limit);
  }

  scanDue(after: DueRow | undefined, limit: number): readonly DueRow[] {
    return this.#current!.engine.scanDue(after, limit);
  }

  keyspaces(partition: number): ReadonlyMap<string, EngineStats> {
    return this.#current!.engine.keyspaces(partition);
  }

  onDue(ticket: number): void {
    this.#disk.complete(ticket);
  }

  endInput(): void {
    if (this.#current !== undefined && this.#problem === undefined) {
      this.#current.engine.flush();
      this.#maintainLease(this.#current);
    }
    if (this.#isDraining) return;
    this.#isDraining = true;
    for (let next = this.#completed.shift(); next !== undefined; next = this.#completed.shift()) {
      this.#onCompleted(next);
    }
    this.#isDraining = false;
    const problem = this.#problem;
    if (problem === undefined) return;
    this.#problem = undefined;
    if (this.#state === "closing") this.#end();
    else this.#process.failed(problem);
  }

  onEvent(event: CoreEvent): void {
    if (event.kind === "epoch-allocated") {
      this.#leaseLeft = this.#current!.lease.end - event.epoch - 1;
    }
  }

  onSuperseded(generation: number): void {
    this.#knownGeneration = generation;
  }

  markVerified(callback: (isDurable: boolean) => void): void {
    this.#current!.renewer.markVerified((answer) => {
      if (typeof answer === "object") this.#fail(answer.problem);
      else callback(answer === "done");
    });
  }

  crash(crashScope: CrashScope): void {
    this.#pendingBoot = undefined;
    this.#resetProcessState();
    this.#stopDisk(crashScope);
  }

  close(isClean: boolean): void {
    const { engine, renewer } = this.#current!;
    this.#state = "closing";
    engine.close(() => {
      if (!isClean || this.#problem !== undefined) return this.#end();
      renewer.stopClean(engine.mark, () => this.#end());
    });
  }

  visible(partition: number, key: Key): RowRead {
    return this.#ledgerOf(partition).visible(key);
  }

  durable(partition: number, key: Key): RowRead {
    return this.#ledgerOf(partition).durable(key);
  }

  rows(): Iterable<RowEntry> {
    return this.#ledger.rows();
  }

  /** The identity that is certainly durable. Its lease bounds the epochs that may be allocated. */
  get storedIdentity(): StoredIdentity {
    return new IdentityFile(this.faults.durableFiles).stored;
  }

  /** Puts the disk into the state that this boot mode requires. */
  #prepareDisk(boot: BootMode): void {
    const disk = this.#disk;
    if (boot === "new-identity" || boot === "restored") this.#isRestored = boot === "restored";
    if (boot === "new-identity") disk.wipe();
    if (boot === "lost") disk.restore(identityOnly(disk.copy()));
    if (boot === "restored" || boot === "copied") disk.restore(this.faults.backup);
    if (boot === "copied") this.#location++;
  }

  #decide(
    stored: StoredIdentity,
    freshActor: ActorId,
    { findings: { tornBytes, damagedRows, lostRegions }, store, sequence }: RecoveredSegments,
  ): BootDecision | { readonly problem: string } {
    const { clusterId, nodeId } = this.#deps;
    return decideBoot(stored, {
      clusterId,
      nodeId,
      freshActor,
      wallMs: this.#process.wallMs(),
      dirFingerprint: `place ${this.#location}`,
      engineLost: tornBytes + damagedRows + lostRegions > 0,
      rows: { store, writes: sequence },
      layout: "",
      restored: this.#isRestored,
      knownGeneration: this.#knownGeneration,
    });
  }

  #startEngine(found: {
    readonly disk: ProcessDisk;
    readonly options: LogEngineOptions;
    readonly log: RecoveredSegments;
    readonly file: IdentityFile;
    readonly decision: BootDecision;
  }): void {
    const { disk, options, log, file, decision } = found;
    const { identity, lease, reason } = decision;
    this.#process.count(`boot/${reason}`);
    this.#process.booted(identity);
    this.#knownGeneration = undefined;
    this.generation = identity.generation;
    const engine = new LogEngine(disk, options, log, {
      completed: (number, answer) => void this.#completed.push({ number, answer }),
      loaded: (token) => {
        if (this.#current?.engine === engine) this.#process.loaded(token);
      },
      failed: (problem) => this.#fail(problem),
    });
    const renewer = new LeaseRenewer({
      identity,
      lease,
      file,
      onFault: (fault) => {
        if (fault !== "full") return this.#fail(fault.problem);
        this.#process.count("lease-rejected");
        this.#leaseRetryAt = this.#deps.env.now + LEASE_RETRY_MS;
      },
    });
    this.#current = { engine, renewer, lease };
    this.#state = "open";
    this.#spendEpochs(lease);
    for (const ledger of this.#ledgers) {
      const lost = ledger.reload((partition, key) => engine.get(partition, key));
      // A GC epoch or layout is learned again from peers, so losing one is not data loss.
      if (ledger === this.#gcEpoch) continue;
      for (const key of lost) this.#process.lost(key);
    }
    const restart = restartOf(this.#requestedBoot, reason);
    this.#requestedBoot = "default";
    this.#isRestored = false;
    const { actor, generation, isVerified } = identity;
    this.#work(this.#bootId, 0);
    this.#process.opened({ actor, generation, epochs: lease, isVerified, restart });
  }

  #ledgerOf(partition: number): RowLedger {
    if (partition < HINT_PARTITIONS) return this.#ledger;
    return partition >= GC_EPOCH_PARTITION ? this.#gcEpoch : this.#hints;
  }

  /** Discards most of the lease, so that it runs out during a run. */
  #spendEpochs(lease: EpochLease): void {
    const { leaseBlock } = this.#deps;
    this.#leaseEnd = lease.end;
    const first = lease.take();
    if (first === undefined) return;
    let left = lease.end - first - 1;
    for (; left > leaseBlock; left--) lease.take();
    this.#leaseLeft = left;
  }

  #maintainLease({ renewer, lease }: OpenState): void {
    const { leaseBlock, env } = this.#deps;
    if (this.#state !== "open") return;
    if (lease.end > this.#leaseEnd) this.#spendEpochs(lease);
    if (this.#leaseLeft > leaseBlock / 2 || env.now < this.#leaseRetryAt) return;
    renewer.extendIfLow();
  }

  #work(current: number, delayMs: number): void {
    this.#process.later(delayMs, () => {
      if (current !== this.#bootId) return;
      this.#input(() => {
        const { engine } = this.#current!;
        const hasMore = engine.work(WORK_BYTES);
        if (engine.isFull && !this.#wasFull) this.#process.count("log-full");
        this.#wasFull = engine.isFull;
        const idleMs = engine.isFull ? WORK_FULL_MS : WORK_IDLE_MS;
        this.#work(current, hasMore ? WORK_BUSY_MS : idleMs);
      });
    });
  }

  /** Runs the callback as a process input, unless this boot has ended by then. */
  #input(run: () => void): void {
    const current = this.#bootId;
    this.#process.input(() => {
      if (current === this.#bootId) run();
    });
  }

  #onCompleted({ number, answer }: Completed): void {
    const token = this.#tokens.get(number)!;
    this.#tokens.delete(number);
    if (answer === "durable") {
      for (const ledger of this.#ledgers) ledger.complete(number);
    }
    this.#process.completed(token, answer);
  }

  #fail(problem: string): void {
    this.#problem ??= problem;
  }

  #countFindings({ tornBytes, damagedRows, lostRegions }: RecoveryFindings): void {
    if (tornBytes > 0) this.#process.count("log-torn");
    if (damagedRows > 0) this.#process.count("log-rows-damaged");
    if (lostRegions > 0) this.#process.count("log-regions-lost");
  }

  /** Ends the process after a close, and starts the pending boot if there is one. */
  #end(): void {
    this.#resetProcessState();
    this.#stopDisk("process");
    const pendingBoot = this.#pendingBoot;
    this.#pendingBoot = undefined;
    if (pendingBoot !== undefined) this.open(pendingBoot);
  }

  /**
   * After a failed sync the machine is rebooted too, because its cache holds bytes that will never
   * reach the disk.
   */
  #stopDisk(crashScope: CrashScope): void {
    const isMachine = crashScope === "machine" || this.#hasDroppedDirtyBytes;
    this.#hasDroppedDirtyBytes = false;
    if (isMachine) this.#disk.crash();
    else this.#disk.kill();
  }

  #env(): DiskEnv {
    const { env } = this.#deps;
    return {
      get now(): Instant {
        return env.now;
      },
      complete: (delayMs, ticket) => env.complete(delayMs, ticket),
      onFault: (fault) => {
        if (fault === "dirty-bytes-dropped") this.#hasDroppedDirtyBytes = true;
        env.onFault(fault);
      },
    };
  }

  #resetProcessState(): void {
    this.#damaged = [];
    this.#state = "closed";
    this.#bootId++;
    this.#current = undefined;
    this.#problem = undefined;
    this.#completed = [];
    this.#tokens = new Map();
    this.#leaseLeft = Infinity;
    this.#leaseRetryAt = 0;
    this.#wasFull = false;
  }
}

function identityOnly(copy: DiskCopy): DiskCopy {
  return new Map([...copy].filter(([name]) => IDENTITY_FILES.includes(name)));
}

/** Returns the restart kind for observers: the requested mode, or else the result of the boot. */
function restartOf(boot: BootMode, reason: BootReason): RestartKind | undefined {
  if (boot === "first") return undefined;
  if (boot !== "default" && boot !== "unclean" && boot !== "clean") return boot;
  return reason === "clean" ? "clean" : "unclean";
}
