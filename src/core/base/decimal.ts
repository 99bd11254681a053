/**
 * Exact decimal numbers, in which counters store their sums.
 *
 *     encoding     f64, or NaN and then the digits as a binary string
 */
import { type ByteReader, type ByteWriter, decodeBinaryString } from "./bytes.ts";

/**
 * A number stands for its shortest decimal text, so 0.1 is exactly one tenth. A value that has no
 * such number is a string of digits, with an optional sign and point.
 */
export type Decimal = number | string;

/** The value `units / 10 ** scale`. */
type Scaled = readonly [units: bigint, scale: number];

/** A decimal has the range of a double, and enough fractional digits for any double. */
const SCALE_MAX = 400;
export const DECIMAL_BYTES_MAX = 720;
const SHORT_INTEGER = /^\d{1,15}$/;
const DECIMAL = /^([+-]?)(?=\.?\d)(\d*)(?:\.(\d*))?(?:e([+-]?\d{1,3}))?$/i;
const HEXADECIMAL = /^([+-]?)0x(?=\.?[\da-f])([\da-f]*)(?:\.([\da-f]*))?(?:p([+-]?\d{1,3}))?$/i;
const EXTENDED_BITS = 64;
const EXTENDED_SCALE = 17;

/** Parses a finite number in the decimal or hexadecimal notation of C. */
export function parseDecimal(bytes: Uint8Array): Decimal | undefined {
  if (bytes.length > DECIMAL_BYTES_MAX) return undefined;
  const text = decodeBinaryString(bytes, 0, bytes.length);
  if (SHORT_INTEGER.test(text)) return Number(text);
  const scaled = parseScaled(text);
  if (scaled === undefined || scaled[1] > SCALE_MAX) return undefined;
  const value = decimalOf(scaled);
  return Number.isFinite(Number(value)) ? value : undefined;
}

/** Returns the digits, without an exponent or trailing zeros. */
export function decimalText(value: Decimal): string {
  const text = String(value);
  return text.includes("e") ? textOf(scaledOf(value)) : text;
}

export function addDecimals(left: Decimal, right: Decimal, sign: 1 | -1 = 1): Decimal {
  if (Number.isSafeInteger(left) && Number.isSafeInteger(right)) {
    const sum = (left as number) + sign * (right as number);
    if (Number.isSafeInteger(sum)) return sum;
  }
  const [[one, oneScale], [other, otherScale]] = [scaledOf(left), scaledOf(right)];
  const scale = Math.max(oneScale, otherScale);
  const sum = one * tenTo(scale - oneScale) + BigInt(sign) * other * tenTo(scale - otherScale);
  return decimalOf([sum, scale]);
}

/** Adds with the 64-bit significand of x86's `long double`, and rounds to 17 decimal places. */
export function addExtended(left: Decimal, right: Decimal): Decimal {
  const [[a, b], [c, d]] = [left, right].map((value) => {
    const [units, scale] = scaledOf(value);
    return toExtended(units, tenTo(scale));
  }) as [Fraction, Fraction];
  const [numerator, denominator] = toExtended(a * d + c * b, b * d);
  return decimalOf([divide(numerator * tenTo(EXTENDED_SCALE), denominator), EXTENDED_SCALE]);
}

export function writeDecimal(writer: ByteWriter, value: Decimal): void {
  writer.f64(typeof value === "number" ? value : Number.NaN);
  if (typeof value === "string") writer.binary(value);
}

/** Fails the reader unless the value is finite and has its only valid encoding. */
export function readDecimal(reader: ByteReader): Decimal {
  const number = reader.f64();
  if (Number.isFinite(number)) return number;
  const digits = reader.blob();
  const value = Number.isNaN(number) ? parseDecimal(digits) : undefined;
  if (value !== undefined && value === decodeBinaryString(digits, 0, digits.length)) return value;
  reader.fail();
  return 0;
}

function parseScaled(text: string): Scaled | undefined {
  const decimal = DECIMAL.exec(text);
  const [, sign, whole, fraction = "", exponent = 0] = decimal ?? HEXADECIMAL.exec(text) ?? [];
  if (whole === undefined) return undefined;
  const units = BigInt(`${decimal ? "" : "0x"}${whole}${fraction}`) * (sign === "-" ? -1n : 1n);
  const scale = fraction.length * (decimal ? 1 : 4) - Number(exponent);
  if (scale < 0) return [decimal ? units * tenTo(-scale) : units << BigInt(-scale), 0];
  return [decimal ? units : (units * tenTo(scale)) >> BigInt(scale), scale];
}

function scaledOf(value: Decimal): Scaled {
  return parseScaled(String(value))!;
}

function decimalOf(scaled: Scaled): Decimal {
  const text = textOf(scaled);
  const number = Number(text);
  return Number.isFinite(number) && decimalText(number) === text ? number : text;
}

function textOf([units, scale]: Scaled): string {
  const digits = String(units < 0n ? -units : units).padStart(scale + 1, "0");
  const point = digits.length - scale;
  let end = digits.length;
  while (end > point && digits[end - 1] === "0") end--;
  const fraction = end > point ? `.${digits.slice(point, end)}` : "";
  return `${units < 0n ? "-" : ""}${digits.slice(0, point)}${fraction}`;
}

type Fraction = readonly [numerator: bigint, denominator: bigint];

function toExtended(numerator: bigint, denominator: bigint): Fraction {
  const size = numerator < 0n ? -numerator : numerator;
  let shift = BigInt(EXTENDED_BITS - size.toString(2).length + denominator.toString(2).length);
  const powers = (): Fraction => (shift < 0n ? [1n, 1n << -shift] : [1n << shift, 1n]);
  let [up, down] = powers();
  if (size * up >= (denominator * down) << BigInt(EXTENDED_BITS)) {
    shift--;
    [up, down] = powers();
  }
  return [divide(numerator * up, denominator * down) * down, up];
}

/** Rounds to the nearest integer, and a tie to the even one. */
function divide(numerator: bigint, denominator: bigint): bigint {
  if (numerator < 0n) return -divide(-numerator, denominator);
  const quotient = numerator / denominator;
  const excess = 2n * (numerator % denominator) + (quotient & 1n);
  return excess > denominator ? quotient + 1n : quotient;
}

function tenTo(exponent: number): bigint {
  return BigInt(`1${"0".repeat(exponent)}`);
}
