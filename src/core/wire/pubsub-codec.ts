/**
 * The long poll with which a node reads the Redis pub/sub messages of another. It travels over a
 * client connection like the messages of `bulk-codec.ts`, and the core never sees it.
 */
import { FRAME_KIND, type FrameKind } from "./frame.ts";
import {
  type MessageSchema,
  binary,
  blob,
  restList,
  struct,
  u64,
  varint,
} from "../codec/schema.ts";

export interface PubSubMessage {
  /** A binary string: `#c` and a channel, `#s` and a shard channel, or `#k` and a key. */
  readonly topic: string;
  /** The published message, or the name of a keyspace event. */
  readonly body: Uint8Array;
}

export interface PubSubRequest {
  readonly kind: "pubsub-request";
  readonly id: number;
  /** The `next` of the previous response, or `FROM_NOW`. */
  readonly from: number;
}

export interface PubSubResponse {
  readonly kind: "pubsub-response";
  readonly id: number;
  /** The responding node's layout epoch. A newer layout may include other nodes to poll. */
  readonly epoch: number;
  readonly next: number;
  readonly items: readonly PubSubMessage[];
}

export const FROM_NOW = 0;

export const PUBSUB_REQUEST: MessageSchema<PubSubRequest, FrameKind> = {
  code: FRAME_KIND.pubSubRequest,
  fields: { id: u64, from: varint },
};

const item = struct<PubSubMessage>({ topic: binary(Infinity), body: blob });

export const PUBSUB_RESPONSE: MessageSchema<PubSubResponse, FrameKind> = {
  code: FRAME_KIND.pubSubResponse,
  fields: { id: u64, epoch: varint, next: varint, items: restList(item, Infinity) },
};
