/**
 * The wire format of Kademlia overlay messages.
 *
 *     │ code u8 │ id u32 │ sender's node │ sender's address │ fields of the body … │
 *
 * A contact's overlay id is not sent. The reader derives it from the node name, so a peer cannot
 * claim a false one.
 */
import { type ByteWriter, ByteReader } from "../base/bytes.ts";
import {
  type Contact,
  type KademliaBody,
  type KademliaMessage,
  CONTACTS_MAX,
  OVERLAY_RECORD_BYTES_MAX,
  STORE_RESULTS,
} from "../kademlia/messages.ts";
import {
  type OverlayId,
  OVERLAY_ID_BYTES,
  overlayIdOfBytes,
  overlayIdOfNode,
} from "../kademlia/overlay-id.ts";
import { FRAME_KIND, beginFrame, endFrame } from "./frame.ts";
import {
  type WireField,
  MessageTable,
  assertMaxLength,
  binary,
  inRange,
  list,
  maxLength,
  nodeName,
  nonEmpty,
  oneOf,
  rest,
  struct,
  u8,
  varint,
  where,
} from "./schema.ts";

const ADDRESS_BYTES_MAX = 127;
/** The size of a contact with a one-character name and a one-character address. */
const CONTACT_BYTES_MIN = 4;
/** Printable ASCII without spaces, as in the handshake. */
const ADDRESS = /^[\x21-\x7e]*$/;
const NO_ID = "" as OverlayId;

const overlayId: WireField<OverlayId> = {
  write(writer, id) {
    for (let i = 0; i < OVERLAY_ID_BYTES; i++) writer.u8(id.charCodeAt(i));
  },
  read(reader) {
    const bytes = reader.raw(OVERLAY_ID_BYTES);
    return reader.failed ? NO_ID : overlayIdOfBytes(bytes);
  },
};

/** Takes no bytes. It comes last, so that a malformed contact does not cost a hash. */
const derivedId: WireField<OverlayId, Contact> = {
  write: () => {},
  read: (reader, contact) => (reader.failed ? NO_ID : overlayIdOfNode(contact!.node)),
};

const address = where(binary(ADDRESS_BYTES_MAX), (value) => ADDRESS.test(value));
/** A sender may be a client, which has no address. */
const senderContact = struct<Contact>({ node: nodeName, address, id: derivedId });
const nodeContact = struct<Contact>({ node: nodeName, address: nonEmpty(address), id: derivedId });
const contacts = assertMaxLength(
  list(inRange(u8, 0, CONTACTS_MAX), nodeContact, CONTACT_BYTES_MIN),
  CONTACTS_MAX,
);
/** Empty if there is no record. */
const record = maxLength(rest, OVERLAY_RECORD_BYTES_MAX);

const BODIES = new MessageTable<KademliaBody>({
  ping: { code: 1, fields: {} },
  "find-node": { code: 2, fields: { target: overlayId } },
  "find-value": { code: 3, fields: { target: overlayId } },
  store: { code: 4, fields: { keyId: overlayId, remainingMs: varint, record } },
  pong: { code: 5, fields: {} },
  nodes: { code: 6, fields: { contacts } },
  value: { code: 7, fields: { contacts, remainingMs: varint, record } },
  stored: { code: 8, fields: { result: oneOf(STORE_RESULTS) } },
  leave: { code: 9, fields: {} },
});

/** Writes the message as a complete frame. */
export function encodeKademlia(writer: ByteWriter, message: KademliaMessage): void {
  const frame = beginFrame(writer, FRAME_KIND.overlayMessage);
  writeKademlia(writer, message);
  endFrame(writer, frame);
}

/** Decodes the frame body bytes[start, end). A record in the message is a view of those bytes. */
export function decodeKademlia(
  bytes: Uint8Array,
  start: number,
  end: number,
): KademliaMessage | undefined {
  return readKademlia(new ByteReader(bytes, start, end));
}

export function writeKademlia(writer: ByteWriter, { id, sender, body }: KademliaMessage): void {
  const encoding = BODIES.encodingOf(body);
  writer.u8(encoding.code);
  writer.u32(id);
  senderContact.write(writer, sender);
  encoding.body.write(writer, body);
}

/** Reads to the end of the frame. Returns undefined if the bytes are malformed. */
export function readKademlia(reader: ByteReader): KademliaMessage | undefined {
  const code = reader.u8();
  const id = reader.u32();
  const sender = senderContact.read(reader);
  const body = BODIES.readBody(reader, code);
  return body === undefined ? undefined : { id, sender, body };
}
