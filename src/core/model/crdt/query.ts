/**
 * A look at some parts of a key, or at all of them.
 *
 *     shape u8 │ count varint │ count × path        no path at all: everything
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { contextOf } from "../causality/context.ts";
import { encodeRecord } from "../causality/record-codec.ts";
import { type Dot, KEY_TTL, CausalRecord } from "../causality/record.ts";
import { keyExpiryOf, expiryOf, isExpired, siblingsOf, isDead } from "../causality/register.ts";
import { partName, type DataType, dataTypeOf, dataTypeOfPath } from "./data-type.ts";
import { readDataType, writeDataType } from "./mutation.ts";

export interface CrdtQuery {
  /** What the key has to hold, if it holds anything; undefined when that does not matter. */
  readonly dataType: DataType | undefined;
  /** Undefined for all. */
  readonly paths: readonly string[] | undefined;
}

export function encodeQuery({ dataType, paths = [] }: CrdtQuery): Uint8Array {
  const writer = new ByteWriter();
  writeDataType(writer, dataType);
  writer.varint(paths.length);
  for (const path of paths) writer.binary(path);
  return writer.finish();
}

/** Nothing for malformed bytes. */
export function decodeQuery(bytes: Uint8Array): CrdtQuery | undefined {
  const reader = new ByteReader(bytes);
  const dataType = readDataType(reader);
  const count = reader.varint();
  if (dataType === undefined || reader.failed || count > reader.remaining) return undefined;
  const paths = Array.from({ length: count }, () => reader.binary());
  if (!reader.finished) return undefined;
  return {
    dataType: dataType === "any" ? undefined : dataType,
    paths: count === 0 ? undefined : paths,
  };
}

/**
 * The record as far as these paths go, and how long it lives. What is over is not in it: whoever
 * gets it may have another clock.
 */
export function selectParts(
  record: CausalRecord,
  paths: readonly string[] | undefined,
  wallMs: number,
): CausalRecord {
  if (isDead(record, wallMs)) return new CausalRecord(record.context, []);
  const requested = paths === undefined ? undefined : new Set(paths);
  const isRequested = (path: string): boolean => requested === undefined || requested.has(path);
  return new CausalRecord(
    record.context,
    record.dots.filter((dot) => {
      return dot.kind === KEY_TTL || (isRequested(dot.path) && !isExpired(dot, wallMs));
    }),
    record.resets.filter(({ path }) => isRequested(path)),
  );
}

/** The same bytes for the same parts, and others when one was written, added or removed. */
export function versionTagOf({ dots }: CausalRecord): Uint8Array {
  return encodeRecord(new CausalRecord(contextOf(dots), []));
}

/**
 * What a record shows: the text of a key, the fields of a hash, members with their scores, and how
 * long all of it lives.
 */

/** The parts by their names, in no order that means anything; none when it is of another shape. */
export function visibleParts(
  record: CausalRecord,
  dataType: DataType,
  wallMs: number,
): ReadonlyMap<string, Uint8Array> {
  const visible = new Map<string, Uint8Array>();
  if (dataTypeOf(record, wallMs) !== dataType) return visible;
  const byPath = new Map<string, Dot[]>();
  for (const dot of record.dots) {
    if (dot.kind === KEY_TTL || dataTypeOfPath(dot.path) !== dataType) continue;
    const dots = byPath.get(dot.path);
    if (dots === undefined) byPath.set(dot.path, [dot]);
    else dots.push(dot);
  }
  for (const [path, dots] of byPath) {
    const part = new CausalRecord(record.context, dots, record.resets);
    const newest = siblingsOf(part, wallMs, path)[0];
    if (newest !== undefined) visible.set(partName(path), newest.value);
  }
  return visible;
}

export function visibleText(record: CausalRecord, wallMs: number): Uint8Array | undefined {
  return visibleParts(record, "text", wallMs).get("");
}

/** When the key is gone; Infinity when it stays, or is not there. */
export function effectiveExpiryOf(record: CausalRecord, wallMs: number): number {
  const keyExpiry = keyExpiryOf(record);
  if (keyExpiry !== Number.POSITIVE_INFINITY) return keyExpiry;
  const live = record.dots.filter((dot) => !isExpired(dot, wallMs));
  return live.length === 0 ? Number.POSITIVE_INFINITY : Math.max(...live.map(expiryOf));
}
