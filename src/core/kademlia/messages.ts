/**
 * The messages between overlay nodes. Except for `leave`, each is a request or its reply. The
 * envelope carries the request id and the sender's node id and address.
 *
 *     ping                    pong           liveness check
 *     find-node (target)      nodes          the closest known contacts
 *     find-value (target)     value          the same, plus the stored record
 *     store (keyId, record)   stored         store the record as one of its replicas
 *     leave                                  remove the sender from the routing table
 *
 * Delivery is best effort: lost, duplicated and delayed messages affect only latency. The size of a
 * reply is bounded regardless of the request.
 */
import { varintBytes } from "../base/bytes.ts";
import type { OverlayId } from "./overlay-id.ts";
import { OVERLAY_ID_BYTES } from "./overlay-id.ts";
import type { NodeId } from "../model/ring/node-id.ts";

/** Limit on the contacts in one reply. */
export const CONTACTS_MAX = 32;
/** Limit on the size of an encoded record in a message. */
export const OVERLAY_RECORD_BYTES_MAX: number = 256 * 1024;

export interface Contact {
  /** Derived from `node`. It is not sent on the wire. */
  readonly id: OverlayId;
  readonly node: NodeId;
  /** Empty for a client, which sends requests but receives none. */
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
  /** The remaining TTL. It is relative, so nodes do not need synchronized clocks. */
  readonly remainingMs: number;
  /** Encoded by `encodeRecord`. */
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
  /** Empty if the node has no record for the key. */
  readonly record: Uint8Array;
}

/** The index is sent on the wire, so only append to this list. */
export const STORE_RESULTS = ["ok", "full", "malformed"] as const;
export type StoreResult = (typeof STORE_RESULTS)[number];

export interface StoreResponse {
  readonly kind: "stored";
  readonly result: StoreResult;
}

/** A one-way message without a reply. */
export interface LeaveNotice {
  readonly kind: "leave";
}

export type KademliaRequest = KademliaPing | FindNodeRequest | FindValueRequest | StoreRequest;
export type RpcType = KademliaRequest["kind"];
export type KademliaReply = KademliaPong | NodesResponse | ValueResponse | StoreResponse;
export type KademliaBody = KademliaRequest | KademliaReply | LeaveNotice;

export interface KademliaMessage {
  /** The request id, which the reply echoes. */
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

/** Frame length, frame kind, body kind and request id. */
const HEADER_BYTES = 10;

/** Returns the encoded frame size. The codec's tests check it against the actual encoding. */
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
