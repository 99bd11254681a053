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
export type Reply =
  | Uint8Array
  | string
  | number
  | bigint
  | null
  | readonly Reply[]
  | ReadonlyMap<Reply, Reply>
  | ReadonlySet<Reply>
  | Status
  | Failure
  | Float
  | Report
  | NoList
  | Pushes;

/** A word, as OK. */
export class Status {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** A refusal. Clients decide by its first word. */
export class Failure {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

export class Float {
  readonly value: number;

  constructor(value: number) {
    this.value = value;
  }
}

/** Text for a person, which clients show as it is. */
export class Report {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** Where a list would be and is none: RESP2 has a second nothing for that. */
export class NoList {}

/** Lists that come by themselves: messages of channels, and what is said of listening to those. */
export class Pushes {
  readonly lists: readonly (readonly Reply[])[];

  constructor(lists: Pushes["lists"]) {
    this.lists = lists;
  }
}

export const OK: Status = new Status("OK");
