/**
 * Turns journals on and off, and records their copysets. A journal is on while its bucket has the
 * setting `journal`, or while a reader holds a lease on it.
 */
import type { Instant } from "../base/instant.ts";
import { JOURNAL_BYTES_DEFAULT } from "../model/buckets/catalogue.ts";
import { copysetsOf, majorityCopysets } from "../model/ring/copysets.ts";
import type { NodeId } from "../model/node-id.ts";
import { US_PER_MS } from "./cluster-clock.ts";
import { NO_HISTORY, withCopysets } from "./copyset-history.ts";
import { bucketOfJournal, isBackupJournal } from "./reads.ts";
import type { Journal } from "./journal.ts";
import type { JournalDeps, JournalStore } from "./store.ts";

const LEASED_JOURNALS_MAX = 256;

export class JournalActivation {
  readonly #deps: JournalDeps;
  readonly #store: JournalStore;
  /**
   * The journals that have begun while no peer was connected. Their hole must cover all entries of
   * a lost disk, so they begin again if the clock turns out to be behind while the peers connect.
   */
  readonly #begunAlone: Journal[] = [];
  /** The peers whose time has arrived since then. They may be down again. */
  readonly #heard: Set<NodeId> = new Set();
  /** The inputs from which the copysets of each journal were last computed. */
  readonly #recorded: WeakMap<Journal, string> = new WeakMap();
  /** Set after a start or a layout change, until the journals have their settings. */
  #needsSettings = false;

  constructor(deps: JournalDeps, store: JournalStore) {
    this.#deps = deps;
    this.#store = store;
  }

  invalidate(): void {
    this.#needsSettings = true;
  }

  applyIfDue(): void {
    if (this.#needsSettings) this.apply();
  }

  /** From now on, the time of a peer no longer restarts the journals that have begun alone. */
  stopAwaitingPeers(): void {
    this.#begunAlone.length = 0;
  }

  onTimeAgreed(): void {
    if (this.#store.all.size > 0) this.apply();
  }

  /** Returns the names of the journals that are on. */
  inUse(): readonly string[] {
    return [...this.#store.on.keys()];
  }

  onClock(now: Instant, from: NodeId, time: number): void {
    const { self, layout, isUp } = this.#deps;
    const begun = this.#begunAlone;
    if (begun.length > 0) {
      const isKnown = (id: NodeId): boolean => id === self || isUp(id) || this.#heard.has(id);
      if (layout().nodes.every(({ id }) => isKnown(id))) begun.length = 0;
      this.#heard.add(from);
    }
    const wasBehind = begun.length > 0 && this.#store.time() < time;
    this.#store.clock.observe(now, time);
    for (const journal of wasBehind ? begun : []) {
      this.#store.write(journal.reset(this.#store.time()));
      this.#recordCopysets(journal);
    }
  }

  /** Turns journals on and off, as the catalogue and the leases require now. */
  apply(): void {
    const layout = this.#deps.layout();
    if (this.#needsSettings) {
      this.#needsSettings = false;
      for (const [bucket, { journal }] of layout.catalogue.entries) {
        if (journal) this.#store.open(bucket);
      }
    }
    const time = this.#store.time();
    for (const journal of this.#store.all.values()) this.#configure(journal, time);
  }

  lease(name: string, leaseMs: number): void {
    const leased = [...this.#store.on.values()].filter(({ head }) => head.leaseMs > 0);
    // Watches of many buckets must not prevent a backup.
    const isExempt = isBackupJournal(name) || this.#store.on.has(name);
    if (leased.length >= LEASED_JOURNALS_MAX && !isExempt) return;
    const journal = this.#store.open(name);
    const { head } = journal;
    const time = this.#store.time();
    const until = time + leaseMs * US_PER_MS;
    if (until <= head.leasedUntil && leaseMs <= head.leaseMs) return;
    head.leaseMs = Math.max(head.leaseMs, leaseMs);
    // The margin spares most reads a write.
    head.leasedUntil = Math.max(head.leasedUntil, until + (leaseMs * US_PER_MS) / 8);
    this.#configure(journal, time);
    this.#store.write([journal.headWrite()]);
  }

  #configure(journal: Journal, time: number): void {
    const { name, head, isOn } = journal;
    if (journal.author !== undefined) {
      if (head.leasedUntil < this.#store.expiryTime(time, head.retentionMs)) head.retentionMs = 0;
      return;
    }
    // A new member has had no writes yet, so its journal is complete from the start.
    const isNew = !isOn && journal.last === 0 && !this.#ownsPartitions();
    // The hole before any other journal must reach up to the present, which is not known yet.
    if (!isOn && !isNew && !this.#deps.wall.isAgreed) return;
    // A layout from before this node joined does not show whether it has lost a journal.
    if (!isOn && this.#deps.layout().node(this.#deps.self) === undefined) return;
    const setting = this.#deps.layout().catalogue.get(name)?.journal;
    if (head.leasedUntil < this.#store.expiryTime(time, head.leaseMs)) head.leaseMs = 0;
    const retentionMs = Math.max(setting?.retentionMs ?? 0, head.leaseMs);
    head.retentionMs = retentionMs;
    head.maxBytes = setting?.maxBytes ?? JOURNAL_BYTES_DEFAULT;
    if (retentionMs > 0) this.#store.on.set(name, journal);
    else this.#store.on.delete(name);
    if (isBackupJournal(name)) {
      if (retentionMs > 0) this.#store.backups.set(bucketOfJournal(name), journal);
      else this.#store.backups.delete(bucketOfJournal(name));
    }
    const isSwitched = isOn !== retentionMs > 0;
    if (isSwitched) this.#store.write(journal.reset(isNew ? 0 : time));
    this.#recordCopysets(journal);
    if (!isSwitched) return;
    const { self, layout, isUp } = this.#deps;
    const isAlone =
      layout().nodes.length > 1 && !layout().nodes.some(({ id }) => id !== self && isUp(id));
    if (isOn || isNew || !isAlone) return;
    this.#begunAlone.push(journal);
    this.#heard.clear();
  }

  #ownsPartitions(): boolean {
    const layout = this.#deps.layout();
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      if (layout.isOwner(this.#deps.self, partition)) return true;
    }
    return false;
  }

  #recordCopysets(journal: Journal): void {
    const { layout, config, wall } = this.#deps;
    const { name, head, history, isOn } = journal;
    // Without an agreed time, a step could be dated before its layout existed.
    if (!isOn || !wall.isAgreed) return;
    const { epoch } = layout();
    const inputs = `${epoch} ${config.w}`;
    if (history !== NO_HISTORY && this.#recorded.get(journal) === inputs) return;
    this.#recorded.set(journal, inputs);
    const step = { time: this.#store.time(), epoch };
    const bucket = bucketOfJournal(name);
    const sets = bucket ? copysetsOf(layout(), bucket, config.w) : majorityCopysets(layout());
    journal.history = withCopysets(history, step, sets, head.floor);
    if (journal.history !== history) this.#store.write([journal.historyWrite()]);
  }
}
