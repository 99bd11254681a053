import assert from "node:assert/strict";
import { test } from "node:test";
import { bytesEqual, ByteReader, ByteWriter } from "../../base/bytes.ts";
import { Random } from "../../base/random.ts";
import { type Actor, EPOCH_MAX } from "./actor.ts";
import {
  type CausalContext,
  EMPTY_CONTEXT,
  createEntry,
  joinContexts,
  withDot,
  contextOf,
} from "./context.ts";
import {
  type RecordDigest,
  ABSENT_DIGEST,
  decodeRecord,
  digestOf,
  encodeRecord,
  mayBeDead,
  readContext,
  writeEntries,
} from "./record-codec.ts";
import { joinEncoded } from "./encoded-join.ts";
import {
  type Dot,
  type CounterReset,
  compareDots,
  compareResets,
  EMPTY_RECORD,
  EXPIRING,
  KEY_TTL,
  putDelta,
  CausalRecord,
  REGISTER,
  COUNT,
  MARKER,
} from "./record.ts";
import { ttlPayload, expiringPayload, isDead, registerPayload } from "./register.ts";
import { scaled } from "../../base/sweep-size.fixture.ts";

const A: Actor = { high: 1, low: 2, epoch: 3 };

test("record codec: encodes the example in the file header", () => {
  const dot: Dot = { ...A, n: 1, kind: REGISTER, path: "", payload: Uint8Array.of(0x68, 0x69) };
  assert.equal(
    hex(encodeRecord(putDelta(EMPTY_CONTEXT, dot))),
    "01" + "11" + "01" + "00000001" + "00000002" + "030100" + "0100010100" + "026869",
  );
});

test("record codec: a typical record has 28 bytes of overhead", () => {
  // One dot of one actor: 19 bytes of header and identity, then a length and the timestamp.
  const payload = registerPayload({ ms: 1_700_000_000_000, tick: 0 }, new Uint8Array(100));
  const dot: Dot = { ...A, n: 1, kind: REGISTER, path: "", payload };
  assert.equal(encodeRecord(putDelta(EMPTY_CONTEXT, dot)).length, 100 + 28);
  // Each other replica that has coordinated a write adds 11 bytes. A gap adds a range.
  const known = [createEntry({ ...A, low: 3 }, 1), createEntry({ ...A, low: 4 }, 1)];
  assert.equal(encodeRecord(putDelta(known, dot)).length, 100 + 28 + 2 * 11);
  assert.equal(encodeRecord(putDelta(EMPTY_CONTEXT, { ...dot, n: 200 })).length, 100 + 28 + 4);
});

test("record codec: round-trips every record, also at an offset in a larger buffer", () => {
  const random = new Random("round trip");
  for (let round = 0; round < scaled(2_000); round++) {
    const record = randomRecord(random);
    const bytes = encodeRecord(record);
    assert.deepEqual(decodeRecord(bytes), record);
    const framed = new Uint8Array(bytes.length + 7).fill(0x80);
    framed.set(bytes, 3);
    assert.deepEqual(decodeRecord(framed, 3, bytes.length + 3), record);
    assert.deepEqual(digestOf(framed, 3, bytes.length + 3), digestOf(bytes));
  }
});

test("record codec: the encoding does not depend on the order of joins", () => {
  const random = new Random("canonical");
  for (let round = 0; round < scaled(2_000); round++) {
    const parts = Array.from({ length: 4 }, () => randomRecord(random));
    const once = parts.reduce((left, right) => left.join(right));
    random.shuffle(parts);
    const again = parts.reduceRight((left, right) => right.join(left));
    assert.ok(bytesEqual(encodeRecord(again), encodeRecord(once)), `round ${round}`);
  }
});

