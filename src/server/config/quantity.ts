/**
 * Durations and sizes as people write them in a file: "500 ms", "7 d", "64 MiB". Everywhere else
 * they are exact numbers, of milliseconds and of bytes.
 *
 * There is no MB: half of those who write it mean 1,000,000 bytes, and the others 1,048,576.
 */
export type Units = readonly (readonly [name: string, worth: number])[];

/** The smallest first: that is what a number alone is counted in. */
export const DURATION: Units = [
  ["ms", 1],
  ["s", 1_000],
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

/** What it comes to; nothing when that is no whole number, or the unit is not known. */
export function parseQuantity(text: string, units: Units): number | undefined {
  const [, count, name] = /^(\d{1,15}(?:\.\d{1,6})?) ?([A-Za-z]+)$/.exec(text) ?? [];
  const worth = units.find(([unit]) => unit === name)?.[1];
  const amount = Number(count) * (worth ?? Number.NaN);
  return Number.isSafeInteger(amount) ? amount : undefined;
}

/** In the largest unit that leaves a whole number, so that nothing is rounded. */
export function formatQuantity(amount: number, units: Units): string {
  const fits = units.filter(([, worth]) => amount % worth === 0 && amount >= worth);
  const [name, worth] = fits.at(-1) ?? units[0]!;
  return `${amount / worth} ${name}`;
}
