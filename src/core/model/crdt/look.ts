/**
 * A look at some parts of a key, or at all of them.
 *
 *     shape u8 │ count varint │ count × path        no path at all: everything
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { LIFE, Record } from "../causality/record.ts";
import { isExpired, isOver } from "../causality/register.ts";
import { readShape, writeShape } from "./change.ts";
import type { Shape } from "./shape.ts";
import { contextOf } from "../causality/context.ts";
import { encodeRecord } from "../causality/record-codec.ts";

export interface Look {
  /** What the key has to hold, if it holds anything; undefined when that does not matter. */
  readonly shape: Shape | undefined;
  /** Undefined for all. */
  readonly paths: readonly string[] | undefined;
}

export function encodeLook({ shape, paths = [] }: Look): Uint8Array {
  const writer = new ByteWriter();
  writeShape(writer, shape);
  writer.varint(paths.length);
  for (const path of paths) writer.binary(path);
  return writer.finish();
}

/** Nothing for malformed bytes. */
export function decodeLook(bytes: Uint8Array): Look | undefined {
  const reader = new ByteReader(bytes);
  const shape = readShape(reader);
  const count = reader.varint();
  if (shape === undefined || reader.failed || count > reader.remaining) return undefined;
  const paths = Array.from({ length: count }, () => reader.binary());
  if (!reader.finished) return undefined;
  return { shape: shape === "any" ? undefined : shape, paths: count === 0 ? undefined : paths };
}

/**
 * The record as far as these paths go, and how long it lives. What is over is not in it: whoever
 * gets it may have another clock.
 */
export function partsOf(
  record: Record,
  paths: readonly string[] | undefined,
  wallMs: number,
): Record {
  if (isOver(record, wallMs)) return new Record(record.context, []);
  const wanted = paths === undefined ? undefined : new Set(paths);
  const isWanted = (path: string): boolean => wanted === undefined || wanted.has(path);
  return new Record(
    record.context,
    record.dots.filter((dot) => {
      return dot.kind === LIFE || (isWanted(dot.path) && !isExpired(dot, wallMs));
    }),
    record.resets.filter(({ path }) => isWanted(path)),
  );
}

/** The same bytes for the same parts, and others when one was written, added or removed. */
export function markOf({ dots }: Record): Uint8Array {
  return encodeRecord(new Record(contextOf(dots), []));
}
