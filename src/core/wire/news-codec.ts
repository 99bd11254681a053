/**
 * How somebody asks a node what is new, over a client's connection. The core never sees it: the
 * host answers, as soon as there is something to tell.
 *
 *     news-ask    │ id u64 │ from │ under bytes │
 *     news-told   │ id u64 │ epoch │ next │ gap u8 │ topic bytes, body bytes │ …
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import { readBytes } from "../protocol/field-codec.ts";
import { FRAME_KIND } from "./frame-kind.ts";
import { beginFrame, endFrame } from "./frame.ts";

export interface NewsItem {
  /** A binary string: the key that was written, or a channel behind a character that no key has. */
  readonly topic: string;
  /** The message of a channel. */
  readonly body: Uint8Array;
}

export interface NewsAsk {
  readonly kind: "news-ask";
  readonly id: number;
  /** The `next` of the answer before, or `FROM_NOW`. */
  readonly from: number;
  /** How the topics begin. */
  readonly under: string;
}

export interface NewsTold {
  readonly kind: "news-told";
  readonly id: number;
  /** Of the teller's layout: a later one may name others who should be asked. */
  readonly epoch: number;
  readonly next: number;
  /** What followed `from` is not known any more. */
  readonly hasGap: boolean;
  readonly items: readonly NewsItem[];
}

export const FROM_NOW = 0;
/** More than a key has. */
export const TOPIC_BYTES_MAX: number = 8 * 1024;

export function encodeNewsAsk(writer: ByteWriter, { id, from, under }: NewsAsk): void {
  const frame = beginFrame(writer, FRAME_KIND.newsAsk);
  writer.u64(id);
  writer.varint(from);
  writer.binary(under);
  endFrame(writer, frame);
}

export function decodeNewsAsk(reader: ByteReader): NewsAsk | undefined {
  const id = reader.u64();
  const from = reader.varint();
  const under = reader.binary();
  if (!reader.finished || under.length > TOPIC_BYTES_MAX) return undefined;
  return { kind: "news-ask", id, from, under };
}

export function encodeNewsTold(writer: ByteWriter, told: NewsTold): void {
  const frame = beginFrame(writer, FRAME_KIND.newsTold);
  writer.u64(told.id);
  writer.varint(told.epoch);
  writer.varint(told.next);
  writer.u8(told.hasGap ? 1 : 0);
  for (const { topic, body } of told.items) {
    writer.binary(topic);
    writer.blob(body);
  }
  endFrame(writer, frame);
}

export function decodeNewsTold(reader: ByteReader): NewsTold | undefined {
  const id = reader.u64();
  const epoch = reader.varint();
  const next = reader.varint();
  const gap = reader.u8();
  const items: NewsItem[] = [];
  while (!reader.failed && reader.remaining > 0) {
    items.push({ topic: reader.binary(), body: readBytes(reader) });
  }
  if (reader.failed || gap > 1) return undefined;
  return { kind: "news-told", id, epoch, next, hasGap: gap === 1, items };
}
