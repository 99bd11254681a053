/**
 * What a node has on its disk, opened: who it is, and the rows it keeps.
 *
 *     data directory ─▶ engine recovered ─▶ boot decided ─▶ identity durable ─▶ the node may speak
 *     stop:  engine closed ─▶ trees kept ─▶ identity says clean ─▶ files closed ─▶ unlocked
 *                                                    rows given up: moved aside ─┘
 *
 *     DIR/identity-0, identity-1     who the node is
 *     DIR/place-0, place-1           that it is this directory, and as the last boot left it
 *     DIR/layout                     under which its keys were placed
 *     DIR/addresses-0, addresses-1   where the other members were
 *     DIR/trees                      sums of its rows, from a clean stop to the next start
 *     DIR/log/ · lmdb/ · level/      its rows: one engine for a directory, for ever
 *     DIR/log.given-up-1/ …          rows that were put back and were too old (`given-up-rows.ts`)
 *
 * A directory that another engine has written to is refused: an empty store beside the full one
 * would look like lost data.
 */
import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { join } from "node:path";
import {
  type BootDecision,
  type BootReason,
  decideBoot,
} from "../../core/cluster/identity/boot.ts";
import type { NodeIdentity } from "../../core/cluster/identity/identity.ts";
import { LeaseRenewer } from "../../core/cluster/identity/lease-renewer.ts";
import { PersistedLayout } from "../../core/cluster/rebalance/persisted-layout.ts";
import { SystemRows } from "../../core/cluster/rebalance/system-rows.ts";
import type { EpochLease } from "../../core/model/causality/epoch-lease.ts";
import { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { AppendResult, DiskError } from "../../core/storage/disk.ts";
import type { Engine, DiskWriteResult, EngineEvents } from "../../core/storage/engine.ts";
import type { LogActivity } from "../../core/storage/log/log-engine.ts";
import type { ScrubResult } from "../../core/storage/log/scrub.ts";
import { isBehind, type StoreMark } from "../../core/storage/store-mark.ts";
import { AddressFile, deleteAddressFiles } from "./address-file.ts";
import { type DataDirectory, openDataDirectory, awaitDiskWrite } from "./data-directory.ts";
import { DirectoryError } from "./directory-error.ts";
import { randomActorId } from "./random-actor.ts";
import { listQuarantined, quarantineData, nextQuarantinePath } from "./quarantine.ts";
import { verifyLayoutFile, layoutDigest } from "./layout-file.ts";
import { type OpenedEngine, openEngine } from "./open-engine.ts";
import { BootMarker } from "./boot-marker.ts";
import { ENGINE_KINDS, type StorageSettings } from "./storage-settings.ts";
import { deleteTrees, saveTrees, loadTrees } from "./merkle-snapshot-file.ts";

export interface StorageOwner {
  /** Undefined: whatever is stored, else a new one is drawn. */
  readonly clusterId: string | undefined;
  readonly nodeId: string;
  /** What the place of a key follows from, as a line. */
  readonly layout: string;
}

interface NodeStorageParts {
  readonly settings: StorageSettings;
  readonly directory: DataDirectory;
  readonly opened: OpenedEngine;
  readonly engine: LazyEngine;
  readonly findings: string;
  readonly decision: BootDecision;
  readonly trees: Uint8Array | undefined;
}

/** What the engine found. */
interface RecoveryResult {
  readonly rows: StoreMark;
  /** In words; empty when nothing is wrong. */
  readonly findings: string;
}

/** A block that the disk had no room for is tried again after this. */
const LEASE_RETRY_MS = 1_000;

export class NodeStorage {
  readonly settings: StorageSettings;
  readonly identity: NodeIdentity;
  readonly reason: BootReason;
  readonly epochs: EpochLease;
  /** What the engine found that a clean stop does not leave, in words; empty when nothing. */
  readonly findings: string;
  readonly #directory: DataDirectory;
  readonly #opened: OpenedEngine;
  readonly #engine: LazyEngine;
  readonly #leaseRenewer: LeaseRenewer;
  readonly #addresses: AddressFile;
  #trees: Uint8Array | undefined;
  #events: EngineEvents | undefined = undefined;
  #leaseRetryAt = 0;
  #isVerified: boolean;
  /** Where the rows go at the end, if they are given up. */
  #quarantinePath: string | undefined = undefined;
  /** After it nothing is written any more. */
  #problem: string | undefined = undefined;
  #closing: Promise<void> | undefined = undefined;

  private constructor(parts: NodeStorageParts) {
    const { settings, directory, opened, engine, findings, decision, trees } = parts;
    const { identity, reason, lease } = decision;
    this.settings = settings;
    this.identity = identity;
    this.reason = reason;
    this.epochs = lease;
    this.findings = findings;
    this.#directory = directory;
    this.#opened = opened;
    this.#engine = engine;
    this.#trees = trees;
    this.#addresses = new AddressFile(directory.disk);
    this.#isVerified = identity.isVerified;
    this.#leaseRenewer = new LeaseRenewer({
      identity,
      lease,
      file: directory.identityFile,
      onFault: (fault) => this.#onLeaseError(fault),
    });
  }

  /** Rejects with a DirectoryError, or with LibraryMissing. */
  static async open(settings: StorageSettings, owner: StorageOwner): Promise<NodeStorage> {
    const directory = openDataDirectory(settings.dir);
    try {
      rejectOtherEngines(directory.path, settings);
      const mark = new BootMarker(directory);
      // Whose it is, is known before anything in it is touched.
      decideBootOrThrow(directory, mark.fingerprint, settings, owner, undefined);
      const layoutMismatch = await verifyLayoutFile(directory, owner.layout);
      const savedTrees = loadTrees(directory, enginePath(directory, settings));
      const opened = await openEngine(enginePath(directory, settings), settings);
      const engine = new LazyEngine(opened);
      const { mark: rows } = opened;
      const findings = [detectDataLoss(directory, opened), opened.findings]
        .filter(isNonEmpty)
        .join("; ");
      try {
        if (layoutMismatch !== undefined && readPersistedLayout(engine.rows) === undefined) {
          throw layoutMismatch;
        }
        const decision = await boot(directory, mark, { rows, findings }, settings, owner);
        const trees = decision.reason === "clean" ? savedTrees : undefined;
        return new NodeStorage({
          settings,
          directory,
          opened,
          engine,
          findings,
          decision,
          trees,
        });
      } catch (error) {
        await opened.close();
        throw error;
      }
    } catch (error) {
      await closed((done) => directory.close(() => done()));
      throw error;
    }
  }

  get #rows(): string {
    return enginePath(this.#directory, this.settings);
  }

  /** Otherwise its rows may have been put back: see `core/identity/settling.ts`. */
  get isVerified(): boolean {
    return this.#isVerified;
  }

  /** The rows may be believed, from now on and durably. Rejects with a DirectoryError. */
  async markVerified(): Promise<void> {
    const { path } = this.#directory;
    await awaitDiskWrite(path, "that its rows are settled", (done) =>
      this.#leaseRenewer.markVerified(done),
    );
    this.#isVerified = true;
  }

  /** When this is closed, the rows are moved out of the way: answers where to. */
  quarantineOnClose(): string {
    this.#quarantinePath ??= nextQuarantinePath(this.#directory.path, this.settings.engine);
    return this.#quarantinePath;
  }

  /** Where rows lie that were given up, also by earlier boots. */
  get quarantined(): readonly string[] {
    return listQuarantined(this.#directory.path);
  }

  get lastScrub(): ScrubResult | undefined {
    return this.#opened.lastScrub;
  }

  get activity(): LogActivity | undefined {
    return this.#opened.activity;
  }

  /** That the cluster has gone over to, if it ever has; as this node has heard of it last. */
  get persistedLayout(): Layout | undefined {
    return readPersistedLayout(this.#engine.rows);
  }

  /** Once. See `OpenedEngine.begin`. */
  engine(events: EngineEvents, share?: () => number): Engine {
    this.#events = events;
    const own: EngineEvents = {
      completed: (token, result) => events.completed(token, result),
      failed: (problem) => this.#fail(problem),
    };
    return this.#engine.start(own, share);
  }

  /** Where members were when this node met them last: somewhere to ask. */
  get addresses(): readonly string[] {
    return this.#addresses.addresses;
  }

  storeAddress(member: string, address: string): void {
    this.#addresses.storeAddress(member, address);
  }

  /** Of exactly the rows that are there, if a clean stop has left them. Once. */
  takeTrees(): Uint8Array | undefined {
    const trees = this.#trees;
    this.#trees = undefined;
    return trees;
  }

  /** Called at the end of every turn of the host: it costs a comparison. */
  renewLease(): void {
    if (this.#problem !== undefined || this.#closing !== undefined) return;
    if (!this.epochs.runsLow || performance.now() < this.#leaseRetryAt) return;
    this.#leaseRenewer.extendIfLow();
  }

  /**
   * Peers have refused this boot for an older one than that of the generation which they know: the
   * directory was set back under the node, or a clock was. It goes on under a new identity at its
   * next start.
   */
  markSuperseded(known: number | undefined, done: (result: AppendResult) => void): void {
    const { identity } = this;
    const actor = randomActorId();
    const generation = Math.max(identity.generation, known ?? 0, Date.now()) + 1;
    this.#problem = "peers know a younger boot";
    const fresh = { actor, generation, leaseEnd: 1, bootFloor: 0 };
    const unverified = { isClean: false, isVerified: false, hasLaterGcEpoch: true } as const;
    this.#directory.identityFile.write({ ...identity, ...fresh, ...unverified }, done);
  }

  /**
   * After the engine was closed, or has failed. Clean is a stop that leaves nothing in memory
   * alone; then sums of the rows may be kept. It rejects with a DirectoryError when something
   * failed on the way. The first call counts.
   */
  close(isClean: boolean, trees?: Uint8Array): Promise<void> {
    this.#closing ??= this.#close(isClean, trees);
    return this.#closing;
  }

  async #close(isClean: boolean, trees: Uint8Array | undefined): Promise<void> {
    const closingEngine = this.#opened.close();
    await this.#addresses.close();
    this.#checkResult(await closingEngine);
    if (isClean && this.#problem === undefined) {
      if (trees !== undefined && isDurableAtRest(this.settings)) {
        await saveTrees(this.#directory, this.identity.generation, this.#rows, trees);
      }
      const { mark } = this.#opened;
      this.#checkResult(
        await new Promise((resolve) => this.#leaseRenewer.stopClean(mark, resolve)),
      );
    }
    try {
      const { path } = this.#directory;
      const isHealthy = this.#problem === undefined;
      if (this.#quarantinePath !== undefined && isHealthy) {
        quarantineData(path, this.settings.engine, this.#quarantinePath);
      }
    } finally {
      await closed((done) => this.#directory.close(() => done()));
    }
    if (!isClean || this.#problem === undefined) return;
    const problem = `the node did not stop in order: ${this.#problem}`;
    throw new DirectoryError(this.#directory.path, problem, "the next start takes it for a crash");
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

async function boot(
  directory: DataDirectory,
  mark: BootMarker,
  found: RecoveryResult,
  settings: StorageSettings,
  owner: StorageOwner,
): Promise<BootDecision> {
  const decision = decideBootOrThrow(directory, mark.fingerprint, settings, owner, found);
  await deleteTrees(directory);
  // A copy that is tried out elsewhere must not go and find the cluster of the original.
  if (decision.reason === "copied" || decision.reason === "restored") {
    await deleteAddressFiles(directory);
  }
  await mark.rotate();
  const identity = { ...decision.identity, dirFingerprint: mark.fingerprint };
  const { identityFile, path } = directory;
  await awaitDiskWrite(path, "the identity", (done) => identityFile.write(identity, done));
  await mark.removePrevious();
  return { ...decision, identity };
}

function decideBootOrThrow(
  { identityFile: { stored }, path }: DataDirectory,
  fingerprint: string,
  { restored }: StorageSettings,
  { clusterId, nodeId, layout }: StorageOwner,
  found: RecoveryResult | undefined,
): BootDecision {
  const storedCluster = stored.kind === "found" ? stored.identity.clusterId : undefined;
  const decision = decideBoot(stored, {
    clusterId: clusterId ?? storedCluster ?? `solo-${randomUUID()}`,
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
  throw new DirectoryError(path, decision.problem, "nothing was changed in it");
}

/** LevelDB that does not sync leaves it to the system when its last writes are on the disk. */
function isDurableAtRest({ engine, sync }: StorageSettings): boolean {
  return engine !== "level" || sync === "always";
}

function enginePath({ path }: DataDirectory, { engine }: StorageSettings): string {
  return join(path, engine);
}

/** What the engine cannot find, because it is not there. */
function detectDataLoss(
  { identityFile: { stored } }: DataDirectory,
  { isEmpty, mark }: OpenedEngine,
): string {
  if (stored.kind !== "found") return "";
  const { rows, isVerified } = stored.identity;
  // It gave them up, or somebody had enough of them.
  if (isEmpty && !isVerified) return "";
  if (isEmpty && rows?.writes !== 0) return "all its rows are gone";
  return isBehind(mark, rows) ? "its rows are older than the node: they were set back" : "";
}

function isNonEmpty(finding: string): boolean {
  return finding !== "";
}

function rejectOtherEngines(path: string, { engine }: StorageSettings): void {
  const other = ENGINE_KINDS.find((kind) => kind !== engine && existsSync(join(path, kind)));
  if (other === undefined) return;
  const problem = `it was written by the engine ${other}, and the settings name ${engine}`;
  throw new DirectoryError(path, problem, `choose ${other}, or another directory`);
}

function closed(close: (done: () => void) => void): Promise<void> {
  return new Promise(close);
}

/**
 * An opened engine that is begun when somebody wants to read of it, and told later who hears what
 * it says: what a node has kept may decide whether there will be one.
 */

class LazyEngine implements EngineEvents {
  readonly #opened: Pick<OpenedEngine, "start">;
  #engine: Engine | undefined = undefined;
  #events: EngineEvents | undefined = undefined;
  #share: () => number = () => 1;
  #problem: string | undefined = undefined;

  constructor(opened: Pick<OpenedEngine, "start">) {
    this.#opened = opened;
  }

  /** To be read only, until somebody hears it. */
  get rows(): Engine {
    this.#engine ??= this.#opened.start(this, () => this.#share());
    return this.#engine;
  }

  /** Once. See `OpenedEngine.begin`. */
  start(events: EngineEvents, share: () => number = () => 1): Engine {
    const { rows } = this;
    this.#events = events;
    this.#share = share;
    const problem = this.#problem;
    if (problem !== undefined) setImmediate(() => events.failed(problem));
    return rows;
  }

  completed(token: number, result: DiskWriteResult): void {
    this.#events?.completed(token, result);
  }

  failed(problem: string): void {
    if (this.#events === undefined) this.#problem = problem;
    else this.#events.failed(problem);
  }
}

/**
 * The layout among the rows of a node: there is one once its cluster has gone over to another than
 * that of its birth. It is what counts then, whatever the settings say of members.
 */

/** Before every one that was ever agreed on. */
const PLACEHOLDER_LAYOUT = new Layout({
  epoch: 1,
  clusterId: "none",
  strategy: "none",
  replicas: 1,
  partitionCount: 16,
  nodes: [{ id: "none" as NodeId, address: "", weight: 1, zone: "" }],
  ownerIndexes: new Uint16Array(16),
});

function readPersistedLayout(rows: Engine): Layout | undefined {
  const own = new SystemRows({ get: rows.get.bind(rows), persist: () => {} }, { high: 0, low: 0 });
  const { current } = new PersistedLayout(PLACEHOLDER_LAYOUT, own, () => {});
  return current === PLACEHOLDER_LAYOUT ? undefined : current;
}
