/**
 * The binary encoding of the bucket catalogue, which ends a layout.
 *
 *     │ count u16 │ buckets, sorted by name … │ keyspace event flags │ count u16 │ placements │
 *
 *     bucket      name · kind, conflicts, r, w, quorums (u8)
 *                 · ttlMs, maxBytes, maxKeys (varint)
 *                 · policy u8 · journal · count u8 · indexes, sorted by name …
 *                 · the database plus 1 (u8) · group · sharded, tenantLimit (u8)
 *     group       0 (u8) if it is absent, 1 for false, or 2 and the name
 *     index       name · the position in `UNIQUE_STAGES` (u8) · count u8 · paths …
 *     journal     retentionMs, and unless that is 0, maxBytes (varint)
 *     placement   name · the partition plus 1 (u16) · movedAt, endedAt,
 *                 logFenceMs (varint) · count u8 · former placements … · move · failure
 *                 · isIsolated (u8)
 *     former      the partition plus 1 (u16) · logFenceMs (varint)
 *     move        stage u8, and unless that is 0: the partition plus 1 (u16) · the group or an
 *                 empty text · 1 (u8) and the five settings of a new kind, or 0 · ifEmpty
 *                 · startedAt, stageAt (varint)
 *     ifEmpty     0, 1, or for a new queue 2 plus its tenant limit (varint)
 *     failure     reason u8, and unless that is 0, the node
 *
 * 0 means that a setting is absent. A choice is its index in the list of values plus 1. A
 * level is its index in `NAMED_LEVELS` plus 1, or 6 + n for the number n.
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import {
  type BucketMove,
  type BucketPlacement,
  Catalogue,
  type CatalogueEntry,
  changedSettings,
  checkCatalogue,
  BUCKET_KINDS,
  CONFLICT_RULES,
  type DeclaredLevel,
  type JournalSettings,
  KEYSPACE_EVENT_FLAGS,
  type KindSettings,
  LIMIT_POLICIES,
  MOVE_FAILURES,
  MOVE_STAGES,
  QUORUM_KINDS,
} from "../model/buckets/catalogue.ts";
import { toBinary, utf8Decode } from "../base/utf8.ts";
import {
  type IndexDefinition,
  type IndexDefinitions,
  stageOf,
  UNIQUE_STAGES,
} from "../model/buckets/index-definition.ts";
import { readName, readNameOrNone } from "../codec/field-codec.ts";
import type { NodeId } from "../model/node-id.ts";
import { NAMED_LEVELS } from "../model/buckets/level.ts";

const BOOLEANS = [false, true];

export function writeCatalogue(writer: ByteWriter, catalogue: Catalogue): void {
  const { entries, keyspaceEvents, placements } = catalogue;
  writer.u16(entries.length);
  for (const [bucket, settings] of entries) {
    const { group, ttlMs, maxBytes, maxKeys, policy, journal } = settings;
    writer.binary(bucket);
    writeKindSettings(writer, settings);
    writer.varint(ttlMs ?? 0);
    writer.varint(maxBytes ?? 0);
    writer.varint(maxKeys ?? 0);
    writer.u8(codeOf(LIMIT_POLICIES, policy));
    writer.varint(journal?.retentionMs ?? 0);
    if (journal !== undefined) writer.varint(journal.maxBytes ?? 0);
    writeIndexes(writer, settings.indexes ?? {});
    writer.u8((settings.database ?? -1) + 1);
    writer.u8(codeOf(BOOLEANS, group === undefined ? undefined : group !== false));
    if (group) writer.binary(group);
    writer.u8(Number(settings.sharded === true));
    writer.u8(settings.tenantLimit ?? 0);
  }
  writer.binary(keyspaceEvents);
  writer.u16(placements.size);
  for (const [bucket, placement] of placements) {
    writer.binary(bucket);
    writePlacement(writer, placement);
  }
}

/** Returns undefined if the bytes are malformed. */
export function readCatalogue(reader: ByteReader): Catalogue | undefined {
  const entries: CatalogueEntry[] = [];
  for (let left = reader.u16(); left > 0 && !reader.failed; left--) {
    const bucket = readName(reader);
    const fields = {
      ...readKindSettings(reader),
      ttlMs: reader.varint() || undefined,
      maxBytes: reader.varint() || undefined,
      maxKeys: reader.varint() || undefined,
      policy: readChoice(reader, LIMIT_POLICIES),
      journal: readJournal(reader),
      indexes: readIndexes(reader),
      database: readDatabase(reader),
      group: readChoice(reader, BOOLEANS) && readName(reader),
      sharded: readFlag(reader),
      tenantLimit: reader.u8() || undefined,
    };
    entries.push([bucket, changedSettings({}, fields)]);
  }
  const flags = reader.binary();
  const placements: [string, BucketPlacement][] = [];
  for (let left = reader.u16(); left > 0 && !reader.failed; left--) {
    const bucket = readName(reader);
    if (bucket <= (placements.at(-1)?.[0] ?? "")) reader.fail();
    placements.push([bucket, readPlacement(reader)]);
  }
  const isValid =
    !reader.failed && KEYSPACE_EVENT_FLAGS.test(flags) && checkCatalogue(entries) === undefined;
  return isValid ? new Catalogue(entries, flags, placements) : undefined;
}

function writeKindSettings(writer: ByteWriter, settings: KindSettings): void {
  writer.u8(codeOf(BUCKET_KINDS, settings.kind));
  writer.u8(codeOf(CONFLICT_RULES, settings.conflicts));
  writer.u8(levelCodeOf(settings.r));
  writer.u8(levelCodeOf(settings.w));
  writer.u8(codeOf(QUORUM_KINDS, settings.quorums));
}

