/**
 * The change feed messages, which travel over a client connection like those of `bulk-codec.ts`.
 * The host responds as soon as it has an item; the core never sees them.
 */
import { FRAME_KIND, type FrameKind } from "./frame.ts";
import { type MessageSchema, binary, blob, bool, restList, struct, u64, varint } from "./schema.ts";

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

export const CHANGE_FEED_REQUEST: MessageSchema<ChangeFeedRequest, FrameKind> = {
  code: FRAME_KIND.changeFeedRequest,
  fields: { id: u64, from: varint, prefix: binary(TOPIC_BYTES_MAX) },
};

const item = struct<ChangeFeedItem>({ topic: binary(Infinity), body: blob });

export const CHANGE_FEED_RESPONSE: MessageSchema<ChangeFeedResponse, FrameKind> = {
  code: FRAME_KIND.changeFeedResponse,
  fields: { id: u64, epoch: varint, next: varint, hasGap: bool, items: restList(item, Infinity) },
};
