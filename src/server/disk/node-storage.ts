/**
 * The persistent state of a node: its identity and its rows. This file runs the boot and shutdown
 * sequences.
 *
 *     boot:  lock ─▶ recover the engine ─▶ decideBoot ─▶ persist the identity ─▶ the node may send
 *     stop:  close the engine ─▶ mark the identity clean
 *                             ─▶ quarantine the rows, if requested ─▶ close the files ─▶ unlock
 *
 *     DIR/identity-0, identity-1     the node identity
 *     DIR/place-0, place-1           the boot marker, which detects copies and restores
 *     DIR/format-2 …                 the format version, once an upgrade has been finalized
 *     DIR/handed-over-ID             a removed member's rows may be deleted (`handover-marker.ts`)
 *     DIR/processes-4, process-1/ …  only with several processes (`process-marker.ts`)
 *     DIR/layout                     the initial layout
 *     DIR/addresses-0, addresses-1   the last known addresses of other members
 *     DIR/log/ · rocksdb/ · lmdb/    the rows; only `gramme convert` changes the engine
 *     DIR/custom-NAME/               the rows of a custom engine
 *     DIR/rows.converting/           the copy that `gramme convert` is writing
 *     DIR/log.quarantine-1/ …        restored rows or those of a removed member (`quarantine.ts`)
 *
 * A directory written by another engine is rejected, because an empty store next to the full one
 * would look like data loss.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import type { BackgroundJob } from "../../core/base/background-scheduler.ts";
import {
  type BootDecision,
  type BootReason,
  decideBoot,
} from "../../core/cluster/identity/boot.ts";
import type { StoredIdentity } from "../../core/cluster/identity/identity-file.ts";
import type { NodeIdentity } from "../../core/cluster/identity/identity.ts";
import { LeaseRenewer } from "../../core/cluster/identity/lease-renewer.ts";
import { readPersistedLayout } from "../../core/cluster/rebalance/persisted-layout.ts";
import type { EpochLease } from "../../core/model/causality/epoch-lease.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { memberName, type NodeId } from "../../core/model/node-id.ts";
import type { AppendResult, DiskError } from "../../core/storage/disk.ts";
import type { Engine, DiskWriteResult, EngineEvents } from "../../core/storage/engine.ts";
import type { ScrubResult } from "../../core/storage/log-engine/scrub.ts";
import { isBehind, type StoreMark } from "../../core/storage/store-mark.ts";
import type { StoredEndpoint } from "../../net/tcp/address.ts";
import { AddressFile, deleteAddressFiles } from "./directory/address-file.ts";
import { discardConversion } from "./directory/conversion-directory.ts";
import {
  type DataDirectory,
  openDataDirectory,
  awaitDiskWrite,
} from "./directory/data-directory.ts";
import { DirectoryError } from "./directory/directory-error.ts";
import { inodeOf } from "./directory/ensure-directory.ts";
import { writeFormatVersion } from "./directory/format-marker.ts";
import {
  finishDeletion,
  hasHandoverMarker,
  removeHandoverMarkers,
  startDeletion,
  writeHandoverMarker,
} from "./directory/handover-marker.ts";
import { randomActorId } from "./random-actor.ts";
import { listQuarantined, quarantineData, nextQuarantinePath } from "./directory/quarantine.ts";
import { verifyLayoutFile, layoutDigest } from "./directory/layout-file.ts";
import { type OnRecoveryProgress, type OpenedEngine, openEngine } from "./open-engine.ts";
import { BootMarker } from "./directory/boot-marker.ts";
import { storedEngines } from "./stored-engines.ts";
import { engineKindOf, type StorageSettings } from "./resolved-storage.ts";
import { claimForProcesses } from "./directory/process-marker.ts";
import type { LogEngineActivity } from "../../core/storage/log-engine/activity.ts";
import type { DiskSpace } from "../../core/node/reports/status.ts";
import { measureDiskSpace } from "./disk-space.ts";

export interface StorageOwner {
  readonly clusterId: string;
  /** The node's name. The directory stores the member id, which may have a suffix. */
  readonly nodeId: string;
  /** The parameters that determine key placement, as one line. See `layout-file.ts`. */
  readonly layout: string;
  /** The number of processes whose data is in this directory. Default: 1. */
  readonly processes?: number;
  /** The memory budget of this process, from which the engine sizes its caches. */
  readonly memoryBytes?: number;
  readonly onProgress?: OnRecoveryProgress;
}