function readKindSettings(reader: ByteReader): KindSettings {
  const fields = {
    kind: readChoice(reader, BUCKET_KINDS),
    conflicts: readChoice(reader, CONFLICT_RULES),
    r: readLevel(reader),
    w: readLevel(reader),
    quorums: readChoice(reader, QUORUM_KINDS),
  };
  return changedSettings({}, fields);
}

function readFlag(reader: ByteReader): boolean {
  return readChoice(reader, [true]) ?? false;
}

function ifEmptyOf(code: number): Pick<BucketMove, "ifEmpty" | "queueLimit"> {
  return code < 2 ? { ifEmpty: code === 1 } : { ifEmpty: true, queueLimit: code - 2 };
}

function writePlacement(writer: ByteWriter, placement: BucketPlacement): void {
  const { partition = -1, movedAt, endedAt, logFenceMs, former, move, failure } = placement;
  writer.u16(partition + 1);
  for (const each of [movedAt, endedAt, logFenceMs]) writer.varint(each);
  writer.u8(former.length);
  for (const each of former) {
    writer.u16((each.partition ?? -1) + 1);
    writer.varint(each.logFenceMs);
  }
  writer.u8(codeOf(MOVE_STAGES, move?.stage));
  if (move !== undefined) {
    writer.u16((move.partition ?? -1) + 1);
    writer.binary(move.group ?? "");
    writer.u8(Number(move.newKind !== undefined));
    if (move.newKind !== undefined) writeKindSettings(writer, move.newKind);
    writer.varint(move.queueLimit === undefined ? Number(move.ifEmpty) : 2 + move.queueLimit);
    writer.varint(move.startedAt);
    writer.varint(move.stageAt);
  }
  writer.u8(codeOf(MOVE_FAILURES, failure?.reason));
  if (failure !== undefined) writer.binary(failure.node);
  writer.u8(Number(placement.isIsolated));
}

/** The fields must keep their order, because catalogues are compared as JSON. */
function readPlacement(reader: ByteReader): BucketPlacement {
  const [partition, movedAt, endedAt] = [readPartition(reader), reader.varint(), reader.varint()];
  const logFenceMs = reader.varint();
  const former = Array.from({ length: reader.u8() }, () => {
    return { partition: readPartition(reader), logFenceMs: reader.varint() };
  });
  const stage = readChoice(reader, MOVE_STAGES);
  const move = stage && {
    partition: readPartition(reader),
    group: readNameOrNone(reader) || undefined,
    newKind: readFlag(reader) ? readKindSettings(reader) : undefined,
    ...ifEmptyOf(reader.varint()),
    stage,
    startedAt: reader.varint(),
    stageAt: reader.varint(),
  };
  const reason = readChoice(reader, MOVE_FAILURES);
  const failure = reason && { node: readName(reader) as NodeId, reason };
  const isIsolated = readFlag(reader);
  return { partition, movedAt, endedAt, logFenceMs, former, move, failure, isIsolated };
}

function readPartition(reader: ByteReader): number | undefined {
  const code = reader.u16();
  return code === 0 ? undefined : code - 1;
}

function readDatabase(reader: ByteReader): number | undefined {
  const code = reader.u8();
  return code === 0 ? undefined : code - 1;
}

function readJournal(reader: ByteReader): JournalSettings | undefined {
  const retentionMs = reader.varint();
  if (retentionMs === 0) return undefined;
  const maxBytes = reader.varint();
  return maxBytes === 0 ? { retentionMs } : { retentionMs, maxBytes };
}

function writeIndexes(writer: ByteWriter, indexes: IndexDefinitions): void {
  writer.u8(Object.keys(indexes).length);
  for (const [name, index] of Object.entries(indexes)) {
    const { paths } = index;
    writer.binary(name);
    writer.u8(stageOf(index));
    writer.u8(paths.length);
    for (const path of paths) writer.binary(toBinary(path));
  }
}

function readIndexes(reader: ByteReader): IndexDefinitions {
  const indexes: [string, IndexDefinition][] = [];
  for (let left = reader.u8(); left > 0 && !reader.failed; left--) {
    const [name, stage, length] = [readName(reader), reader.u8(), reader.u8()];
    const paths = Array.from({ length }, () => utf8Decode(reader.blob()) ?? "");
    if (stage >= UNIQUE_STAGES.length || name <= (indexes.at(-1)?.[0] ?? "")) reader.fail();
    indexes.push([name, { paths, ...UNIQUE_STAGES[stage] }]);
  }
  return Object.fromEntries(indexes);
}

function codeOf<Name>(names: readonly Name[], name: Name | undefined): number {
  return name === undefined ? 0 : names.indexOf(name) + 1;
}

export function levelCodeOf(level: DeclaredLevel | undefined): number {
  return typeof level === "number" ? NAMED_LEVELS.length + level : codeOf(NAMED_LEVELS, level);
}

function readChoice<Name>(reader: ByteReader, names: readonly Name[]): Name | undefined {
  const code = reader.u8();
  if (code > names.length) reader.fail();
  return names[code - 1];
}

export function readLevel(reader: ByteReader): DeclaredLevel | undefined {
  const code = reader.u8();
  return code > NAMED_LEVELS.length ? code - NAMED_LEVELS.length : NAMED_LEVELS[code - 1];
}
