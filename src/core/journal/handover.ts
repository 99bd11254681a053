/**
 * Hands the journals of a leaving member over to members that stay, its heirs. Readers that are
 * behind then find them there. The member is not removed before this is done. It has as many heirs
 * as a majority has replicas, so that a loss of fewer disks never takes its journals too.
 *
 *     leaving member                        heir
 *        │── journal-part (entries) ─────────▶│  stores them as a page
 *        │◀───────────────── journal-part-ack ─│  once the page is durable, or its disk is full
 *
 * One part is in flight at a time, and is repeated until it is acknowledged. The heirs take
 * turns. If one is lost, the handover starts again with another one.
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { Deadline, type DeadlineTarget, type DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import { MOVED } from "../model/ring/changes/layout-change.ts";
import type { Layout } from "../model/ring/layout.ts";
import { type NodeId, nodeOf } from "../model/node-id.ts";
import type { Journal } from "./journal.ts";
import type { JournalPart, JournalPartAck } from "./messages.ts";

export interface JournalHandoverDeps {
  readonly self: NodeId;
  readonly deadlines: DeadlineWheel;
  /** The ID of the first part. It differs between boots. */
  readonly firstId: number;
  /** A larger part would not fit into a frame. It becomes a hole. */
  readonly partBytesMax: number;
  readonly layout: () => Layout;
  readonly isUp: (peer: NodeId) => boolean;
  readonly journals: () => readonly Journal[];
  readonly send: (to: NodeId, part: JournalPart) => void;
}

const PART_BYTES = 256 * 1024;
const REFUSED = -1;
const RESEND_MS = 1_000;

export class JournalHandover implements DeadlineTarget {
  readonly #deps: JournalHandoverDeps;
  readonly #deadline: Deadline = new Deadline(this);
  /** The time up to which each heir has each journal. Infinity means all of it. */
  #progress: WeakMap<Journal, Map<NodeId, number>> = new WeakMap();
  #sent: { readonly heir: NodeId; readonly journal: Journal; readonly upTo: number } | undefined =
    undefined;
  #id: number;
  #changeId: number | undefined = undefined;

  constructor(deps: JournalHandoverDeps) {
    this.#deps = deps;
    this.#id = deps.firstId;
  }

  /** The number of journals that this member must still hand over before it can be removed. */
  get pendingCount(): number {
    const { layout, self, journals } = this.#deps;
    const isLeaving = layout().change?.leaving.includes(self) === true;
    return isLeaving ? journals().filter((each) => !this.#isDone(each)).length : 0;
  }

  /** Call this after each change of the layout or of the set of journals. */
  check(now: Instant): void {
    if (this.#deadline.isSet || this.pendingCount === 0) return;
    this.#deps.deadlines.set(this.#deadline, now);
  }

  onAck(now: Instant, from: NodeId, { id, isStored }: JournalPartAck): void {
    const sent = this.#sent;
    if (this.#changeId !== this.#deps.layout().change?.id) return;
    if (sent === undefined || from !== sent.heir || id !== this.#id) return;
    this.#progressOf(sent.journal).set(from, isStored ? sent.upTo : REFUSED);
    this.onDeadline(now);
  }

  onDeadline(now: Instant): void {
    const { layout, deadlines, journals } = this.#deps;
    this.#sent = undefined;
    if (this.pendingCount === 0) return;
    deadlines.set(this.#deadline, now + RESEND_MS);
    // The member gets writes until all of its partitions have moved.
    if (!layout().change!.stages.every((stage) => stage === MOVED)) return;
    const journal = journals().find((each) => !this.#isDone(each))!;
    const [heir] = this.#candidates(journal);
    if (heir !== undefined) this.#sendNext(heir, journal);
  }

  #isDone(journal: Journal): boolean {
    const { length } = this.#heirsOf(journal);
    if (2 * length > this.#deps.layout().ownersEach) return true;
    const hasResult = length > 0 || [...this.#progressOf(journal).values()].includes(REFUSED);
    return hasResult && this.#candidates(journal).length === 0;
  }

  /** Returns the nodes that have all of the journal. */
  #heirsOf(journal: Journal): readonly NodeId[] {
    return [...this.#progressOf(journal)].flatMap(([id, upTo]) =>
      upTo < Infinity ? [] : nodeOf(id),
    );
  }

  /** Returns the members that could be the next heir, starting after this one. */
  #candidates(journal: Journal): readonly NodeId[] {
    const { layout, isUp, self } = this.#deps;
    const { nodes, change } = layout();
    const heirs = this.#heirsOf(journal);
    const own = nodes.findIndex(({ id }) => id === self);
    return [...nodes.slice(own), ...nodes.slice(0, own)].flatMap(({ id }) => {
      const isAble = isUp(id) && this.#progressOf(journal).get(id) !== REFUSED;
      return isAble && !change!.leaving.includes(id) && !heirs.includes(nodeOf(id)) ? id : [];
    });
  }

  #progressOf(journal: Journal): Map<NodeId, number> {
    const changeId = this.#deps.layout().change?.id;
    // After an amendment, this member may get further entries, and its heirs may be lost.
    if (changeId !== this.#changeId) {
      this.#changeId = changeId;
      this.#progress = new WeakMap();
      this.#sent = undefined;
    }
    if (!this.#progress.has(journal)) this.#progress.set(journal, new Map());
    return this.#progress.get(journal)!;
  }

  #sendNext(heir: NodeId, journal: Journal): void {
    const { self, send, partBytesMax } = this.#deps;
    const { name, author = self, head, last } = journal;
    const { entries, upTo, hasMore } = journal.read(
      this.#progressOf(journal).get(heir) ?? 0,
      last,
      PART_BYTES,
    );
    this.#sent = { heir, journal, upTo: hasMore ? upTo : Infinity };
    send(heir, {
      kind: "journal-part",
      id: ++this.#id,
      journal: name,
      author,
      retentionMs: head.retentionMs,
      maxBytes: head.maxBytes,
      floor: head.floor,
      end: hasMore ? 0 : Math.max(last, 1),
      entries: entries.length > partBytesMax ? EMPTY_BYTES : entries,
    });
  }
}