interface NodeStorageParts {
  readonly settings: StorageSettings;
  readonly directory: DataDirectory;
  readonly opened: OpenedEngine;
  readonly engine: LazyEngine;
  readonly findings: string;
  readonly decision: BootDecision;
  readonly removedRows: RemovedRows | undefined;
}

/** The rows of a removed member that this boot has set aside or deleted. */
export interface RemovedRows {
  readonly member: string;
  /** Undefined if the rows were deleted. */
  readonly path: string | undefined;
}

/** The result of opening the engine. */
interface RecoveryResult {
  readonly identity: StoredIdentity;
  readonly rows: StoreMark;
  /** A description of the problems found, or an empty string. */
  readonly findings: string;
}

/**
 * The delay before retrying an extension of the epoch lease that failed on a full disk. The lease
 * is the block of actor epochs that this node has durably reserved (see `EpochLease`).
 */
const LEASE_RETRY_MS = 1_000;

export class NodeStorage {
  readonly settings: StorageSettings;
  readonly identity: NodeIdentity;
  readonly reason: BootReason;
  readonly epochs: EpochLease;
  /** A description of the problems found during recovery, or an empty string. */
  readonly findings: string;
  readonly removedRows: RemovedRows | undefined;
  readonly #directory: DataDirectory;
  readonly #opened: OpenedEngine;
  readonly #engine: LazyEngine;
  readonly #leaseRenewer: LeaseRenewer;
  readonly #addresses: AddressFile;
  readonly #enginePath: string;
  readonly #engineInode: bigint | undefined;
  #events: EngineEvents | undefined = undefined;
  #leaseRetryAt = 0;
  #isVerified: boolean;
  /** If set, `close` moves the rows to this path. */
  #quarantinePath: string | undefined = undefined;
  #isHandedOver = false;
  /** The first fatal error. Nothing is written after it. */
  #problem: string | undefined = undefined;
  #closing: Promise<void> | undefined = undefined;

