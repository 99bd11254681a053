/**
 * How somebody asks a node what is new, over a client's connection. The core never sees it: the
 * host answers, as soon as there is something to tell.
 *
 *     news-ask    │ id u64 │ from │ under bytes │
 *     news-told   │ id u64 │ epoch │ next │ gap u8 │ topic bytes, body bytes │ …
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import { readBytes } from "../protocol/field-codec.ts";
import { FRAME_KIND, beginFrame, endFrame } from "./frame.ts";

export interface ChangeFeedItem {
  /** A binary string: the key that was written, or a channel behind a character that no key has. */
  readonly topic: string;
  /** The message of a channel. */
  readonly body: Uint8Array;
}

export interface ChangeFeedRequest {
  readonly kind: "change-feed-request";
  readonly id: number;
  /** The `next` of the answer before, or `FROM_NOW`. */
  readonly from: number;
  /** How the topics begin. */
  readonly prefix: string;
}

export interface ChangeFeedResponse {
  readonly kind: "change-feed-response";
  readonly id: number;
  /** Of the teller's layout: a later one may name others who should be asked. */
  readonly epoch: number;
  readonly next: number;
  /** What followed `from` is not known any more. */
  readonly hasGap: boolean;
  readonly items: readonly ChangeFeedItem[];
}

export const FROM_NOW = 0;
/** More than a key has. */
export const TOPIC_BYTES_MAX: number = 8 * 1024;

export function encodeChangeFeedRequest(
  writer: ByteWriter,
  { id, from, prefix }: ChangeFeedRequest,
): void {
  const frame = beginFrame(writer, FRAME_KIND.changeFeedRequest);
  writer.u64(id);
  writer.varint(from);
  writer.binary(prefix);
  endFrame(writer, frame);
}

export function decodeChangeFeedRequest(reader: ByteReader): ChangeFeedRequest | undefined {
  const id = reader.u64();
  const from = reader.varint();
  const prefix = reader.binary();
  if (!reader.finished || prefix.length > TOPIC_BYTES_MAX) return undefined;
  return { kind: "change-feed-request", id, from, prefix };
}

export function encodeChangeFeedResponse(writer: ByteWriter, response: ChangeFeedResponse): void {
  const frame = beginFrame(writer, FRAME_KIND.changeFeedResponse);
  writer.u64(response.id);
  writer.varint(response.epoch);
  writer.varint(response.next);
  writer.u8(response.hasGap ? 1 : 0);
  for (const { topic, body } of response.items) {
    writer.binary(topic);
    writer.blob(body);
  }
  endFrame(writer, frame);
}

export function decodeChangeFeedResponse(reader: ByteReader): ChangeFeedResponse | undefined {
  const id = reader.u64();
  const epoch = reader.varint();
  const next = reader.varint();
  const gap = reader.u8();
  const items: ChangeFeedItem[] = [];
  while (!reader.failed && reader.remaining > 0) {
    items.push({ topic: reader.binary(), body: readBytes(reader) });
  }
  if (reader.failed || gap > 1) return undefined;
  return { kind: "change-feed-response", id, epoch, next, hasGap: gap === 1, items };
}
