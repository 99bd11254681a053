/** Checks the metric's properties exhaustively in a five-bit id space. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../base/random.ts";
import type { OverlayId } from "./overlay-id.ts";
import {
  OVERLAY_ID_BITS,
  OVERLAY_ID_BYTES,
  overlayIdOfBytes,
  randomOverlayId,
} from "./overlay-id.ts";
import { compareDistance, randomIdInBucket, sharedBits } from "./distance.ts";

const BITS = 5;

/** Builds an id whose five variable bits span a byte boundary. */
function id(number: number): OverlayId {
  const bytes = Array.from({ length: OVERLAY_ID_BYTES }, () => 0x5a);
  bytes[6] = number >> 2;
  bytes[7] = (number & 3) << 6;
  return overlayIdOfBytes(bytes);
}

const SPACE: readonly OverlayId[] = Array.from({ length: 1 << BITS }, (_, number) => id(number));

function distance(left: OverlayId, right: OverlayId): bigint {
  return numberOf(left) ^ numberOf(right);
}

function numberOf(bytes: OverlayId): bigint {
  return BigInt(`0x${Buffer.from(bytes, "latin1").toString("hex")}`);
}

test("XOR distance: comparison matches the numeric distance for every triple of ids", () => {
  for (const target of SPACE) {
    for (const left of SPACE) {
      for (const right of SPACE) {
        const order = distance(target, left) - distance(target, right);
        assert.equal(
          Math.sign(compareDistance(target, left, right)),
          Number(order > 0n) - Number(order < 0n),
        );
        // Triangle inequality and symmetry.
        assert.ok(distance(target, right) <= distance(target, left) + distance(left, right));
        assert.equal(distance(target, left), distance(left, target));
      }
    }
  }
});

test("XOR distance: exactly one id lies at each distance", () => {
  for (const target of SPACE) {
    const sorted = SPACE.toSorted((left, right) => compareDistance(target, left, right));
    assert.equal(sorted[0], target);
    const distances = new Set(sorted.map((other) => distance(target, other)));
    assert.equal(distances.size, SPACE.length);
  }
});

test("sharedBits: a longer common prefix means a smaller distance", () => {
  for (const one of SPACE) {
    for (const other of SPACE) {
      const bits = distance(one, other).toString(2).length;
      assert.equal(
        sharedBits(one, other),
        one === other ? OVERLAY_ID_BITS : OVERLAY_ID_BITS - bits,
      );
    }
  }
});

test("randomIdInBucket: returns an id in the requested bucket", () => {
  const random = new Random(1);
  const self = randomOverlayId(random);
  for (let bits = 0; bits < OVERLAY_ID_BITS; bits++) {
    assert.equal(sharedBits(self, randomIdInBucket(self, bits, random)), bits);
  }
});
