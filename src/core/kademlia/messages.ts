/**
 * What nodes of an overlay ask each other. Nearly every message is a question or its one answer, in
 * an envelope that names the question by a number and says who speaks and where it can be reached.
 *
 *     ping                    pong           are you there?
 *     find-node (target)      nodes          whom do you know near it?
 *     find-value (target)     value          the same, and what you hold at that place
 *     store (place, record)   stored         hold this, as one of the closest
 *     farewell                               I am leaving: pass my name on to nobody
 *
 * All are best effort: lost, doubled and late messages change nothing but time. An answer is as
 * large as its bounds allow, whatever the question was.
 */
import { varintBytes } from "../base/bytes.ts";
import type { OverlayId } from "./overlay-id.ts";
import { OVERLAY_ID_BYTES } from "./overlay-id.ts";
import type { NodeId } from "../model/ring/node-id.ts";

/** In one answer. */
export const CONTACTS_MAX = 32;
/** A record in a message, encoded. */
export const OVERLAY_RECORD_BYTES_MAX: number = 256 * 1024;

export interface Contact {
  /** Follows from the node, and is not on the wire. */
  readonly id: OverlayId;
  readonly node: NodeId;
  /** Empty for a client: it asks, and nobody asks it. */
  readonly address: string;
}

export interface KademliaPing {
  readonly kind: "ping";
}

export interface FindNodeRequest {
  readonly kind: "find-node";
  readonly target: OverlayId;
}

export interface FindValueRequest {
  readonly kind: "find-value";
  readonly target: OverlayId;
}

export interface StoreRequest {
  readonly kind: "store";
  readonly keyId: OverlayId;
  /** How long the record lives from now on: no clock of another node is needed. */
  readonly remainingMs: number;
  /** Encoded as in `causality/record-codec.ts`. */
  readonly record: Uint8Array;
}

export interface KademliaPong {
  readonly kind: "pong";
}

export interface NodesResponse {
  readonly kind: "nodes";
  readonly contacts: readonly Contact[];
}

export interface ValueResponse {
  readonly kind: "value";
  readonly contacts: readonly Contact[];
  readonly remainingMs: number;
  /** No bytes: nothing is held there. */
  readonly record: Uint8Array;
}

/** Order is the wire's: append only. */
export const STORE_RESULTS = ["ok", "full", "malformed"] as const;
export type StoreResult = (typeof STORE_RESULTS)[number];

export interface StoreResponse {
  readonly kind: "stored";
  readonly result: StoreResult;
}

/** Nobody answers it. */
export interface LeaveNotice {
  readonly kind: "leave";
}

export type KademliaRequest = KademliaPing | FindNodeRequest | FindValueRequest | StoreRequest;
export type KademliaReply = KademliaPong | NodesResponse | ValueResponse | StoreResponse;
export type KademliaBody = KademliaRequest | KademliaReply | LeaveNotice;

export interface KademliaMessage {
  /** A question's number, which its answer repeats. */
  readonly id: number;
  readonly sender: Contact;
  readonly body: KademliaBody;
}

export const PING: KademliaPing = { kind: "ping" };
export const PONG: KademliaPong = { kind: "pong" };
export const LEAVE_NOTICE: LeaveNotice = { kind: "leave" };

export function isReply(body: KademliaBody): body is KademliaReply {
  const { kind } = body;
  return kind === "pong" || kind === "nodes" || kind === "value" || kind === "stored";
}

/** Length and kind of the frame, kind of the body, number of the question. */
const HEADER_BYTES = 10;

/** The frame as it travels; the codec's tests hold this to what is written. */
export function kademliaMessageBytes({ sender, body }: KademliaMessage): number {
  return HEADER_BYTES + contactBytes(sender) + bodyBytes(body);
}

function contactBytes({ node, address }: Contact): number {
  return 2 + node.length + address.length;
}

function bodyBytes(body: KademliaBody): number {
  switch (body.kind) {
    case "ping":
    case "pong":
    case "leave":
      return 0;
    case "find-node":
    case "find-value":
      return OVERLAY_ID_BYTES;
    case "store":
      return OVERLAY_ID_BYTES + varintBytes(body.remainingMs) + body.record.length;
    case "nodes":
      return contactsBytes(body.contacts);
    case "value":
      return contactsBytes(body.contacts) + varintBytes(body.remainingMs) + body.record.length;
    case "stored":
      return 1;
    default:
      return body satisfies never;
  }
}

function contactsBytes(contacts: readonly Contact[]): number {
  let bytes = 1;
  for (const contact of contacts) bytes += contactBytes(contact);
  return bytes;
}
