/**
 * One partition that this node is about to own, on its way here.
 *
 *     fencing ──half of them go by the new row──▶ reading ──all sources told──▶ storing ──▶ done
 *        │                                             │ source lost, or with rows it cannot read:
 *        └─ asked again until then                     └─ the other old owners are read too
 *
 * While it lasts, writes are sent here as well as to the old owners. What is read was there when
 * the reading began or came since: in both cases nothing is missed. The rows are joined to what is
 * here already, in any order, as often as they come. That all of it is durable is written down, so
 * that a restart does not begin anew.
 *
 * A source is read twice: for its rows, then for their outlines, to verify that what is stored here
 * knows all that the source does (decision 17). A page that it does not know comes again.
 */
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { DowntimeTracker } from "./downtime-tracker.ts";
import type { LayoutConfig } from "./layout-config.ts";
import type { LayoutMessage, TransferPageResponse } from "./messages.ts";
import { halfOf, type TransferSources } from "./transfer-sources.ts";

export interface TransferDeps {
  /** One that none of this node's questions has had. */
  readonly nextId: () => number;
  readonly partition: number;
  readonly epoch: number;
  readonly before: readonly NodeId[];
  readonly self: NodeId;
  readonly sources: TransferSources;
  /** This node holds the partition already: it has only to verify that it lacks nothing. */
  readonly isAlreadyOwner: boolean;
  readonly config: LayoutConfig;
  readonly isUp: (peer: NodeId) => boolean;
  readonly downtime: DowntimeTracker;
  readonly send: (to: NodeId, message: LayoutMessage) => void;
}

export class Transfer {
  /**
   * Of what it asks now. Whenever it begins to read anew it is another one: pages of two readings
   * do not fit together, since rows come, go and grow meanwhile.
   */
  id: number;
  readonly partition: number;
  readonly epoch: number;
  readonly sources: TransferSources;
  /** Later by as long as it was paused. */
  startedAt: Instant;
  readonly #deps: TransferDeps;
  #state: "fencing" | "reading" | "storing" = "fencing";
  readonly #fenced: Set<NodeId>;
  /** Still to be read, the first one now. */
  #remaining: NodeId[] = [];
  readonly #read: NodeId[] = [];
  readonly #skipped: NodeId[] = [];
  #usesFallbacks = false;
  /** While it verifies, it mends for the length of a page. */
  #pass: "copying" | "verifying" | "repairing";
  #page = 0;
  #requestAt: Instant;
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

  /** Who was read from the first row to the last. */
  get from(): readonly NodeId[] {
    return this.#read;
  }

  /** Who was to be read, and was away for too long. */
  get skipped(): readonly NodeId[] {
    return this.#skipped;
  }

  /** It asks for pages, one after the other. */
  get isReading(): boolean {
    return this.#state === "reading";
  }

  get isVerifying(): boolean {
    return this.#pass === "verifying";
  }

  /** All is here, and is to be made durable. */
  get isComplete(): boolean {
    return this.#state === "reading" && this.#remaining.length === 0 && this.#isEnough;
  }

  /** In place of one who is away there must be half of the old owners. */
  get #isEnough(): boolean {
    const { before, self } = this.#deps;
    if (!this.#usesFallbacks || this.sources.fallbacks.length === 0) return true;
    const count = this.#read.length + (before.includes(self) ? 1 : 0);
    return count >= halfOf(before);
  }

  store(): void {
    this.#state = "storing";
  }

  /** For whom it waits, if for anybody. */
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

  isWaitingFor(from: NodeId, { kind, page }: TransferPageResponse): boolean {
    if ((kind === "metadata-response") !== this.isVerifying) return false;
    return this.#state === "reading" && from === this.#remaining[0] && page === this.#page;
  }

  /** All that the page says for which it waits is stored here. */
  onRows(now: Instant, from: NodeId, response: TransferPageResponse): void {
    if (response.kind === "rows-response") {
      this.rows += response.rows.length;
      for (const { key, record } of response.rows) this.bytes += key.length + record.length;
    }
    this.#page++;
    this.#requestAt = now;
    if (this.#pass === "repairing") this.#pass = "verifying";
    if (!response.isLast) return;
    if (response.isDamaged) this.#addFallbackSources();
    if (this.#pass === "copying" && this.rows > 0) {
      this.#pass = "verifying";
      return this.#startScan();
    }
    this.#read.push(from);
    this.#nextSource();
  }

  /** The outlines that it waits for tell of something that is not here. */
  onMissingRows(now: Instant): void {
    this.#pass = "repairing";
    this.#requestAt = now;
  }

  /** It has forgotten how far it was, or has read too long ago what it tells. */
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
   * Half of the old owners, and all of them that can be reached: a write by the old row can then no
   * longer be acknowledged by anybody.
   */
  get isFenced(): boolean {
    const { before, isUp } = this.#deps;
    if (this.#fenced.size < halfOf(before)) return false;
    return before.every((node) => this.#fenced.has(node) || !isUp(node));
  }

  #startReading(now: Instant): void {
    if (!this.isFenced) return;
    this.#state = "reading";
    this.#remaining = [...this.sources.all];
    this.#requestAt = now;
  }

  /** Who has been away for long is done without, if half of the old owners are there. */
  #skipDownSource(now: Instant): void {
    const { downtime, before, isUp } = this.#deps;
    const source = this.#remaining[0];
    if (source === undefined) return this.#addFallbackSources();
    if (!downtime.isLongDown(now, source)) return;
    const reachable = before.filter((node) => node === this.#deps.self || isUp(node));
    if (reachable.length < halfOf(before) && this.sources.fallbacks.length > 0) return;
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
    return this.#deps.isAlreadyOwner ? "verifying" : "copying";
  }

  #startScan(): void {
    this.id = this.#deps.nextId();
    this.#page = 0;
  }

  /** In place of a source: everybody else who has been an owner and can be reached. */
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
    const page = this.#page;
    const kind = this.isVerifying ? "metadata-request" : "rows-request";
    send(this.#remaining[0]!, { kind, id: this.id, partition, epoch, page });
  }
}
