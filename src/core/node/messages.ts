/** Every message that nodes exchange: the replication protocol, plus one envelope per subsystem. */
import type { MembershipEnvelope } from "../cluster/membership/messages.ts";
import type {
  RebalanceEnvelope,
  LayoutRequest,
  LayoutResponse,
} from "../cluster/rebalance/messages.ts";
import { digestMatch, type ReplicationMessage, writeAck } from "../protocol/messages.ts";
import type { AntiEntropyEnvelope } from "../repair/anti-entropy/messages.ts";
import type { JournalMessage } from "../journal/messages.ts";
import type { KeyWatchEnvelope } from "../replica/key-watch/messages.ts";
import type { SizeLimitEnvelope } from "../replica/size-limit/messages.ts";
import type { CollectionEnvelope } from "../replica/collections/messages.ts";
import type { GcEnvelope } from "../repair/tombstone-gc/messages.ts";
import type { StreamEnvelope } from "../stream/messages.ts";
import type { LogEnvelope } from "../commit-log/messages.ts";

/** A member's `NodeCondition` as JSON. The host exchanges these, and the core ignores them. */
export interface ConditionMessage {
  readonly kind: "condition";
  /** A response repeats the ID of its request. It is 0 if nothing waits for the response. */
  readonly id: number;
  /** Asks for the receiver's condition in return. */
  readonly isRequest: boolean;
  readonly json: Uint8Array;
}

export type Message =
  | ReplicationMessage
  | MembershipEnvelope
  | AntiEntropyEnvelope
  | GcEnvelope
  | SizeLimitEnvelope
  | CollectionEnvelope
  | KeyWatchEnvelope
  | StreamEnvelope
  | RebalanceEnvelope
  | LogEnvelope
  | JournalMessage
  | LayoutRequest
  | LayoutResponse
  | ConditionMessage;

/** The messages of gets and puts. Their codecs and their dispatch are written by hand for speed. */
export type FrequentMessage = Extract<
  Message,
  {
    kind:
      | "write"
      | "write-ack"
      | "write-relay"
      | "read"
      | "digest-match"
      | "read-response"
      | "request-batch"
      | "ack-batch"
      | "forward-request"
      | "forward-response";
  }
>;

/** Whether the node needs a current reading of its wall clock to handle the message. */
export function comparesClocks({ kind }: Message): boolean {
  return kind === "hello" || kind === "membership";
}

/** Returns the messages that a batch stands for, or any other message alone. */
export function unbatched(message: Message): readonly Message[] {
  if (message.kind === "request-batch") return message.requests;
  if (message.kind === "write-relay") return message.writes;
  if (message.kind !== "ack-batch") return [message];
  return [...message.written.map(writeAck), ...message.matched.map(digestMatch)];
}

/**
 * Copies a message of plain objects and arrays, so that it can be handled later. The bytes in a
 * received message are views of a buffer that is reused.
 */
export function detached<Value>(value: Value): Value {
  if (typeof value !== "object" || value === null) return value;
  if (value instanceof Uint8Array) return new Uint8Array(value) as Value;
  if (Array.isArray(value)) return value.map(detached) as Value;
  const copy = { ...value };
  for (const name in copy) copy[name] = detached(copy[name]);
  return copy;
}
