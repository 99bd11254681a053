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
import { type Shape, SHAPES } from "./shape.ts";

/** Of a put: only when there is something there, or nothing. */
export const CONDITIONS = ["always", "if-absent", "if-present"] as const;
export type Condition = (typeof CONDITIONS)[number];

export type Step =
  | {
      readonly kind: "put";
      readonly path: string;
      readonly value: Uint8Array;
      readonly when: Condition;
    }
  | {
      readonly kind: "add";
      readonly path: string;
      readonly amount: number;
      /** Only between integers. */
      readonly isWhole: boolean;
    }
  | { readonly kind: "remove"; readonly path: string }
  | { readonly kind: "clear" }
  | { readonly kind: "live"; readonly untilMs: number }
  | { readonly kind: "last"; readonly ms: number }
  | { readonly kind: "only"; readonly when: Condition }
  /** `seen` is the `markOf` the parts. */
  | { readonly kind: "still"; readonly seen: Uint8Array };

export interface Change {
  /** What the key has to hold, if it holds anything; undefined when that does not matter. */
  readonly shape: Shape | undefined;
  readonly steps: readonly Step[];
}

/** Order is the wire's: append only. */
const KINDS = [
  "put",
  "add",
  "remove",
  "clear",
  "live",
  "last",
  "only",
  "still",
] as const satisfies readonly Step["kind"][];

/** The parts that the steps name; undefined when one of them is about the whole key. */
export function pathsOf(steps: readonly Step[]): readonly string[] | undefined {
  const paths: string[] = [];
  for (const step of steps) {
    if ("path" in step) paths.push(step.path);
    else if (step.kind !== "still") return undefined;
  }
  return paths;
}

export function encodeChange({ shape, steps }: Change): Uint8Array {
  const writer = new ByteWriter();
  writeShape(writer, shape);
  writer.varint(steps.length);
  for (const step of steps) {
    writer.u8(KINDS.indexOf(step.kind));
    if (step.kind === "put") {
      writer.u8(CONDITIONS.indexOf(step.when));
      writer.binary(step.path);
      writer.blob(step.value);
    } else if (step.kind === "add") {
      writer.u8(step.isWhole ? 1 : 0);
      writer.f64(step.amount);
      writer.binary(step.path);
    } else if (step.kind === "remove") writer.binary(step.path);
    else if (step.kind === "live") writer.varint(step.untilMs);
    else if (step.kind === "last") writer.varint(step.ms);
    else if (step.kind === "only") writer.u8(CONDITIONS.indexOf(step.when));
    else if (step.kind === "still") writer.blob(step.seen);
  }
  return writer.finish();
}

/** Nothing for malformed bytes. Values are views. */
export function decodeChange(bytes: Uint8Array): Change | undefined {
  const reader = new ByteReader(bytes);
  const shape = readShape(reader);
  const count = reader.varint();
  if (shape === undefined || reader.failed || count > reader.remaining) return undefined;
  const steps: Step[] = [];
  for (let i = 0; i < count; i++) {
    const step = readStep(reader);
    if (step === undefined || reader.failed) return undefined;
    steps.push(step);
  }
  return reader.finished ? { shape: shape === "any" ? undefined : shape, steps } : undefined;
}

function readStep(reader: ByteReader): Step | undefined {
  switch (KINDS[reader.u8()]) {
    case "put": {
      const when = CONDITIONS[reader.u8()];
      const path = reader.binary();
      const value = reader.blob();
      return when === undefined ? undefined : { kind: "put", path, value, when };
    }
    case "add": {
      const isWhole = reader.u8() === 1;
      const amount = reader.f64();
      const path = reader.binary();
      return Number.isFinite(amount) ? { kind: "add", path, amount, isWhole } : undefined;
    }
    case "remove":
      return { kind: "remove", path: reader.binary() };
    case "clear":
      return { kind: "clear" };
    case "live":
      return { kind: "live", untilMs: reader.varint() };
    case "last":
      return { kind: "last", ms: reader.varint() };
    case "only": {
      const when = CONDITIONS[reader.u8()];
      return when === undefined ? undefined : { kind: "only", when };
    }
    case "still":
      return { kind: "still", seen: reader.blob() };
    default:
      return undefined;
  }
}

/** 0 for any. */
export function writeShape(writer: ByteWriter, shape: Shape | undefined): void {
  writer.u8(shape === undefined ? 0 : SHAPES.indexOf(shape) + 1);
}

export function readShape(reader: ByteReader): Shape | "any" | undefined {
  const code = reader.u8();
  return code === 0 ? "any" : SHAPES[code - 1];
}
