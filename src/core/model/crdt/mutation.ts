/**
 * CRDT mutations and their encoding. A mutation asks the coordinator to change some parts of a key.
 *
 * It describes operations and not the resulting state, because the client knows neither the current
 * state nor the concurrent writes. Two concurrent increments therefore both take effect.
 *
 *     data type u8 │ count varint │ count × step
 *
 *     0 put                when u8 │ path │ value           replaces the dots seen at the path
 *     1 add                arithmetic u8 │ decimal │ path   increments a counter
 *     2 remove             path                             removes the dots seen at the path
 *     3 clear                                               removes all seen dots
 *     4 expire-at          until varint                     sets the key TTL; 0 clears it
 *     5 expire-after       ms varint                        sets it from the coordinator's clock
 *     6 require            when u8                          stops unless the key meets `when`
 *     7 replace            ttl varint │ value               replaces the key with a plain value
 *     8 push               last u8 │ value                  adds an element at an end of a list
 *     9 pop                claim varint │ selection         removes and returns the selected parts
 *    10 remove-range       range                            removes and counts a range of parts
 *    11 put-score          less u8 │ when u8 │ path │ value puts a score if it is greater or less
 *    12 put-member         when u8 │ path │ value           a put that may keep the key's history
 *    13 ensure-expiry      ms varint                        sets the key TTL if it has none
 *    14 append             id │ value                       adds an entry to a stream
 *    15 trim               max length varint │ min id       removes the oldest entries of a stream
 *
 *     ttl                  0 keeps the key's expiry · 1 never expires · 1 + n expires after n ms
 *
 * Conditions on the key, selections and ranges see the state before the mutation.
 *
 * A node applies a mutation without yielding, so the decoder limits the number of its steps.
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { type Decimal, readDecimal, writeDecimal } from "../../base/decimal.ts";
import { EXPIRY_MS_MAX } from "../causality/register.ts";
import { type DataType, DATA_TYPES, isPartPath } from "./data-type.ts";
import {
  type PartRange,
  readRange,
  readSelection,
  type Selection,
  writeRange,
  writeSelection,
} from "./selection.ts";
import { decodeId, encodeId, ID_BYTES } from "./stream-entries.ts";

/** Conditions on the existence of a part (for `put`) or of the key (for `require`). */
export const MUTATION_CONDITIONS = ["always", "if-absent", "if-present"] as const;
export type MutationCondition = (typeof MUTATION_CONDITIONS)[number];

/**
 * How an increment is rounded and checked. The index is the wire code.
 *
 *     double     rounds to a double, which must be finite
 *     integer    requires the value and the result to be 64-bit integers without leading zeros
 *     extended   rounds like Redis's `INCRBYFLOAT`
 *     score      rounds to a double, which may be infinite
 *     exact      does not round
 */
const ARITHMETICS = ["double", "integer", "extended", "score", "exact"] as const;
export type Arithmetic = (typeof ARITHMETICS)[number];

export type MutationStep =
  | {
      readonly kind: "put";
      readonly path: string;
      readonly value: Uint8Array;
      readonly when: MutationCondition;
    }
  | {
      readonly kind: "add";
      readonly path: string;
      readonly amount: Decimal;
      readonly arithmetic: Arithmetic;
    }
  | { readonly kind: "remove"; readonly path: string }
  | { readonly kind: "clear" }
  | { readonly kind: "expire-at"; readonly untilMs: number }
  | { readonly kind: "expire-after"; readonly ms: number }
  | { readonly kind: "require"; readonly when: MutationCondition }
  /** A `ttlMs` of Infinity removes the expiry, and undefined keeps it. */
  | { readonly kind: "replace"; readonly value: Uint8Array; readonly ttlMs: number | undefined }
  | { readonly kind: "push"; readonly end: "first" | "last"; readonly value: Uint8Array }
  /** With `claimMs`, a list element is claimed for that long instead. See `list-claims.ts`. */
  | { readonly kind: "pop"; readonly select: Selection; readonly claimMs?: number }
  | { readonly kind: "remove-range"; readonly range: PartRange }
  /** A put that replaces an existing score only with a greater one, or only with a lesser one. */
  | {
      readonly kind: "put-score";
      readonly path: string;
      readonly value: Uint8Array;
      readonly when: MutationCondition;
      readonly only: "greater" | "less";
    }
  /** A put. A mutation of only such steps that changes no value is a renewal (`key-version.ts`). */
  | {
      readonly kind: "put-member";
      readonly path: string;
      readonly value: Uint8Array;
      readonly when: MutationCondition;
    }
  /** Like `expire-after`, unless the key had an expiry before the mutation. */
  | { readonly kind: "ensure-expiry"; readonly ms: number }
  /** The coordinator assigns the ID unless it is given. The answer has the entry's name. */
  | { readonly kind: "append"; readonly id: bigint | undefined; readonly value: Uint8Array }
  /** Keeps at most the last `maxLength` entries, and none below `minId`. It counts the others. */
  | { readonly kind: "trim"; readonly maxLength: number; readonly minId: bigint };

