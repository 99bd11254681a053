import assert from "node:assert/strict";
import { test } from "node:test";
import { Chaskey, type ChaskeyHash } from "./chaskey.ts";

/** The published hashes of the bytes 0, 1, 2, …, by their count. */
const VECTORS: Readonly<Record<number, string>> = {
  0: "dd3e1849d6824555",
  1: "ed1da89ec93179ca",
  3: "f6f418acdd7d9fa1",
  12: "7a7912c1999eae81",
  15: "6a3ee3d35c043397",
  16: "d13970d7be9b2350",
  17: "32acd914bfda3bc8",
  63: "fc7f9df7991b87bc",
};

function hexOf({ first, second }: ChaskeyHash): string {
  const bytes = [first, second].flatMap((word) => [0, 8, 16, 24].map((by) => (word >>> by) & 0xff));
  return bytes.map((byte) => byte.toString(16).padStart(2, "0")).join("");
}

test("chaskey: matches the published test vectors", () => {
  const hash = new Chaskey([0x33221100, 0x77665544, 0xbbaa9988, 0xffeeddcc]);
  for (const [length, expected] of Object.entries(VECTORS)) {
    const text = String.fromCharCode(...Array.from({ length: Number(length) }, (_, byte) => byte));
    assert.equal(hexOf(hash.ofText(text)), expected, `${length} bytes`);
  }
  assert.equal(hexOf(hash.ofWords(0x03020100, 0x07060504, 0x0b0a0908, 0x0f0e0d0c)), VECTORS[16]);
});
