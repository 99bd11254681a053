import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import * as fc from "fast-check";
import { crc32c } from "../../base/hashes/crc32c.ts";
import { EPOCH_MAX } from "../../model/causality/actor.ts";
import type { IdentityCopy } from "./identity-codec.ts";
import { decodeIdentity, encodeIdentity, IDENTITY_BYTES_MAX } from "./identity-codec.ts";
import type { NodeIdentity } from "./identity.ts";

const FIXTURE = new URL(
  "../../../../src/core/cluster/identity/fixtures/identity-v1.bin",
  import.meta.url,
);

const IDENTITY: NodeIdentity = {
  clusterId: "cluster-é",
  nodeId: "n1",
  actor: { high: 0x1234_5678, low: -2 },
  generation: 1_700_000_000_123,
  leaseEnd: 30_001,
  bootFloor: 10_001,
  isClean: true,
  isVerified: true,
  hasLaterGcEpoch: false,
  dirFingerprint: "131/1700000000000.5",
  rows: { store: Uint8Array.of(0x10, 0x21, 0x32, 0x43, 0x54, 0x65, 0x76, 0x87), writes: 70_000 },
  layout: "c0ffee",
};

test("the fixture decodes and encodes to the same bytes", () => {
  const fixture = new Uint8Array(readFileSync(FIXTURE));
  assert.deepEqual(decodeIdentity(fixture), { copy: 7, identity: IDENTITY });
  assert.deepEqual(encodeIdentity({ copy: 7, identity: IDENTITY }), fixture);
});

const texts = fc.string({ unit: "grapheme", maxLength: 40 });
const store = fc.uint8Array({ minLength: 8, maxLength: 8 });
const copies: fc.Arbitrary<IdentityCopy> = fc.record({
  copy: fc.maxSafeInteger().filter((copy) => copy > 0),
  identity: fc
    .record({
      clusterId: texts,
      nodeId: texts,
      actor: fc.record({ high: fc.integer(), low: fc.integer() }),
      generation: fc.maxSafeNat(),
      leaseEnd: fc.integer({ min: 1, max: EPOCH_MAX }),
      floor: fc.double({ min: 0, max: 0.999, noNaN: true }),
      isClean: fc.boolean(),
      isVerified: fc.boolean(),
      hasLaterGcEpoch: fc.boolean(),
      dirFingerprint: texts,
      rows: fc.option(fc.record({ store, writes: fc.maxSafeNat() }), { nil: undefined }),
      layout: texts,
    })
    .map(({ floor, ...rest }) => ({ ...rest, bootFloor: Math.floor(floor * rest.leaseEnd) })),
});

test("every identity round-trips", async () => {
  await fc.assert(
    fc.property(copies, ({ copy, identity }) => {
      const { actor, rows } = identity;
      // The generator creates objects without a prototype, which deepEqual treats as different.
      const expected = {
        copy,
        identity: { ...identity, actor: { ...actor }, rows: rows && { ...rows } },
      };
      assert.deepEqual(decodeIdentity(encodeIdentity(expected)), expected);
    }),
  );
});

test("every bit flip, truncation and trailing byte is detected", () => {
  const bytes = encodeIdentity({ copy: 7, identity: IDENTITY });
  for (let bit = 0; bit < bytes.length * 8; bit++) {
    const wrong = bytes.slice();
    wrong[bit >>> 3]! ^= 1 << (bit & 7);
    assert.equal(decodeIdentity(wrong), undefined, `bit ${bit}`);
  }
  for (let end = 0; end < bytes.length; end++) {
    assert.equal(decodeIdentity(bytes.subarray(0, end)), undefined, `truncated at ${end}`);
  }
  assert.equal(decodeIdentity(Uint8Array.of(...bytes, 0)), undefined);
  assert.equal(decodeIdentity(new Uint8Array(IDENTITY_BYTES_MAX + 1)), undefined);
  assert.equal(decodeIdentity(new Uint8Array(bytes.length)), undefined);
});

test("a later version decodes to its number, and invalid fields decode to undefined", () => {
  const later = encodeIdentity({ copy: 7, identity: IDENTITY });
  later[4] = 2;
  assert.equal(decodeIdentity(later), undefined, "the checksum covers the version");
  assert.equal(decodeIdentity(resealed(later)), 2);
  const impossible: Partial<NodeIdentity>[] = [
    { bootFloor: IDENTITY.leaseEnd },
    { leaseEnd: EPOCH_MAX + 1 },
  ];
  for (const fields of impossible) {
    const bytes = encodeIdentity({ copy: 7, identity: { ...IDENTITY, ...fields } });
    assert.equal(decodeIdentity(bytes), undefined, JSON.stringify(fields));
  }
  assert.equal(decodeIdentity(encodeIdentity({ copy: 0, identity: IDENTITY })), undefined);
  const invalid = encodeIdentity({ copy: 7, identity: IDENTITY });
  invalid[5] = 16;
  assert.equal(decodeIdentity(resealed(invalid)), undefined, "an unknown flag");
});

test("decoding arbitrary bytes never throws", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ minLength: 10, maxLength: 200 }), (tail) => {
      const bytes = Uint8Array.of(0x47, 0x72, 0x49, 0x64, 1, ...tail);
      assert.equal(typeof decodeIdentity(resealed(bytes)) === "number", false);
    }),
  );
});

test("encoding an oversized text field fails an assertion", () => {
  const identity = { ...IDENTITY, clusterId: "x".repeat(1025) };
  assert.throws(() => encodeIdentity({ copy: 1, identity }), /1025 bytes of text/);
});

function resealed(bytes: Uint8Array): Uint8Array {
  const end = bytes.length - 4;
  const sealed = bytes.slice();
  new DataView(sealed.buffer).setUint32(end, crc32c(bytes, 0, end, 0));
  return sealed;
}