test("digest: is equal exactly when context, dots, kinds and paths are equal", () => {
  const random = new Random("digest");
  const seen = new Map<string, string>();
  for (let round = 0; round < scaled(8_000); round++) {
    const { context, dots, resets } = randomRecord(random);
    const identity = JSON.stringify([
      context,
      resets,
      dots.map(({ high, low, epoch, n, kind, path }) => [high, low, epoch, n, kind, path]),
    ]);
    const other = dots.map((dot) => ({ ...dot, payload: Uint8Array.of(round & 0xff) }));
    const digest = digestText(digestOf(encodeRecord(new CausalRecord(context, dots, resets))));
    assert.equal(
      digestText(digestOf(encodeRecord(new CausalRecord(context, other, resets)))),
      digest,
    );
    assert.equal(
      seen.get(digest) ?? identity,
      identity,
      "two different identities have the same digest",
    );
    assert.equal(digest === digestText(ABSENT_DIGEST), context.length === 0);
    seen.set(digest, identity);
  }
});

test("digest: changes when any single field of the identity changes", () => {
  const dot: Dot = { ...A, n: 2, kind: REGISTER, path: "", payload: Uint8Array.of(1) };
  const context = [createEntry(A, 2)];
  const records = [
    new CausalRecord(context, [dot]),
    new CausalRecord(context, []),
    new CausalRecord(context, [{ ...dot, n: 1 }]),
    new CausalRecord(context, [{ ...dot, n: 1 }, dot]),
    new CausalRecord(context, [{ ...dot, kind: 2 }]),
    new CausalRecord(context, [{ ...dot, path: "p" }]),
    new CausalRecord([createEntry(A, 3)], [dot]),
    new CausalRecord([createEntry(A, 0, [2, 2])], [dot]),
    new CausalRecord([createEntry(A, 2, [4, 4])], [dot]),
    new CausalRecord([createEntry({ ...A, epoch: 4 }, 2)], [{ ...dot, epoch: 4 }]),
    new CausalRecord([createEntry({ ...A, low: -2 }, 2)], [{ ...dot, low: -2 }]),
    EMPTY_RECORD,
  ];
  const digests = records.map((record) => digestText(digestOf(encodeRecord(record))));
  assert.equal(new Set(digests).size, records.length);
});

test("record codec: random input never throws, and accepted input re-encodes identically", () => {
  const random = new Random("strangers");
  for (let round = 0; round < scaled(40_000); round++) {
    const bytes = Uint8Array.from({ length: random.integer(30) }, () => hostileByte(random));
    // Most random inputs fail at the first byte. Help them past the version and length checks.
    if (bytes.length > 1 && random.chance(0.9)) bytes[0] = random.between(1, 2);
    if (bytes.length > 2 && random.chance(0.9)) bytes[1] = random.integer(bytes.length);
    checkHostile(bytes);
  }
});

test("record codec: mutated records never throw, and accepted ones re-encode identically", () => {
  const random = new Random("mutants");
  const originals = Array.from({ length: 500 }, () => encodeRecord(randomRecord(random, 3)));
  let taken = 0;
  for (let round = 0; round < scaled(100_000); round++) {
    if (checkHostile(mutated(random, random.pick(originals)))) taken++;
  }
  assert.ok(taken > scaled(10_000) && taken < scaled(90_000), `${taken} taken`);
});

test("record codec: rejects input that the encoder never produces", () => {
  const entry = "01" + "00000001" + "00000002" + "0301";
  const rejected: { readonly [label: string]: string } = {
    "empty input": "",
    "wrong version": "02" + "11" + entry + "00" + "0100010100" + "026869",
    "trailing bytes": "01" + "11" + entry + "00" + "0100010100" + "02686900",
    "missing payload": "01" + "11" + entry + "00" + "0100010100",
    "identity length too short": "01" + "10" + entry + "00" + "0100010100" + "026869",
    "identity length too long": "01" + "12" + entry + "00" + "0100010100" + "026869",
    "empty entry": "01" + "0d" + "01" + "00000001" + "00000002" + "030000" + "00",
    "dot outside the context": "01" + "11" + entry + "00" + "0100020100" + "026869",
    "dot number zero": "01" + "11" + entry + "00" + "0100000100" + "026869",
    "dot with an invalid entry index": "01" + "11" + entry + "00" + "0101010100" + "026869",
    "duplicate dot": "01" + "15" + entry + "00" + "02" + "00010100".repeat(2) + "01680169",
    "range adjacent to the run": "01" + "0f" + entry + "010100" + "00",
    "non-minimal length varint": "01" + "9100" + entry + "00" + "0100010100" + "026869",
    "entries out of order":
      "01" + "18" + "02" + "0000000100000002" + "030100" + "0000000100000001" + "030100" + "00",
    "duplicate entry": "01" + "18" + "02" + ("0000000100000002" + "030100").repeat(2) + "00",
    "more entries than bytes": "01" + "03" + "ffff7f",
    "more dots than bytes": "01" + "0f" + entry + "00" + "ffff03",
  };
  for (const [label, text] of Object.entries(rejected)) {
    assert.equal(decodeRecord(Buffer.from(text, "hex")), undefined, label);
  }
});

