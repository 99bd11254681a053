/**
 * The messages of an overlay as bytes, inside one kind of frame.
 *
 *     envelope      │ kind u8 │ number u32 │ node │ address │ and then
 *
 *     ping       1  │
 *     find-node  2  │ target 20 │
 *     find-value 3  │ target 20 │
 *     store      4  │ place 20 │ remainingMs │ record … │
 *     pong       5  │
 *     nodes      6  │ count u8 │ (node │ address) … │
 *     value      7  │ count u8 │ (node │ address) … │ remainingMs │ record … │
 *     stored     8  │ result u8 │
 *     farewell   9  │
 *
 * Where a node stands is not written: it follows from its name, and a claim would have to be
 * checked. A record goes on to the end of the frame and is not looked into here; none is no bytes.
 */
import { assert, unreachable } from "../base/assert.ts";
import { type ByteWriter, ByteReader } from "../base/bytes.ts";
import {
  type Contact,
  type KademliaBody,
  type KademliaMessage,
  CONTACTS_MAX,
  LEAVE_NOTICE,
  OVERLAY_RECORD_BYTES_MAX,
  PING,
  PONG,
  STORE_RESULTS,
} from "../kademlia/messages.ts";
import {
  type OverlayId,
  OVERLAY_ID_BYTES,
  overlayIdOfBytes,
  overlayIdOfNode,
} from "../kademlia/overlay-id.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import { readName, readRest } from "../protocol/field-codec.ts";
import { FRAME_KIND, beginFrame, endFrame } from "./frame.ts";

const KINDS = [
  "ping",
  "find-node",
  "find-value",
  "store",
  "pong",
  "nodes",
  "value",
  "stored",
  "leave",
] as const satisfies readonly KademliaBody["kind"][];

const ADDRESS_BYTES_MAX = 127;
/** A node of one character that says where it is. */
const CONTACT_BYTES_MIN = 4;
const NO_CONTACTS: readonly Contact[] = [];

/** As a whole frame. */
export function encodeKademlia(writer: ByteWriter, message: KademliaMessage): void {
  const frame = beginFrame(writer, FRAME_KIND.overlayMessage);
  writeKademlia(writer, message);
  endFrame(writer, frame);
}

/** Of the body bytes[start, end) of a frame. Its record is a view of them. */
export function decodeKademlia(
  bytes: Uint8Array,
  start: number,
  end: number,
): KademliaMessage | undefined {
  return readKademlia(new ByteReader(bytes, start, end));
}

export function writeKademlia(writer: ByteWriter, { id, sender, body }: KademliaMessage): void {
  writer.u8(KINDS.indexOf(body.kind) + 1);
  writer.u32(id);
  writeContact(writer, sender);
  switch (body.kind) {
    case "ping":
    case "pong":
    case "leave":
      return;
    case "find-node":
    case "find-value":
      return writeOverlayId(writer, body.target);
    case "store":
      writeOverlayId(writer, body.keyId);
      writer.varint(body.remainingMs);
      return writer.raw(body.record);
    case "nodes":
      return writeContacts(writer, body.contacts);
    case "value":
      writeContacts(writer, body.contacts);
      writer.varint(body.remainingMs);
      return writer.raw(body.record);
    case "stored":
      return writer.u8(STORE_RESULTS.indexOf(body.result));
    default:
      return unreachable(body);
  }
}

/** Takes the reader to its end. Nothing for malformed bytes. */
export function readKademlia(reader: ByteReader): KademliaMessage | undefined {
  const kind = KINDS[reader.u8() - 1];
  const id = reader.u32();
  const sender = readContact(reader, true);
  const body = kind === undefined || reader.failed ? undefined : readBody(reader, kind);
  return body !== undefined && reader.finished ? { id, sender, body } : undefined;
}

function readBody(reader: ByteReader, kind: KademliaBody["kind"]): KademliaBody | undefined {
  switch (kind) {
    case "ping":
      return PING;
    case "pong":
      return PONG;
    case "leave":
      return LEAVE_NOTICE;
    case "find-node":
    case "find-value":
      return { kind, target: readOverlayId(reader) };
    case "store": {
      const keyId = readOverlayId(reader);
      const remainingMs = reader.varint();
      return { kind, keyId, remainingMs, record: readRecord(reader) };
    }
    case "nodes":
      return { kind, contacts: readContacts(reader) };
    case "value": {
      const contacts = readContacts(reader);
      const remainingMs = reader.varint();
      return { kind, contacts, remainingMs, record: readRecord(reader) };
    }
    case "stored": {
      const result = STORE_RESULTS[reader.u8()];
      return result === undefined ? undefined : { kind, result };
    }
    default:
      return unreachable(kind);
  }
}

function writeOverlayId(writer: ByteWriter, keyId: OverlayId): void {
  for (let i = 0; i < OVERLAY_ID_BYTES; i++) writer.u8(keyId.charCodeAt(i));
}

function readOverlayId(reader: ByteReader): OverlayId {
  const bytes = reader.raw(OVERLAY_ID_BYTES);
  return reader.failed ? ("" as OverlayId) : overlayIdOfBytes(bytes);
}

function readRecord(reader: ByteReader): Uint8Array {
  if (reader.remaining > OVERLAY_RECORD_BYTES_MAX) reader.fail();
  return readRest(reader);
}

function writeContacts(writer: ByteWriter, contacts: readonly Contact[]): void {
  assert(contacts.length <= CONTACTS_MAX, "{} contacts in a message", contacts.length);
  writer.u8(contacts.length);
  for (const contact of contacts) writeContact(writer, contact);
}

function readContacts(reader: ByteReader): readonly Contact[] {
  const count = reader.u8();
  if (count === 0) return NO_CONTACTS;
  if (count > CONTACTS_MAX || count * CONTACT_BYTES_MIN > reader.remaining) {
    reader.fail();
    return NO_CONTACTS;
  }
  const contacts: Contact[] = [];
  for (let i = 0; i < count && !reader.failed; i++) contacts.push(readContact(reader, false));
  return contacts;
}

function writeContact(writer: ByteWriter, { node, address }: Contact): void {
  writer.binary(node);
  writer.binary(address);
}

/** The place is computed when everything is known to be well formed: a hash is not free. */
function readContact(reader: ByteReader, mayBeClient: boolean): Contact {
  const node = readName(reader) as NodeId;
  const address = reader.binary();
  const isGood = address.length <= ADDRESS_BYTES_MAX && ADDRESS.test(address);
  if (!isGood && !(mayBeClient && address === "")) reader.fail();
  return { id: reader.failed ? ("" as OverlayId) : overlayIdOfNode(node), node, address };
}

/** ASCII without blanks, as in a greeting. */
const ADDRESS = /^[\x21-\x7e]+$/;
