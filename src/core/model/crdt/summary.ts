/**
 * The facts about a whole key that accompany the parts in a response. For a mutation, they describe
 * the key before the change.
 *
 *     data type u8 │ size varint │ expiry varint │ count varint │ rank + 1 varint │ cursor varint
 */
import type { ByteReader, ByteWriter } from "../../base/bytes.ts";
import type { CausalRecord } from "../causality/record.ts";
import { type DataType, dataTypeOf } from "./data-type.ts";
import { readDataType, writeDataType } from "./mutation.ts";
import { effectiveExpiryOf, NO_EXPIRY_CHECK } from "./query.ts";

export interface KeySummary {
  /** Undefined if the key does not exist. */
  readonly dataType: DataType | undefined;
  /** The number of parts. */
  readonly size: number;
  /** Infinity if the key does not expire. */
  readonly expiresAtMs: number;
  /**
   * The number of parts within the bounds of a selected range, whatever its offset and limit. For a
   * mutation, the number of parts that its `remove-range` steps remove.
   */
  readonly count: number;
  /** The ascending rank that a `rank` selection asked for, or -1 if the part does not exist. */
  readonly rank: number;
  /**
   * The cursor that follows a `page` selection, or 0 after the last page. For a mutation, the
   * deadline of the claims that it makes.
   */
  readonly cursor: number;
}

/** The response to a query or a mutation, before it is encoded. */
export interface PartsAnswer {
  readonly record: CausalRecord;
  /** Undefined for a missing key or a whole text, whose record is its own summary. */
  readonly summary: KeySummary | undefined;
}

/** Returns the summary of a response that carries none. */
export function impliedSummary(record: CausalRecord): KeySummary {
  const dataType = dataTypeOf(record, NO_EXPIRY_CHECK);
  const size = dataType === undefined ? 0 : 1;
  const expiresAtMs = size === 0 ? Infinity : effectiveExpiryOf(record, NO_EXPIRY_CHECK);
  return { dataType, size, expiresAtMs, count: 0, rank: -1, cursor: 0 };
}

export function writeSummary(writer: ByteWriter, summary: KeySummary): void {
  writeDataType(writer, summary.dataType);
  writer.varint(summary.size);
  writer.varint(summary.expiresAtMs === Infinity ? 0 : summary.expiresAtMs);
  writer.varint(summary.count);
  writer.varint(summary.rank + 1);
  writer.varint(summary.cursor);
}

/** Fails the reader for malformed input. */
export function readSummary(reader: ByteReader): KeySummary {
  const dataType = readDataType(reader);
  if (dataType === undefined) reader.fail();
  return {
    dataType: dataType === "any" ? undefined : dataType,
    size: reader.varint(),
    expiresAtMs: reader.varint() || Infinity,
    count: reader.varint(),
    rank: reader.varint() - 1,
    cursor: reader.varint(),
  };
}
