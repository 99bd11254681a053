/**
 * The messages of purging as bytes, inside one kind of frame.
 *
 *     purge-watch   │ 1 │ id u64 │ epoch │ (key │ digest u64) … │
 *     purge-step    │ 2 │ id u64 │ watch u32 │ step u8 │ era │
 *     purge-told    │ 3 │ id u64 │ watch u32 │ step u8 │ era │ unclear u16 … │
 *     purge-refused │ 4 │ id u64 │
 *     purge-now     │ 5 │ id u64 │ epoch │ (key │ digest u64) … │
 *     era-told      │ 6 │ era │
 *
 * The first byte says which it is. Lists go on to the end of the frame, up to their bound. What is
 * read is complete and within its bounds, or nothing.
 */
import { assert, unreachable } from "../base/assert.ts";
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import type { GcMessage, GcStepNumber, Tombstone } from "../replication/tombstone-gc/messages.ts";
import { GC_KEYS_MAX } from "../replication/tombstone-gc/messages.ts";
import { readKey, writeKey } from "../protocol/key-codec.ts";

const KINDS = [
  "gc-watch",
  "gc-step",
  "gc-response",
  "gc-rejected",
  "gc-collect",
  "gc-epoch-notice",
] as const satisfies readonly GcMessage["kind"][];

const PLACE_BYTES = 2;

export function writeTombstoneGc(writer: ByteWriter, message: GcMessage): void {
  writer.u8(KINDS.indexOf(message.kind) + 1);
  switch (message.kind) {
    case "gc-watch":
    case "gc-collect":
      writer.u64(message.id);
      writer.varint(message.epoch);
      return writeTombstones(writer, message.tombstones);
    case "gc-step":
      writer.u64(message.id);
      writer.u32(message.watch);
      writer.u8(message.step);
      return writer.varint(message.gcEpoch);
    case "gc-response":
      writer.u64(message.id);
      writer.u32(message.watch);
      writer.u8(message.step);
      writer.varint(message.gcEpoch);
      for (const place of message.blocked) writer.u16(place);
      return;
    case "gc-rejected":
      return writer.u64(message.id);
    case "gc-epoch-notice":
      return writer.varint(message.gcEpoch);
    default:
      return unreachable(message);
  }
}

/** Takes the reader to its end. Nothing for malformed bytes. */
export function readTombstoneGc(reader: ByteReader): GcMessage | undefined {
  const kind = KINDS[reader.u8() - 1];
  const message = kind === undefined ? undefined : readBody(reader, kind);
  return message !== undefined && reader.finished ? message : undefined;
}

function readBody(reader: ByteReader, kind: GcMessage["kind"]): GcMessage | undefined {
  if (kind === "gc-epoch-notice") return { kind, gcEpoch: reader.varint() };
  const id = reader.u64();
  switch (kind) {
    case "gc-watch":
    case "gc-collect": {
      const epoch = reader.varint();
      const tombstones = readTombstones(reader);
      return tombstones === undefined ? undefined : { kind, id, epoch, tombstones };
    }
    case "gc-step": {
      const watch = reader.u32();
      const step = reader.u8();
      return isStep(step) ? { kind, id, watch, step, gcEpoch: reader.varint() } : undefined;
    }
    case "gc-response": {
      const watch = reader.u32();
      const step = reader.u8();
      const gcEpoch = reader.varint();
      const blocked = readPlaces(reader);
      if ((step !== 1 && step !== 5 && !isStep(step)) || blocked === undefined) return undefined;
      return { kind, id, watch, step, gcEpoch, blocked };
    }
    case "gc-rejected":
      return { kind, id };
    default:
      return unreachable(kind);
  }
}

function isStep(step: number): step is GcStepNumber {
  return step === 2 || step === 3 || step === 4;
}

function writeTombstones(writer: ByteWriter, tombstones: readonly Tombstone[]): void {
  assert(tombstones.length <= GC_KEYS_MAX, "{} tombstones in a message", tombstones.length);
  for (const { key, high, low } of tombstones) {
    writeKey(writer, key);
    writer.u32(high);
    writer.u32(low);
  }
}

function readTombstones(reader: ByteReader): readonly Tombstone[] | undefined {
  const tombstones: Tombstone[] = [];
  while (!reader.failed && reader.remaining > 0) {
    if (tombstones.length === GC_KEYS_MAX) return undefined;
    const key = readKey(reader);
    tombstones.push({ key, high: reader.u32(), low: reader.u32() });
  }
  return tombstones;
}

function readPlaces(reader: ByteReader): readonly number[] | undefined {
  if (reader.remaining > GC_KEYS_MAX * PLACE_BYTES) return undefined;
  const places: number[] = [];
  while (!reader.failed && reader.remaining > 0) {
    const place = reader.u16();
    if (place <= (places.at(-1) ?? -1)) return undefined;
    places.push(place);
  }
  return places;
}
