import assert from "node:assert/strict";
import { test } from "node:test";
import type { HashSecret } from "./half-siphash.ts";
import { halfSipHash } from "./half-siphash.ts";
import { Random } from "../random.ts";

/** A reference implementation of the published algorithm, for any number of rounds. */
function plainHash(
  secret: HashSecret,
  bytes: number[],
  rounds: number,
  finalRounds: number,
): number {
  const v = [secret.low, secret.high, secret.low ^ 0x6c796765, secret.high ^ 0x74656462];
  const turn = (value: number, by: number): number => (value << by) | (value >>> (32 - by));
  const round = (): void => {
    v[0] = (v[0]! + v[1]!) | 0;
    v[1] = turn(v[1]!, 5) ^ v[0];
    v[0] = turn(v[0], 16);
    v[2] = (v[2]! + v[3]!) | 0;
    v[3] = turn(v[3]!, 8) ^ v[2];
    v[0] = (v[0] + v[3]) | 0;
    v[3] = turn(v[3], 7) ^ v[0];
    v[2] = (v[2] + v[1]) | 0;
    v[1] = turn(v[1], 13) ^ v[2];
    v[2] = turn(v[2], 16);
  };
  const padded = [...bytes];
  while (padded.length % 4 !== 3) padded.push(0);
  padded.push(bytes.length & 0xff);
  for (let at = 0; at < padded.length; at += 4) {
    const [a, b, c, d] = padded.slice(at, at + 4) as [number, number, number, number];
    const word = a | (b << 8) | (c << 16) | (d << 24);
    v[3]! ^= word;
    for (let i = 0; i < rounds; i++) round();
    v[0]! ^= word;
  }
  v[2]! ^= 0xff;
  for (let i = 0; i < finalRounds; i++) round();
  return v[1]! ^ v[3]!;
}

test("half-siphash: matches the reference implementation with one and three rounds", () => {
  const secret = { high: 0x07060504, low: 0x03020100 };
  // Check the reference implementation against the published HalfSipHash-2-4 vector.
  assert.equal(plainHash(secret, [], 2, 4) >>> 0, 0x5b9f35a9);
  const random = new Random("half siphash");
  for (let length = 0; length < 80; length++) {
    const bytes = Array.from({ length }, () => random.integer(256));
    const text = String.fromCharCode(...bytes);
    assert.equal(halfSipHash(secret, text), plainHash(secret, bytes, 1, 3), `length ${length}`);
    assert.equal(halfSipHash(secret, `abc${text}`, 3), halfSipHash(secret, text));
  }
});

test("half-siphash: depends on the secret and has evenly distributed low bits", () => {
  const one = { high: 1, low: 2 };
  const other = { high: 1, low: 3 };
  const counts = new Uint32Array(64);
  let same = 0;
  for (let i = 0; i < 64_000; i++) {
    const hash = halfSipHash(one, `bucket/key ${i}`);
    if (hash === halfSipHash(other, `bucket/key ${i}`)) same++;
    counts[hash & 63]!++;
  }
  assert.equal(same, 0);
  for (const count of counts) assert.ok(count > 850 && count < 1150, `${count} of 1000 expected`);
});
