/** The ordered set of the segments of a log, and the position of the last data loss, if any. */
import { assert } from "../../base/assert.ts";
import type { ManifestSegment } from "./manifest.ts";
import { type SegmentPosition, isBefore, type Segment } from "./segment.ts";

export class Segments implements Iterable<Segment> {
  /** Iterates in segment order, because a Map keeps insertion order and numbers only increase. */
  readonly #byNumber: Map<number, Segment> = new Map();
  #last: Segment | undefined = undefined;
  #loss: SegmentPosition | undefined = undefined;

  get first(): Segment | undefined {
    return this.#byNumber.values().next().value;
  }

  get last(): Segment | undefined {
    return this.#last;
  }

  /**
   * The newest segment that has a file. It is never compacted: with an empty manifest, recovery
   * would treat deleted segments that reappear after a crash as new ones.
   */
  get lastCreated(): Segment | undefined {
    let last: Segment | undefined = undefined;
    for (const segment of this) if (segment.isCreated) last = segment;
    return last;
  }

  /**
   * The position of the last region in which records with unknown keys were lost. Any earlier
   * record may be stale, and any key that is not found may have been in that region.
   */
  get loss(): SegmentPosition | undefined {
    return this.#loss;
  }

  recordLoss(position: SegmentPosition): void {
    if (this.#loss === undefined || isBefore(this.#loss, position)) this.#loss = position;
  }

  /** Clears the loss, which makes the remaining records authoritative. */
  acceptLoss(): void {
    this.#loss = undefined;
  }

  /** Returns whether a lost record may have superseded the record at this position. */
  isBeforeLoss(segment: number, offset: number): boolean {
    return this.#loss !== undefined && isBefore({ segment, offset }, this.#loss);
  }

  get(number: number): Segment {
    const segment = this.#byNumber.get(number);
    assert(segment !== undefined, "segment {} does not exist", number);
    return segment;
  }

  has(number: number): boolean {
    return this.#byNumber.has(number);
  }

  add(segment: Segment): void {
    assert(
      segment.number > (this.#last?.number ?? 0),
      "segment {} was added out of order",
      segment.number,
    );
    this.#byNumber.set(segment.number, segment);
    this.#last = segment;
  }

  /** Returns whether this is the oldest segment, whose removals hide no rows in other segments. */
  isFirst(segment: Segment): boolean {
    return segment === this.first;
  }

  /**
   * Called when part of a segment is corrupt. If that part may contain a removal, returns true and
   * excludes the segment from compaction until it is the oldest. The index does not track removals,
   * and an older segment may still hold the removed row.
   */
  markUnreadableRemovals(segment: Segment): boolean {
    segment.mayHideRemovals = segment.removalBytes > 0 && !this.isFirst(segment);
    return segment.mayHideRemovals;
  }

  /** Returns whether the segment may be compacted or summarized in a segment index. */
  isReplaceable(segment: Segment): boolean {
    if (!segment.isSealed || segment.isUnreadable) return false;
    if (this.isBeforeLoss(segment.number, 0)) return false;
    return !segment.mayHideRemovals || this.isFirst(segment);
  }

  /** Drops a compacted segment, which must not be the last one. */
  delete(segment: Segment): void {
    assert(segment !== this.#last, "cannot delete the active segment {}", segment.number);
    this.#byNumber.delete(segment.number);
  }

  /**
   * Omits compacted segments, and those without a file yet, which recovery would report as lost.
   */
  manifestEntries(): readonly ManifestSegment[] {
    return [...this]
      .filter(({ isCreated, isCompacted }) => isCreated && !isCompacted)
      .map(({ number, isSealed, firstSequence, end, durable }) => {
        return { number, isSealed, first: firstSequence, bytes: isSealed ? end : durable };
      });
  }

  [Symbol.iterator](): Iterator<Segment> {
    return this.#byNumber.values();
  }
}
