/**
 * CRC-32C (Castagnoli), the checksum for data on disk. It detects every error burst of up to 32
 * bits, and misses other corruption about once in four billion cases. It does not protect against
 * tampering.
 *
 * The implementation is slicing-by-8: table k holds the remainder of a byte followed by k zero
 * bytes, and the eight remainders are combined with XOR. This takes a third of the time of a
 * bytewise loop.
 */
import { viewOf, WORDWISE_BYTES_MIN } from "../bytes.ts";

/** V8 optimizes many short calls sooner and better than a single long one. */
const BLOCK_BYTES = 16 * 1024;

/**
 * Returns the unsigned checksum of bytes[start, end). Pass 0 as `seed` to start, or the checksum of
 * the preceding bytes to continue.
 */
export function crc32c(bytes: Uint8Array, start: number, end: number, seed: number): number {
  let crc = ~seed;
  const wholeEnd = end - ((end - start) & 7);
  let at = start;
  if (end - start >= WORDWISE_BYTES_MIN) {
    const view = viewOf(bytes);
    while (at < wholeEnd) {
      const blockEnd = Math.min(at + BLOCK_BYTES, wholeEnd);
      crc = absorbWords(view, at, blockEnd, crc);
      at = blockEnd;
    }
  }
  for (; at < wholeEnd; at += 8) {
    crc ^= bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24);
    crc =
      TABLE_7[crc & 0xff]! ^
      TABLE_6[(crc >>> 8) & 0xff]! ^
      TABLE_5[(crc >>> 16) & 0xff]! ^
      TABLE_4[crc >>> 24]! ^
      TABLE_3[bytes[at + 4]!]! ^
      TABLE_2[bytes[at + 5]!]! ^
      TABLE_1[bytes[at + 6]!]! ^
      TABLE_0[bytes[at + 7]!]!;
  }
  for (; at < end; at++) crc = (crc >>> 8) ^ TABLE_0[(crc ^ bytes[at]!) & 0xff]!;
  return ~crc >>> 0;
}

/** The same step as in `crc32c`, with two loads instead of eight. */
function absorbWords(view: DataView, start: number, end: number, initial: number): number {
  let crc = initial;
  for (let at = start; at < end; at += 8) {
    const low = crc ^ view.getInt32(at, true);
    const high = view.getInt32(at + 4, true);
    crc =
      TABLE_7[low & 0xff]! ^
      TABLE_6[(low >>> 8) & 0xff]! ^
      TABLE_5[(low >>> 16) & 0xff]! ^
      TABLE_4[low >>> 24]! ^
      TABLE_3[high & 0xff]! ^
      TABLE_2[(high >>> 8) & 0xff]! ^
      TABLE_1[(high >>> 16) & 0xff]! ^
      TABLE_0[high >>> 24]!;
  }
  return crc;
}

/** The polynomial 0x1edc6f41 (x^32 + x^28 + …) with its bits reversed. */
const POLYNOMIAL = 0x82f63b78;
const TABLE_0: Int32Array = buildTable();
const TABLE_1: Int32Array = nextSliceTable(TABLE_0);
const TABLE_2: Int32Array = nextSliceTable(TABLE_1);
const TABLE_3: Int32Array = nextSliceTable(TABLE_2);
const TABLE_4: Int32Array = nextSliceTable(TABLE_3);
const TABLE_5: Int32Array = nextSliceTable(TABLE_4);
const TABLE_6: Int32Array = nextSliceTable(TABLE_5);
const TABLE_7: Int32Array = nextSliceTable(TABLE_6);

function buildTable(): Int32Array {
  return Int32Array.from({ length: 256 }, (_, byte) => {
    let remainder = byte;
    for (let bit = 0; bit < 8; bit++) {
      remainder = (remainder & 1) !== 0 ? (remainder >>> 1) ^ POLYNOMIAL : remainder >>> 1;
    }
    return remainder;
  });
}

function nextSliceTable(table: Int32Array): Int32Array {
  return table.map((remainder) => (remainder >>> 8) ^ TABLE_0[remainder & 0xff]!);
}
