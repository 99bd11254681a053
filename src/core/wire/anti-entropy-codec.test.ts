import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import { Random } from "../base/random.ts";
import type { AntiEntropyMessage } from "../repair/anti-entropy/messages.ts";
import { ROUND_REJECT_REASONS, PAGE_KEYS_MAX } from "../repair/anti-entropy/messages.ts";
import { keyOf } from "../model/keys/key.ts";
import { LEAVES } from "../storage/merkle-shape.ts";
import { ANTI_ENTROPY_MESSAGES } from "./anti-entropy-codec.ts";
import { INPUTS } from "./mutator.fixture.ts";

const MARGIN = 16;

const key = keyOf("b", "k");
const digest = { high: 0xffff_ffff, low: 7 };
const id = 2 ** 48 + 3;

const samples: readonly AntiEntropyMessage[] = [
  {
    kind: "root-request",
    id,
    gcEpoch: 0,
    epoch: 3,
    partition: 16_383,
    rootHigh: 0xffff_ffff,
    rootLow: 1,
  },
  { kind: "root-match", id },
  {
    kind: "branches-response",
    id,
    hashes: Uint32Array.from({ length: 128 }, (_, at) => at * 77_777_777),
  },
  { kind: "leaves-request", id, pass: 1, branches: [0, 31, 32, 63] },
  { kind: "leaves-response", id, pass: 2, branches: [5], hashes: new Uint32Array(128).fill(9) },
  { kind: "leaf-keys-request", id, from: 1000, leaves: [4095, 0, 17] },
  { kind: "leaf-keys-response", id, from: 0, covered: 0, isLast: false, keys: [] },
  {
    kind: "leaf-keys-response",
    id,
    from: 300,
    covered: 3,
    isLast: true,
    keys: [
      { key, state: digest },
      { key: keyOf("b", "recent"), state: "recent" },
      { key: keyOf("b", "damaged"), state: "damaged" },
    ],
  },
  { kind: "root-request", id, gcEpoch: 300, epoch: 3, partition: 16_383, rootHigh: 0, rootLow: 1 },
  ...ROUND_REJECT_REASONS.map((reason) => {
    return { kind: "round-rejected", id, reason, epoch: 300 } as const;
  }),
  { kind: "round-done", id },
];

function encoded(message: AntiEntropyMessage): Uint8Array {
  const writer = new ByteWriter();
  ANTI_ENTROPY_MESSAGES.write(writer, message);
  return writer.finish();
}

function decoded(bytes: Uint8Array): AntiEntropyMessage | undefined {
  return ANTI_ENTROPY_MESSAGES.read(new ByteReader(bytes));
}

test("anti-entropy codec: round-trips every message and rejects truncated ones", () => {
  for (const message of samples) {
    const bytes = encoded(message);
    assert.deepEqual(decoded(bytes), message);
    for (let end = 0; end < bytes.length; end++) {
      const part = decoded(bytes.subarray(0, end));
      // Lists extend to the end of the frame, so a truncated list can be another valid message.
      if (part !== undefined) assert.deepEqual(encoded(part), bytes.subarray(0, end));
      if (part !== undefined) {
        assert.ok(["leaf-keys-request", "leaf-keys-response"].includes(part.kind));
      }
    }
  }
});

test("anti-entropy codec: messages have the documented sizes", () => {
  const bytesOf = (message: AntiEntropyMessage): number => encoded(message).length;
  assert.equal(bytesOf(samples[0]!), 21);
  assert.equal(bytesOf(samples[1]!), 9);
  assert.equal(bytesOf(samples[2]!), 9 + 512);
  const branches = Array.from({ length: 64 }, (_, branch) => branch);
  const hashes = new Uint32Array(64 * 64 * 2);
  assert.equal(bytesOf({ kind: "leaves-response", id, pass: 1, branches, hashes }), 18 + 32_768);
});

test("anti-entropy codec: enforces list limits", () => {
  const lists: readonly ((length: number) => AntiEntropyMessage)[] = [
    (length) => ({
      kind: "leaf-keys-request",
      id,
      from: 0,
      leaves: new Array<number>(length).fill(1),
    }),
    (length) => {
      const keys = Array.from({ length }, () => ({ key, state: digest }));
      return { kind: "leaf-keys-response", id, from: 0, covered: 1, isLast: true, keys };
    },
  ];
  const bounds = [LEAVES, PAGE_KEYS_MAX];
  for (const [index, list] of lists.entries()) {
    const most = list(bounds[index]!);
    assert.deepEqual(decoded(encoded(most)), most);
    assert.equal(decoded(encoded(list(bounds[index]! + 1))), undefined, most.kind);
  }
});

test("anti-entropy codec: rejects values that a correct node never sends", () => {
  const response = { kind: "leaves-response", id, pass: 1 } as const;
  const wrong: readonly AntiEntropyMessage[] = [
    { kind: "root-request", id, gcEpoch: 0, epoch: 3, partition: 16_384, rootHigh: 0, rootLow: 0 },
    { kind: "leaves-request", id, pass: 0, branches: [1] },
    { kind: "leaves-request", id, pass: 3, branches: [1] },
    { kind: "leaves-request", id, pass: 1, branches: [] },
    { ...response, branches: [], hashes: new Uint32Array() },
    { kind: "leaf-keys-request", id, from: 0, leaves: [] },
    { kind: "leaf-keys-request", id, from: 0, leaves: [4096] },
    { kind: "leaf-keys-response", id, from: 0, covered: 4096 * 4096 + 1, isLast: true, keys: [] },
  ];
  for (const message of wrong) assert.equal(decoded(encoded(message)), undefined, message.kind);
  assert.equal(decoded(new Uint8Array()), undefined);
  assert.equal(decoded(encoded(samples[1]!).with(0, 0)), undefined);
  assert.equal(decoded(encoded(samples[1]!).with(0, 12)), undefined);
});

test("anti-entropy codec: mutated input never throws, and accepted input re-encodes identically", () => {
  const random = new Random("exchange codec");
  const originals = samples.map(encoded);
  let accepted = 0;
  for (let input = 0; input < INPUTS; input++) {
    const original = random.pick(originals);
    const bytes = new Uint8Array(MARGIN + original.length + MARGIN);
    bytes.set(original, MARGIN);
    let end = MARGIN + original.length;
    for (let count = random.between(1, 4); count > 0; count--) {
      const at = MARGIN + random.integer(Math.min(original.length, 40));
      if (random.integer(4) === 0) end = MARGIN + random.integer(original.length + 8);
      else if (random.integer(2) === 0) bytes[at] = random.integer(256);
      else bytes[at]! ^= 1 << random.integer(8);
    }
    const message = ANTI_ENTROPY_MESSAGES.read(new ByteReader(bytes, MARGIN, end));
    if (message === undefined) continue;
    accepted++;
    assert.deepEqual(encoded(message), bytes.slice(MARGIN, end));
  }
  assert.ok(accepted > INPUTS / 20, `${accepted} accepted`);
});
