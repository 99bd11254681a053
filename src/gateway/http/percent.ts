/**
 * Bytes in a path: as they are, or as `%2F`. What comes out need not be text.
 */
const PERCENT = "%".charCodeAt(0);

/** Nothing when a percent sign has not two hexadecimal digits behind it. */
export function percentBytes(text: string): Uint8Array | undefined {
  const bytes = new Uint8Array(text.length);
  let length = 0;
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code !== PERCENT) {
      bytes[length++] = code;
      continue;
    }
    const digits = text.slice(at + 1, at + 3);
    if (!/^[0-9A-Fa-f]{2}$/.test(digits)) return undefined;
    bytes[length++] = Number.parseInt(digits, 16);
    at += 2;
  }
  return length === bytes.length ? bytes : bytes.slice(0, length);
}
