/** The client's wrapper for the causal context that nodes return with each read and write. */
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import { brand } from "./brand.ts";
import { GrammeError } from "./gramme-error.ts";

const BASE64URL = /^[A-Za-z0-9_-]*$/;

/**
 * An opaque token that records which values of a key a client has seen. Pass it to a write to
 * replace those values and preserve any concurrent ones.
 *
 * A context is valid only for its own key and cluster, and nodes verify its seal. You can convert
 * it to text, for example for a form or a cookie, and parse it later.
 *
 * @example
 * ```ts
 * const token = (await carts.getSiblings("ada")).context.toString();
 * await carts.put("ada", cart, { context: Context.parse(token) });
 * ```
 */
export class Context {
  static {
    brand(this, "Context");
  }

  /** The encoded context. Treat it as opaque. */
  readonly bytes: Uint8Array;

  /** Wraps the `bytes` of another context. */
  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }

  /**
   * Parses the output of `toString`. It throws `INVALID_ARGUMENT` unless the text is base64url.
   * Nodes validate the content when the context is used.
   */
  static parse(text: string): Context {
    if (typeof text !== "string" || !BASE64URL.test(text)) {
      const remedy =
        "Pass the unmodified result of a context's toString(), or an unmodified version";
      const problem = "the text is not a valid context or version";
      throw new GrammeError("INVALID_ARGUMENT", problem, { remedy });
    }
    return new Context(new Uint8Array(Buffer.from(text, "base64url")));
  }

  /** Returns the context as base64url text. */
  toString(): string {
    const { buffer, byteOffset, length } = this.bytes;
    return Buffer.from(buffer, byteOffset, length).toString("base64url");
  }

  /** Returns the same text as `toString`, for `JSON.stringify`. */
  toJSON(): string {
    return this.toString();
  }
}

export function contextBytes(context: Context | undefined): Uint8Array {
  if (context === undefined) return EMPTY_BYTES;
  if (context instanceof Context) return context.bytes;
  const remedy = "Pass the context from getSiblings or put, or the result of Context.parse";
  const problem = "the context option is not a Context object";
  throw new GrammeError("INVALID_ARGUMENT", problem, { remedy });
}
