/**
 * CRDT queries, which read some or all parts of a key, and their encoding.
 *
 *     data type u8 │ count varint │ count × path │ optional selection
 *
 * A query with neither paths nor a selection reads the whole key (see `wholeKey` in
 * `run-query.ts`).
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import type { DataType } from "./data-type.ts";
import { readDataType, writeDataType, NAMED_PARTS_MAX } from "./mutation.ts";
import { readSelection, type Selection, writeSelection } from "./selection.ts";

export interface CrdtQuery {
  /** The type that the key must have if it exists, or undefined to accept any type. */
  readonly dataType: DataType | undefined;
  /** Undefined reads the whole key, unless there is a selection. */
  readonly paths?: readonly string[] | undefined;
  readonly select?: Selection;
}

export function encodeQuery({ dataType, paths = [], select }: CrdtQuery): Uint8Array {
  const writer = new ByteWriter();
  writeDataType(writer, dataType);
  writer.varint(paths.length);
  for (const path of paths) writer.binary(path);
  if (select !== undefined) writeSelection(writer, select);
  return writer.finish();
}

/** Returns undefined for malformed input or too many paths. */
export function decodeQuery(bytes: Uint8Array): CrdtQuery | undefined {
  const reader = new ByteReader(bytes);
  const dataType = readDataType(reader);
  const count = reader.varint();
  if (dataType === undefined || reader.failed || count > reader.remaining) return undefined;
  if (count > NAMED_PARTS_MAX) return undefined;
  const paths: string[] | undefined = count === 0 ? undefined : [];
  for (let i = 0; i < count; i++) paths!.push(reader.binary());
  const type = dataType === "any" ? undefined : dataType;
  if (reader.finished) return { dataType: type, paths };
  const select = readSelection(reader);
  return select !== undefined && reader.finished ? { dataType: type, paths, select } : undefined;
}