export interface CrdtMutation {
  /** The type that the key must have if it exists, or undefined to accept any type. */
  readonly dataType: DataType | undefined;
  readonly steps: readonly MutationStep[];
}

/** The index is the wire code. Append only. */
const KINDS = [
  "put",
  "add",
  "remove",
  "clear",
  "expire-at",
  "expire-after",
  "require",
  "replace",
  "push",
  "pop",
  "remove-range",
  "put-score",
  "put-member",
  "ensure-expiry",
  "append",
  "trim",
] as const satisfies readonly MutationStep["kind"][];
const ENDS = ["first", "last"] as const;
const COMPARISONS = ["greater", "less"] as const;

/** The most parts that one query or mutation may name or push. */
export const NAMED_PARTS_MAX = 65_536;
/** The limit on all other steps, which may select many parts or compute with long numbers. */
const COSTLY_STEPS_MAX = 64;
/** What a valid mutation looks like, for the error about one that `decodeMutation` rejects. */
export const MUTATION_RULES: string =
  `it may name at most ${NAMED_PARTS_MAX} members and have ${COSTLY_STEPS_MAX} other steps, ` +
  "its numbers must be finite, and a claim must be shorter than 2^48 ms";
const PART_STEPS: ReadonlySet<MutationStep["kind"]> = new Set([
  "put",
  "put-score",
  "put-member",
  "remove",
  "push",
] as const);

/** Whether the step names or pushes one part, so that it counts toward `NAMED_PARTS_MAX`. */
export function isPartStep({ kind }: MutationStep): boolean {
  return PART_STEPS.has(kind);
}

export function encodeMutation({ dataType, steps }: CrdtMutation): Uint8Array {
  const writer = new ByteWriter();
  writeDataType(writer, dataType);
  writer.varint(steps.length);
  for (const step of steps) {
    writer.u8(KINDS.indexOf(step.kind));
    if (step.kind === "put" || step.kind === "put-member") {
      writer.u8(MUTATION_CONDITIONS.indexOf(step.when));
      writer.binary(step.path);
      writer.blob(step.value);
    } else if (step.kind === "add") {
      writer.u8(ARITHMETICS.indexOf(step.arithmetic));
      writeDecimal(writer, step.amount);
      writer.binary(step.path);
    } else if (step.kind === "remove") writer.binary(step.path);
    else if (step.kind === "expire-at") writer.varint(step.untilMs);
    else if (step.kind === "expire-after" || step.kind === "ensure-expiry") writer.varint(step.ms);
    else if (step.kind === "require") writer.u8(MUTATION_CONDITIONS.indexOf(step.when));
    else if (step.kind === "replace") {
      const { ttlMs } = step;
      writer.varint(ttlMs === undefined ? 0 : ttlMs === Infinity ? 1 : 1 + ttlMs);
      writer.blob(step.value);
    } else if (step.kind === "push") {
      writer.u8(ENDS.indexOf(step.end));
      writer.blob(step.value);
    } else if (step.kind === "pop") {
      writer.varint(step.claimMs ?? 0);
      writeSelection(writer, step.select);
    } else if (step.kind === "remove-range") writeRange(writer, step.range);
    else if (step.kind === "put-score") {
      writer.u8(COMPARISONS.indexOf(step.only));
      writer.u8(MUTATION_CONDITIONS.indexOf(step.when));
      writer.binary(step.path);
      writer.blob(step.value);
    } else if (step.kind === "append") {
      writer.binary(step.id === undefined ? "" : encodeId(step.id));
      writer.blob(step.value);
    } else if (step.kind === "trim") {
      writer.varint(step.maxLength);
      writer.binary(encodeId(step.minId));
    }
  }
  return writer.finish();
}

