/**
 * Splits a record that is too large for one message into fragments that merge back into it.
 *
 *     seen {a 1-9, b 1}, live a7, b1
 *         superseded dots       seen {a 1-6, 8-9}, live nothing
 *         groups of live dots   seen {a7}, live a7      seen {b1}, live b1
 *
 * The superseded dots go first. Live dots are packed into as few fragments as possible, because a
 * set may have a million members and a replica rewrites the whole record for each fragment. A
 * replica that has only some fragments still has a valid record: it has not seen the other dots
 * yet.
 */
import type { CausalContext, ContextEntry } from "../../core/model/causality/context.ts";
import { contextOf, createEntry } from "../../core/model/causality/context.ts";
import { compareActors } from "../../core/model/causality/actor.ts";
import { decodeRecord, encodeRecord } from "../../core/model/causality/record-codec.ts";
import type { Dot } from "../../core/model/causality/record.ts";
import { CausalRecord } from "../../core/model/causality/record.ts";

/** A node accepts frames of at least twice this size. */
export const FRAGMENT_BYTES_MAX: number = 8 * 1024 * 1024;
/** An upper bound on a dot's size beyond its path and payload, including a context entry or gap. */
const DOT_FRAME_BYTES_MAX = 64;

/** Returns the record unsplit if it is small enough or has fewer than two dots. */
export function splitRecord(record: Uint8Array, bytesMax: number): readonly Uint8Array[] {
  if (record.length <= bytesMax) return [record];
  const decoded = decodeRecord(record);
  if (decoded === undefined || decoded.dots.length < 2) return [record];
  const replaced = new CausalRecord(without(decoded.context, decoded.dots), [], decoded.resets);
  const live = groupDots(decoded.dots, bytesMax).map(
    (dots) => new CausalRecord(contextOf(dots), dots),
  );
  const fragments = replaced.context.length === 0 ? live : [replaced, ...live];
  return fragments.map(encodeRecord);
}

/** Packs dots into groups of at most `bytesMax`. A larger dot gets a group of its own. */
function groupDots(dots: readonly Dot[], bytesMax: number): readonly (readonly Dot[])[] {
  const groups: Dot[][] = [];
  let bytes = Number.POSITIVE_INFINITY;
  for (const dot of dots) {
    const more = dot.path.length + dot.payload.length + DOT_FRAME_BYTES_MAX;
    bytes += more;
    if (bytes <= bytesMax) groups.at(-1)!.push(dot);
    else {
      groups.push([dot]);
      bytes = more;
    }
  }
  return groups;
}

/** Returns the context without these dots, which must be sorted. */
function without(context: CausalContext, dots: readonly Dot[]): CausalContext {
  return context.flatMap((entry) => {
    const numbers = dots.filter((dot) => compareActors(dot, entry) === 0).map(({ n }) => n);
    return entryWithout(entry, numbers);
  });
}

function entryWithout(entry: ContextEntry, numbers: readonly number[]): readonly ContextEntry[] {
  const ranges = entry.n === 0 ? [] : [1, entry.n];
  ranges.push(...entry.ahead);
  const kept: number[] = [];
  for (let i = 0; i < ranges.length; i += 2) {
    let from = ranges[i]!;
    const to = ranges[i + 1]!;
    for (const n of numbers) {
      if (n < from || n > to) continue;
      if (n > from) kept.push(from, n - 1);
      from = n + 1;
    }
    if (from <= to) kept.push(from, to);
  }
  if (kept.length === 0) return [];
  return kept[0] === 1
    ? [createEntry(entry, kept[1]!, kept.slice(2))]
    : [createEntry(entry, 0, kept)];
}
