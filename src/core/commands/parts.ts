/**
 * The internal commands that read, remove or store one page of parts, for any data type. Commands
 * on a whole collection consist of these. An undefined `dataType` accepts any type.
 */
import { bytesEqual } from "../base/bytes.ts";
import { blob, bool, oneOf, optional, struct, varint } from "../codec/schema.ts";
import { type DataType, partPath } from "../model/crdt/data-type.ts";
import type { KeyView, Part } from "../model/crdt/key-view.ts";
import {
  PAGE_PARTS_MAX,
  partsAt,
  partsBytes,
  rangePage,
  rankOf,
  rowPage,
  samplePage,
} from "../model/crdt/part-pages.ts";
import type { PartRange } from "../model/crdt/part-range.ts";
import { removeRanges } from "./changes.ts";
import { type Command, type CommandContext, type InputSize, totalLength } from "./command.ts";
import {
  checkedPath,
  checkRange,
  checkTime,
  DATA_TYPE,
  DOUBLE,
  FOUND_PARTS,
  foundBytes,
  type FoundParts,
  GIVEN_PARTS,
  HISTORY,
  KEY_SUMMARY,
  type KeySummary,
  namesSize,
  NOTHING,
  PART_NAME,
  PART_NAMES,
  PART_RANGE,
  summaryOf,
} from "./fields.ts";
import { pushElements } from "./lists.ts";

interface Typed {
  readonly dataType: DataType;
}

interface MaybeTyped {
  readonly dataType: DataType | undefined;
}

export interface FoundRange extends FoundParts {
  /** The number of parts within the bounds, whatever the offset and the limit. */
  readonly count: number;
}

export interface FoundRows extends FoundParts {
  /** The cursor of the next page, or 0 after the last one. */
  readonly cursor: number;
}

export interface WholeKey extends FoundRows {
  /** See `key-version.ts`. */
  readonly history: Uint8Array;
}

const READS_PARTS = { effect: "read", replyBytes: foundBytes } as const;
const REMOVES_PARTS = {
  effect: "remove",
  reply: struct<FoundParts>(FOUND_PARTS),
  replyBytes: foundBytes,
} as const;

/** Returns each of the named parts that exists, once. */
export const READ_PARTS: Command<Typed & { readonly names: readonly string[] }, FoundParts> = {
  ...READS_PARTS,
  name: "internal|parts",
  input: struct({ dataType: DATA_TYPE, names: PART_NAMES }),
  reply: struct(FOUND_PARTS),
  inputSize: namesSize,
  run: (view, { dataType, names }, context) => findParts(view, context, dataType, names),
};

export const READ_RANGE: Command<MaybeTyped & { readonly range: PartRange }, FoundRange> = {
  ...READS_PARTS,
  name: "internal|range",
  input: struct({ dataType: optional(DATA_TYPE), range: PART_RANGE }),
  reply: struct({ ...FOUND_PARTS, count: varint }),
  inputSize: rangeSize,
  run(view, { dataType, range }, context) {
    checkRange(range);
    context.expect(dataType);
    const { parts, count } = rangePage(view, range);
    return { summary: summaryOf(view), parts, count };
  },
};

/** Returns one part of a collection and its ascending rank, if it exists. */
export const READ_RANK: Command<
  MaybeTyped & { readonly name: string },
  FoundParts & { readonly rank: number | undefined }
> = {
  ...READS_PARTS,
  name: "internal|rank",
  input: struct({ dataType: optional(DATA_TYPE), name: PART_NAME }),
  reply: struct({ ...FOUND_PARTS, rank: optional(varint) }),
  inputSize: ({ name }) => ({ parts: 1, bytes: name.length }),
  run(view, { dataType, name }, context) {
    context.expect(dataType);
    const path = partPath(view.dataType ?? "text", name);
    const rank = rankOf(view, path);
    return { summary: summaryOf(view), parts: rank === undefined ? [] : [view.part(path)!], rank };
  },
};

/** See `rowPage`. It includes the claimed elements of a list. */
export const READ_ROWS: Command<MaybeTyped & { readonly cursor: number }, FoundRows> = {
  ...READS_PARTS,
  name: "internal|rows",
  input: struct({ dataType: optional(DATA_TYPE), cursor: varint }),
  reply: struct({ ...FOUND_PARTS, cursor: varint }),
  run(view, { dataType, cursor }, context) {
    context.expect(dataType);
    return { summary: summaryOf(view), ...rowPage(view, cursor, PAGE_PARTS_MAX) };
  },
};

