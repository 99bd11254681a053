/**
 * Reading and writing where no layout says who owns what: the N closest to a key hold its record.
 *
 * Each request begins with one look-up that also brings what the nodes on its way hold. A read
 * needs R of the N closest that answered, and gives whoever of them is behind what they miss
 * together. A write needs W of them to hold it. R and W are never lowered, also when fewer nodes
 * are found.
 */
import type { Instant } from "../base/instant.ts";
import { type Context, joinContexts } from "../model/causality/context.ts";
import { encodeRecord, recordBytes } from "../model/causality/record-codec.ts";
import { type Record, deleteDelta, putDelta, REGISTER } from "../model/causality/record.ts";
import { nextTime, registerPayload, siblingsOf } from "../model/causality/register.ts";
import type { Calls } from "./calls.ts";
import { type Holder, type Holdings, holdingsOf } from "./holdings.ts";
import { LookUp } from "./look-up.ts";
import type { OverlayId } from "./overlay-id.ts";
import type { OverlayFailure, OverlayOutcome } from "./overlay-outcomes.ts";
import type { OwnDots } from "./own-dots.ts";
import type { RecordStore } from "./record-store.ts";
import type { Seat } from "./seat.ts";
import { Spread } from "./spread.ts";
import { write } from "./writing.ts";

export interface FindOrder {
  readonly place: OverlayId;
  /** R. */
  readonly needed: number;
  readonly wallMs: number;
}

export interface StoreOrder {
  readonly place: OverlayId;
  /** W. */
  readonly needed: number;
  readonly wallMs: number;
  /** Undefined deletes. */
  readonly value: Uint8Array | undefined;
  /** What the writer has read, and replaces. Without it, it replaces what its look-up finds. */
  readonly context: Context | undefined;
  /** Asked before anything is written; false leaves everything as it is. */
  readonly isWanted?: (held: Record) => boolean;
}

type Reply = (outcome: OverlayOutcome) => void;

export class OpenStore {
  readonly #seat: Seat;
  readonly #calls: Calls;
  readonly #records: RecordStore;
  readonly #dots: OwnDots;

  constructor(seat: Seat, calls: Calls, records: RecordStore, dots: OwnDots) {
    this.#seat = seat;
    this.#calls = calls;
    this.#records = records;
    this.#dots = dots;
  }

  find(now: Instant, { place, needed, wallMs }: FindOrder, reply: Reply): void {
    this.#gather(now, place, (at, holdings) => {
      const { closest, joined } = holdings;
      const answered = closest.length;
      if (answered < needed) {
        return reply({ kind: "failed", code: "QUORUM_NOT_MET", needed, got: answered });
      }
      const siblings = siblingsOf(joined, wallMs);
      const behind = closest.filter(({ record }) => !record.absorbs(joined));
      const evidence = { context: joined.context, answered, held: answered - behind.length };
      if (siblings.length === 0) reply({ kind: "not-found", ...evidence });
      else reply({ kind: "found", siblings, ...evidence });
      this.#repair(at, place, behind, holdings);
    });
  }

  store(now: Instant, order: StoreOrder, reply: Reply): void {
    const { place, needed, isWanted } = order;
    this.#gather(now, place, (at, holdings) => {
      const change = (held: Record): Record | OverlayFailure | "superseded" =>
        isWanted?.(held) === false ? "superseded" : this.#deltaOf(order, held);
      const desk = { seat: this.#seat, calls: this.#calls, records: this.#records };
      write(at, desk, { place, needed, change }, holdings, reply);
    });
  }

  /** Whoever of the closest is behind is given what all know together. */
  #repair(
    now: Instant,
    place: OverlayId,
    behind: readonly Holder[],
    { joined, remainingMs }: Holdings,
  ): void {
    if (behind.length === 0) return;
    const { id } = this.#seat.self;
    if (behind.some(({ contact }) => contact.id === id)) {
      this.#records.join(now, place, joined, remainingMs);
    }
    // Siblings that are too large together: a write that has seen them makes one of them.
    if (recordBytes(joined) > this.#seat.config.recordBytesMax) return;
    const record = encodeRecord(joined).slice();
    const store = { kind: "store", place, remainingMs: Math.ceil(remainingMs), record } as const;
    const targets = behind.map(({ contact }) => contact).filter((contact) => contact.id !== id);
    new Spread(this.#calls, store, () => {}).start(now, targets);
  }

  #gather(now: Instant, place: OverlayId, onDone: (now: Instant, found: Holdings) => void): void {
    const question = { kind: "find-value", target: place } as const;
    const order = { question, wanted: this.#seat.config.ownersCount, paths: 1 };
    new LookUp(this.#seat, this.#calls, order, (at, result) => {
      onDone(at, holdingsOf(at, this.#seat, this.#records, place, result));
    }).start(now);
  }

  #deltaOf({ place, value, context, wallMs }: StoreOrder, held: Record): Record | OverlayFailure {
    const covered = context ?? held.context;
    if (value === undefined) return deleteDelta(covered);
    const dot = this.#dots.next(place, joinContexts(held.context, covered));
    if (dot === undefined) return "EPOCHS_EXHAUSTED";
    const payload = registerPayload(nextTime(held, wallMs), value).slice();
    return putDelta(covered, { ...this.#dots.identity, ...dot, kind: REGISTER, path: "", payload });
  }
}
