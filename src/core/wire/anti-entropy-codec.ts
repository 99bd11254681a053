/**
 * The wire format of anti-entropy messages.
 *
 * Comparing two identical replicas costs a 21-byte `root-request` and a 9-byte `root-match`. The
 * largest list of hashes is 32 KiB.
 */
import { assert } from "../base/assert.ts";
import type { RecordDigest } from "../model/causality/record-codec.ts";
import {
  type AntiEntropyMessage,
  type KeyState,
  type ListedKey,
  PAGE_KEYS_MAX,
  SHARES_PER_LEAF,
  ROUND_REJECT_REASONS,
} from "../repair/anti-entropy/messages.ts";
import {
  type WireField,
  MessageTable,
  bool,
  inRange,
  key,
  nonEmpty,
  oneOf,
  partitionIndex,
  restList,
  struct,
  u8,
  u16,
  u32,
  u64,
  varint,
} from "../codec/schema.ts";
import { BRANCHES, LEAVES, LEAVES_PER_BRANCH } from "../storage/merkle-shape.ts";

const HASH_BYTES = 8;
const WORD_BITS = 32;

const pass = inRange(u8, 1, 2);

/** A non-empty set of 64 bits, in which branch 0 is the lowest bit. */
const branches = nonEmpty<readonly number[]>({
  write(writer, members) {
    let high = 0;
    let low = 0;
    for (const branch of members) {
      if (branch < WORD_BITS) low |= 1 << branch;
      else high |= 1 << (branch - WORD_BITS);
    }
    writer.u32(high);
    writer.u32(low);
  },
  read(reader) {
    const high = reader.i32();
    const low = reader.i32();
    const members: number[] = [];
    for (let branch = 0; branch < BRANCHES; branch++) {
      const word = branch < WORD_BITS ? low : high;
      if (((word >>> (branch % WORD_BITS)) & 1) === 1) members.push(branch);
    }
    return members;
  },
});

/** Exactly `countOf(message)` hashes, which end the frame. Each is two words of the array. */
function hashes<M>(countOf: (message: M) => number): WireField<Uint32Array, M> {
  return {
    write(writer, words, message) {
      const count = countOf(message!);
      assert(words.length === count * 2, "{} hashes instead of {}", words.length / 2, count);
      for (const word of words) writer.u32(word);
    },
    read(reader, message) {
      const count = countOf(message!);
      if (reader.remaining !== count * HASH_BYTES) reader.fail();
      const words = new Uint32Array(reader.failed ? 0 : count * 2);
      for (let at = 0; at < words.length; at++) words[at] = reader.u32();
      return words;
    },
  };
}

const stateTag = oneOf(["digest", "recent", "damaged"]);
const digest = struct<RecordDigest>({ high: u32, low: u32 });
/** A tag, followed by the digest if there is one. */
const state: WireField<KeyState> = {
  write(writer, value) {
    if (typeof value === "string") return stateTag.write(writer, value);
    stateTag.write(writer, "digest");
    digest.write(writer, value);
  },
  read(reader) {
    const tag = stateTag.read(reader);
    return tag === "digest" ? digest.read(reader) : tag;
  },
};

const leaves = nonEmpty(restList(inRange(u16, 0, LEAVES - 1), LEAVES));

export const ANTI_ENTROPY_MESSAGES: MessageTable<AntiEntropyMessage> =
  new MessageTable<AntiEntropyMessage>({
    "root-request": {
      code: 1,
      fields: {
        id: u64,
        gcEpoch: varint,
        epoch: varint,
        partition: partitionIndex,
        rootHigh: u32,
        rootLow: u32,
      },
    },
    "root-match": { code: 2, fields: { id: u64 } },
    "branches-response": { code: 3, fields: { id: u64, hashes: hashes(() => BRANCHES) } },
    "leaves-request": { code: 4, fields: { id: u64, pass, branches } },
    "leaves-response": {
      code: 5,
      fields: {
        id: u64,
        pass,
        branches,
        hashes: hashes((message) => message.branches.length * LEAVES_PER_BRANCH),
      },
    },
    "leaf-keys-request": { code: 6, fields: { id: u64, from: varint, leaves } },
    "leaf-keys-response": {
      code: 7,
      fields: {
        id: u64,
        from: varint,
        covered: inRange(varint, 0, LEAVES * SHARES_PER_LEAF),
        isLast: bool,
        keys: restList(struct<ListedKey>({ key, state }), PAGE_KEYS_MAX),
      },
    },
    "round-rejected": {
      code: 10,
      fields: { id: u64, reason: oneOf(ROUND_REJECT_REASONS), epoch: varint },
    },
    "round-done": { code: 11, fields: { id: u64 } },
  });
