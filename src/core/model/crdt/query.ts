/**
 * CRDT queries, which read some or all parts of a key, and the views that turn a record into
 * visible values and an expiry time.
 *
 *     data type u8 │ count varint │ count × path │ optional selection
 *
 * A query with neither paths nor a selection reads the whole key (see `CollectionView.whole`).
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { contextOf } from "../causality/context.ts";
import { encodeRecord } from "../causality/record-codec.ts";
import { type Dot, KEY_TTL, CausalRecord } from "../causality/record.ts";
import { keyExpiryOf, expiryOf, isExpired, siblingsOf, isDead } from "../causality/register.ts";
import { partName, type DataType, dataTypeOf, dataTypeOfPath, isMarker } from "./data-type.ts";
import { NAMED_PARTS_MAX, readDataType, writeDataType } from "./mutation.ts";
import { scoreOf } from "./score.ts";
import { type PartRange, readSelection, type Selection, writeSelection } from "./selection.ts";

/**
 * The node has already removed expired parts by its own clock, so the client must not check again.
 */
export const NO_EXPIRY_CHECK = 0;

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
  const paths = Array.from({ length: count }, () => reader.binary());
  const query = {
    dataType: dataType === "any" ? undefined : dataType,
    paths: count === 0 ? undefined : paths,
  };
  if (reader.finished) return query;
  const select = readSelection(reader);
  return select !== undefined && reader.finished ? { ...query, select } : undefined;
}

/**
 * Returns the record restricted to `paths`, plus its key TTL. Expired dots are dropped here,
 * because the receiver's clock may differ.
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

/**
 * Returns a tag that identifies the live dots. It changes when any part is written, added or
 * removed.
 */
export function versionTagOf({ dots }: CausalRecord): Uint8Array {
  return encodeRecord(new CausalRecord(contextOf(dots), []));
}

/**
 * Returns the newest value of each part by name, in no particular order. The map is empty if the
 * key holds another data type.
 */
export function visibleParts(
  record: CausalRecord,
  dataType: DataType,
  wallMs: number,
): ReadonlyMap<string, Uint8Array> {
  const visible = new Map<string, Uint8Array>();
  if (dataTypeOf(record, wallMs) !== dataType) return visible;
  const byPath = new Map<string, Dot[]>();
  for (const dot of record.dots) {
    if (dot.kind === KEY_TTL || isMarker(dot.path)) continue;
    if (dataTypeOfPath(dot.path) !== dataType) continue;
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

/** Returns the parts of a response in the order of the range, or else by ascending rank. */
export function orderedParts(
  record: CausalRecord,
  dataType: DataType,
  range?: Pick<PartRange, "by" | "reverse">,
): [name: string, value: Uint8Array][] {
  const isByScore = dataType === "sorted-set" && range?.by !== "name";
  const parts = [...visibleParts(record, dataType, NO_EXPIRY_CHECK)]
    .map((part) => ({ part, score: isByScore ? scoreOf(part[1]) : 0 }))
    .sort((left, right) => {
      if (left.score !== right.score) return left.score < right.score ? -1 : 1;
      return left.part[0] < right.part[0] ? -1 : 1;
    })
    .map(({ part }) => part);
  return range?.reverse === true ? parts.reverse() : parts;
}

export function visibleText(record: CausalRecord, wallMs: number): Uint8Array | undefined {
  return visibleParts(record, "text", wallMs).get("");
}

/** Returns the time at which the key expires, or Infinity if it has no expiry or does not exist. */
export function effectiveExpiryOf(record: CausalRecord, wallMs: number): number {
  const keyExpiry = keyExpiryOf(record);
  if (keyExpiry !== Number.POSITIVE_INFINITY) return keyExpiry;
  const live = record.dots.filter((dot) => !isExpired(dot, wallMs));
  return live.length === 0 ? Number.POSITIVE_INFINITY : Math.max(...live.map(expiryOf));
}
