/**
 * The state machine for one partition that is being transferred to this node.
 *
 *     fencing ──enough old owners fenced────▶ reading ──all sources read──▶ storing ──▶ done
 *        │                                       │ a source is down or has unreadable rows:
 *        └─ retried until then                   └─ the other old owners are read too
 *
 * An old owner is fenced once it has durably adopted the new epoch. Reading starts when every old
 * owner that is up, and at least half of all old owners, is fenced.
 *
 * During the transfer, writes go to this node as well as to the old owners. A row either existed
 * when the scan started or arrives as a write, so none is missed. Rows are merged with the local
 * ones, so their order and duplicates do not matter. Completion is persisted, so that a restart
 * does not repeat a finished transfer.
 *
 * Each source is read twice: first its rows, then their metadata, to verify that the local rows
 * include everything in the source. A page that fails verification is fetched again. See
 * docs/internals/decisions/0017-transfer-verification.md.
 */
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/ring/key.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { NO_CURSOR } from "../../storage/page-reader.ts";
import type { DowntimeTracker } from "./downtime-tracker.ts";
import type { LayoutConfig } from "./layout-config.ts";
import type { LayoutMessage, TransferPageResponse } from "./messages.ts";
import type { QuorumOverlap, TransferSources } from "./transfer-sources.ts";

export interface TransferDeps {
  /** Returns a request ID that this node has not used before. */
  readonly nextId: () => number;
  readonly partition: number;
  readonly epoch: number;
  /** The old owners, which must be fenced. Empty for a refill, because no owner changes. */
  readonly before: readonly NodeId[];
  /** Whether some of the old owners are at least half of them. */
  readonly isHalf: QuorumOverlap;
  readonly self: NodeId;
  readonly sources: TransferSources;
  /**
   * The sources that are copied before they are verified. With `none`, this node is expected to
   * have their rows already. A refill, or a transfer in a cluster with regions, uses `first`,
   * because the replicas are mostly identical.
   */
  readonly copies: "all" | "first" | "none";
  readonly config: LayoutConfig;
  readonly isUp: (peer: NodeId) => boolean;
  readonly downtime: DowntimeTracker;
  readonly send: (to: NodeId, message: LayoutMessage) => void;
}

export class Transfer {
  /** The ID of the current request. It changes with the cursor, so late pages are ignored. */
  id: number;
  readonly partition: number;
  readonly epoch: number;
  readonly sources: TransferSources;
  /** Moved forward by the time that the transfer was paused. */
  startedAt: Instant;
  readonly #deps: TransferDeps;
  #state: "fencing" | "reading" | "storing" = "fencing";
  readonly #fenced: Set<NodeId>;
  /** The sources still to be read. The first one is being read now. */
  #remaining: NodeId[] = [];
  readonly #read: NodeId[] = [];
  readonly #skipped: NodeId[] = [];
  #usesFallbacks = false;
  /** Verification switches to `repairing` for one page when it finds missing rows. */
  #pass: "copying" | "verifying" | "repairing";
  #cursor: string = NO_CURSOR;
  /** Whether a page of the current scan has reported missing rows. */
  #isDamaged = false;
  #requestAt: Instant;
  /** The sources that have a damaged row for a key that this node had no row for at the time. */
  readonly damagedAt: Set<NodeId> = new Set();
  /** The keys of those rows. */
  readonly damagedKeys: Set<Key> = new Set();
  rows = 0;
  bytes = 0;

  constructor(now: Instant, deps: TransferDeps) {
    this.id = deps.nextId();
    this.partition = deps.partition;
    this.epoch = deps.epoch;
    this.sources = deps.sources;
    this.startedAt = now;
    this.#deps = deps;
    this.#pass = this.#firstPass;
    this.#requestAt = now;
    this.#fenced = new Set(deps.before.includes(deps.self) ? [deps.self] : []);
  }

  get nextDeadline(): Instant {
    return this.#state === "storing" ? Number.POSITIVE_INFINITY : this.#requestAt;
  }

  /** The sources that were read completely. */
  get from(): readonly NodeId[] {
    return this.#read;
  }

  /** The sources that were skipped because they were down for too long. */
  get skipped(): readonly NodeId[] {
    return this.#skipped;
  }

  /** Whether the transfer is requesting pages. */
  get isReading(): boolean {
    return this.#state === "reading";
  }

  get isVerifying(): boolean {
    return this.#pass === "verifying";
  }

  /** Whether all rows have been received and only need to become durable. */
  get isComplete(): boolean {
    return this.#state === "reading" && this.#remaining.length === 0 && this.#isEnough;
  }