test("record codec: accepts numbers up to their limits and rejects larger ones", () => {
  const top = Number.MAX_SAFE_INTEGER;
  const edge = { high: -(2 ** 31), low: 2 ** 31 - 1, epoch: EPOCH_MAX };
  const context = [createEntry(edge, 0, [2, 2, 9, top])];
  const dot = { ...edge, n: top, kind: 255, path: "\x00\xff", payload: new Uint8Array(0) };
  const record = new CausalRecord(context, [dot]);
  assert.deepEqual(decodeRecord(encodeRecord(record)), record);
  for (const beyond of [
    createEntry({ ...edge, epoch: EPOCH_MAX + 1 }, 1),
    createEntry(edge, 0, [2, top + 2]),
  ]) {
    assert.equal(decodeRecord(encodeByHand([beyond])), undefined);
  }
});

test("record codec: decodes a record with any number of dots", () => {
  const payload = new Uint8Array(0);
  const dots = Array.from({ length: 70_000 }, (_, index): Dot => {
    return { ...A, n: index + 1, kind: REGISTER, path: "p", payload };
  });
  const record = new CausalRecord([createEntry(A, dots.length)], dots);
  assert.equal(decodeRecord(encodeRecord(record))?.dots.length, dots.length);
});

test("record codec: mayBeDead is true for every record that can become dead", () => {
  const time = { ms: 1, tick: 0 };
  const payload = expiringPayload(time, 2, new Uint8Array(0));
  const value: Dot = { ...A, n: 2, kind: EXPIRING, path: "", payload };
  const ttl: Dot = { ...value, kind: KEY_TTL, path: "!", payload: ttlPayload(2) };
  const reset = { ...A, path: "", since: 1, n: 1, sum: 1 };
  for (const dots of [[value], [ttl], []]) {
    for (const resets of [[], [reset]]) {
      const record = new CausalRecord([createEntry(A, 2)], dots, resets);
      assert.ok(isDead(record, 2));
      assert.ok(mayBeDead(encodeRecord(record)));
    }
  }
  const lasting = new CausalRecord([createEntry(A, 2)], [{ ...value, kind: REGISTER }], [reset]);
  assert.ok(!mayBeDead(encodeRecord(lasting)));
});

test("context codec: round-trips a context and rejects too many entries", () => {
  const context = Array.from({ length: 5 }, (_, low) => createEntry({ ...A, low }, low + 1));
  const writer = new ByteWriter();
  writeEntries(writer, context);
  assert.deepEqual(readContext(new ByteReader(writer.finish()), 5), context);
  assert.equal(readContext(new ByteReader(writer.finish()), 4), undefined);
});

/** Returns true if the bytes decode as a record. */
function checkHostile(bytes: Uint8Array): boolean {
  digestOf(bytes);
  const record = decodeRecord(bytes);
  if (record === undefined) return false;
  assert.ok(
    bytesEqual(encodeRecord(record), bytes),
    `accepted a non-canonical encoding: ${hex(bytes)}`,
  );
  assert.equal(record.join(record), record);
  return true;
}

function mutated(random: Random, bytes: Uint8Array): Uint8Array {
  const copy = bytes.slice();
  const at = random.integer(copy.length);
  switch (random.integer(6)) {
    case 0:
      copy[at]! ^= 1 << random.integer(8);
      return copy;
    case 1:
      copy[at] = hostileByte(random);
      return copy;
    case 2:
      return copy.subarray(0, at);
    case 3:
      return Uint8Array.of(...copy.subarray(0, at), hostileByte(random), ...copy.subarray(at));
    case 4: {
      const other = random.integer(copy.length);
      [copy[at], copy[other]] = [copy[other]!, copy[at]!];
      return copy;
    }
    default:
      for (let count = 0; count < 3; count++) {
        copy[random.integer(copy.length)] = hostileByte(random);
      }
      return copy;
  }
}

