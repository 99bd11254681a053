/** Describes a stored record of any type as JSON, with bounded sizes. */
import { readableEntries } from "../../client/api/collections/entry-fields.ts";
import { bytesEqual } from "../../core/base/bytes.ts";
import { binaryToBytes } from "../../core/base/utf8.ts";
import { formatActor } from "../../core/model/causality/actor.ts";
import { type CausalRecord, KEY_TTL } from "../../core/model/causality/record.ts";
import { registerTime, registerValue, siblingsOf } from "../../core/model/causality/register.ts";
import type { Part } from "../../core/model/crdt/part.ts";
import {
  type DataType,
  dataTypeOf,
  hasMarker,
  keyTypeOf,
  TYPE_NAMES,
} from "../../core/model/crdt/data-type.ts";
import { effectiveExpiryOf, orderedParts } from "../../core/model/crdt/stored-parts.ts";
import type { FoundParts } from "../../core/commands/fields.ts";
import type { KeyContents, PartDocument, SiblingDocument, ValueDocument } from "./key-documents.ts";
import { textOrBase64, valueFields } from "./response.ts";

export const PREVIEW_BYTES = 1_024;
export const MEMBERS_MAX = 100;

const NO_CONTENTS: KeyContents = {
  type: null,
  siblings: [],
  members: [],
  memberCount: 0,
  ttlMs: null,
};

/** Expiry is checked at `checkedMs`. Plain values are truncated to `bytesMax`. */
export function recordContents(
  record: CausalRecord,
  wallMs: number,
  bytesMax: number,
  checkedMs: number = wallMs,
): KeyContents {
  const dataType = dataTypeOf(record, checkedMs);
  if (dataType === undefined) return NO_CONTENTS;
  const type = keyTypeOf(record, checkedMs)!;
  const contents = {
    ...NO_CONTENTS,
    type,
    ttlMs: ttlUntil(effectiveExpiryOf(record, checkedMs), wallMs),
  };
  if (dataType !== "text") return { ...contents, ...membersOf(record, dataType) };
  const siblings = siblingsOf(record, checkedMs).map(({ value, writtenMs }): SiblingDocument => {
    if (type === "counter") return valueDocument(value, bytesMax);
    const dot = record.dots.find((each) => {
      if (each.kind === KEY_TTL || each.path !== "") return false;
      return registerTime(each.payload).ms === writtenMs && bytesEqual(registerValue(each), value);
    })!;
    return {
      ...valueDocument(value, bytesMax),
      version: `${formatActor(dot)}:${dot.n}`,
      writtenMs,
    };
  });
  return { ...contents, siblings };
}

function membersOf(
  record: CausalRecord,
  dataType: DataType,
): Pick<KeyContents, "members" | "memberCount" | "hasChunks"> {
  const stored = orderedParts(record, dataType);
  const parts = dataType === "stream" ? readableEntries(stored) : stored;
  const members = partDocuments(dataType, parts.slice(0, MEMBERS_MAX));
  return { members, memberCount: parts.length, ...(hasMarker(record) && { hasChunks: true }) };
}

/** Describes a collection by one page of its members. */
export function pageContents({ parts, summary }: FoundParts, wallMs: number): KeyContents {
  const { dataType, size, expiresAtMs } = summary;
  if (dataType === undefined) return NO_CONTENTS;
  return {
    ...NO_CONTENTS,
    type: TYPE_NAMES[dataType],
    members: partDocuments(dataType, parts),
    memberCount: size,
    ttlMs: ttlUntil(expiresAtMs, wallMs),
  };
}

function partDocuments(dataType: DataType, parts: readonly Part[]): readonly PartDocument[] {
  return parts.map(([name, value]) => ({
    ...(dataType !== "list" && { name: firstBytes(binaryToBytes(name), PREVIEW_BYTES) }),
    ...(dataType !== "set" && { value: valueDocument(value, PREVIEW_BYTES) }),
  }));
}

export function valueDocument(value: Uint8Array, bytesMax: number): ValueDocument {
  return { ...(value.length <= bytesMax && valueFields(value)), ...firstBytes(value, bytesMax) };
}

function firstBytes(value: Uint8Array, bytesMax: number): ValueDocument {
  let end = Math.min(value.length, bytesMax);
  // Text that is cut inside a character would no longer be valid UTF-8.
  while (end > bytesMax - 3 && ((value[end] ?? 0) & 0xc0) === 0x80) end--;
  return { ...textOrBase64(value.subarray(0, end)), bytes: value.length };
}

function ttlUntil(expiresAtMs: number, wallMs: number): number | null {
  return expiresAtMs === Infinity ? null : Math.max(1, expiresAtMs - wallMs);
}
