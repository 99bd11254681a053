/**
 * The `Codec` interface, the `bytes` and `text` codecs, and the wrappers that turn codec errors
 * into `CODEC_FAILED`. Errors from the built-in codecs never contain the value.
 */
import { brand } from "./brand.ts";
import { parseNumber } from "../../core/model/causality/counter.ts";
import { GrammeError, type SchemaIssue } from "./gramme-error.ts";

/**
 * Converts the values of a bucket to and from bytes. Reads return `V`, and writes take `Input`.
 *
 * The codec is not stored, so you must open a bucket with the codec that wrote its values. Either
 * method may throw to reject a value. The call then fails with `CODEC_FAILED`, and the thrown error
 * is its `cause`. A write also decodes its bytes, and fails if that throws.
 *
 * @example
 * ```ts
 * const date: Codec<Date> = {
 *   name: "date",
 *   encode: (value) => text.encode(value.toISOString()),
 *   decode: (stored) => new Date(text.decode(stored)),
 * };
 * ```
 */
export interface Codec<V, Input = V> {
  /** Identifies the codec in error messages. */
  readonly name: string;
  /** Encodes a value. The returned bytes must not be modified until the put has settled. */
  encode(value: Input): Uint8Array;
  /** Decodes a value. The store owns the bytes: do not retain or modify them, but make a copy. */
  decode(bytes: Uint8Array): V;
}

const REMEDIES = {
  encode: "",
  decode: "Open the bucket with the codec that wrote the value, or pass upgrade to a JSON codec",
};
/** The number that has caused each error. It is not a field, because errors end up in logs. */
const REJECTED_NUMBERS = new WeakMap<object, number>();
const ENCODER = new TextEncoder();
const DECODER = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
export const LONE_SURROGATE: RegExp = /\p{Surrogate}/u;

/** A codec for raw bytes. Reads return a copy. Do not modify a value until its put has settled. */
export const bytes: Codec<Uint8Array> = {
  name: "bytes",
  encode: (value) => {
    if (value instanceof Uint8Array) return value;
    throw new CodecRejection(`expected a Uint8Array, got ${kindOf(value)}`);
  },
  // `slice` would return a view if `stored` is a Buffer.
  decode: (stored) => new Uint8Array(stored),
};

/** A codec for strings, stored as UTF-8. It rejects lone surrogates and invalid UTF-8. */
export const text: Codec<string> = {
  name: "text",
  encode: (value) => {
    if (typeof value !== "string") {
      throw new CodecRejection(`expected a string, got ${kindOf(value)}`);
    }
    const encoded = ENCODER.encode(value);
    if (encoded.length !== value.length && LONE_SURROGATE.test(value)) {
      throw new CodecRejection("a lone surrogate cannot be encoded as UTF-8");
    }
    return encoded;
  },
  decode: (stored) => textOf(stored),
};

/**
 * Thrown by the built-in codecs. The message describes the problem and never contains the value.
 */
export class CodecRejection extends Error {
  static {
    brand(this, "CodecRejection");
  }

  override readonly name = "CodecRejection";
  readonly remedy: string | undefined;
  /** Private, because the issues may quote the value and this error is printed as a cause. */
  readonly #issues: readonly SchemaIssue[] | undefined;

  constructor(message: string, remedy?: string, issues?: readonly SchemaIssue[]) {
    super(message);
    this.remedy = remedy;
    this.#issues = issues;
  }

  get issues(): readonly SchemaIssue[] | undefined {
    return this.#issues;
  }
}

/** The built-in codecs, which reject by themselves what they could not read back. */
export const SELF_CHECKING: WeakSet<Codec<unknown, never>> = new WeakSet([bytes, text]);

/** The JSON codecs without a schema. They accept any number, so listings skip their counters. */
export const UNTYPED: WeakSet<Codec<unknown, never>> = new WeakSet();

/** Returns a codec that encodes only what it can also decode. */
export function withReadBack<V, Input>(codec: Codec<V, Input>): Codec<V, Input> {
  if (SELF_CHECKING.has(codec)) return codec;
  const encode = (value: Input): Uint8Array => {
    const encoded = codec.encode(value);
    try {
      // `encodeWith` reports a result of another type.
      if (encoded instanceof Uint8Array) codec.decode(encoded);
    } catch (cause) {
      throw Object.assign(new CodecRejection("its decode method rejects the result"), { cause });
    }
    return encoded;
  };
  return { name: codec.name, encode, decode: (stored) => codec.decode(stored) };
}

/** Returns true for a promise, whose rejection then does not become an unhandled one. */
export function isDiscardedPromise(value: unknown): value is Promise<unknown> {
  if (!(value instanceof Promise)) return false;
  value.catch(() => undefined);
  return true;
}

export function textOf(stored: Uint8Array): string {
  try {
    return DECODER.decode(stored);
  } catch {
    throw new CodecRejection(`found ${stored.length} bytes that are not UTF-8`);
  }
}

export function kindOf(value: unknown): string {
  if (value === null) return "null";
  return Array.isArray(value) ? "array" : typeof value;
}

export function encodeWith<Input>(
  codec: Codec<unknown, Input>,
  value: Input,
  key: string,
): Uint8Array {
  let encoded: unknown;
  try {
    encoded = codec.encode(value);
  } catch (error) {
    throw codecFailure(codec, "encode", key, error);
  }
  if (encoded instanceof Uint8Array) return plain(encoded);
  const rejection = new CodecRejection(`encode must return a Uint8Array, got ${kindOf(encoded)}`);
  throw codecFailure(codec, "encode", key, rejection);
}

/**
 * Converts a Buffer to a plain Uint8Array. The core relies on one array type, and `Buffer.slice`
 * does not copy.
 */
function plain(encoded: Uint8Array): Uint8Array {
  if (encoded.constructor === Uint8Array) return encoded;
  return new Uint8Array(encoded.buffer, encoded.byteOffset, encoded.length);
}

export function decodeWith<V>(codec: Codec<V, never>, stored: Uint8Array, key: string): V {
  try {
    return codec.decode(stored);
  } catch (error) {
    const failure = codecFailure(codec, "decode", key, error);
    const total = parseNumber(stored);
    if (total !== undefined) REJECTED_NUMBERS.set(failure, total);
    throw failure;
  }
}

/**
 * Returns the total if the entry of a listing or a feed is a counter and not a value of its codec.
 * A counter is read and restored as a plain number, so this holds for any number that is rejected.
 */
export function counterTotalOf(entry: { readonly value?: unknown }): number | undefined {
  try {
    Reflect.get(entry, "value");
    return undefined;
  } catch (error) {
    return REJECTED_NUMBERS.get(error as object);
  }
}

/** Wraps a codec's error in `CODEC_FAILED`. A GrammeError is passed through unchanged. */
function codecFailure(
  codec: Codec<unknown, never>,
  attempt: "encode" | "decode",
  key: string,
  cause: unknown,
): GrammeError {
  if (cause instanceof GrammeError) return cause;
  const rejection = cause instanceof CodecRejection ? cause : undefined;
  const because = rejection === undefined ? "" : `: ${rejection.message}`;
  const subject = attempt === "encode" ? "the value" : "the stored value";
  const problem = `codec ${codec.name} could not ${attempt} ${subject}${because}`;
  const remedy =
    rejection === undefined ? "See the error's cause" : (rejection.remedy ?? REMEDIES[attempt]);
  const issues = rejection?.issues;
  return new GrammeError("CODEC_FAILED", problem, { remedy, key, issues, cause });
}
