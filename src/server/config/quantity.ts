/**
 * Parses and formats durations and sizes with units, such as "500 ms", "7 d" and "64 MiB".
 * Internally they are whole numbers of milliseconds and bytes.
 *
 * "MB" is not accepted because it is ambiguous: it may mean 1,000,000 or 1,048,576 bytes.
 */
export type Units = readonly (readonly [name: string, worth: number])[];

/**
 * Units are in ascending order. The first is the unit of a plain number. Of two equal units, the
 * last is printed.
 */
export const DURATION: Units = [
  ["ms", 1],
  ["s", 1_000],
  ["m", 60_000],
  ["min", 60_000],
  ["h", 3_600_000],
  ["d", 86_400_000],
];
export const SIZE: Units = [
  ["B", 1],
  ["KiB", 1024],
  ["MiB", 1024 ** 2],
  ["GiB", 1024 ** 3],
  ["TiB", 1024 ** 4],
];

/** Returns the amount in the base unit, or undefined for an unknown unit or a fractional result. */
export function parseQuantity(text: string, units: Units): number | undefined {
  const [, count, name] = /^(\d{1,15}(?:\.\d{1,6})?) ?([A-Za-z]+)$/.exec(text) ?? [];
  const worth = units.find(([unit]) => unit === name)?.[1];
  if (count === undefined || worth === undefined) return undefined;
  // In floating point, 1.1 s would not be a whole number of milliseconds.
  const [whole = "", fraction = ""] = count.split(".");
  const scaled = BigInt(whole + fraction) * BigInt(worth);
  const scale = 10n ** BigInt(fraction.length);
  const amount = Number(scaled / scale);
  return scaled % scale === 0n && Number.isSafeInteger(amount) ? amount : undefined;
}

/** Uses the largest unit that divides the amount exactly, so nothing is rounded. */
export function formatQuantity(amount: number, units: Units): string {
  const fits = units.filter(([, worth]) => amount % worth === 0 && amount >= worth);
  const [name, worth] = fits.at(-1) ?? units[0]!;
  return `${amount / worth} ${name}`;
}
