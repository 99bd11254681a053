/**
 * What members say to each other while a layout goes over to another one.
 *
 *     new owner                              old owners
 *        │── fence-ask ─────────────────────▶│  each: nobody writes by the old row here any more
 *        │◀──────────────────────── fenced ──│
 *        │── rows-ask (page 0) ─────────────▶│  the one who leaves, or all of them
 *        │◀───────────────────── rows-told ──│  page by page, as often as asked
 *        │── outlines-ask (page 0) ─────────▶│  all pages once more, without the values
 *        │◀───────────────── outlines-told ──│  one that says something new is asked for whole
 *
 *     any member                             voters
 *        │── progress-told ─────────────────▶│  by which layout it goes, and what it has filled
 *
 *     who owns it no more                    its owners
 *        │── leftovers-told ────────────────▶│  each: reads outlines, and rows that it lacks
 *        │◀──────────────── leftovers-taken ─│
 *
 * Voters agree on layouts by a register, whose messages travel among these.
 *
 * Questions are repeated until they are answered, and every one may be answered twice.
 */
import type { RegisterMessage } from "../../consensus/paxos/messages.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";

export interface FenceAsk {
  readonly kind: "fence-ask";
  readonly id: number;
  readonly partition: number;
  /** Of the partition. */
  readonly epoch: number;
}

export interface Fenced {
  readonly kind: "fenced";
  readonly id: number;
}

export interface RowsAsk {
  readonly kind: "rows-ask" | "outlines-ask";
  readonly id: number;
  readonly partition: number;
  readonly epoch: number;
  /** From 0 on: the one that was told last may be asked for again, in either form. */
  readonly page: number;
}

export interface MovedRow {
  readonly key: Key;
  /** An encoded record, or its outline. */
  readonly record: Uint8Array;
}

export interface RowsTold {
  readonly kind: "rows-told" | "outlines-told";
  readonly id: number;
  readonly page: number;
  /** In which they were read: what is told later than that may have been forgotten since. */
  readonly era: number;
  readonly isLast: boolean;
  /** Some could not be read, in this page or an earlier one: another owner has them. */
  readonly isDamaged: boolean;
  readonly rows: readonly MovedRow[];
}

export interface RowsRefused {
  readonly kind: "rows-refused";
  readonly id: number;
}

export interface ProgressTold {
  readonly kind: "progress-told";
  /** Of the layout that the member goes by, durably. */
  readonly epoch: number;
  /** Partitions that it has been filled with, of those that are filling at that epoch. */
  readonly filled: readonly number[];
  /** Partitions that it has rows of, and does not hold. */
  readonly leftovers: readonly number[];
  /** Things that it keeps and others need: it cannot leave yet. */
  readonly owed: number;
  /** False of a voter that has lost its vote. */
  readonly isVoting: boolean;
}

export interface LeftoversTold {
  readonly kind: "leftovers-told";
  readonly partition: number;
  readonly epoch: number;
}

export interface LeftoversTaken {
  readonly kind: "leftovers-taken";
  readonly partition: number;
  readonly epoch: number;
}

export type LayoutMessage =
  | FenceAsk
  | Fenced
  | RowsAsk
  | RowsTold
  | RowsRefused
  | ProgressTold
  | LeftoversTold
  | LeftoversTaken
  | RegisterMessage;

/** What members tell each other while the layout changes. */
export interface LayoutTalk {
  readonly kind: "layout-talk";
  readonly talk: LayoutMessage;
}

export interface LayoutAsk {
  readonly kind: "layout-ask";
}

export interface LayoutTold {
  readonly kind: "layout-told";
  readonly layout: Layout;
}

export function layoutTalk(talk: LayoutMessage): LayoutTalk {
  return { kind: "layout-talk", talk };
}

export const LAYOUT_ASK: LayoutAsk = { kind: "layout-ask" };

export function layoutTold(layout: Layout): LayoutTold {
  return { kind: "layout-told", layout };
}
