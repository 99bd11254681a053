/**
 * The values that commands return. `reply-writer.ts` encodes them in the client's protocol version.
 *
 *     Uint8Array, string          bulk string (a string is encoded as UTF-8)
 *     number, bigint              integer
 *     null, NullArray             null
 *     array                       array
 *     Map, Set                    map and set in RESP3; arrays in RESP2
 *     StatusReply, ErrorReply …   the remaining RESP types, one class each
 */
export type RespReply =
  | Uint8Array
  | string
  | number
  | bigint
  | null
  | readonly RespReply[]
  | ReadonlyMap<RespReply, RespReply>
  | ReadonlySet<RespReply>
  | StatusReply
  | ErrorReply
  | DoubleReply
  | VerbatimReply
  | NullArray
  | EncodedList
  | PushReply;

/** A simple string, such as `OK`. */
export class StatusReply {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** An error. Clients dispatch on its first word. */
export class ErrorReply {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

export class DoubleReply {
  readonly value: number;

  constructor(value: number) {
    this.value = value;
  }
}

/** Human-readable text that clients display without escaping. */
export class VerbatimReply {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** A missing array, which RESP2 encodes differently from a missing string. */
export class NullArray {}

/** An array, set or map whose elements are already encoded in the connection's protocol. */
export class EncodedList {
  readonly kind: "array" | "set" | "map";
  /** The number of elements. A map has two for each entry. */
  readonly length: number;
  readonly pages: readonly Uint8Array[];
  readonly bytes: number;

  constructor(kind: EncodedList["kind"], length: number, pages: EncodedList["pages"]) {
    this.kind = kind;
    this.length = length;
    this.pages = pages;
    this.bytes = pages.reduce((sum, page) => sum + page.length, 0);
  }
}

/** Out-of-band messages: published messages and subscription confirmations. */
export class PushReply {
  readonly lists: readonly (readonly RespReply[])[];

  constructor(lists: PushReply["lists"]) {
    this.lists = lists;
  }
}

export const OK: StatusReply = new StatusReply("OK");