  private constructor(parts: NodeStorageParts) {
    const { settings, directory, opened, engine, findings, decision } = parts;
    const { identity, reason, lease } = decision;
    this.settings = settings;
    this.identity = identity;
    this.reason = reason;
    this.epochs = lease;
    this.findings = findings;
    this.removedRows = parts.removedRows;
    this.#directory = directory;
    this.#opened = opened;
    this.#engine = engine;
    this.#addresses = new AddressFile(directory.disk);
    this.#enginePath = enginePath(directory, settings);
    this.#engineInode = inodeOf(this.#enginePath);
    this.#isVerified = identity.isVerified;
    this.#leaseRenewer = new LeaseRenewer({
      identity,
      lease,
      file: directory.identityFile,
      onFault: (fault) => this.#onLeaseError(fault),
    });
  }

  /**
   * Rejects with a DirectoryError or a MissingPackageError. `memberId` is the id that the cluster
   * has assigned to the node's name. If the directory belongs to an earlier member with that name,
   * its rows are set aside or deleted, and the node gets a new identity.
   */
  static async open(
    settings: StorageSettings,
    named: StorageOwner,
    memberId?: NodeId,
  ): Promise<NodeStorage> {
    const directory = await openDataDirectory(settings.dir);
    try {
      claimForProcesses(directory.path, named.processes ?? 1);
      const { stored } = directory.identityFile;
      const storedId = stored.kind === "found" ? stored.identity.nodeId : "";
      const isOwn = memberName(storedId) === named.nodeId;
      const owner = isOwn ? { ...named, nodeId: storedId } : named;
      rejectOtherEngines(directory.path, settings);
      const mark = new BootMarker(directory);
      // Check that the directory belongs to this node before modifying anything.
      decideBootOrThrow(directory.path, stored, mark.fingerprint, settings, owner, undefined);
      await discardConversion(directory.path);
      // The rows move first. A crash must never leave them under the new identity.
      const isNewMember = isOwn && memberId !== undefined && memberId !== storedId;
      const removedRows = isNewMember ? moveRemovedRows(directory, settings, storedId) : undefined;
      await finishDeletion(directory.path);
      const previous: StoredIdentity = isNewMember ? { kind: "nothing" } : stored;
      const layoutMismatch = await verifyLayoutFile(directory, owner.layout);
      const opened = await openEngine(
        enginePath(directory, settings),
        settings,
        named.memoryBytes,
        named.onProgress,
      );
      const engine = new LazyEngine(opened);
      const { mark: rows } = opened;
      const findings = [detectDataLoss(previous, opened), opened.findings]
        .filter(isNonEmpty)
        .join("; ");
      try {
        if (layoutMismatch !== undefined && readPersistedLayout(engine.rows) === undefined) {
          throw layoutMismatch;
        }
        // Without a readable identity, the stored layout shows which member wrote the rows.
        const isUnknown = stored.kind !== "found" && !opened.isEmpty;
        const layout = isUnknown ? readPersistedLayout(engine.rows) : undefined;
        const nodeId = memberId ?? layout?.nodeNamed(named.nodeId)?.id ?? owner.nodeId;
        const found = { rows, findings, identity: previous };
        // The lost writes may include removals, so the rows need the restore check.
        const asBooted = opened.isRolledBack === true ? { ...settings, restored: true } : settings;
        const decision = await boot(directory, mark, found, asBooted, { ...named, nodeId });
        return new NodeStorage({
          settings,
          directory,
          opened,
          engine,
          findings,
          decision,
          removedRows,
        });
      } catch (error) {
        await opened.close();
        throw error;
      }
    } catch (error) {
      await closed((done) => directory.close(() => done()));
      throw DirectoryError.of(directory.path, "read it", error);
    }
  }

  /** False while the rows may be restored data that has not passed the restore check. */
  get isVerified(): boolean {
    return this.#isVerified;
  }

  /** Durably records that the rows passed the restore check. Rejects with a DirectoryError. */
  async markVerified(): Promise<void> {
    const { path } = this.#directory;
    await awaitDiskWrite(path, "the result of the restore check", (done) =>
      this.#leaseRenewer.markVerified(done),
    );
    this.#isVerified = true;
  }

  /** The format version with which this boot found the directory. */
  get formatVersion(): number {
    return this.#directory.formatVersion;
  }

  /** Blocks until the version is durable. Throws a DirectoryError. */
  storeFormatVersion(version: number): void {
    writeFormatVersion(this.#directory.path, version);
  }

  /** Makes `close` move the rows aside, and returns their new path. */
  quarantineOnClose(): string {
    this.#quarantinePath ??= nextQuarantinePath(
      this.#directory.path,
      engineKindOf(this.settings.engine),
    );
    return this.#quarantinePath;
  }

  /** Makes `close` record that this member was removed, and that others have all of its data. */
  markHandedOverOnClose(): void {
    this.#isHandedOver = true;
  }

  /** The paths of quarantined rows, including those from earlier boots. */
  get quarantined(): readonly string[] {
    return listQuarantined(this.#directory.path);
  }

  measureSpace(): DiskSpace | undefined {
    return measureDiskSpace(this.settings.dir);
  }

  get lastScrub(): ScrubResult | undefined {
    return this.#opened.lastScrub;
  }

  get activity(): LogEngineActivity | undefined {
    return this.#opened.activity;
  }

  /** The latest layout stored on this node, or undefined if it has stored no layout change. */
  get persistedLayout(): Layout | undefined {
    return readPersistedLayout(this.#engine.rows);
  }

  /** Starts the engine. Call it once. See `OpenedEngine.start`. */
  engine(events: EngineEvents, job?: () => BackgroundJob): Engine {
    this.#events = events;
    const own: EngineEvents = {
      completed: (token, result) => events.completed(token, result),
      loaded: (token) => events.loaded?.(token),
      failed: (problem) => this.#fail(problem),
      readFailed: (problem) => events.readFailed?.(problem),
    };
    return this.#engine.start(own, job);
  }

  /** The last known addresses of other members, for use as additional seeds. */
  get addresses(): readonly string[] {
    return this.#addresses.addresses;
  }

  storeAddress(member: string, address: string, endpoint?: string): void {
    this.#addresses.storeAddress(member, address, endpoint);
  }

  dropAddresses(members: readonly string[]): void {
    this.#addresses.dropAddresses(members);
  }

  /** The IP addresses at which the members that advertise a name were last seen. */
  get endpoints(): readonly StoredEndpoint[] {
    return this.#addresses.endpoints;
  }

  /** Extends the epoch lease if it is running low. It is cheap enough to call on every tick. */
  renewLease(): void {
    if (this.#problem !== undefined || this.#closing !== undefined) return;
    if (!this.epochs.runsLow || performance.now() < this.#leaseRetryAt) return;
    this.#leaseRenewer.extendIfLow();
  }

  /** Writes and syncs of an open file succeed even after it is deleted, so only this notices it. */
  checkDirectory(): void {
    if (inodeOf(this.#enginePath) === this.#engineInode) return;
    const remedy = "close a store before you delete or move its directory";
    this.#fail(`the files were deleted or replaced while they were in use: ${remedy}`);
  }

  /**
   * Called when peers reject this boot because they know a higher generation, which means that the
   * directory or a clock was rolled back. Writes a new identity for the next boot.
   */
  markSuperseded(known: number | undefined, done: (result: AppendResult) => void): void {
    const { identity } = this;
    const actor = randomActorId();
    const generation = Math.max(identity.generation, known ?? 0, Date.now()) + 1;
    this.#problem = "peers have seen a newer boot of this node";
    const fresh = { actor, generation, leaseEnd: 1, bootFloor: 0 };
    const unverified = { isClean: false, isVerified: false, hasLaterGcEpoch: true };
    this.#directory.identityFile.write({ ...identity, ...fresh, ...unverified }, done);
  }

  /**
   * Call this after the engine has closed or failed. `isClean` means that no state remains only in
   * memory. A clean close rejects with a DirectoryError if any
   * operation failed. Only the first call has an effect.
   */
  close(isClean: boolean): Promise<void> {
    this.#closing ??= this.#close(isClean);
    return this.#closing;
  }

  async #close(isClean: boolean): Promise<void> {
    const closingEngine = this.#opened.close();
    await this.#addresses.close();
    this.#checkResult(await closingEngine);
    if (isClean && this.#problem === undefined) {
      const { mark } = this.#opened;
      this.#checkResult(
        await new Promise((resolve) => this.#leaseRenewer.stopClean(mark, resolve)),
      );
    }
    try {
      const { path } = this.#directory;
      const isHealthy = this.#problem === undefined;
      if (this.#isHandedOver && isHealthy) writeHandoverMarker(path, this.identity.nodeId);
      if (this.#quarantinePath !== undefined && isHealthy) {
        quarantineData(path, engineKindOf(this.settings.engine), this.#quarantinePath);
      }
    } finally {
      await closed((done) => this.#directory.close(() => done()));
    }
    if (!isClean || this.#problem === undefined) return;
    const problem = `the node did not shut down cleanly: ${this.#problem}`;
    throw new DirectoryError(
      this.#directory.path,
      problem,
      "no action is needed: the next start recovers as it does after a crash",
    );
  }

  #checkResult(result: AppendResult): void {
    if (result !== "done" && result !== "full") this.#fail(result.problem);
  }

  #onLeaseError(fault: "full" | DiskError): void {
    if (fault === "full") this.#leaseRetryAt = performance.now() + LEASE_RETRY_MS;
    else this.#fail(fault.problem);
  }

  #fail(problem: string): void {
    if (this.#problem !== undefined) return;
    this.#problem = problem;
    void this.#opened.close();
    this.#events?.failed(`${problem} (data directory ${this.#directory.path})`);
  }
}

/** Moves the rows of a removed member out of use. Returns undefined if there are none. */
function moveRemovedRows(
  directory: DataDirectory,
  settings: StorageSettings,
  member: string,
): RemovedRows | undefined {
  if (!existsSync(enginePath(directory, settings))) return undefined;
  const engine = engineKindOf(settings.engine);
  if (hasHandoverMarker(directory.path, member)) {
    startDeletion(directory.path, engine);
    return { member, path: undefined };
  }
  const path = nextQuarantinePath(directory.path, engine);
  quarantineData(directory.path, engine, path);
  return { member, path };
}

async function boot(
  directory: DataDirectory,
  mark: BootMarker,
  found: RecoveryResult,
  settings: StorageSettings,
  owner: StorageOwner,
): Promise<BootDecision> {
  const { identityFile, path } = directory;
  const decision = decideBootOrThrow(
    path,
    found.identity,
    mark.fingerprint,
    settings,
    owner,
    found,
  );
  // New, restored or damaged rows may differ from those that were handed over.
  const isSameStore = decision.reason === "clean" || decision.reason === "unclean";
  if (!isSameStore || isNonEmpty(found.findings)) removeHandoverMarkers(path);
  // A copy started elsewhere must not contact the cluster of the original.
  if (decision.reason === "copied" || decision.reason === "restored") {
    await deleteAddressFiles(directory);
  }
  await mark.rotate();
  const identity = { ...decision.identity, dirFingerprint: mark.fingerprint };
  await awaitDiskWrite(path, "the identity", (done) => identityFile.write(identity, done));
  await mark.removePrevious();
  return { ...decision, identity };
}

function decideBootOrThrow(
  path: string,
  stored: StoredIdentity,
  fingerprint: string,
  { restored }: StorageSettings,
  { clusterId, nodeId, layout }: StorageOwner,
  found: RecoveryResult | undefined,
): BootDecision {
  const decision = decideBoot(stored, {
    clusterId,
    nodeId,
    freshActor: randomActorId(),
    wallMs: Date.now(),
    dirFingerprint: fingerprint,
    engineLost: found !== undefined && isNonEmpty(found.findings),
    rows: found?.rows,
    layout: layoutDigest(layout),
    restored,
    knownGeneration: undefined,
  });
  if (!("problem" in decision)) return decision;
  throw new DirectoryError(path, decision.problem, "the directory was not modified");
}

export function enginePath({ path }: DataDirectory, { engine }: StorageSettings): string {
  return join(path, engineKindOf(engine));
}

/** Describes missing or rolled-back rows, which the engine cannot detect by itself. */
function detectDataLoss(stored: StoredIdentity, { isEmpty, mark }: OpenedEngine): string {
  if (stored.kind !== "found") return "";
  const { rows, isVerified } = stored.identity;
  // The unverified rows were quarantined, or an operator deleted them.
  if (isEmpty && !isVerified) return "";
  if (isEmpty && rows?.writes !== 0) return "all rows are missing";
  return isBehind(mark, rows)
    ? "the rows are older than the node identity: they were rolled back"
    : "";
}

function isNonEmpty(finding: string): boolean {
  return finding !== "";
}

export function rejectOtherEngines(path: string, { engine }: StorageSettings): void {
  const kind = engineKindOf(engine);
  const other = storedEngines(path).find((name) => name !== kind);
  if (other === undefined) return;
  const problem = `it was written by the ${other} engine, but the settings specify ${kind}`;
  const option = other.startsWith("custom-") ? "open() with that engine" : `--engine ${other}`;
  throw new DirectoryError(path, problem, `use ${option}, or run gramme convert`);
}

function closed(close: (done: () => void) => void): Promise<void> {
  return new Promise(close);
}

/**
 * Starts an opened engine on its first read, and attaches the event listener later. The boot needs
 * to read stored rows to decide whether the node can start at all.
 */

class LazyEngine implements EngineEvents {
  readonly #opened: Pick<OpenedEngine, "start">;
  #engine: Engine | undefined = undefined;
  #events: EngineEvents | undefined = undefined;
  #job: (() => BackgroundJob) | undefined = undefined;
  #problem: string | undefined = undefined;
  #readProblem: string | undefined = undefined;

  constructor(opened: Pick<OpenedEngine, "start">) {
    this.#opened = opened;
  }

  /** The engine, for reading only until `start` is called. */
  get rows(): Engine {
    this.#engine ??= this.#opened.start(this, () => this.#job?.());
    return this.#engine;
  }

  /** Attaches the listener. Call it once. See `OpenedEngine.start`. */
  start(events: EngineEvents, job?: () => BackgroundJob): Engine {
    const { rows } = this;
    this.#events = events;
    this.#job = job;
    const problem = this.#problem;
    if (problem !== undefined) setImmediate(() => events.failed(problem));
    if (this.#readProblem !== undefined) events.readFailed?.(this.#readProblem);
    return rows;
  }

  completed(token: number, result: DiskWriteResult): void {
    this.#events?.completed(token, result);
  }

  loaded(token: number): void {
    this.#events?.loaded?.(token);
  }

  failed(problem: string): void {
    if (this.#events === undefined) this.#problem = problem;
    else this.#events.failed(problem);
  }

  readFailed(problem: string): void {
    if (this.#events === undefined) this.#readProblem = problem;
    else this.#events.readFailed?.(problem);
  }
}
