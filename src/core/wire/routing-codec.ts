/**
 * The messages that help to reach a member whose advertised address does not lead to it. The
 * transport handles them, so they never reach the core. Each message has its own frame kind.
 */
import { type ByteWriter, ByteReader } from "../base/bytes.ts";
import { LAYOUT_NODES_MAX } from "../model/ring/layout.ts";
import type { NodeId } from "../model/node-id.ts";
import { ADDRESS_BYTES_MAX } from "../protocol/layout-codec.ts";
import { type FrameKind, FRAME_KIND, encodeFrame } from "./frame.ts";
import { MessageTable, nodeName, restList, struct, utf8Text } from "../codec/schema.ts";

/** The rejection code of a node that cannot relay because it does not reach the member either. */
export const UNREACHABLE = "UNREACHABLE";

/** The IP address and port at which the sender is connected to a member. */
export interface MemberEndpoint {
  readonly member: NodeId;
  readonly endpoint: string;
}

export type RoutingMessage =
  /** A client requests that the rest of this connection be relayed to a member's port. */
  | { readonly kind: "relay-request"; readonly member: NodeId }
  | { readonly kind: "relay-accepted" }
  | { readonly kind: "endpoints"; readonly endpoints: readonly MemberEndpoint[] };

const ENDPOINT = struct<MemberEndpoint>({
  member: nodeName,
  endpoint: utf8Text(ADDRESS_BYTES_MAX),
});

const MESSAGES = new MessageTable<RoutingMessage, FrameKind>({
  "relay-request": { code: FRAME_KIND.relayRequest, fields: { member: nodeName } },
  "relay-accepted": { code: FRAME_KIND.relayAccepted, fields: {} },
  endpoints: {
    code: FRAME_KIND.endpoints,
    fields: { endpoints: restList(ENDPOINT, LAYOUT_NODES_MAX) },
  },
});

export function encodeRouting(writer: ByteWriter, message: RoutingMessage): void {
  encodeFrame(writer, MESSAGES, message);
}

/** Returns undefined if the body is malformed or the frame is of another kind. */
export function decodeRouting(
  kind: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): RoutingMessage | undefined {
  return MESSAGES.readBody(new ByteReader(bytes, start, end), kind);
}
