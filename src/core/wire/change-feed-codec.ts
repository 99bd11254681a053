/**
 * The change feed messages, which travel over a client connection like those of `bulk-codec.ts`.
 * The host responds as soon as it has an item; the core never sees them.
 */
import { FRAME_KIND, type FrameKind } from "./frame.ts";
import { type MessageSchema, binary, blob, bool, restList, struct, u64, varint } from "./schema.ts";

export interface ChangeFeedItem {
  /**
   * A binary string: the key that was written, or `#` and a channel name. No key starts with `#`.
   */
  readonly topic: string;
  /** The published message, if the topic is a channel. */
  readonly body: Uint8Array;
}

export interface ChangeFeedRequest {
  readonly kind: "change-feed-request";
  readonly id: number;
  /** The `next` of the previous response, or `FROM_NOW`. */
  readonly from: number;
  /** Selects the topics that start with this prefix. */
  readonly prefix: string;
}

export interface ChangeFeedResponse {
  readonly kind: "change-feed-response";
  readonly id: number;
  /** The responding node's layout epoch. A newer layout may include other nodes to poll. */
  readonly epoch: number;
  readonly next: number;
  /** Some items after `from` are no longer available. */
  readonly hasGap: boolean;
  readonly items: readonly ChangeFeedItem[];
}

export const FROM_NOW = 0;
/** Larger than the longest key. */
const TOPIC_BYTES_MAX: number = 8 * 1024;

export const CHANGE_FEED_REQUEST: MessageSchema<ChangeFeedRequest, FrameKind> = {
  code: FRAME_KIND.changeFeedRequest,
  fields: { id: u64, from: varint, prefix: binary(TOPIC_BYTES_MAX) },
};

const item = struct<ChangeFeedItem>({ topic: binary(Infinity), body: blob });

export const CHANGE_FEED_RESPONSE: MessageSchema<ChangeFeedResponse, FrameKind> = {
  code: FRAME_KIND.changeFeedResponse,
  fields: { id: u64, epoch: varint, next: varint, hasGap: bool, items: restList(item, Infinity) },
};
