/**
 * The journal subsystem. It connects the parts in this folder, and keeps the member's own and
 * inherited journals within their retention. See docs/internals/journal.md.
 */
import { Deadline, type DeadlineTarget } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/node-id.ts";
import type { OnCompleted } from "../protocol/completions.ts";
import type { Subsystem, MessageHandlers } from "../protocol/subsystem.ts";
import { BACKUP_CONSUMER } from "./reads.ts";
import { US_PER_MS } from "./cluster-clock.ts";
import { decodeEntries } from "./entry.ts";
import { JournalHandover } from "./handover.ts";
import type { JournalMessage, JournalPart } from "./messages.ts";
import { isComplete, type JournalDeps, JournalStore, TRIM } from "./store.ts";
import { JournalActivation } from "./activation.ts";
import { JournalAppender } from "./appender.ts";
import { JournalReadHandler } from "./read-handler.ts";

const SHED_AGE_MS = 10_000;
const CONNECT_MS = 30_000;
/** A consumer that is this far behind is no longer reported. A backup stays until it is removed. */
const CONSUMER_FORGET_MS = 7 * 24 * 60 * 60 * 1_000;
const PART_OVERHEAD_BYTES = 1024 * 1024;

export class JournalSubsystem implements Subsystem, DeadlineTarget {
  readonly handlers: MessageHandlers<JournalMessage> = {
    clock: (now, from, { time }) => this.activation.onClock(now, from, time),
    "journal-part": (_now, from, part) => this.#inherit(from, part),
    "journal-part-ack": (now, from, ack) => this.handover.onAck(now, from, ack),
  };
  readonly activation: JournalActivation;
  readonly appender: JournalAppender;
  readonly reads: JournalReadHandler;
  readonly handover: JournalHandover;
  readonly #deps: JournalDeps;
  readonly #store: JournalStore;
  readonly #deadline: Deadline = new Deadline(this);
  #startedAt: Instant = 0;
  #shedAt: Instant = Number.NEGATIVE_INFINITY;
  /** Set if the timer has fired within a tick. Its work waits, so that the tick has one row. */
  #isTrimDue = false;

  constructor(deps: JournalDeps) {
    this.#deps = deps;
    this.#store = new JournalStore(deps, this.#deadline);
    this.activation = new JournalActivation(deps, this.#store);
    this.appender = new JournalAppender(deps, this.#store, this.activation);
    this.reads = new JournalReadHandler(deps, this.#store, this.activation, this.appender);
    this.handover = new JournalHandover({
      ...deps,
      firstId: deps.random.next() * 0x1_0000,
      partBytesMax: deps.config.valueBytesMax + PART_OVERHEAD_BYTES,
      journals: () => [...this.#store.all.values()].filter((each) => each.isOn && isComplete(each)),
      send: (to, part) => deps.effects.send(to, part, true),
    });
  }

  /** The host must send this in a `clock` message before the node's next message to a peer. */
  get clusterTime(): number {
    return this.#store.clock.latest;
  }

  start(now: Instant): void {
    this.#startedAt = now;
    this.#store.clock.observe(now, this.reads.reservedUntil);
    for (const { last, history } of this.#store.all.values()) {
      this.#store.clock.observe(now, Math.max(last, history.steps.at(-1)?.time ?? 0));
    }
    this.onLayout(now);
  }

  onLayout(now: Instant): void {
    const isUsed = this.#deps.layout().catalogue.entries.some(([, { journal }]) => journal);
    if (!isUsed && this.#store.all.size === 0) return;
    // At startup, the wall clock is not known before the first timer or request.
    this.#deps.deadlines.set(this.#deadline, now);
    this.activation.invalidate();
  }

  get needsFlush(): boolean {
    return this.appender.needsFlush || this.#isTrimDue;
  }

  endTick(now: Instant): void {
    this.appender.flush();
    if (this.#isTrimDue) this.onDeadline(now);
  }

  /**
   * Removes the oldest pages of the largest journal, because the member is short of space. Up to
   * `bytesKept` of recent pages stay, so that readers that keep up get no gap.
   */
  shed(bytesKept: number): void {
    this.appender.flush();
    const [largest] = [...this.#store.all.values()].sort((left, right) => right.bytes - left.bytes);
    if (largest === undefined || this.#deps.now() < this.#shedAt) return;
    const time = this.#store.time();
    // The host sheds after every completion, so a rejected removal would otherwise repeat forever.
    const onCompleted: OnCompleted = (now, result) => {
      if (result === "full") this.#shedAt = now + TRIM.intervalMs;
    };
    for (let count = 0; count < TRIM.pages; count++) {
      const bytes = [...this.#store.all.values()].reduce((sum, each) => sum + each.bytes, 0);
      const upTo = bytes > bytesKept ? Infinity : time - SHED_AGE_MS * US_PER_MS;
      const writes = largest.trim(this.#store.expiryTime(time, largest.head.retentionMs), upTo);
      if (writes === undefined || !this.#store.write(writes, onCompleted)) return;
    }
  }

  onDeadline(now: Instant): void {
    this.#isTrimDue = this.appender.needsFlush;
    if (this.#isTrimDue) return;
    this.activation.apply();
    if (now > this.#startedAt + CONNECT_MS) this.activation.stopAwaitingPeers();
    const time = this.#store.time();
    let isBusy = false;
    for (const [id, journal] of this.#store.all) {
      const { consumers } = journal.head;
      for (const [name, upTo] of consumers) {
        const isOld = upTo < time - CONSUMER_FORGET_MS * US_PER_MS;
        if (isOld && name !== BACKUP_CONSUMER) consumers.delete(name);
      }
      if (this.#store.trim(journal, time)) isBusy = true;
      else if (!journal.isOn && consumers.size === 0 && this.#deps.wall.isAgreed) {
        this.#store.write(journal.removal());
        this.#store.all.delete(id);
      }
    }
    this.handover.check(now);
    if (this.#store.all.size === 0) return;
    this.#deps.deadlines.set(this.#deadline, now + (isBusy ? TRIM.busyMs : TRIM.intervalMs));
  }

  #inherit(from: NodeId, part: JournalPart): void {
    const { id, retentionMs, maxBytes, floor, end, entries } = part;
    const journal = this.#store.open(part.journal, part.author);
    const time = decodeEntries(entries)?.at(-1)?.time;
    // Even a journal without entries is kept for its retention, to show that it has no hole.
    const leasedUntil = this.#store.time() + retentionMs * US_PER_MS;
    Object.assign(journal.head, { retentionMs, maxBytes, leasedUntil });
    journal.head.floor = Math.max(journal.head.floor, floor);
    const endBefore = journal.head.end;
    journal.head.end = Math.max(journal.head.end, end);
    journal.last = Math.max(journal.last, floor, end, time ?? 0);
    const pages = time === undefined ? [] : [journal.pageWrite(time, entries.slice())];
    const isStored = this.#store.write([...pages, journal.headWrite()], (_now, result) => {
      const ack = { kind: "journal-part-ack", id, isStored: result === "durable" } as const;
      this.#deps.effects.send(from, ack);
    });
    if (!isStored) journal.head.end = endBefore;
  }
}
