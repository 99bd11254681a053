/**
 * Messages as they would cross a socket: encoded, copied, decoded.
 *
 * Most runs pass messages as objects, for speed. Runs that take this way show that the codec keeps
 * everything a node relies on, and that nobody keeps a view of bytes that belong to somebody else.
 */
import { assert } from "../../core/base/assert.ts";
import { ByteWriter } from "../../core/base/bytes.ts";
import type { Message } from "../../core/node/messages.ts";
import { forwardResponse } from "../../core/protocol/messages.ts";
import type { Outcome } from "../../core/protocol/outcomes.ts";
import { decodeMessage, encodeMessage } from "../../core/wire/message-codec.ts";

/** A frame begins with four bytes of length and one of kind. */
const KIND_OFFSET = 4;
const BODY_OFFSET = 5;

/**
 * The frame of a message; undefined for those that are not on the wire but at the ends of a
 * connection.
 */
export function frameOf(message: Message): Uint8Array | undefined {
  const { kind } = message;
  if (kind === "hello" || kind === "goodbye" || kind === "located") return undefined;
  const writer = new ByteWriter();
  encodeMessage(writer, message);
  return writer.finish();
}

export function messageOf(frame: Uint8Array): Message {
  const message = decodeMessage(frame[KIND_OFFSET]!, frame, BODY_OFFSET, frame.length);
  assert(
    message !== undefined,
    "a frame of kind {} cannot be read by its own codec",
    frame[KIND_OFFSET],
  );
  return message;
}

/** The same message on bytes of its own. */
export function roundTrip(message: Message): Message {
  const frame = frameOf(message);
  return frame === undefined ? message : messageOf(frame);
}

export function roundTripOutcome(outcome: Outcome): Outcome {
  const decoded = roundTrip(forwardResponse(0, outcome));
  assert(decoded.kind === "forward-response", "an answer became a {}", decoded.kind);
  return decoded.outcome;
}
