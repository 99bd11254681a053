/**
 * One write to the overlay: look up the closest and what they hold, add a dot, give it to them.
 *
 *     look-up ──▶ fewer than W answered?   QUORUM_NOT_MET, and nothing was written
 *             ──▶ what is held ⊔ the new dot and what it covers ──▶ the N closest
 *             ──▶ W of them hold it:       stored
 *             ──▶ all have had their word: OUTCOME_UNKNOWN, some may hold it
 *
 * What is sent is the whole record, not the delta: whoever was behind is not any more.
 */
import type { Instant } from "../base/instant.ts";
import type { Context } from "../model/causality/context.ts";
import { encodeRecord, recordBytes } from "../model/causality/record-codec.ts";
import type { Record } from "../model/causality/record.ts";
import type { Calls } from "./calls.ts";
import type { Holdings } from "./holdings.ts";
import type { OverlayId } from "./overlay-id.ts";
import type { OverlayFailure, OverlayOutcome } from "./overlay-outcomes.ts";
import { DELETION_LIVES, type RecordStore } from "./record-store.ts";
import type { Seat } from "./seat.ts";
import { Spread } from "./spread.ts";

/** What is to be written over what is held: a delta, a failure, or nothing. */
export type Change = (held: Record) => Record | OverlayFailure | "superseded";

export interface WriteOrder {
  readonly place: OverlayId;
  /** W. */
  readonly needed: number;
  readonly change: Change;
}

export interface Desk {
  readonly seat: Seat;
  readonly calls: Calls;
  readonly records: RecordStore;
}

type OnDone = (outcome: OverlayOutcome) => void;

export function write(
  now: Instant,
  desk: Desk,
  { place, needed, change }: WriteOrder,
  holdings: Holdings,
  onDone: OnDone,
): void {
  const { closest, joined: held } = holdings;
  const { recordLifetimeMs, recordBytesMax } = desk.seat.config;
  if (closest.length < needed) {
    return onDone({ kind: "failed", code: "QUORUM_NOT_MET", needed, got: closest.length });
  }
  const delta = change(held);
  if (delta === "superseded") return onDone({ kind: "superseded" });
  if (typeof delta === "string") return onDone({ kind: "failed", code: delta, needed, got: 0 });
  const record = held.join(delta);
  const bytes = recordBytes(record);
  if (bytes > recordBytesMax) {
    return onDone({ kind: "failed", code: "VALUE_TOO_LARGE", needed: recordBytesMax, got: bytes });
  }
  const livesMs = recordLifetimeMs * (record.isTombstone ? DELETION_LIVES : 1);
  const remainingMs = Math.ceil(Math.max(holdings.remainingMs, livesMs));
  const { context } = delta;
  give(now, desk, { record, context, remainingMs, place, needed, closest }, onDone);
}

interface Gift {
  readonly place: OverlayId;
  readonly record: Record;
  /** What the writer knows of it: its own dot, and what that replaced. */
  readonly context: Context;
  readonly remainingMs: number;
  readonly needed: number;
  readonly closest: Holdings["closest"];
}

/** To the closest, maybe this node too; done when W of them hold it, or cannot any more. */
function give(now: Instant, { seat, calls, records }: Desk, gift: Gift, onDone: OnDone): void {
  const { place, record, context, remainingMs, needed, closest } = gift;
  const { id: self } = seat.self;
  const targets = closest.map(({ contact }) => contact).filter(({ id }) => id !== self);
  const isHere = targets.length < closest.length;
  const own = isHere && records.join(now, place, record, remainingMs) === "held" ? 1 : 0;
  let isDone = false;
  const count = (_now: Instant, { held: others, refused, open }: Spread): void => {
    const held = own + others;
    if (isDone || (held < needed && open > 0)) return;
    isDone = true;
    if (held >= needed) return onDone({ kind: "stored", context, held });
    const hasNoEffect = held === 0 && refused === targets.length;
    const code = hasNoEffect ? "QUORUM_NOT_MET" : "OUTCOME_UNKNOWN";
    onDone({ kind: "failed", code, needed, got: held });
  };
  const bytes = encodeRecord(record).slice();
  const spread = new Spread(calls, { kind: "store", place, remainingMs, record: bytes }, count);
  spread.start(now, targets);
  // Where this node's own copy is enough, nobody is waited for.
  count(now, spread);
}