/** Returns the number of steps that an encoded mutation announces, without decoding them. */
export function stepCountOf(bytes: Uint8Array): number {
  const reader = new ByteReader(bytes);
  readDataType(reader);
  const count = reader.varint();
  return reader.failed || count > reader.remaining ? 0 : count;
}

/** Returns undefined if the input is malformed or exceeds a limit. Values are views of `bytes`. */
export function decodeMutation(
  bytes: Uint8Array,
  stepsMax: number = NAMED_PARTS_MAX + COSTLY_STEPS_MAX,
): CrdtMutation | undefined {
  const reader = new ByteReader(bytes);
  const dataType = readDataType(reader);
  const count = reader.varint();
  if (dataType === undefined || reader.failed || count > reader.remaining) return undefined;
  if (count > stepsMax) return undefined;
  const steps: MutationStep[] = [];
  let costlySteps = 0;
  for (let i = 0; i < count; i++) {
    const step = readStep(reader);
    if (step === undefined || reader.failed) return undefined;
    if (!isPartStep(step) && ++costlySteps > COSTLY_STEPS_MAX) return undefined;
    steps.push(step);
  }
  if (count - costlySteps > NAMED_PARTS_MAX) return undefined;
  return reader.finished
    ? { dataType: dataType === "any" ? undefined : dataType, steps }
    : undefined;
}

function readStep(reader: ByteReader): MutationStep | undefined {
  const kind = KINDS[reader.u8()];
  switch (kind) {
    case "put":
    case "put-member": {
      const when = MUTATION_CONDITIONS[reader.u8()];
      const path = readPath(reader);
      const value = reader.blob();
      return when === undefined ? undefined : { kind, path, value, when };
    }
    case "add": {
      const arithmetic = ARITHMETICS[reader.u8()];
      const amount = readDecimal(reader);
      return arithmetic && { kind, path: readPath(reader), amount, arithmetic };
    }
    case "remove":
      return { kind: "remove", path: readPath(reader) };
    case "clear":
      return { kind: "clear" };
    case "expire-at":
      return { kind: "expire-at", untilMs: reader.varint() };
    case "expire-after":
    case "ensure-expiry":
      return { kind, ms: reader.varint() };
    case "require": {
      const when = MUTATION_CONDITIONS[reader.u8()];
      return when === undefined ? undefined : { kind: "require", when };
    }
    case "replace": {
      const ttl = reader.varint();
      const ttlMs = ttl === 0 ? undefined : ttl === 1 ? Infinity : ttl - 1;
      return { kind: "replace", ttlMs, value: reader.blob() };
    }
    case "push": {
      const end = ENDS[reader.u8()];
      return end && { kind: "push", end, value: reader.blob() };
    }
    case "pop": {
      const claimMs = reader.varint();
      const select = readSelection(reader);
      if (claimMs > EXPIRY_MS_MAX) return undefined;
      return select && { kind: "pop", select, ...(claimMs > 0 && { claimMs }) };
    }
    case "remove-range":
      return { kind: "remove-range", range: readRange(reader) };
    case "put-score": {
      const only = COMPARISONS[reader.u8()];
      const when = MUTATION_CONDITIONS[reader.u8()];
      return (
        only &&
        when && { kind: "put-score", only, when, path: readPath(reader), value: reader.blob() }
      );
    }
    case "append":
      return { kind, id: readId(reader), value: reader.blob() };
    case "trim": {
      const [maxLength, minId] = [reader.varint(), readId(reader)];
      return minId === undefined ? undefined : { kind, maxLength, minId };
    }
    default:
      return undefined;
  }
}

/** Returns undefined for an empty ID. */
function readId(reader: ByteReader): bigint | undefined {
  const id = reader.binary();
  if (id.length === ID_BYTES) return decodeId(id);
  if (id !== "") reader.fail();
  return undefined;
}

/** A client must not write a marker or a TTL as if it were a part. */
function readPath(reader: ByteReader): string {
  const path = reader.binary();
  if (!isPartPath(path)) reader.fail();
  return path;
}

/** Writes 0 for any type, and otherwise the index in `DATA_TYPES` plus 1. */
export function writeDataType(writer: ByteWriter, dataType: DataType | undefined): void {
  writer.u8(dataType === undefined ? 0 : DATA_TYPES.indexOf(dataType) + 1);
}

export function readDataType(reader: ByteReader): DataType | "any" | undefined {
  const code = reader.u8();
  return code === 0 ? "any" : DATA_TYPES[code - 1];
}
