/**
 * What a command answers, as a value; how it looks in the protocol of a client is the writer's.
 *
 *     Uint8Array, string      bulk string (a string as its UTF-8 bytes)
 *     number, bigint          integer
 *     null, NoList            nothing
 *     an array                list
 *     Map, Set                map and set; lists where the client speaks RESP2
 *     Status, Failure …       the rest has classes of its own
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
  | PushReply;

/** A word, as OK. */
export class StatusReply {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** A refusal. Clients decide by its first word. */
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

/** Text for a person, which clients show as it is. */
export class VerbatimReply {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** Where a list would be and is none: RESP2 has a second nothing for that. */
export class NullArray {}

/** Lists that come by themselves: messages of channels, and what is said of listening to those. */
export class PushReply {
  readonly lists: readonly (readonly RespReply[])[];

  constructor(lists: PushReply["lists"]) {
    this.lists = lists;
  }
}

export const OK: StatusReply = new StatusReply("OK");
