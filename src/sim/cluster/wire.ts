/**
 * Encodes, copies and decodes messages as if they crossed a socket.
 *
 * Most runs pass messages as objects for speed. Runs that use the codec verify that it preserves
 * every field that nodes rely on, and that no code retains a view of a buffer that it does not own.
 */
import { assert } from "../../core/base/assert.ts";
import { ByteWriter } from "../../core/base/bytes.ts";
import type { Message } from "../../core/node/messages.ts";
import { forwardResponse } from "../../core/protocol/messages.ts";
import type { Outcome } from "../../core/protocol/outcomes.ts";
import { decodeMessage, encodeMessage } from "../../core/wire/message-codec.ts";

/** A frame starts with a 4-byte length and a 1-byte kind. */
const KIND_OFFSET = 4;
const BODY_OFFSET = 5;

/** Encodes a message. Returns undefined for messages that the transport generates locally. */
export function frameOf(message: Message): Uint8Array | undefined {
  const { kind } = message;
  if (kind === "hello" || kind === "goodbye" || kind === "located") return undefined;
  const writer = new ByteWriter();
  encodeMessage(writer, message);
  return writer.finish();
}

export function messageOf(frame: Uint8Array): Message {
  const message = decodeMessage(frame[KIND_OFFSET]!, frame, BODY_OFFSET, frame.length);
  assert(message !== undefined, "cannot decode a frame of kind {}", frame[KIND_OFFSET]);
  return message;
}

/** Returns a copy of the message that has passed through the codec. */
export function roundTrip(message: Message): Message {
  const frame = frameOf(message);
  return frame === undefined ? message : messageOf(frame);
}

export function roundTripOutcome(outcome: Outcome): Outcome {
  const decoded = roundTrip(forwardResponse(0, outcome));
  assert(decoded.kind === "forward-response", "a forward-response was decoded as {}", decoded.kind);
  return decoded.outcome;
}
