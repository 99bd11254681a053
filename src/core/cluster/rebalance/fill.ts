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
import type { Absences } from "./absences.ts";
import type { LayoutConfig } from "./layout-config.ts";
import type { LayoutMessage, RowsTold } from "./messages.ts";
import { halfOf, type Sources } from "./sources.ts";

export interface FillSetup {
  /** One that none of this node's questions has had. */
  readonly nextId: () => number;
  readonly partition: number;
  readonly epoch: number;
  readonly before: readonly NodeId[];
  readonly self: NodeId;
  readonly sources: Sources;
  /** This node holds the partition already: it has only to verify that it lacks nothing. */
  readonly isHeld: boolean;
  readonly config: LayoutConfig;
  readonly isUp: (peer: NodeId) => boolean;
  readonly absences: Absences;
  readonly send: (to: NodeId, message: LayoutMessage) => void;
}

export class Fill {
  /**
   * Of what it asks now. Whenever it begins to read anew it is another one: pages of two readings
   * do not fit together, since rows come, go and grow meanwhile.
   */
  id: number;
  readonly partition: number;
  readonly epoch: number;
  readonly sources: Sources;
  /** Later by as long as it was paused. */
  startedAt: Instant;
  readonly #setup: FillSetup;
  #state: "fencing" | "reading" | "storing" = "fencing";
  readonly #fenced: Set<NodeId>;
  /** Still to be read, the first one now. */
  #left: NodeId[] = [];
  readonly #read: NodeId[] = [];
  readonly #without: NodeId[] = [];
  #isInstead = false;
  /** While it verifies, it mends for the length of a page. */
  #pass: "copying" | "verifying" | "mending";
  #page = 0;
  #askAt: Instant;
  rows = 0;
  bytes = 0;

  constructor(now: Instant, setup: FillSetup) {
    this.id = setup.nextId();
    this.partition = setup.partition;
    this.epoch = setup.epoch;
    this.sources = setup.sources;
    this.startedAt = now;
    this.#setup = setup;
    this.#pass = this.#firstPass;
    this.#askAt = now;
    this.#fenced = new Set(setup.before.includes(setup.self) ? [setup.self] : []);
  }

  get nextDeadline(): Instant {
    return this.#state === "storing" ? Number.POSITIVE_INFINITY : this.#askAt;
  }

  /** Who was read from the first row to the last. */
  get from(): readonly NodeId[] {
    return this.#read;
  }

  /** Who was to be read, and was away for too long. */
  get without(): readonly NodeId[] {
    return this.#without;
  }

  /** It asks for pages, one after the other. */
  get isReading(): boolean {
    return this.#state === "reading";
  }

  get isVerifying(): boolean {
    return this.#pass === "verifying";
  }

  /** All is here, and is to be made durable. */
  get isRead(): boolean {
    return this.#state === "reading" && this.#left.length === 0 && this.#isEnough;
  }

  /** In place of one who is away there must be half of the old owners. */
  get #isEnough(): boolean {
    const { before, self } = this.#setup;
    if (!this.#isInstead || this.sources.instead.length === 0) return true;
    const count = this.#read.length + (before.includes(self) ? 1 : 0);
    return count >= halfOf(before);
  }

  store(): void {
    this.#state = "storing";
  }

  /** For whom it waits, if for anybody. */
  get waitsFor(): NodeId | undefined {
    if (this.#state === "reading") return this.#left[0];
    return this.#setup.before.find((node) => !this.#fenced.has(node));
  }

  advance(now: Instant): void {
    if (now < this.#askAt || this.#state === "storing") return;
    this.#askAt = now + this.#setup.config.repeatMs;
    if (this.#state === "fencing") return this.#askFences(now);
    this.#passOverAway(now);
    if (this.#left.length > 0) this.#askPage();
  }

  onFenced(now: Instant, from: NodeId): void {
    if (this.#state !== "fencing" || !this.#setup.before.includes(from)) return;
    this.#fenced.add(from);
    this.#beginReading(now);
  }

  isWaitingFor(from: NodeId, { kind, page }: RowsTold): boolean {
    if ((kind === "outlines-told") !== this.isVerifying) return false;
    return this.#state === "reading" && from === this.#left[0] && page === this.#page;
  }

  /** All that the page says for which it waits is stored here. */
  onRows(now: Instant, from: NodeId, told: RowsTold): void {
    if (told.kind === "rows-told") {
      this.rows += told.rows.length;
      for (const { key, record } of told.rows) this.bytes += key.length + record.length;
    }
    this.#page++;
    this.#askAt = now;
    if (this.#pass === "mending") this.#pass = "verifying";
    if (!told.isLast) return;
    if (told.isDamaged) this.#readOthers();
    if (this.#pass === "copying" && this.rows > 0) {
      this.#pass = "verifying";
      return this.#beginScan();
    }
    this.#read.push(from);
    this.#next();
  }

  /** The outlines that it waits for tell of something that is not here. */
  onLacking(now: Instant): void {
    this.#pass = "mending";
    this.#askAt = now;
  }

  /** It has forgotten how far it was, or has read too long ago what it tells. */
  onRefused(now: Instant, from: NodeId): void {
    if (this.#state !== "reading" || from !== this.#left[0]) return;
    this.#beginScan();
    this.#askAt = now + this.#setup.config.repeatMs;
  }

  #askFences(now: Instant): void {
    const { partition, epoch, before, send } = this.#setup;
    const { id } = this;
    for (const node of before) {
      if (!this.#fenced.has(node)) send(node, { kind: "fence-ask", id, partition, epoch });
    }
    this.#beginReading(now);
  }

  /**
   * Half of the old owners, and all of them that can be reached: a write by the old row can then no
   * longer be acknowledged by anybody.
   */
  get isFenced(): boolean {
    const { before, isUp } = this.#setup;
    if (this.#fenced.size < halfOf(before)) return false;
    return before.every((node) => this.#fenced.has(node) || !isUp(node));
  }

  #beginReading(now: Instant): void {
    if (!this.isFenced) return;
    this.#state = "reading";
    this.#left = [...this.sources.all];
    this.#askAt = now;
  }

  /** Who has been away for long is done without, if half of the old owners are there. */
  #passOverAway(now: Instant): void {
    const { absences, before, isUp } = this.#setup;
    const source = this.#left[0];
    if (source === undefined) return this.#readOthers();
    if (!absences.isGone(now, source)) return;
    const there = before.filter((node) => node === this.#setup.self || isUp(node));
    if (there.length < halfOf(before) && this.sources.instead.length > 0) return;
    this.#without.push(source);
    this.#next();
    this.#readOthers();
  }

  #next(): void {
    this.#left.shift();
    this.#pass = this.#firstPass;
    this.#beginScan();
  }

  get #firstPass(): "copying" | "verifying" {
    return this.#setup.isHeld ? "verifying" : "copying";
  }

  #beginScan(): void {
    this.id = this.#setup.nextId();
    this.#page = 0;
  }

  /** In place of a source: everybody else who has been an owner and can be reached. */
  #readOthers(): void {
    this.#isInstead = true;
    const { isUp } = this.#setup;
    for (const node of this.sources.instead) {
      if (isUp(node) && !this.#read.includes(node) && !this.#left.includes(node)) {
        this.#left.push(node);
      }
    }
  }

  #askPage(): void {
    const { partition, epoch, send } = this.#setup;
    const page = this.#page;
    const kind = this.isVerifying ? "outlines-ask" : "rows-ask";
    send(this.#left[0]!, { kind, id: this.id, partition, epoch, page });
  }
}
