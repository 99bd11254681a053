/**
 * The binary encoding of the bucket catalogue, which ends a layout.
 *
 *     │ count u16 │ buckets, sorted by name … │ keyspace event flags │
 *
 *     bucket    name · mode u8 · r u8 · w u8 · ttlMs · maxBytes · maxKeys (varints) · policy u8
 *
 * 0 means that a setting is absent. A mode or policy is its index in the list of names plus 1. A
 * level is its index in `NAMED_LEVELS` plus 1, or 6 + n for the number n.
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import {
  Catalogue,
  type CatalogueEntry,
  changedSettings,
  checkCatalogue,
  DECLARED_MODES,
  type DeclaredLevel,
  KEYSPACE_EVENT_FLAGS,
  LIMIT_POLICIES,
} from "../model/ring/catalogue.ts";
import { readName } from "./field-codec.ts";
import { NAMED_LEVELS } from "../model/ring/level.ts";

export function writeCatalogue(writer: ByteWriter, { entries, keyspaceEvents }: Catalogue): void {
  writer.u16(entries.length);
  for (const [bucket, { mode, r, w, ttlMs, maxBytes, maxKeys, policy }] of entries) {
    writer.binary(bucket);
    writer.u8(codeOf(DECLARED_MODES, mode));
    writer.u8(levelCodeOf(r));
    writer.u8(levelCodeOf(w));
    writer.varint(ttlMs ?? 0);
    writer.varint(maxBytes ?? 0);
    writer.varint(maxKeys ?? 0);
    writer.u8(codeOf(LIMIT_POLICIES, policy));
  }
  writer.binary(keyspaceEvents);
}

/** Returns undefined if the bytes are malformed. */
export function readCatalogue(reader: ByteReader): Catalogue | undefined {
  const entries: CatalogueEntry[] = [];
  for (let left = reader.u16(); left > 0 && !reader.failed; left--) {
    const bucket = readName(reader);
    const fields = {
      mode: readChoice(reader, DECLARED_MODES),
      r: readLevel(reader),
      w: readLevel(reader),
      ttlMs: reader.varint() || undefined,
      maxBytes: reader.varint() || undefined,
      maxKeys: reader.varint() || undefined,
      policy: readChoice(reader, LIMIT_POLICIES),
    };
    entries.push([bucket, changedSettings({}, fields)]);
  }
  const flags = reader.binary();
  const isValid =
    !reader.failed && KEYSPACE_EVENT_FLAGS.test(flags) && checkCatalogue(entries) === undefined;
  return isValid ? new Catalogue(entries, flags) : undefined;
}

function codeOf(names: readonly string[], name: string | undefined): number {
  return name === undefined ? 0 : names.indexOf(name) + 1;
}

function levelCodeOf(level: DeclaredLevel | undefined): number {
  return typeof level === "number" ? NAMED_LEVELS.length + level : codeOf(NAMED_LEVELS, level);
}

function readChoice<Name>(reader: ByteReader, names: readonly Name[]): Name | undefined {
  const code = reader.u8();
  if (code > names.length) reader.fail();
  return names[code - 1];
}

function readLevel(reader: ByteReader): DeclaredLevel | undefined {
  const code = reader.u8();
  return code > NAMED_LEVELS.length ? code - NAMED_LEVELS.length : NAMED_LEVELS[code - 1];
}
