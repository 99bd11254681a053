/**
 * Positions as scores of a sorted set. A score interleaves 26 bits of the longitude with 26 bits of
 * the latitude, so each cell of a coarser grid is one range of scores.
 */
export type Position = readonly [longitude: number, latitude: number];

export const LATITUDE_MAX = 85.05112878;
const BITS = 26;
const EARTH_RADIUS_METERS = 6_372_797.560856;
const RADIANS = Math.PI / 180;
const ALPHABET = "0123456789bcdefghjkmnpqrstuvwxyz";

export function encodePosition(
  [longitude, latitude]: Position,
  latitudeMax: number = LATITUDE_MAX,
): number {
  return interleave(cellOf(longitude, 180, BITS), cellOf(latitude, latitudeMax, BITS));
}

/** Returns the center of the score's cell. */
export function decodePosition(score: number): Position {
  const center = (firstBit: number, max: number): number => {
    let cell = 0;
    for (let bit = 0; bit <= BITS; bit++) {
      cell += (Math.floor(score / 2 ** (2 * bit + firstBit)) & 1) << bit;
    }
    const edge = (index: number): number => -max + (index / 2 ** BITS) * (2 * max);
    return Math.min(max, (edge(cell) + edge(cell + 1)) / 2);
  };
  return [center(1, 180), center(0, LATITUDE_MAX)];
}

/** Returns the standard geohash, whose latitudes reach the poles. Its last digit is always 0. */
export function geohashOf(position: Position): string {
  const bits = encodePosition(position, 90);
  const digits = Array.from({ length: 10 }, (_, at) => Math.floor(bits / 2 ** (47 - 5 * at)) % 32);
  return `${digits.map((digit) => ALPHABET[digit]).join("")}0`;
}

/** Returns the distance on a sphere, by the haversine formula. */
export function metersBetween([x1, y1]: Position, [x2, y2]: Position): number {
  const [from, to] = [y1 * RADIANS, y2 * RADIANS];
  const across = Math.sin((x2 * RADIANS - x1 * RADIANS) / 2);
  if (across === 0) return EARTH_RADIUS_METERS * Math.abs(to - from);
  const squared = Math.sin((to - from) / 2) ** 2 + Math.cos(from) * Math.cos(to) * across * across;
  return 2 * EARTH_RADIUS_METERS * Math.asin(Math.sqrt(Math.min(1, squared)));
}

/** Returns up to nine half-open score ranges that cover a box, given its half sides in meters. */
export function rangesAround(
  [x, y]: Position,
  east: number,
  north: number,
): readonly (readonly [number, number])[] {
  const dy = Math.min(180, north / EARTH_RADIUS_METERS / RADIANS);
  const narrowest = Math.cos(Math.min(LATITUDE_MAX, Math.abs(y) + dy) * RADIANS);
  const sine = Math.sin(Math.min(Math.PI / 2, east / EARTH_RADIUS_METERS / 2)) / narrowest;
  const dx = (2 * Math.asin(Math.min(1, sine))) / RADIANS;
  const bits = Math.max(0, Math.min(BITS, Math.floor(Math.log2(Math.min(360 / dx, 170 / dy)))));
  const [cells, size] = [2 ** bits, 4 ** (BITS - bits)];
  const starts = new Set<number>();
  const lastRow = Math.min(cells - 1, cellOf(y + dy, LATITUDE_MAX, bits));
  for (let row = Math.max(0, cellOf(y - dy, LATITUDE_MAX, bits)); row <= lastRow; row++) {
    for (let column = cellOf(x - dx, 180, bits); column <= cellOf(x + dx, 180, bits); column++) {
      starts.add(interleave((column + cells) % cells, row) * size);
    }
  }
  return [...starts].map((start) => [start, start + size]);
}

function cellOf(degrees: number, max: number, bits: number): number {
  return Math.floor(((degrees + max) / (2 * max)) * 2 ** bits);
}

function interleave(column: number, row: number): number {
  let score = 0;
  for (let bit = BITS; bit >= 0; bit--) {
    score = score * 4 + ((column >> bit) & 1) * 2 + ((row >> bit) & 1);
  }
  return score;
}