function hostileByte(random: Random): number {
  return random.chance(0.7) ? random.pick([0, 1, 2, 3, 0x7f, 0x80, 0xff]) : random.integer(256);
}

function randomRecord(random: Random, actors = 4): CausalRecord {
  let context: CausalContext = EMPTY_CONTEXT;
  const dots: Dot[] = [];
  const resets: CounterReset[] = [];
  for (let actor = random.integer(actors + 1); actor > 0; actor--) {
    const identity = { high: random.between(-2, 2), low: random.between(-2, 2) };
    const epoch = random.pick([1, 2, 200, EPOCH_MAX]);
    context = joinContexts(context, [createEntry({ ...identity, epoch }, 1 + random.integer(300))]);
    for (let gap = random.integer(3); gap > 0; gap--) {
      context = withDot(context, { ...identity, epoch }, 300 + random.integer(9));
    }
  }
  for (const { high, low, epoch, n, ahead } of context) {
    for (const number of new Set(n === 0 ? ahead : [n, ...ahead])) {
      if (random.chance(0.5)) dots.push(dotOf({ high, low, epoch }, number));
      else if (random.chance(0.1)) {
        const path = String(number);
        resets.push({ high, low, epoch, path, since: number & 3, n: number, sum: number / 3 });
      }
    }
  }
  return new CausalRecord(context, dots.sort(compareDots), resets.sort(compareResets));
}

/** Derives the content from the dot, because equal dots must always have equal content. */
function dotOf({ high, low, epoch }: Actor, n: number): Dot {
  const path = ["", "a", "\x00\xff", "field:".repeat(30)][(n + low + 2) % 4]!;
  const payload = Uint8Array.from({ length: (n + high + 2) % 5 }, (_, index) => n * 7 + index);
  return { high, low, epoch, n, kind: 1 + (n % 4), path, payload };
}

/** Encodes a record with these entries and no dots, bypassing the real encoder. */
function encodeByHand(context: CausalContext): Uint8Array {
  const identity = new ByteWriter();
  identity.varint(context.length);
  for (const { high, low, epoch, n, ahead } of context) {
    identity.u32(high);
    identity.u32(low);
    identity.varint(epoch);
    identity.varint(n);
    identity.varint(ahead.length / 2);
    for (let i = 0; i < ahead.length; i += 2) {
      identity.varint(ahead[i]! - n);
      identity.varint(Math.min(ahead[i + 1]! - ahead[i]!, Number.MAX_SAFE_INTEGER));
    }
  }
  identity.varint(0);
  const writer = new ByteWriter();
  writer.u8(1);
  writer.blob(identity.finish());
  return writer.finish();
}

function digestText({ high, low }: RecordDigest): string {
  return `${high},${low}`;
}

function hex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex");
}

test("record codec: a join on the encoded record equals the join of the decoded one", () => {
  const random = new Random("encoded join");
  const kinds = [REGISTER, REGISTER, EXPIRING, COUNT, KEY_TTL, MARKER];
  const all = Array.from({ length: 24 }, (_, at): Dot => {
    const payload = new Uint8Array(random.pick([0, 9, 200])).fill(at);
    const kind = random.pick(kinds);
    return { high: 0, low: at >> 3, epoch: 1, n: 125 + (at & 7), kind, path: `f${at}`, payload };
  });
  const draw = (): CausalRecord => {
    const [seenRate, liveRate] = [random.fraction(), random.fraction()];
    const seen = all.filter(() => random.chance(seenRate));
    return new CausalRecord(
      contextOf(seen),
      seen.filter(() => random.chance(liveRate)),
    );
  };
  for (let round = 0; round < scaled(5_000); round++) {
    const [stored, delta] = [draw(), draw()];
    const expected = encodeRecord(stored.join(delta));
    const joined = joinEncoded(Uint8Array.of(0, ...encodeRecord(stored)), 1, delta)!;
    assert.deepEqual(joined.bytes.subarray(1), expected);
    if (joined.isDelta) assert.deepEqual(encodeRecord(delta), expected);
  }
});
