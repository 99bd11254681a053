/**
 * A minimal DER encoder for X.509 certificates. Each value is a tag, a length and the content.
 *
 *     sequence(oid("2.5.4.3"), text("n0"))      30 09 06 03 55 04 03 0c 02 6e 30
 *
 * It only encodes. OpenSSL does all parsing.
 */
const TAG = {
  integer: 0x02,
  bits: 0x03,
  octets: 0x04,
  oid: 0x06,
  text: 0x0c,
  utcTime: 0x17,
  generalizedTime: 0x18,
  sequence: 0x30,
  set: 0x31,
} as const;

/** X.509 requires four-digit years from 2050 on. */
const SHORT_YEARS_END = 2050;

export const TRUE: Buffer = Buffer.from([0x01, 0x01, 0xff]);

export function tagged(tag: number, ...parts: readonly Uint8Array[]): Buffer {
  const content = Buffer.concat(parts);
  return Buffer.concat([Buffer.from([tag, ...lengthOf(content.length)]), content]);
}

export function sequence(...parts: readonly Uint8Array[]): Buffer {
  return tagged(TAG.sequence, ...parts);
}

export function set(...parts: readonly Uint8Array[]): Buffer {
  return tagged(TAG.set, ...parts);
}

export function octets(content: Uint8Array): Buffer {
  return tagged(TAG.octets, content);
}

export function text(content: string): Buffer {
  return tagged(TAG.text, Buffer.from(content, "utf8"));
}

/** Encodes a BIT STRING. `unused` is the number of padding bits in the last byte. */
export function bits(content: Uint8Array, unused = 0): Buffer {
  return tagged(TAG.bits, Buffer.from([unused]), content);
}

/** Encodes a positive big-endian integer of any length. */
export function integer(bytes: Uint8Array): Buffer {
  // A leading zero keeps the number positive if its top bit is set.
  const sign = bytes[0]! >= 0x80 ? [0] : [];
  return tagged(TAG.integer, Buffer.from(sign), bytes);
}

export function oid(dotted: string): Buffer {
  const [first = 0, second = 0, ...others] = dotted.split(".").map(Number);
  return tagged(TAG.oid, Buffer.from([first * 40 + second, ...others.flatMap(base128)]));
}

export function time(at: Date): Buffer {
  const digits = `${at.toISOString().replaceAll(/[-:T]/g, "").slice(0, 14)}Z`;
  return at.getUTCFullYear() < SHORT_YEARS_END
    ? tagged(TAG.utcTime, Buffer.from(digits.slice(2)))
    : tagged(TAG.generalizedTime, Buffer.from(digits));
}

function lengthOf(length: number): readonly number[] {
  if (length < 0x80) return [length];
  const bytes: number[] = [];
  for (let rest = length; rest > 0; rest = Math.floor(rest / 256)) bytes.unshift(rest % 256);
  return [0x80 + bytes.length, ...bytes];
}

/** Encodes seven bits per byte, with the top bit set in all bytes but the last. */
function base128(value: number): readonly number[] {
  const bytes = [value % 128];
  for (let rest = Math.floor(value / 128); rest > 0; rest = Math.floor(rest / 128)) {
    bytes.unshift(0x80 + (rest % 128));
  }
  return bytes;
}