/** Returns the key's history, and the parts of its first rows by name. */
export const READ_WHOLE_KEY: Command<undefined, WholeKey> = {
  ...READS_PARTS,
  name: "internal|key",
  readsWholeKey: true,
  input: NOTHING,
  reply: struct({ ...FOUND_PARTS, cursor: varint, history: HISTORY }),
  run(view) {
    const { parts, cursor } = rowPage(view, 0, PAGE_PARTS_MAX);
    parts.sort(([one], [other]) => (one < other ? -1 : 1));
    return { summary: summaryOf(view), parts, cursor, history: view.history };
  },
};

export interface Picked extends Typed {
  /** An end of the collection, or the seed of a random choice. */
  readonly from: "first" | "last" | number;
  readonly count: number;
}

const ENDS = ["first", "last"] as const;
const PICKED = struct<Picked>({
  dataType: DATA_TYPE,
  from: {
    write(writer, from) {
      writer.varint(typeof from === "number" ? ENDS.length + from : ENDS.indexOf(from));
    },
    read(reader) {
      const code = reader.varint();
      return ENDS[code] ?? code - ENDS.length;
    },
  },
  count: varint,
});

/** Returns up to `count` distinct parts, which are those that `POP` would remove. */
export const PEEK: Command<Picked, FoundParts> = {
  ...READS_PARTS,
  name: "internal|peek",
  input: PICKED,
  reply: struct(FOUND_PARTS),
  run(view, { dataType, from, count }, context) {
    context.expect(dataType);
    const summary = summaryOf(view);
    if (typeof from === "number") return { summary, parts: samplePage(view, count, from) };
    const range: PartRange = {
      by: "rank",
      start: 0,
      stop: -1,
      reverse: from === "last",
      limit: count,
    };
    return { summary, parts: rangePage(view, range).parts };
  },
};

export const POP: Command<Picked, FoundParts> = {
  ...REMOVES_PARTS,
  name: "internal|pop",
  input: PICKED,
  run(view, picked, context) {
    const { dataType, from } = picked;
    const found = PEEK.run(view, picked, context);
    if (found.parts.length === 0) return found;
    for (const [name] of found.parts) view.remove(partPath(dataType, name));
    if (dataType === "list") context.notify("l", from === "last" ? "rpop" : "lpop");
    if (dataType === "sorted-set") context.notify("z", from === "last" ? "zpopmax" : "zpopmin");
    if (dataType === "set") context.notify("s", "spop");
    return found;
  },
};

/** Removes and returns the named parts, or with `ifValue` those of them that have that value. */
export const REMOVE_PARTS: Command<
  Typed & { readonly names: readonly string[]; readonly ifValue?: Uint8Array | undefined },
  FoundParts
> = {
  ...REMOVES_PARTS,
  name: "internal|remove",
  input: struct({ dataType: DATA_TYPE, names: PART_NAMES, ifValue: optional(blob) }),
  inputSize: ({ names, ifValue }) => ({
    parts: names.length,
    bytes: Math.max(totalLength(names), ifValue?.length ?? 0),
  }),
  run(view, { dataType, names, ifValue }, context) {
    const { summary, parts: all } = findParts(view, context, dataType, names);
    const parts = ifValue ? all.filter(([, value]) => bytesEqual(value, ifValue)) : all;
    for (const [name] of parts) view.remove(partPath(dataType, name));
    return { summary, parts };
  },
};

/** Returns the number of parts removed. */
export const REMOVE_RANGE: Command<Typed & { readonly range: PartRange }, number> = {
  name: "internal|remove-range",
  effect: "remove",
  input: struct({ dataType: DATA_TYPE, range: PART_RANGE }),
  reply: varint,
  inputSize: rangeSize,
  run(view, { dataType, range }, context) {
    checkRange(range);
    context.expect(dataType);
    return removeRanges(view, context, [range]);
  },
};

export interface PartsWrite extends Typed {
  readonly parts: readonly Part[];
  /** `replace` first deletes the key, whatever its type. `put-new` keeps the parts that exist. */
  readonly mode: "replace" | "put" | "put-new";
  readonly expiresAtMs?: number | undefined;
  /** The key stays unchanged unless it meets these conditions. */
  readonly ifExists?: boolean | undefined;
  readonly ifHistory?: Uint8Array | undefined;
}

