/**
 * Checks a record that a client sends, as a restore does. The record codec accepts any kind of dot
 * at any path, but the code that reads a row relies on the forms that a coordinator writes.
 */
import { decodeRecord } from "../model/causality/record-codec.ts";
import { COUNT, type Dot, EXPIRING, KEY_TTL, MARKER, REGISTER } from "../model/causality/record.ts";
import { dataTypeOfPath, isMarker, isPartPath } from "../model/crdt/data-type.ts";

/** No actor writes a key this often, and the numbers of its later dots still fit in a varint. */
const DOT_NUMBER_MAX = 2 ** 48;

export function isImportable(bytes: Uint8Array): boolean {
  const record = decodeRecord(bytes);
  if (record === undefined) return false;
  if (record.context.some(({ n, ahead }) => (ahead.at(-1) ?? n) > DOT_NUMBER_MAX)) return false;
  return record.dots.every(isValidDot);
}

function isValidDot({ kind, path }: Dot): boolean {
  if (kind === KEY_TTL) return dataTypeOfPath(path) === undefined;
  if (kind === MARKER) return isMarker(path) && (dataTypeOfPath(path) ?? "text") !== "text";
  if (kind === EXPIRING) return path === "";
  return (kind === REGISTER || kind === COUNT) && isPartPath(path);
}
