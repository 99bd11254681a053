import assert from "node:assert/strict";
import { test } from "node:test";
import type { Ballot } from "../protocol/ballot.ts";
import { COUNTER_MAX, NO_BALLOT } from "../protocol/ballot.ts";
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../base/bytes.ts";
import { Random } from "../base/random.ts";
import type { RegisterMessage } from "../cluster/rebalance/messages.ts";
import { VOTE_REJECTION_REASONS } from "../cluster/register/messages.ts";
import { readRegister, writeRegister } from "./register-codec.ts";
import { INPUTS } from "./mutator.fixture.ts";

const MARGIN = 16;

const id = 2 ** 48 + 3;
const ballot: Ballot = { counter: 300, proposer: Number.MAX_SAFE_INTEGER - 1 };
const accepted: Ballot = { counter: 7, proposer: 0 };
const value = Uint8Array.of(1, 0, 0, 0);

const samples: readonly RegisterMessage[] = [
  { kind: "prepare", id, epoch: 300, ballot },
  { kind: "prepare", id, epoch: 0, ballot: NO_BALLOT },
  { kind: "promised", id, ballot, accepted, value },
  { kind: "promised", id, ballot: NO_BALLOT, accepted: NO_BALLOT, value: EMPTY_BYTES },
  { kind: "accept", id, epoch: 1, ballot, value },
  { kind: "accepted", id, ballot },
  { kind: "copy-request", id, epoch: 300 },
  { kind: "copy-response", id, promise: ballot, accepted, value },
  { kind: "forced-request", request: { kind: "prepare", id, epoch: 300, ballot } },
  { kind: "forced-request", request: { kind: "accept", id, epoch: 1, ballot, value } },
  ...VOTE_REJECTION_REASONS.map((reason) => {
    return { kind: "vote-rejected", id, ballot, reason, promise: ballot, epoch: 300 } as const;
  }),
];

function hasValue(message: RegisterMessage): boolean {
  return "value" in (message.kind === "forced-request" ? message.request : message);
}

function encoded(message: RegisterMessage): Uint8Array {
  const writer = new ByteWriter();
  writeRegister(writer, message);
  return writer.finish();
}

function decoded(bytes: Uint8Array): RegisterMessage | undefined {
  return readRegister(new ByteReader(bytes));
}

test("register codec: round-trips every message and rejects truncated or extended ones", () => {
  for (const message of samples) {
    const bytes = encoded(message);
    assert.deepEqual(decoded(bytes), message);
    for (let end = 0; end < bytes.length; end++) {
      const part = decoded(bytes.subarray(0, end));
      // A value extends to the end of the frame, so a truncated value is another valid message.
      if (part !== undefined) assert.deepEqual(encoded(part), bytes.subarray(0, end));
      if (part !== undefined) assert.ok(hasValue(part));
    }
    if (hasValue(message)) continue;
    assert.equal(decoded(Uint8Array.of(...bytes, 0)), undefined, message.kind);
  }
});

test("register codec: rejects values that a correct node never sends", () => {
  const wrong: readonly RegisterMessage[] = [
    { kind: "promised", id, ballot, accepted, value: EMPTY_BYTES },
    { kind: "promised", id, ballot, accepted: NO_BALLOT, value },
    { kind: "accept", id, epoch: 1, ballot: NO_BALLOT, value },
    { kind: "accept", id, epoch: 1, ballot, value: EMPTY_BYTES },
    { kind: "accepted", id, ballot: NO_BALLOT },
    { kind: "copy-response", id, promise: NO_BALLOT, accepted, value },
    { kind: "copy-response", id, promise: ballot, accepted, value: EMPTY_BYTES },
    { kind: "forced-request", request: { kind: "accept", id, epoch: 1, ballot: NO_BALLOT, value } },
    { kind: "accepted", id, ballot: { counter: COUNTER_MAX + 1, proposer: 1 } },
  ];
  for (const message of wrong) assert.equal(decoded(encoded(message)), undefined, message.kind);
  assert.equal(decoded(new Uint8Array()), undefined);
  assert.equal(decoded(encoded(samples[0]!).with(0, 0)), undefined);
  assert.equal(decoded(encoded(samples[0]!).with(0, 9)), undefined);
});

test("register codec: mutated input never throws, and accepted input re-encodes identically", () => {
  const random = new Random("register codec");
  const originals = samples.map(encoded);
  let decodedCount = 0;
  for (let input = 0; input < INPUTS; input++) {
    const original = random.pick(originals);
    const bytes = new Uint8Array(MARGIN + original.length + MARGIN);
    bytes.set(original, MARGIN);
    let end = MARGIN + original.length;
    for (let count = random.between(1, 4); count > 0; count--) {
      const at = MARGIN + random.integer(original.length);
      if (random.integer(4) === 0) end = MARGIN + random.integer(original.length + 8);
      else if (random.integer(2) === 0) bytes[at] = random.integer(256);
      else bytes[at]! ^= 1 << random.integer(8);
    }
    const message = readRegister(new ByteReader(bytes, MARGIN, end));
    if (message === undefined) continue;
    decodedCount++;
    assert.deepEqual(encoded(message), bytes.slice(MARGIN, end));
  }
  assert.ok(decodedCount > INPUTS / 20, `${decodedCount} accepted`);
});
