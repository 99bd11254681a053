/** The fields that the inputs and replies of several internal commands have. */
import type { ByteWriter } from "../base/bytes.ts";
import {
  binary,
  blob,
  inRange,
  list,
  maxLength,
  oneOf,
  optional,
  struct,
  varint,
  type WireField,
  type WireFields,
} from "../codec/schema.ts";
import { DATA_TYPES, type DataType, partPath } from "../model/crdt/data-type.ts";
import type { KeyView } from "../model/crdt/key-view.ts";
import { type Part, partsBytes } from "../model/crdt/part.ts";
import { hasValidBounds, type PartRange, readRange, writeRange } from "../model/crdt/part-range.ts";
import { CommandFailure } from "./command-failure.ts";
import { type InputSize, NAMED_PARTS_MAX, totalLength } from "./command.ts";

export interface KeySummary {
  /** Undefined if the key does not exist. */
  readonly dataType: DataType | undefined;
  /** The number of parts. */
  readonly size: number;
  /** Infinity if the key does not expire. */
  readonly expiresAtMs: number;
}

/** Some parts of a key. If the command has removed them, the summary still includes them. */
export interface FoundParts {
  readonly summary: KeySummary;
  readonly parts: readonly Part[];
}

export const NOTHING: WireField<undefined> = { write: () => {}, read: () => undefined };
export const DOUBLE: WireField<number> = {
  write: (w, value) => w.f64(value),
  read: (r) => r.f64(),
};
export const DATA_TYPE: WireField<DataType> = oneOf(DATA_TYPES);
export const PART_NAME: WireField<string> = binary(Infinity);
export const PART_NAMES: WireField<readonly string[]> = list(
  inRange(varint, 0, 2 * NAMED_PARTS_MAX),
  PART_NAME,
);
export const HISTORY: WireField<Uint8Array> = maxLength(blob, 64);
export const PART_RANGE: WireField<PartRange> = { write: writeRange, read: readRange };

const OLDER_VALUES = list(varint, blob);

/** The parts of an input, which have one value each. */
export const GIVEN_PARTS: WireField<readonly Part[]> = list<Part>(
  inRange(varint, 0, 2 * NAMED_PARTS_MAX),
  {
    write: writeNewest,
    read: (reader) => [reader.binary(), reader.blob()],
  },
);

export const KEY_SUMMARY: WireField<KeySummary> = struct({
  dataType: optional(DATA_TYPE),
  size: varint,
  expiresAtMs: DOUBLE,
});

export const FOUND_PARTS: WireFields<FoundParts> = {
  summary: KEY_SUMMARY,
  parts: list<Part>(varint, {
    write(writer, part) {
      writeNewest(writer, part);
      OLDER_VALUES.write(writer, part[2] ?? []);
    },
    read(reader) {
      const [name, value, older] = [reader.binary(), reader.blob(), OLDER_VALUES.read(reader)];
      return older.length === 0 ? [name, value] : [name, value, older];
    },
  }),
};

function writeNewest(writer: ByteWriter, [name, value]: Part): void {
  writer.binary(name);
  writer.blob(value);
}

export function summaryOf({ dataType, size, expiresAtMs }: KeyView): KeySummary {
  return { dataType, size, expiresAtMs };
}

export function foundBytes({ parts }: FoundParts): number {
  return partsBytes(parts);
}

export function namesSize({ names }: { readonly names: readonly string[] }): InputSize {
  return { parts: names.length, bytes: totalLength(names) };
}

/** A text has no prefix, so any name but the empty one could be the path of a marker or a TTL. */
export function checkedPath(dataType: DataType, name: string): string {
  if (dataType !== "text" || name === "") return partPath(dataType, name);
  throw new CommandFailure("a value or a counter has no named parts; pass an empty name");
}

export function checkRange(range: PartRange): void {
  if (hasValidBounds(range)) return;
  throw new CommandFailure("the ranks of a range must be integers, and its scores must be numbers");
}

/** Checks a TTL or an expiry time. */
export function checkTime(ms: number | undefined): void {
  if (ms === undefined || ms === Infinity || (Number.isSafeInteger(ms) && ms >= 0)) return;
  throw new CommandFailure(`a time must be a whole number of milliseconds or Infinity, got ${ms}`);
}
