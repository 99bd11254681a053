/** Returns the number of bits that are set. */
export function bitCount(mask: number): number {
  // Each step adds up neighboring groups: of 1 bit, of 2 bits, of 4 bits, and then all bytes.
  const pairs = mask - ((mask >>> 1) & 0x5555_5555);
  const nibbles = (pairs & 0x3333_3333) + ((pairs >>> 2) & 0x3333_3333);
  return Math.imul((nibbles + (nibbles >>> 4)) & 0x0f0f_0f0f, 0x0101_0101) >>> 24;
}
