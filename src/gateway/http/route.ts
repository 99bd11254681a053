/**
 * One line of the route table: what may be asked, what is answered, and by whom. The router, the
 * OpenAPI document and the tests of the page about it all read the same table.
 */
import type { Need } from "../auth/gate.ts";
import type { Answer } from "./answer.ts";
import type { Schema } from "./schema.ts";
import type { Visit } from "./visit.ts";

export type Method = "GET" | "PUT" | "DELETE" | "POST";

/**
 * How the text of a parameter is read.
 *
 *     count    a number of owners, or one, quorum or all
 *     number   whole and not negative
 *     flag     true or false
 */
export type Reading = "text" | "count" | "number" | "flag";

export interface Parameter {
  readonly name: string;
  readonly in: "path" | "query" | "header";
  readonly reading: Reading;
  readonly meaning: string;
  /** If it is one of a few words. */
  readonly words?: readonly string[];
}

export interface Body {
  readonly type: string;
  readonly meaning: string;
  readonly schema?: Schema;
}

export interface Route {
  readonly method: Method;
  /** Its parameters in braces, each a whole segment. */
  readonly path: string;
  /** Of whoever asks, where tokens are asked for. */
  readonly needs: Need;
  /** For programs that are made from the OpenAPI document. */
  readonly name: string;
  readonly meaning: string;
  readonly parameters: readonly Parameter[];
  readonly takes?: Body;
  /** By status. What can go wrong everywhere is not repeated. */
  readonly answers: Readonly<Record<number, Body | string>>;
  readonly handle: (ask: Ask, visit: Visit) => Answer | Promise<Answer>;
}

/** A request that found its route. */
export interface Ask {
  /** Parts of the path, as bytes: a key need not be text. */
  readonly parts: Readonly<Record<string, Uint8Array>>;
  /** What the query says, read as the table tells; what it does not say is not there. */
  readonly query: Readonly<Record<string, string | number | boolean>>;
  header(name: string): string | undefined;
  /** All of it. Rejects with a Problem when it is too much. */
  body(): Promise<Uint8Array>;
  /** Aborted when its answer has ended, or its client is gone. */
  ended(): AbortSignal;
}
