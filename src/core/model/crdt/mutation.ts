/**
 * A change of some parts of a key, as its coordinator is asked for it.
 *
 * It says what shall happen and not what shall be: what there is, only the coordinator knows, and
 * by whom else it is changed meanwhile, nobody. So of two who add at the same time both have added.
 *
 *     shape u8 │ count varint │ count × step
 *
 *     0 put      when u8 │ path │ value         replaces what is seen there
 *     1 add      whole u8 │ amount f64 │ path   counts
 *     2 remove   path                           what is seen there
 *     3 clear                                   all that is seen
 *     4 live     until varint                   0: for ever
 *     5 last     ms varint                      the same from now on, by the coordinator's clock
 *     6 only     when u8                        the steps behind it, if the key is there, or not
 *     7 still    seen                           the same, if the parts that they name are as seen
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { type DataType, DATA_TYPES } from "./data-type.ts";

/** Of a put: only when there is something there, or nothing. */
export const MUTATION_CONDITIONS = ["always", "if-absent", "if-present"] as const;
export type MutationCondition = (typeof MUTATION_CONDITIONS)[number];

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
      readonly amount: number;
      /** Only between integers. */
      readonly isInteger: boolean;
    }
  | { readonly kind: "remove"; readonly path: string }
  | { readonly kind: "clear" }
  | { readonly kind: "expire-at"; readonly untilMs: number }
  | { readonly kind: "expire-after"; readonly ms: number }
  | { readonly kind: "require"; readonly when: MutationCondition }
  /** `seen` is the `markOf` the parts. */
  | { readonly kind: "require-unchanged"; readonly versionTag: Uint8Array };

export interface CrdtMutation {
  /** What the key has to hold, if it holds anything; undefined when that does not matter. */
  readonly dataType: DataType | undefined;
  readonly steps: readonly MutationStep[];
}

/** Order is the wire's: append only. */
const KINDS = [
  "put",
  "add",
  "remove",
  "clear",
  "expire-at",
  "expire-after",
  "require",
  "require-unchanged",
] as const satisfies readonly MutationStep["kind"][];

/** The parts that the steps name; undefined when one of them is about the whole key. */
export function pathsOf(steps: readonly MutationStep[]): readonly string[] | undefined {
  const paths: string[] = [];
  for (const step of steps) {
    if ("path" in step) paths.push(step.path);
    else if (step.kind !== "require-unchanged") return undefined;
  }
  return paths;
}

export function encodeMutation({ dataType, steps }: CrdtMutation): Uint8Array {
  const writer = new ByteWriter();
  writeDataType(writer, dataType);
  writer.varint(steps.length);
  for (const step of steps) {
    writer.u8(KINDS.indexOf(step.kind));
    if (step.kind === "put") {
      writer.u8(MUTATION_CONDITIONS.indexOf(step.when));
      writer.binary(step.path);
      writer.blob(step.value);
    } else if (step.kind === "add") {
      writer.u8(step.isInteger ? 1 : 0);
      writer.f64(step.amount);
      writer.binary(step.path);
    } else if (step.kind === "remove") writer.binary(step.path);
    else if (step.kind === "expire-at") writer.varint(step.untilMs);
    else if (step.kind === "expire-after") writer.varint(step.ms);
    else if (step.kind === "require") writer.u8(MUTATION_CONDITIONS.indexOf(step.when));
    else if (step.kind === "require-unchanged") writer.blob(step.versionTag);
  }
  return writer.finish();
}

/** Nothing for malformed bytes. Values are views. */
export function decodeMutation(bytes: Uint8Array): CrdtMutation | undefined {
  const reader = new ByteReader(bytes);
  const dataType = readDataType(reader);
  const count = reader.varint();
  if (dataType === undefined || reader.failed || count > reader.remaining) return undefined;
  const steps: MutationStep[] = [];
  for (let i = 0; i < count; i++) {
    const step = readStep(reader);
    if (step === undefined || reader.failed) return undefined;
    steps.push(step);
  }
  return reader.finished
    ? { dataType: dataType === "any" ? undefined : dataType, steps }
    : undefined;
}

function readStep(reader: ByteReader): MutationStep | undefined {
  switch (KINDS[reader.u8()]) {
    case "put": {
      const when = MUTATION_CONDITIONS[reader.u8()];
      const path = reader.binary();
      const value = reader.blob();
      return when === undefined ? undefined : { kind: "put", path, value, when };
    }
    case "add": {
      const isInteger = reader.u8() === 1;
      const amount = reader.f64();
      const path = reader.binary();
      return Number.isFinite(amount) ? { kind: "add", path, amount, isInteger } : undefined;
    }
    case "remove":
      return { kind: "remove", path: reader.binary() };
    case "clear":
      return { kind: "clear" };
    case "expire-at":
      return { kind: "expire-at", untilMs: reader.varint() };
    case "expire-after":
      return { kind: "expire-after", ms: reader.varint() };
    case "require": {
      const when = MUTATION_CONDITIONS[reader.u8()];
      return when === undefined ? undefined : { kind: "require", when };
    }
    case "require-unchanged":
      return { kind: "require-unchanged", versionTag: reader.blob() };
    default:
      return undefined;
  }
}

/** 0 for any. */
export function writeDataType(writer: ByteWriter, dataType: DataType | undefined): void {
  writer.u8(dataType === undefined ? 0 : DATA_TYPES.indexOf(dataType) + 1);
}

export function readDataType(reader: ByteReader): DataType | "any" | undefined {
  const code = reader.u8();
  return code === 0 ? "any" : DATA_TYPES[code - 1];
}
