/** The documents and the queries of a run with secondary indexes. */
import type { Instant } from "../../core/base/instant.ts";
import type { Key } from "../../core/model/keys/key.ts";

/** A text value in such a run. */
export interface Document {
  /** It is unique in the run. */
  readonly id: string;
  readonly rank: number;
  readonly tags: readonly number[];
  /** The field of the unique index. */
  readonly name: string | undefined;
}

/** A query that has read all of its pages. It selects the values from `start` to `end`. */
export interface IndexQueryRecord {
  readonly bucket: string;
  readonly field: "rank" | "tags";
  readonly start: number;
  /** It is exclusive. */
  readonly end: number;
  readonly reverse: boolean;
  readonly invokedAt: Instant;
  /** What the get of each candidate has returned, once for each page that listed it. */
  readonly reads: Map<Key, (string | undefined)[]>;
  /** The matches of each page. */
  readonly pages: (readonly { readonly key: Key; readonly value: string }[])[];
}

export const FIELD_VALUES = 6;

/** Only documents of one `family` can have the same name. Without a family, it has none. */
export function documentText(id: string, number: number, family: string | undefined): string {
  const pick = (stride: number): number => Math.floor((number * stride) / 3) % FIELD_VALUES;
  const tags = [pick(5), pick(11), pick(13)].slice(number % 4);
  const name = family && `${family}.${pick(17)}`;
  return JSON.stringify({ id, rank: pick(7), tags, name } satisfies Document);
}

/** Extends a text, or the ID of a document. */
export function withSuffix(text: string, suffix: string): string {
  const document = parseDocument(text);
  return document ? JSON.stringify({ ...document, id: document.id + suffix }) : text + suffix;
}

/** Returns undefined for any other value. */
export function parseDocument(text: string | undefined): Document | undefined {
  return text?.startsWith("{") === true && text.endsWith("}")
    ? (JSON.parse(text) as Document)
    : undefined;
}
