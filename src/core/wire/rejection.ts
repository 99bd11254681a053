/**
 * The last word to a connection: why this side does not go on.
 *
 *     │ code │ message │ known │ …
 *       name   text      varint
 *
 * The code is text, so that a node can show a code that was invented after it, and the layout is
 * the same in every version: whoever is refused for its version must be able to read why. What is
 * known is there for a node that is refused for an older boot, which has to go above it. What
 * follows is for later versions.
 */
import { type ByteWriter, ByteReader } from "../base/bytes.ts";
import { FRAME_KIND, beginFrame, endFrame } from "./frame.ts";
import { name, struct, utf8Text, where } from "./schema.ts";

/** Room for two ids and two addresses, and still within the first frame's limit. */
export const REJECTION_MESSAGE_BYTES_MAX = 768;

/** The code of a node that was met in a younger boot. */
export const OLDER_BOOT = "OLDER_BOOT";
/** The code of a node that is being closed. What it has not answered has changed nothing. */
export const CLOSING = "CLOSING";

/** A message goes into logs and terminals of people who do not know who sent it. */
const CONTROL_CHARACTER = /[\u0000-\u001f\u007f-\u009f]/;

export interface ConnectionRejection {
  /** One word that means the same for ever, as WRONG_CLUSTER. */
  readonly code: string;
  /** A sentence with both values. */
  readonly message: string;
  /** The generation that an older boot came after. */
  readonly knownGeneration?: number;
}

const FIELDS = struct<Omit<ConnectionRejection, "knownGeneration">>({
  code: name,
  message: where(utf8Text(REJECTION_MESSAGE_BYTES_MAX), (text) => !CONTROL_CHARACTER.test(text)),
});

export function encodeRejection(writer: ByteWriter, rejection: ConnectionRejection): void {
  const frame = beginFrame(writer, FRAME_KIND.rejection);
  FIELDS.write(writer, rejection);
  if (rejection.knownGeneration !== undefined) writer.varint(rejection.knownGeneration);
  endFrame(writer, frame);
}

/** The refusal in the body bytes[start, end) of a frame; undefined when it is malformed. */
export function decodeRejection(
  bytes: Uint8Array,
  start: number,
  end: number,
): ConnectionRejection | undefined {
  const reader = new ByteReader(bytes, start, end);
  const { code, message } = FIELDS.read(reader);
  if (reader.failed) return undefined;
  if (code !== OLDER_BOOT) return { code, message };
  const knownGeneration = reader.varint();
  // Earlier releases say no more than the message.
  return reader.failed ? { code, message } : { code, message, knownGeneration };
}
