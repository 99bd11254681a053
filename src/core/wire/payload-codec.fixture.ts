/**
 * Shared tests for the codec of a subsystem's messages: golden fixtures, predicted message sizes,
 * and fuzzing. Set GRAMME_FUZZ=1000000 to try that many inputs.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import { Random } from "../base/random.ts";
import { INPUTS } from "./mutator.fixture.ts";

export interface PayloadCodec<Message> {
  /** The name of the fixture file. */
  readonly fixtures: string;
  readonly messages: readonly (readonly [name: string, message: Message])[];
  readonly write: (writer: ByteWriter, message: Message) => void;
  readonly read: (reader: ByteReader) => Message | undefined;
  /** Predicts the size of the whole frame. */
  readonly bytesOf: (message: Message) => number;
}

const FIXTURES = new URL("../../../src/core/wire/fixtures/", import.meta.url);
/** The length and kind of the frame. */
const FRAME_HEAD_BYTES = 5;
/** Each input is surrounded by this many bytes, which a decoder must not read. */
const MARGIN = 64;

/**
 * Reads a fixture file. Each line has a name followed by hex bytes, which may be grouped with
 * spaces.
 */
export function readFixtures(file: string): ReadonlyMap<string, Buffer> {
  const lines = readFileSync(new URL(file, FIXTURES), "utf8").split("\n");
  return new Map(
    lines
      .filter((line) => line !== "" && !line.startsWith("#"))
      .map((line) => {
        const [name, ...hex] = line.split(/\s+/);
        return [name!, Buffer.from(hex.join(""), "hex")];
      }),
  );
}

export function written<Message>(
  write: PayloadCodec<Message>["write"],
  message: Message,
): Uint8Array {
  const writer = new ByteWriter(1);
  write(writer, message);
  return writer.finish();
}

export function testPayloadCodec<Message>(codec: PayloadCodec<Message>): void {
  const { messages, write, read, bytesOf } = codec;
  const fixtures = readFixtures(codec.fixtures);
  for (const [name, message] of messages) {
    test(`golden bytes of ${codec.fixtures}: ${name}`, () => {
      const golden = fixtures.get(name);
      assert.equal(hexOf(written(write, message)), golden?.toString("hex"));
      assert.deepEqual(read(new ByteReader(Uint8Array.from(golden!))), message);
      assert.equal(golden!.length + FRAME_HEAD_BYTES, bytesOf(message));
    });
  }
  test(`every fixture of ${codec.fixtures} has a message`, () => {
    assert.deepEqual([...fixtures.keys()].toSorted(), messages.map(([name]) => name).toSorted());
  });
  test(`fuzz: ${codec.fixtures}`, { timeout: 60_000 + INPUTS }, () => {
    const random = new Random(`fuzz ${codec.fixtures}`);
    const originals = [...fixtures.values()];
    let accepted = 0;
    for (let input = 0; input < INPUTS; input++) {
      const bytes = mutated(random, originals);
      const end = bytes.length - MARGIN;
      const message = read(new ByteReader(bytes, MARGIN, end));
      if (message === undefined) continue;
      accepted++;
      const body = hexOf(bytes.subarray(MARGIN, end));
      assert.equal(hexOf(written(write, message)), body, "two encodings of one message");
    }
    assert.ok(accepted > INPUTS / 100 && accepted < INPUTS, `${accepted} of ${INPUTS} well formed`);
  });
}

function mutated(random: Random, originals: readonly Buffer[]): Uint8Array {
  let body = [...random.pick(originals)];
  for (let count = random.between(1, 4); count > 0; count--) {
    const at = random.integer(body.length + 1);
    const kind = random.integer(5);
    if (kind === 0) body[at] = (body[at] ?? 0) ^ (1 << random.integer(8));
    else if (kind === 1) body[at] = random.integer(256);
    else if (kind === 2) body = body.slice(0, at);
    else if (kind === 3) body.splice(at, 0, ...random.pick(originals).subarray(0, 20));
    else body.splice(at, 1 + random.integer(4));
  }
  const bytes = new Uint8Array(MARGIN + body.length + MARGIN).fill(0x61);
  bytes.set(body, MARGIN);
  return bytes;
}

function hexOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex");
}
