/**
 * CRC-16/XMODEM: polynomial x^16 + x^12 + x^5 + 1, most significant bit first, initial value 0, no
 * reflection.
 *
 * Redis Cluster clients use this checksum to map a key to a slot, and Gramme must compute the same
 * slot. It is not used to detect corruption.
 *
 * It takes one lookup per byte, in a table of the remainders of all possible top bytes.
 */

export function crc16OfString(text: string, start: number, end: number): number {
  let crc = 0;
  for (let position = start; position < end; position++) {
    const top = ((crc >>> 8) ^ text.charCodeAt(position)) & 0xff;
    crc = ((crc << 8) & 0xff00) ^ TABLE[top]!;
  }
  return crc;
}

export function crc16(bytes: Uint8Array, start: number, end: number): number {
  let crc = 0;
  for (let position = start; position < end; position++) {
    crc = ((crc << 8) & 0xff00) ^ TABLE[(crc >>> 8) ^ bytes[position]!]!;
  }
  return crc;
}

/** Returns the only binary string of two characters that has this checksum. */
export function crc16Preimage(crc: number): string {
  let bits = crc;
  for (let bit = 0; bit < 16; bit++) {
    bits = (bits & 1) === 1 ? ((bits ^ POLYNOMIAL) >>> 1) | 0x8000 : bits >>> 1;
  }
  return String.fromCharCode(bits >>> 8, bits & 0xff);
}

const POLYNOMIAL = 0x1021;
const TABLE: Uint16Array = buildTable();

function buildTable(): Uint16Array {
  const table = new Uint16Array(256);
  for (let byte = 0; byte < 256; byte++) {
    let remainder = byte << 8;
    for (let bit = 0; bit < 8; bit++) {
      const carry = remainder & 0x8000;
      remainder = (remainder << 1) & 0xffff;
      if (carry !== 0) remainder ^= POLYNOMIAL;
    }
    table[byte] = remainder;
  }
  return table;
}
