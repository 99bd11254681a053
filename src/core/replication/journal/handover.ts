/**
 * Hands the journals of a leaving member over to one that stays, its heir. Readers that are behind
 * then find them there. The member is not removed before this is done.
 *
 *     leaving member                        heir
 *        │── journal-part (entries) ─────────▶│  stores them as a page
 *        │◀───────────────── journal-part-ack ─│  once the page is durable, or its disk is full
 *
 * One part is in flight at a time, and is repeated until it is acknowledged. If the heir is lost,
 * the handover starts again with another one.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { Deadline, type DeadlineTarget, type DeadlineWheel } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import { MOVED } from "../../model/ring/layout-change.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { Journal } from "./journal.ts";
import type { JournalPart } from "./messages.ts";

export interface HandoverDeps {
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
const RESEND_MS = 1_000;

export class JournalHandover implements DeadlineTarget {
  readonly #deps: HandoverDeps;
  readonly #deadline: Deadline = new Deadline(this);
  #heir: NodeId | undefined = undefined;
  /** The time up to which the heir has each journal. It is Infinity once it has all of it. */
  readonly #handedUpTo: Map<Journal, number> = new Map();
  #sent: { readonly journal: Journal; readonly upTo: number } | undefined = undefined;
  #id: number;

  constructor(deps: HandoverDeps) {
    this.#deps = deps;
    this.#id = deps.firstId;
  }

  /** The number of journals that this member must still hand over before it can be removed. */
  get pendingCount(): number {
    const isLeaving = this.#deps.layout().change?.leaving.includes(this.#deps.self) === true;
    return isLeaving ? this.#pending().length : 0;
  }

  /** Call this after each change of the layout or of the set of journals. */
  check(now: Instant): void {
    if (this.#deadline.isSet || this.pendingCount === 0) return;
    this.#deps.deadlines.set(this.#deadline, now);
  }

  onAck(now: Instant, from: NodeId, id: number): void {
    if (this.#sent === undefined || from !== this.#heir || id !== this.#id) return;
    this.#handedUpTo.set(this.#sent.journal, this.#sent.upTo);
    this.onDeadline(now);
  }

  onDeadline(now: Instant): void {
    const { layout, isUp, deadlines } = this.#deps;
    this.#sent = undefined;
    if (this.pendingCount === 0) return;
    deadlines.set(this.#deadline, now + RESEND_MS);
    const { nodes, change } = layout();
    // The member gets writes until all of its partitions have moved.
    if (!change!.stages.every((stage) => stage === MOVED)) return;
    const heirs = nodes.flatMap(({ id }) => (isUp(id) && !change!.leaving.includes(id) ? id : []));
    if (!heirs.includes(this.#heir!)) {
      const own = nodes.findIndex(({ id }) => id === this.#deps.self);
      this.#heir = heirs[own % heirs.length];
      this.#handedUpTo.clear();
    }
    if (this.#heir !== undefined) this.#sendNext(this.#heir, this.#pending()[0]!);
  }

  #pending(): readonly Journal[] {
    return this.#deps.journals().filter((each) => this.#handedUpTo.get(each) !== Infinity);
  }

  #sendNext(heir: NodeId, journal: Journal): void {
    const { self, send, partBytesMax } = this.#deps;
    const { name, author = self, head, last } = journal;
    const { entries, upTo, hasMore } = journal.read(
      this.#handedUpTo.get(journal) ?? 0,
      last,
      PART_BYTES,
    );
    this.#sent = { journal, upTo: hasMore ? upTo : Infinity };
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
