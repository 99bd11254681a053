/** The size of the reserve file, which every engine on disk releases when the disk is full. */

export interface ReserveSizes {
  /** The largest size of the reserve. */
  readonly reserveBytes: number;
  /** The size of the reserve of an empty store, and the step by which it grows. */
  readonly reserveBytesMin: number;
}

/** A compaction may have to copy all live data, and the deletes before it need space too. */
const BYTES_PER_LIVE_BYTE = 2;

/** Returns the smallest reserve that is enough for this much live data. */
export function neededReserve({ reserveBytes }: ReserveSizes, liveBytes: number): number {
  return Math.min(reserveBytes, BYTES_PER_LIVE_BYTE * liveBytes);
}

/** Returns the next size above `bytes` that the reserve can have, or else its largest size. */
export function roundedReserve(sizes: ReserveSizes, bytes: number): number {
  const { reserveBytes, reserveBytesMin: step } = sizes;
  return Math.min(reserveBytes, (Math.floor(bytes / step) + 1) * step);
}

/**
 * Returns the size that the reserve should have, if it has `currentBytes` now. It shrinks only to
 * less than half, so that a store of steady size does not resize it repeatedly.
 */
export function reserveSize(sizes: ReserveSizes, liveBytes: number, currentBytes: number): number {
  const { reserveBytes } = sizes;
  const bytes = roundedReserve(sizes, neededReserve(sizes, liveBytes));
  const isKept = currentBytes >= bytes && currentBytes <= Math.min(reserveBytes, 2 * bytes);
  return isKept ? currentBytes : bytes;
}