export interface StoredParts {
  readonly isStored: boolean;
  readonly before: KeySummary;
  /** The size of the key afterwards. */
  readonly size: number;
}

export const STORE_PARTS: Command<PartsWrite, StoredParts> = {
  name: "internal|store",
  effect: "write",
  input: struct({
    dataType: DATA_TYPE,
    parts: GIVEN_PARTS,
    mode: oneOf(["replace", "put", "put-new"]),
    expiresAtMs: optional(DOUBLE),
    ifExists: optional(bool),
    ifHistory: optional(HISTORY),
  }),
  reply: struct({ isStored: bool, before: KEY_SUMMARY, size: varint }),
  inputSize: givenSize,
  run(view, { dataType, parts, mode, expiresAtMs, ifExists, ifHistory }, context) {
    const paths = pathsOf(dataType, parts);
    checkTime(expiresAtMs);
    const before = summaryOf(view);
    if (
      ifExists === (view.dataType === undefined) ||
      (ifHistory && !bytesEqual(ifHistory, view.history))
    ) {
      return { isStored: false, before, size: view.size };
    }
    if (mode === "replace") view.clear();
    else context.expect(dataType);
    for (const [at, path] of paths.entries()) {
      if (mode === "put-new" && view.get(path) !== undefined) continue;
      view.put(path, parts[at]![1], dataType === "set");
    }
    if (expiresAtMs !== undefined) view.expireAt(Math.max(1, expiresAtMs));
    return { isStored: true, before, size: view.size };
  },
};

/**
 * Stores the members of an imported collection from `offset` on, and is safe to repeat. Offset 0
 * replaces the key. The elements of a list get new positions, so their names do not count.
 */
export const IMPORT_PARTS: Command<
  Typed & {
    readonly parts: readonly Part[];
    readonly offset: number;
    readonly ttlMs: number | undefined;
  },
  undefined
> = {
  name: "internal|import",
  effect: "write",
  input: struct({
    dataType: DATA_TYPE,
    parts: GIVEN_PARTS,
    offset: varint,
    ttlMs: optional(DOUBLE),
  }),
  reply: NOTHING,
  inputSize: givenSize,
  run(view, { dataType, parts, offset, ttlMs }, context) {
    const paths = pathsOf(dataType, parts);
    const values = parts.map(([, value]) => value);
    checkTime(ttlMs);
    if (offset === 0) view.clear();
    else context.expect(dataType);
    if (ttlMs !== undefined) context.takeDefaultTtlMs();
    const repeated: PartRange[] =
      dataType === "list" ? [{ by: "rank", start: offset, stop: -1 }] : [];
    removeRanges(view, context, repeated, (last) => {
      if (dataType === "list") pushElements(last, context, "last", values);
      else for (const [at, path] of paths.entries()) last.put(path, values[at]!);
      if (ttlMs !== undefined) last.expireAt(last.wallMs + ttlMs);
    });
    return undefined;
  },
};

export const PART_COMMANDS: readonly Command[] = [
  READ_PARTS,
  READ_RANGE,
  READ_RANK,
  READ_ROWS,
  READ_WHOLE_KEY,
  PEEK,
  POP,
  REMOVE_PARTS,
  REMOVE_RANGE,
  STORE_PARTS,
  IMPORT_PARTS,
];

function findParts(
  view: KeyView,
  context: CommandContext,
  dataType: DataType,
  names: readonly string[],
): FoundParts {
  const paths = names.map((name) => checkedPath(dataType, name));
  context.expect(dataType);
  return { summary: summaryOf(view), parts: partsAt(view, paths) };
}

function pathsOf(dataType: DataType, parts: readonly Part[]): readonly string[] {
  return parts.map(([name]) => checkedPath(dataType, name));
}

function givenSize({ parts }: { readonly parts: readonly Part[] }): InputSize {
  return { parts: parts.length, bytes: partsBytes(parts) };
}

function rangeSize({ range }: { readonly range: PartRange }): InputSize {
  const bounds = range.by === "rank" ? [] : [range.min?.name ?? "", range.max?.name ?? ""];
  return { parts: 0, bytes: totalLength(bounds) };
}