  /** If fallback sources are in use, at least half of the old owners must have been read. */
  get #isEnough(): boolean {
    const { isHalf, self } = this.#deps;
    if (!this.#usesFallbacks || this.sources.fallbacks.length === 0) return true;
    return isHalf((node) => node === self || this.#read.includes(node));
  }

  store(): void {
    this.#state = "storing";
  }

  /** The node that the transfer is waiting for, if any. */
  get waitsFor(): NodeId | undefined {
    if (this.#state === "reading") return this.#remaining[0];
    return this.#deps.before.find((node) => !this.#fenced.has(node));
  }

  advance(now: Instant): void {
    if (now < this.#requestAt || this.#state === "storing") return;
    this.#requestAt = now + this.#deps.config.repeatMs;
    if (this.#state === "fencing") return this.#requestFences(now);
    this.#skipDownSource(now);
    if (this.#remaining.length > 0) this.#requestPage();
  }

  onFenced(now: Instant, from: NodeId): void {
    if (this.#state !== "fencing" || !this.#deps.before.includes(from)) return;
    this.#fenced.add(from);
    this.#startReading(now);
  }

  isWaitingFor(from: NodeId, { kind }: TransferPageResponse): boolean {
    if ((kind === "metadata-response") !== this.isVerifying) return false;
    return this.#state === "reading" && from === this.#remaining[0];
  }

  /** Called after the expected page has been merged or verified. */
  onRows(now: Instant, from: NodeId, response: TransferPageResponse): void {
    if (response.kind === "rows-response") {
      this.rows += response.rows.length;
      for (const { key, record } of response.rows) this.bytes += key.length + record.length;
    }
    this.#moveTo(response.next, response.isDamaged);
    this.#requestAt = now;
    if (this.#pass === "repairing") this.#pass = "verifying";
    if (response.next !== NO_CURSOR) return;
    if (response.isDamaged) this.#addFallbackSources();
    // If only the first source is copied, the next one verifies the same rows.
    const isVerifiedByNext = this.#deps.copies === "first" && this.#remaining.length > 1;
    if (this.#pass === "copying" && this.rows > 0 && !isVerifiedByNext) {
      this.#pass = "verifying";
      return this.#startScan();
    }
    this.#read.push(from);
    this.#nextSource();
  }

  /** Called when the expected metadata page lists data that is missing locally. */
  onMissingRows(now: Instant): void {
    this.#pass = "repairing";
    this.#requestAt = now;
  }

  /** Restarts the scan, because the source rejected the cursor or the epoch. */
  onRejected(now: Instant, from: NodeId): void {
    if (this.#state !== "reading" || from !== this.#remaining[0]) return;
    this.#startScan();
    this.#requestAt = now + this.#deps.config.repeatMs;
  }

  #requestFences(now: Instant): void {
    const { partition, epoch, before, send } = this.#deps;
    const { id } = this;
    for (const node of before) {
      if (!this.#fenced.has(node)) send(node, { kind: "fence-request", id, partition, epoch });
    }
    this.#startReading(now);
  }

  /**
   * Whether half of the old owners, including all reachable ones, have adopted the epoch. A write
   * for the old epoch can then no longer be acknowledged.
   */
  get isFenced(): boolean {
    const { before, isHalf, isUp } = this.#deps;
    if (!isHalf((node) => this.#fenced.has(node))) return false;
    return before.every((node) => this.#fenced.has(node) || !isUp(node));
  }

  #startReading(now: Instant): void {
    if (!this.isFenced) return;
    this.#state = "reading";
    this.#remaining = [...this.sources.all];
    this.#requestAt = now;
  }

  /** Skips a source that has been down for too long, if half of the old owners are reachable. */
  #skipDownSource(now: Instant): void {
    const { downtime, isHalf, isUp, self } = this.#deps;
    const source = this.#remaining[0];
    if (source === undefined) return this.#addFallbackSources();
    if (!downtime.isLongDown(now, source)) return;
    if (this.sources.fallbacks.length > 0 && !isHalf((node) => node === self || isUp(node))) return;
    this.#skipped.push(source);
    this.#nextSource();
    this.#addFallbackSources();
  }

  #nextSource(): void {
    this.#remaining.shift();
    this.#pass = this.#firstPass;
    this.#startScan();
  }

  get #firstPass(): "copying" | "verifying" {
    const { copies } = this.#deps;
    const isCopied = copies === "all" || (copies === "first" && this.#read.length === 0);
    return isCopied ? "copying" : "verifying";
  }

  #startScan(): void {
    this.#moveTo(NO_CURSOR, false);
  }

  #moveTo(cursor: string, isDamaged: boolean): void {
    this.id = this.#deps.nextId();
    this.#cursor = cursor;
    this.#isDamaged = isDamaged;
  }

  /** Adds all other reachable old owners as sources. */
  #addFallbackSources(): void {
    this.#usesFallbacks = true;
    const { isUp } = this.#deps;
    for (const node of this.sources.fallbacks) {
      if (isUp(node) && !this.#read.includes(node) && !this.#remaining.includes(node)) {
        this.#remaining.push(node);
      }
    }
  }

  #requestPage(): void {
    const { partition, epoch, send } = this.#deps;
    const page = { id: this.id, isDamaged: this.#isDamaged, cursor: this.#cursor };
    const kind = this.isVerifying ? "metadata-request" : "rows-request";
    send(this.#remaining[0]!, { kind, partition, epoch, ...page });
  }
}
