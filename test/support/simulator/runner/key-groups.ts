/**
 * The groups of keys for which `command-generator.ts` draws commands.
 *
 * The plain keys last for the whole run and hold only the values of puts, so that checkers can
 * follow each version. Every other group is a few keys of one partition, and is used briefly.
 */
import type { Random } from "#src/core/base/random.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { SimulatedBucket } from "#src/sim/cluster/settings.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import {
  COMMAND_KEY_MARK,
  QUEUE,
  SECOND_BUCKET,
  VALUE_TYPES,
  type ValueType,
} from "#src/sim/cluster/commands.ts";
import { documentText } from "#src/sim/cluster/index-history.ts";
import type { GroupShape, WorkloadOptions } from "./workload-options.ts";

/** A key under its client-side name and its internal id. */
export interface WorkloadKey {
  readonly key: string;
  readonly bucket: SimulatedBucket;
  readonly id: Key;
}

export interface TypedKey extends WorkloadKey {
  readonly type: ValueType;
}

export type Weights = Readonly<Record<"gets" | "puts" | "deletes" | "batches" | "ranges", number>>;

export interface KeyGroup {
  /** The hash tag, or the tuple with which all keys start. The plain keys have neither. */
  readonly prefix: string;
  readonly keys: readonly TypedKey[];
  /** If set, the group gets only these commands. */
  readonly weights?: Weights;
  /** The list on which workers block. */
  readonly queue?: WorkloadKey;
  readonly hasScripts?: boolean;
  /** Whether an index has the keys of its range. */
  readonly hasIndex?: boolean;
  readonly mixesTypes?: boolean;
  /** Whether mutations change TTLs. */
  readonly hasTtls?: boolean;
  /** Returns the TTL of a put, or 0. */
  drawTtl(): number;
  /** Returns a text that is unique in the group. Only a put may set the field of a unique index. */
  drawText(step: number, isPut: boolean): string;
}

/** This outlasts a run, however its clocks jump. */
export const LONG_MS: number = 1_000 * 3_600_000;
export const TTLS_MS: readonly number[] = [100, 700, 2_000, 5_000, LONG_MS];
const LETTERS = ["a", "b", "c"];
const TUPLE_WEIGHTS: Weights = { gets: 15, puts: 19, deletes: 6, batches: 30, ranges: 30 };
const BATCHES_PER_PUT = 0.5;

/** Returns all plain keys, including unused ones. */
export function plainKeysOf({ keys, buckets, firstParts }: WorkloadOptions): readonly TypedKey[] {
  return Array.from({ length: keys }, (_, index) => {
    const key = firstParts === undefined ? `k${index}` : `["p${index % firstParts}",${index}]`;
    return typedKey(buckets[index % buckets.length]!, key, "text");
  });
}

/** Returns the plain keys as the group of one client. */
export function plainGroup(random: Random, options: WorkloadOptions, client: string): KeyGroup {
  const { gets, puts, deletes, firstParts, expiryRate, ttlMsMax, hasDocuments } = options;
  const batches = firstParts === undefined ? 0 : BATCHES_PER_PUT * puts;
  let texts = 0;
  return {
    prefix: "",
    keys: plainKeysOf(options),
    weights: { gets, puts, deletes, batches, ranges: 0 },
    drawTtl: () => {
      const ttlMs = 1 + random.integer(ttlMsMax);
      return random.chance(expiryRate) ? ttlMs : 0;
    },
    drawText: (step) => {
      const item = batches > 0 ? `.${++texts}` : "";
      // Values vary in length, so that a truncated or padded row is detected.
      const text = `${client}.${step}${item}${"-".repeat(step % 7)}`;
      return hasDocuments === true ? documentText(text, step + texts, "plain") : text;
    },
  };
}

export interface GroupOptions {
  /** It follows `COMMAND_KEY_MARK` in the hash tag or first part. */
  readonly number: number | string;
  readonly bucket: SimulatedBucket;
  readonly shape: GroupShape;
  readonly hasTtls: boolean;
  readonly hasDocuments: boolean;
  readonly hasQueue: boolean;
}

export function drawGroup(random: Random, options: GroupOptions): KeyGroup {
  const { number, bucket, shape, hasTtls, hasDocuments, hasQueue } = options;
  if (shape === "buckets") return groupOfTwoBuckets(random, options);
  const name = `${COMMAND_KEY_MARK}${number}`;
  const prefix = shape === "slot" ? `{${name}}` : `["${name}"]`;
  const keys = LETTERS.map((letter, at) => {
    const tuple = [name, ...LETTERS.slice(shape === "nested" ? 0 : at, at + 1)];
    const key = shape === "slot" ? prefix + letter : JSON.stringify(tuple);
    const isText = shape === "tuples" || random.chance(hasDocuments ? 0.4 : 0.15);
    return typedKey(bucket, key, isText ? "text" : random.pick(VALUE_TYPES));
  });
  let texts = 0;
  return {
    prefix,
    keys,
    ...(shape === "tuples" && { weights: TUPLE_WEIGHTS }),
    ...(shape === "slot" && hasQueue && { queue: typedKey(bucket, prefix + QUEUE, "list") }),
    hasScripts: shape === "slot",
    mixesTypes: random.chance(0.3),
    hasTtls,
    drawTtl: () => (hasTtls && random.chance(0.3) ? random.pick(TTLS_MS) : 0),
    drawText: (_step, isPut) => {
      const text = drawValue(random, ++texts);
      if (!hasDocuments || random.chance(0.2)) return text;
      return documentText(`${name}.${text}`, random.integer(1_000), isPut ? name : undefined);
    },
  };
}

function groupOfTwoBuckets(random: Random, { number, bucket, hasTtls }: GroupOptions): KeyGroup {
  const name = `${COMMAND_KEY_MARK}${number}-${SECOND_BUCKET}`;
  const tuples = LETTERS.map((letter) => JSON.stringify([name, letter]));
  let texts = 0;
  return {
    prefix: JSON.stringify([name]),
    keys: [...tuples, `{${name}}x`, `{${name}}y`].map((key) => typedKey(bucket, key, "text")),
    weights: TUPLE_WEIGHTS,
    hasIndex: true,
    drawTtl: () => (hasTtls && random.chance(0.3) ? random.pick(TTLS_MS) : 0),
    drawText: () => {
      const text = `${name}.${++texts}`;
      return random.chance(0.6) ? text : documentText(text, random.integer(1_000), undefined);
    },
  };
}

/** Most values are numbers that can be incremented. */
export function drawValue(random: Random, number: number): string {
  return `${random.chance(0.2) ? "v" : ""}${number * 1_000}`;
}

function typedKey(bucket: SimulatedBucket, key: string, type: ValueType): TypedKey {
  return { key, bucket, id: keyIn(bucket, key), type };
}
