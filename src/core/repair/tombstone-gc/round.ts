/**
 * The leader's side of one GC round. It establishes that no node has an older state of some keys
 * than the rows that the leader has.
 *
 *     watch     all replicas store exactly these rows, no member has a hint, and all start watching
 *     (wait)    all members report their GC epoch, and advance to two past the highest one
 *     confirm   no member has stored a row or a hint for the keys meanwhile
 *     collect   the replicas remove or rewrite the rows
 *
 * Work that was in flight when the first step completed may still hold an older state of a key, and
 * the wait ends all such work (see `epoch-barrier.ts`). Work that started later can have seen only
 * these rows. Once all members have confirmed, no node therefore has the deleted values. The
 * replicas may then collect the rows in any order, and it is safe if some never do.
 *
 * Expired values skip the wait and the confirmation. Collecting them is an ordinary delete, which
 * needs only the agreement of the replicas' clocks. Another round removes the resulting tombstones.
 *
 * Every member must respond, including those that own none of the keys, because they may store
 * hints. Only a round of expired values leaves out the members that are down.
 */
import { assert } from "../../base/assert.ts";
import type { Instant } from "../../base/instant.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { Collectable } from "../../model/causality/collectable.ts";
import type { GcCandidate, GcMessage, GcResponse, GcStep } from "./messages.ts";

export class GcRound<Row extends GcCandidate = GcCandidate> {
  readonly id: number;
  readonly startedAt: Instant;
  readonly rowKind: Collectable;
  readonly rows: readonly Row[];
  readonly absent: readonly NodeId[];
  readonly #layout: Layout;
  readonly #waiting: Set<NodeId> = new Set();
  readonly #blocked: Set<number> = new Set();
  /** The watch ID of each member. */
  readonly #watches: Map<NodeId, number> = new Map();
  #step: GcStep = "watch";

  constructor(
    now: Instant,
    id: number,
    layout: Layout,
    kind: Collectable,
    rows: readonly Row[],
    absent: readonly NodeId[] = [],
  ) {
    assert(kind === "expired" || absent.length === 0, "a GC round would leave out a member");
    this.absent = absent;
    this.id = id;
    this.startedAt = now;
    this.rowKind = kind;
    this.rows = rows;
    this.#layout = layout;
    this.startStep("watch");
  }

  get step(): GcStep {
    return this.#step;
  }

  /** The members that have not responded to the current step. */
  get waiting(): readonly NodeId[] {
    return [...this.#waiting];
  }

  /** Whether the round must wait for two GC epochs and be confirmed before it collects. */
  get needsEpochs(): boolean {
    return this.rowKind !== "expired" && this.#blocked.size < this.rows.length;
  }

  /** The rows that the replicas were instructed to collect. */
  get collectable(): readonly Row[] {
    return this.#step === "collect" ? this.rows.filter((_, at) => !this.#blocked.has(at)) : [];
  }

  startStep(step: GcStep): void {
    assert(this.#waiting.size === 0, "GC round {} has not completed its step", this.id);
    const isUnconfirmed = step === "collect" && this.#step !== "confirm" && this.needsEpochs;
    assert(!isUnconfirmed, "GC round {} would collect without a confirmation", this.id);
    this.#step = step;
    // Rule G6: Any member may have a hint, even if it owns none of the keys.
    for (const { id } of this.#layout.nodes) if (!this.absent.includes(id)) this.#waiting.add(id);
  }

  requestFor(member: NodeId): GcMessage {
    const { id, rowKind, rows, absent } = this;
    const { epoch } = this.#layout;
    if (this.#step === "watch") return { kind: "gc-watch", id, epoch, absent, rowKind, rows };
    if (this.#step === "confirm") {
      return { kind: "gc-confirm", id, watch: this.#watches.get(member)! };
    }
    return { kind: "gc-collect", id, epoch, rowKind, rows: this.collectable };
  }

  /** Returns whether this response completed the current step. */
  onResponse(from: NodeId, { watch, step, blocked }: GcResponse): boolean {
    // Rule G7: A repeated response to the watch says nothing about the time since then.
    if (step !== this.#step) return false;
    if (step === "confirm" && this.#watches.get(from) !== watch) return false;
    if (!this.#waiting.delete(from)) return false;
    if (step === "watch") this.#watches.set(from, watch);
    // Rule G6: One member with an older state of a key is enough to bring it back.
    for (const index of blocked) if (index < this.rows.length) this.#blocked.add(index);
    return this.#waiting.size === 0;
  }
}
